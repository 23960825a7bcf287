//! The credentials in the committed image.

use super::{CredentialStore, DelegationTokenCredential, ScramCredential};
use yakt_core::base::ids::Secret;
use yakt_core::image::Image;
use yakt_core::rules::access::{delegation_tokens, derive_scram_keys};

/// The users and delegation tokens of an image.
pub struct ImageCredentials<'a> {
    /// The committed image of this node, with or without a leader.
    pub image: &'a Image,
    /// `delegation.token.secret.key`; without it no delegation token is valid.
    pub secret_key: Option<&'a Secret>,
}

impl CredentialStore for ImageCredentials<'_> {
    fn scram(
        &self,
        user: &str,
        mechanism: derive_scram_keys::ScramHash,
    ) -> Option<ScramCredential> {
        let credential = self.image.scram_credential(mechanism as i8, user)?;
        Some(credential.value.clone())
    }

    fn token(&self, id: &str) -> Option<DelegationTokenCredential> {
        let token = self.image.delegation_token(id)?;
        let hmac = delegation_tokens::hmac(self.secret_key?, id).into();
        let expiry_ms = token.expiration_timestamp.min(token.max_timestamp);
        Some(DelegationTokenCredential { owner: token.owner.clone(), hmac, ends: expiry_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::records::{DelegationTokenRecord, Record};
    use yakt_core::rules::test_cluster::TestCluster;

    #[test]
    fn credentials_come_from_the_committed_image() {
        let mut fixture = TestCluster::new();
        let salted_password = b"salted".to_vec();
        let credential = derive_scram_keys::ScramHash::Sha512.credential(
            "a",
            b"s".to_vec(),
            &salted_password,
            4096,
        );
        let token = DelegationTokenRecord {
            owner: "User:o".to_owned(),
            token_id: "id".to_owned(),
            max_timestamp: 9_000,
            expiration_timestamp: 7_000,
            ..DelegationTokenRecord::default()
        };
        fixture.write_records([Record::from(credential.clone()), token.into()]);
        let key = b"secret".to_vec().into();
        let store = ImageCredentials { image: &fixture.image, secret_key: Some(&key) };
        assert_eq!(store.scram("a", derive_scram_keys::ScramHash::Sha512), Some(credential));
        assert_eq!(store.scram("a", derive_scram_keys::ScramHash::Sha256), None);
        let token = store.token("id").expect("a token");
        assert_eq!((token.owner.as_str(), token.ends), ("User:o", 7_000));
        assert_eq!(token.hmac.0, delegation_tokens::hmac(&key, "id"));
        assert!(store.token("other").is_none());
        assert!(ImageCredentials { secret_key: None, ..store }.token("id").is_none());
    }
}
