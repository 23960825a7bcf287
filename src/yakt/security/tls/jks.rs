//! Reads Java's own key store format (`sun.security.provider.JavaKeyStore`). All numbers are big-endian.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN as HASH_BYTES};
use x509_parser::asn1_rs::{Any, FromDer};

use yakt_core::base::ids::Secret;

/// The first bytes of such a file.
pub(crate) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// The first bytes of a JCEKS file, which encrypts keys in another way.
pub(crate) const MAGIC_OF_JCEKS: [u8; 4] = [0xce; 4];
/// Hashed with the password and the file.
const PEPPER: &[u8] = b"Mighty Aphrodite";
/// The encryption that only this format has: 1.3.6.1.4.1.42.2.17.1.1.
const KEY_PROTECTOR: &[u8] = &[0x2b, 0x06, 0x01, 0x04, 0x01, 0x2a, 0x02, 0x11, 0x01, 0x01];
/// Maximum number of entries in a store.
const ENTRIES_MAX: u32 = 10_000;

/// One entry: a trusted certificate, or a key with its chain.
#[derive(Debug, PartialEq, Eq)]
pub struct JksEntry {
    /// Its name.
    pub alias: String,
    /// The private key, encrypted until [`unlock`]; `None` for a trusted certificate.
    pub key: Option<Vec<u8>>,
    /// Certificates in DER, the one of the key first.
    pub chain: Vec<Vec<u8>>,
}

/// Reads a whole store. Without a password its integrity is not checked.
pub fn read(bytes: &[u8], password: Option<&Secret>) -> Result<Vec<JksEntry>, &'static str> {
    let signed_length = bytes.len().checked_sub(HASH_BYTES).ok_or("the file is incomplete")?;
    let (signed_bytes, hash) = bytes.split_at(signed_length);
    if let Some(password) = password {
        let expected = sha1(&[&utf_16_password(password).0, PEPPER, signed_bytes]);
        verify_slices_are_equal(&expected, hash).map_err(|_| WRONG_PASSWORD)?;
    }
    read_entries(&mut JksReader(signed_bytes)).ok_or("the file is damaged")
}

/// The password is wrong, or the file was changed.
pub(crate) const WRONG_PASSWORD: &str = "the password is wrong";

fn read_entries(reader: &mut JksReader<'_>) -> Option<Vec<JksEntry>> {
    let is_magic = reader.take_bytes(4)? == MAGIC;
    let version = reader.read_u32()?;
    let count = reader.read_u32().filter(|count| is_magic && *count <= ENTRIES_MAX)?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let tag = reader.read_u32()?;
        let alias = reader.read_string()?;
        reader.take_bytes(8)?; // When it was made.
        let (key, certificates) = match tag {
            1 => {
                (Some(encrypted_key_bytes(reader.read_byte_array()?)?.to_vec()), reader.read_u32()?)
            }
            2 => (None, 1),
            _ => return None,
        };
        let mut chain = Vec::new();
        for _ in 0..certificates {
            if version == 2 {
                reader.read_string()?; // Its type, always X.509.
            }
            chain.push(reader.read_byte_array()?.to_vec());
        }
        entries.push(JksEntry { alias, key, chain });
    }
    Some(entries)
}

/// The octets of an `EncryptedPrivateKeyInfo`.
fn encrypted_key_bytes(info: &[u8]) -> Option<&[u8]> {
    let (_, info) = Any::from_der(info).ok()?;
    let (remaining_bytes, algorithm) = Any::from_der(info.data).ok()?;
    let (_, octets) = Any::from_der(remaining_bytes).ok()?;
    let (_, identifier) = Any::from_der(algorithm.data).ok()?;
    (identifier.data == KEY_PROTECTOR).then_some(octets.data)
}

/// Decrypts a private key (salt, text and hash) to PKCS#8.
pub fn unlock(key: &[u8], password: &Secret) -> Result<Vec<u8>, &'static str> {
    let (salt, remaining_bytes) =
        key.split_at_checked(HASH_BYTES).ok_or("its private key is incomplete")?;
    let length =
        remaining_bytes.len().checked_sub(HASH_BYTES).ok_or("its private key is incomplete")?;
    let (text, hash) = remaining_bytes.split_at(length);
    let password = utf_16_password(password);
    let mut block = salt.to_vec();
    let mut plaintext = Vec::with_capacity(text.len());
    for part in text.chunks(HASH_BYTES) {
        block = sha1(&[&password.0, &block]);
        plaintext.extend(part.iter().zip(&block).map(|(byte, mask)| byte ^ mask));
    }
    verify_slices_are_equal(&sha1(&[&password.0, &plaintext]), hash).map_err(|_| WRONG_PASSWORD)?;
    Ok(plaintext)
}

fn utf_16_password(password: &Secret) -> Secret {
    let text = String::from_utf8_lossy(&password.0);
    Secret(text.encode_utf16().flat_map(u16::to_be_bytes).collect())
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Context::new(&SHA1);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().to_vec()
}

struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn take_bytes(&mut self, length: usize) -> Option<&'a [u8]> {
        let (bytes, remaining_bytes) = self.0.split_at_checked(length)?;
        self.0 = remaining_bytes;
        Some(bytes)
    }

    fn read_u32(&mut self) -> Option<u32> {
        self.take_bytes(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    fn read_byte_array(&mut self) -> Option<&'a [u8]> {
        let length = self.read_u32()?;
        self.take_bytes(length as usize)
    }

    fn read_string(&mut self) -> Option<String> {
        let length = self.take_bytes(2)?.try_into().ok().map(u16::from_be_bytes)?;
        self.take_bytes(length.into()).map(|text| String::from_utf8_lossy(text).into_owned())
    }
}
