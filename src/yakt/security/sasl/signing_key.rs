//! One public key of an identity provider (RFC 7517), in the forms that Kafka accepts, and the choice of the key for a
//! token (`VerificationJwkSelector` of jose4j 0.9.6, which Kafka 4.4.0 uses).

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, VerificationAlgorithm as _};
use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::{NO_PAD, URL_SAFE_NO_PAD};
use jsonwebtoken::{AlgorithmFamily, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

use super::name_for_log;
use super::signed_token::{SignedToken, TokenHeader};

/// The curves of the key type `EC`, each with its algorithm and the bytes of a coordinate.
const CURVES: [(&str, &str, usize); 3] =
    [("P-256", "ES256", 32), ("P-384", "ES384", 48), ("P-521", "ES512", 66)];
/// The first byte of a point with both coordinates (SEC 1, 2.3.3).
const UNCOMPRESSED_POINT: u8 = 4;

/// A key for signatures.
pub(super) struct SigningKey {
    id: Option<String>,
    /// The algorithm that the provider names. It only decides between several keys.
    named_algorithm: Option<String>,
    /// The algorithm of its curve, for the key type `EC`.
    curve_algorithm: Option<&'static str>,
    sha_1_thumbprint: Option<String>,
    sha_256_thumbprint: Option<String>,
    key: DecodingKey,
}

#[derive(Deserialize)]
struct KeyFields {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    key_use: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
    /// The key's certificate, and its authorities.
    x5c: Option<Vec<String>>,
    x5t: Option<String>,
    #[serde(rename = "x5t#S256")]
    x5t_s256: Option<String>,
}

/// The type of the keys for an algorithm; `None` if YAKt does not accept it. It accepts no HMAC, because a
/// published key is no secret.
pub(super) fn key_family(algorithm: &str) -> Option<AlgorithmFamily> {
    match algorithm {
        "RS256" | "RS384" | "RS512" | "PS256" | "PS384" | "PS512" => Some(AlgorithmFamily::Rsa),
        "ES256" | "ES384" | "ES512" => Some(AlgorithmFamily::Ec),
        "EdDSA" => Some(AlgorithmFamily::Ed),
        _ => None,
    }
}

/// The one key that may have signed a token with this header.
pub(super) fn select_key<'a>(
    keys: &'a [SigningKey],
    header: &TokenHeader,
) -> Option<&'a SigningKey> {
    let mut candidates: Vec<_> = keys.iter().filter(|key| key.matches(header)).collect();
    if candidates.len() > 1 {
        candidates.retain(|key| key.named_algorithm.as_ref().is_none_or(|it| *it == header.alg));
    }
    if candidates.len() > 1 {
        candidates.retain(|key| key.curve_algorithm.is_none_or(|it| it == header.alg));
    }
    candidates.first().copied()
}

