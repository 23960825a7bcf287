//! SCRAM credentials: derives the keys from a password (`ScramFormatter`, `ScramControlManager`, 4.3.1).

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256, PBKDF2_HMAC_SHA512};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256, Sha512};

use crate::records::UserScramCredentialRecord;

/// The allowed numbers of iterations.
pub const ITERATIONS: RangeInclusive<i32> = 4_096..=16_384;

/// The number of random bytes that [`text_salt`] needs.
pub const SALT_SOURCE_BYTES: usize = 17;

/// A salt as Kafka's tools write it: 130 bits of these bytes in base 36 (`ScramFormatter.secureRandomString`, 4.3.1). Some
/// clients decode a salt as text.
pub fn text_salt(random_bytes: &[u8]) -> Vec<u8> {
    let mut number = random_bytes[..SALT_SOURCE_BYTES].to_vec();
    number[0] &= 3;
    let mut digits = Vec::new();
    while number.iter().any(|byte| *byte > 0) {
        let mut remainder = 0;
        for byte in &mut number {
            let dividend = remainder << 8 | u32::from(*byte);
            *byte = (dividend / 36) as u8;
            remainder = dividend % 36;
        }
        digits.extend(char::from_digit(remainder, 36).map(|digit| digit as u8));
    }
    digits.reverse();
    digits
}

/// A SCRAM mechanism, with the number that records use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl ScramHash {
    /// All mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The mechanism with this number.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            1 => Some(Self::Sha256),
            2 => Some(Self::Sha512),
            _ => None,
        }
    }

    /// The user's credential. The salted password would be sufficient to authenticate, so only the keys
    /// derived from it are stored.
    pub fn credential(
        self,
        user: &str,
        salt: Vec<u8>,
        salted_password: &[u8],
        iterations: i32,
    ) -> UserScramCredentialRecord {
        let client_key = self.hmac(salted_password, b"Client Key");
        UserScramCredentialRecord {
            name: user.to_owned(),
            mechanism: self as i8,
            salt: salt.into(),
            stored_key: self.hash(&client_key).into(),
            server_key: self.hmac(salted_password, b"Server Key").into(),
            iterations,
        }
    }

    /// The salted password (`Hi()` of RFC 5802). The iterations make guessing passwords slow.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: i32) -> Vec<u8> {
        let rounds = u32::try_from(iterations).ok().and_then(NonZeroU32::new);
        let (algorithm, bytes) = match self {
            Self::Sha256 => (PBKDF2_HMAC_SHA256, 32),
            Self::Sha512 => (PBKDF2_HMAC_SHA512, 64),
        };
        let mut salted_password = vec![0; bytes];
        pbkdf2::derive(
            algorithm,
            rounds.unwrap_or(NonZeroU32::MIN),
            salt,
            password,
            &mut salted_password,
        );
        salted_password
    }

    /// The mechanism's HMAC.
    pub fn hmac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        const ANY_KEY_LENGTH: &str = "HMAC takes keys of any length";
        match self {
            Self::Sha256 => {
                let mac =
                    Hmac::<Sha256>::new_from_slice(key).expect(ANY_KEY_LENGTH).chain_update(text);
                mac.finalize().into_bytes().to_vec()
            }
            Self::Sha512 => {
                let mac =
                    Hmac::<Sha512>::new_from_slice(key).expect(ANY_KEY_LENGTH).chain_update(text);
                mac.finalize().into_bytes().to_vec()
            }
        }
    }

    /// The mechanism's hash.
    pub fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(bytes).to_vec(),
            Self::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }
}
