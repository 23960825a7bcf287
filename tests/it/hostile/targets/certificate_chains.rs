//! The fuzz target for the validation of certificate chains.

use yakt::internals::security::tls::fuzzing::is_trusted;

macro_rules! certificate {
    ($name:literal) => {
        include_bytes!(concat!("../../../data/certificate-chain/", $name, ".der"))
    };
}

const ROOT: &[u8] = certificate!("root");
const INTERMEDIATE: &[u8] = certificate!("intermediate");
const LEAF: &[u8] = certificate!("leaf");
const LIMITED: &[u8] = certificate!("limited");
const LIMITED_LEAF: &[u8] = certificate!("limited-leaf");
/// Signed by [`LEAF`], which is no authority.
const BELOW_LEAF: &[u8] = certificate!("below-leaf");
/// The year 2033, in which all of them are valid.
const NOW_SECONDS: u64 = 2_000_000_000;

/// Chains with their trust store first. All but the last are valid.
const SEEDS: [&[&[u8]]; 3] = [
    &[ROOT, LEAF, INTERMEDIATE],
    &[ROOT, LIMITED_LEAF, LIMITED],
    &[ROOT, BELOW_LEAF, LEAF, INTERMEDIATE],
];

/// The seeds as inputs.
#[allow(dead_code, reason = "scripts/suites/fuzz gets the seeds from the tests")]
pub(crate) fn chain_seeds() -> Vec<Vec<u8>> {
    SEEDS.iter().map(|certificates| certificates.concat()).collect()
}

/// Splits off a DER value with a length of two bytes, as all certificates have; otherwise everything.
fn split_der_value(bytes: &[u8]) -> (&[u8], &[u8]) {
    let length = match bytes {
        [_, 0x82, high_byte, low_byte, ..] => {
            4 + usize::from(u16::from_be_bytes([*high_byte, *low_byte]))
        }
        _ => bytes.len(),
    };
    bytes.split_at(length.min(bytes.len()))
}

/// The part of a seed's certificate that its issuer has signed.
fn signed_part(certificate: &[u8]) -> &[u8] {
    split_der_value(&certificate[4..]).0
}

/// A trusted certificate, then the chain of a peer. No input can have a new signature of the root, so under it only
/// certificates that were issued for the seeds may be accepted.
pub(super) fn fuzz_chain_validation(bytes: &[u8]) {
    let (trusted_certificate, mut remaining_bytes) = split_der_value(bytes);
    let mut chain = Vec::new();
    while !remaining_bytes.is_empty() {
        let certificate;
        (certificate, remaining_bytes) = split_der_value(remaining_bytes);
        chain.push(certificate);
    }
    let is_accepted =
        is_trusted(trusted_certificate, &chain, bytes.len().is_multiple_of(2), NOW_SECONDS);
    if trusted_certificate == ROOT && is_accepted {
        let issued_certificates = [ROOT, INTERMEDIATE, LEAF, LIMITED, LIMITED_LEAF];
        let contains = |signed_bytes: &[u8]| {
            chain[0].windows(signed_bytes.len()).any(|part| part == signed_bytes)
        };
        assert!(
            issued_certificates.map(signed_part).into_iter().any(contains),
            "accepted a certificate that was not issued"
        );
    }
    if SEEDS[..2]
        .iter()
        .any(|valid_chain| valid_chain[0] == trusted_certificate && valid_chain[1..] == chain[..])
    {
        assert!(is_accepted, "refused a valid chain");
    }
}
