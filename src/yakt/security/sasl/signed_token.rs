//! The parts of a signed token (RFC 7515). jsonwebtoken cannot read them if the algorithm is ES512.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// A token whose signature is not checked yet.
pub(super) struct SignedToken<'a> {
    pub(super) header: TokenHeader,
    /// The encoded header and claims, which the signature covers.
    pub(super) signed_text: &'a str,
    /// In Base64.
    pub(super) signature: &'a str,
}

/// The fields that select the key, and those that change the meaning of the token.
#[derive(Deserialize)]
pub(super) struct TokenHeader {
    pub(super) alg: String,
    pub(super) kid: Option<String>,
    /// The SHA-1 thumbprint of the key's certificate.
    pub(super) x5t: Option<String>,
    #[serde(rename = "x5t#S256")]
    pub(super) x5t_s256: Option<String>,
    /// The fields that a reader must understand.
    crit: Option<Vec<String>>,
    /// Whether the claims are encoded (RFC 7797).
    b64: Option<bool>,
    /// The type of the content.
    cty: Option<String>,
}

impl<'a> SignedToken<'a> {
    /// `None` if it is malformed, is not signed, or needs an extension.
    pub(super) fn parse(token: &'a str) -> Option<Self> {
        let (signed_text, signature) = token.rsplit_once('.')?;
        let header: TokenHeader = decode_json(signed_text.split_once('.')?.0)?;
        let is_nested = header.cty.as_ref().is_some_and(|cty| {
            ["jwt", "application/jwt"].iter().any(|name| cty.eq_ignore_ascii_case(name))
        });
        let needs_extension =
            header.b64 == Some(false) || header.crit.iter().flatten().any(|field| field != "b64");
        let is_signed = !header.alg.eq_ignore_ascii_case("none");
        (is_signed && !is_nested && !needs_extension).then_some(Self {
            header,
            signed_text,
            signature,
        })
    }

    /// The claims, whoever has signed them.
    pub(super) fn unverified_claims(&self) -> Option<Map<String, Value>> {
        decode_json(self.signed_text.split_once('.')?.1)
    }
}

fn decode_json<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}
