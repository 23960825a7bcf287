//! The fuzz target for the validation of certificate chains.

use yakt::tls::fuzzing::is_trusted;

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
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    SEEDS.iter().map(|certificates| certificates.concat()).collect()
}

/// Splits off a DER value with a length of two bytes, as all certificates have; otherwise everything.
fn split_value(bytes: &[u8]) -> (&[u8], &[u8]) {
    let length = match bytes {
        [_, 0x82, high, low, ..] => 4 + usize::from(u16::from_be_bytes([*high, *low])),
        _ => bytes.len(),
    };
    bytes.split_at(length.min(bytes.len()))
}

/// The part of a seed's certificate that its issuer has signed.
fn signed_part(certificate: &[u8]) -> &[u8] {
    split_value(&certificate[4..]).0
}

/// A trusted certificate, then the chain of a peer. No input can have a new signature of the root, so under it only
/// certificates that were issued for the seeds may be accepted.
pub(super) fn validate(bytes: &[u8]) {
    let (trusted, mut rest) = split_value(bytes);
    let mut chain = Vec::new();
    while !rest.is_empty() {
        let certificate;
        (certificate, rest) = split_value(rest);
        chain.push(certificate);
    }
    let is_accepted = is_trusted(trusted, &chain, bytes.len().is_multiple_of(2), NOW_SECONDS);
    if trusted == ROOT && is_accepted {
        let issued = [ROOT, INTERMEDIATE, LEAF, LIMITED, LIMITED_LEAF];
        let contains = |signed: &[u8]| chain[0].windows(signed.len()).any(|part| part == signed);
        assert!(
            issued.map(signed_part).into_iter().any(contains),
            "accepted a certificate that was not issued"
        );
    }
    if SEEDS[..2].iter().any(|valid| valid[0] == trusted && valid[1..] == chain[..]) {
        assert!(is_accepted, "refused a valid chain");
    }
}