impl SigningKey {
    /// The error says why the key cannot be used.
    pub(super) fn from_jwk(value: &Value) -> Result<Self, String> {
        let fields =
            KeyFields::deserialize(value).or(Err("it has no kty, or a field of the wrong type"))?;
        let may_verify = |operations: &Vec<String>| operations.iter().any(|it| it == "verify");
        if fields.key_use.as_ref().is_some_and(|key_use| key_use != "sig")
            || !fields.key_ops.as_ref().is_none_or(may_verify)
        {
            return Err("it is not meant for signatures".to_owned());
        }
        let curve = fields.crv.as_deref().unwrap_or_default();
        let ec_curve = CURVES.into_iter().find(|(name, ..)| fields.kty == "EC" && *name == curve);
        // With the key comes the part of it that stands unchanged in its certificate.
        let (key, public_bytes) = match (fields.kty.as_str(), ec_curve) {
            (_, Some((.., size))) => {
                let x = decode_coordinate("x", fields.x.as_deref(), size)?;
                let y = decode_coordinate("y", fields.y.as_deref(), size)?;
                let point = [&[UNCOMPRESSED_POINT], &x[..], &y].concat();
                (DecodingKey::from_ec_der(&point), point)
            }
            ("RSA", _) => {
                let modulus = decode_number("n", fields.n.as_deref())?;
                let exponent = decode_number("e", fields.e.as_deref())?;
                (DecodingKey::from_rsa_raw_components(&modulus, &exponent), modulus)
            }
            ("OKP", _) if curve == "Ed25519" => {
                let point = decode_base64(fields.x.as_deref().unwrap_or_default());
                if point.len() != aws_lc_rs::signature::ED25519_PUBLIC_KEY_LEN {
                    return Err("its x does not have the size of the curve".to_owned());
                }
                (DecodingKey::from_ed_der(&point), point)
            }
            (kind, _) => {
                let kind = name_for_log(format!("{kind} {curve}").trim_end());
                return Err(format!("its type {kind} is not supported"));
            }
        };
        let certificate = fields.x5c.iter().flatten().next().map(|text| decode_base64(text));
        let has_key = |der: &Vec<u8>| der.windows(public_bytes.len()).any(|it| it == public_bytes);
        if !certificate.as_ref().is_none_or(has_key) {
            return Err("its certificate (x5c) is that of another key".to_owned());
        }
        let thumbprint = |hash| Some(URL_SAFE_NO_PAD.encode(digest(hash, certificate.as_ref()?)));
        Ok(Self {
            id: fields.kid,
            named_algorithm: fields.alg,
            curve_algorithm: ec_curve.map(|(_, algorithm, _)| algorithm),
            sha_1_thumbprint: fields.x5t.or_else(|| thumbprint(&SHA1_FOR_LEGACY_USE_ONLY)),
            sha_256_thumbprint: fields.x5t_s256.or_else(|| thumbprint(&SHA256)),
            key,
        })
    }

    fn matches(&self, header: &TokenHeader) -> bool {
        let agree = |a: &Option<String>, b: &Option<String>| a.is_none() || b.is_none() || a == b;
        Some(self.key.family()) == key_family(&header.alg)
            && (header.kid.is_none() || header.kid == self.id)
            && agree(&header.x5t, &self.sha_1_thumbprint)
            && agree(&header.x5t_s256, &self.sha_256_thumbprint)
    }

    /// Whether this key has signed the token.
    pub(super) fn has_signed(&self, token: &SignedToken<'_>) -> bool {
        let (text, signature) = (token.signed_text.as_bytes(), token.signature);
        if token.header.alg == "ES512" {
            // jsonwebtoken lacks this algorithm.
            let parts =
                self.key.try_get_as_bytes().ok().zip(URL_SAFE_NO_PAD.decode(signature).ok());
            return parts.is_some_and(|(point, signature)| {
                ECDSA_P521_SHA512_FIXED.verify_sig(point, text, &signature).is_ok()
            });
        }
        let algorithm = token.header.alg.parse();
        let verify =
            |algorithm| jsonwebtoken::crypto::verify(signature, text, &self.key, algorithm);
        algorithm.and_then(verify).unwrap_or(false)
    }
}

/// A number with the size of its curve. Some providers omit a leading zero byte, and others add one as a sign.
fn decode_coordinate(name: &str, text: Option<&str>, size: usize) -> Result<Vec<u8>, String> {
    let number = decode_number(name, text)?;
    let zero_count = size.checked_sub(number.len());
    let zero_count = zero_count.ok_or_else(|| format!("its {name} is too large for the curve"))?;
    Ok([vec![0; zero_count], number].concat())
}

/// A positive number without leading zero bytes.
fn decode_number(name: &str, text: Option<&str>) -> Result<Vec<u8>, String> {
    let bytes = decode_base64(text.unwrap_or_default());
    let number: Vec<u8> = bytes.into_iter().skip_while(|byte| *byte == 0).collect();
    if number.is_empty() { Err(format!("it has no number {name}")) } else { Ok(number) }
}

/// Decodes both alphabets up to the padding. Like jose4j, it skips line breaks and all other characters.
fn decode_base64(text: &str) -> Vec<u8> {
    const ENGINE: GeneralPurpose =
        GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));
    let mut digits = text.split('=').next().unwrap_or_default().replace('+', "-").replace('/', "_");
    digits.retain(|ch| ch.is_ascii_alphanumeric() || matches!(ch, '-' | '_'));
    ENGINE.decode(digits).unwrap_or_default()
}
