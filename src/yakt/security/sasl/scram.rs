//! The messages of SCRAM (RFC 5802 without channel binding; `ScramMessages`, 4.3.1). Names and passwords are
//! not normalised, because Kafka does not normalise them either: otherwise those outside of ASCII would
//! differ.

pub(super) mod client;
pub(super) mod server;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use yakt_core::rules::access::derive_scram_keys::ScramHash;

/// Kafka's extension: the user name is the id of a delegation token.
const TOKEN_AUTH: &str = "tokenauth";

/// The first message of a client: `n,,n=user,r=nonce`.
#[derive(Debug, PartialEq)]
pub(super) struct ClientFirst<'a> {
    /// The authorization id, if there is one.
    pub(super) authzid: Option<String>,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    pub(super) is_token_auth: bool,
    /// The part that is signed.
    pub(super) bare_message: &'a str,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (authzid, bare) = text.strip_prefix("n,")?.split_once(',')?;
        let authzid = match authzid {
            "" => None,
            field => Some(unescape_name(field.strip_prefix("a=")?)?),
        };
        let mut fields = bare.split(',');
        let user = unescape_name(fields.next()?.strip_prefix("n=")?)?;
        let nonce = fields.next()?.strip_prefix("r=").filter(|nonce| is_printable(nonce))?;
        let mut is_token = false;
        for field in fields {
            let (name, value) = parse_extension(field)?;
            is_token |= name == TOKEN_AUTH && value.eq_ignore_ascii_case("true");
        }
        Some(Self { authzid, user, nonce, is_token_auth: is_token, bare_message: bare })
    }
}

/// The answer to it: `r=nonce,s=salt,i=iterations`.
#[derive(Debug, PartialEq)]
pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: i32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut fields = text.split(',');
        let nonce = fields.next()?.strip_prefix("r=").filter(|nonce| is_printable(nonce))?;
        let salt = STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?;
        let iterations = fields.next()?.strip_prefix("i=")?.parse().ok()?;
        fields.all(|field| parse_extension(field).is_some()).then_some(Self {
            nonce,
            salt,
            iterations,
        })
    }
}

/// The second message of a client: `c=biws,r=nonce,p=proof`.
#[derive(Debug, PartialEq)]
pub(super) struct ClientFinal<'a> {
    pub(super) nonce: &'a str,
    pub(super) client_proof: Vec<u8>,
    /// The part that is signed.
    pub(super) message_without_proof: &'a str,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (without_proof, proof) = text.rsplit_once(",p=")?;
        let mut fields = without_proof.split(',');
        // Kafka ignores the channel binding, too.
        STANDARD.decode(fields.next()?.strip_prefix("c=")?).ok()?;
        let nonce = fields.next()?.strip_prefix("r=").filter(|nonce| is_printable(nonce))?;
        let client_proof = STANDARD.decode(proof).ok()?;
        let is_valid = fields.all(|field| parse_extension(field).is_some());
        is_valid.then_some(Self { nonce, client_proof, message_without_proof: without_proof })
    }
}

/// The text that both sides sign.
fn auth_message(bare: &str, server_first: &str, without_proof: &str) -> Vec<u8> {
    [bare, server_first, without_proof].join(",").into_bytes()
}

/// Combines a client key with its signature; the same operation reverses it.
fn xor_bytes(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

/// The client key in a proof, if it has the length of this mechanism's keys.
fn recover_client_key(
    mechanism: ScramHash,
    stored_key: &[u8],
    auth_message: &[u8],
    proof: &[u8],
) -> Option<Vec<u8>> {
    let signature = mechanism.hmac(stored_key, auth_message);
    (proof.len() == signature.len()).then(|| xor_bytes(proof, &signature))
}

/// Escapes commas and equals signs in a name.
fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape_name(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut unescaped_name = parts.next()?.to_owned();
    for part in parts {
        let (ch, remaining_text) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(remaining_text), _) => (',', remaining_text),
            (_, Some(remaining_text)) => ('=', remaining_text),
            _ => return None,
        };
        unescaped_name.push(ch);
        unescaped_name.push_str(remaining_text);
    }
    Some(unescaped_name).filter(|name| !name.is_empty() && !name.contains('\0'))
}

/// `name=value`; extensions other than Kafka's are read and ignored.
fn parse_extension(field: &str) -> Option<(&str, &str)> {
    let (name, value) = field.split_once('=')?;
    // A mandatory extension (`m`) must be refused if it is unknown.
    let is_valid_name =
        !name.is_empty() && name != "m" && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    (is_valid_name && !value.is_empty()).then_some((name, value))
}

fn is_printable(nonce: &str) -> bool {
    !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic())
}
