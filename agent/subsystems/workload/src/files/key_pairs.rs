//! Notices that only one of a certificate and its private key has changed.
//!
//! Two secrets or files are a pair if their last good values match. So a workload needn't declare pairs, and unrelated keys and
//! certificates hold nothing up.

use cluster_core::text::{Text, catalogue::secrets};
use rustls::{
    crypto::aws_lc_rs::sign::any_supported_type,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use std::collections::BTreeMap;

/// The values of a workload's secrets by name, and the contents of its plain files by path.
pub type Contents<'a> = BTreeMap<&'a str, &'a [u8]>;

/// Describes the first key that had a certificate, and has none now.
pub fn find_mismatch(last_good: &Contents<'_>, newest: &Contents<'_>) -> Option<Text> {
    let split = split_pairs(last_good, newest);
    split.first().map(|pair| secrets::KEY_MISMATCH.with(&[&pair.certificate, &pair.key]))
}

/// Those of the last good `versions` to which secrets can return. An update may have brought the certificate for the
/// newest key, so that the earlier key no longer fits.
pub fn without_renewed_pairs(
    versions: &BTreeMap<String, u64>,
    last_good: &Contents<'_>,
    newest: &Contents<'_>,
) -> BTreeMap<String, u64> {
    let mut versions = versions.clone();
    for pair in split_pairs(newest, last_good) {
        versions.remove(pair.key);
        versions.remove(pair.certificate);
    }
    versions
}

/// The names or paths of a certificate and its key.
struct Pair<'a> {
    certificate: &'a str,
    key: &'a str,
}

/// The pairs that match in `before`, but not in `after`.
fn split_pairs<'a>(before: &Contents<'a>, after: &Contents<'_>) -> Vec<Pair<'a>> {
    let split = before.iter().filter_map(|(&key, value)| {
        let certificate = certificate_of(&public_key(value)?, before)?;
        let is_unmatched =
            after.contains_key(certificate) && certificate_of(&public_key(after.get(key)?)?, after).is_none();
        is_unmatched.then_some(Pair { certificate, key })
    });
    split.collect()
}

/// The SubjectPublicKeyInfo of a private key in PEM. `None` also for an encrypted key, and for a rare algorithm.
fn public_key(pem: &[u8]) -> Option<Vec<u8>> {
    let key = any_supported_type(&PrivateKeyDer::from_pem_slice(pem).ok()?).ok()?;
    key.public_key().map(|info| info.to_vec())
}

/// The secret or file with a certificate for this key. Each version of X.509 contains the SubjectPublicKeyInfo byte for byte.
fn certificate_of<'a>(public_key: &[u8], contents: &Contents<'a>) -> Option<&'a str> {
    let has_key = |pem: &[u8]| {
        let mut certificates = CertificateDer::pem_slice_iter(pem).map_while(Result::ok);
        certificates.any(|certificate| certificate.windows(public_key.len()).any(|part| part == public_key))
    };
    contents.iter().find(|(_, pem)| has_key(pem)).map(|(name, _)| *name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["shop.example".to_owned()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    fn contents<'a>(certificate: &'a str, key: &'a str) -> Contents<'a> {
        [("certificate", certificate.as_bytes()), ("key", key.as_bytes())].into()
    }

    #[test]
    fn a_key_returns_to_its_last_good_value_only_with_its_certificate() {
        let ((old, old_key), (new, new_key)) = (pair(), pair());
        let versions = BTreeMap::from([("key".to_owned(), 1), ("password".to_owned(), 2)]);
        let newest = contents(&new, &new_key);
        assert_eq!(without_renewed_pairs(&versions, &contents(&old, &old_key), &newest), versions);
        let returning = without_renewed_pairs(&versions, &contents(&new, &old_key), &newest);
        assert_eq!(Vec::from_iter(returning.keys()), ["password"]);
    }

    #[test]
    fn a_certificate_and_its_key_change_together() {
        let ((old, old_key), (new, new_key)) = (pair(), pair());
        let good = contents(&old, &old_key);
        assert!(find_mismatch(&good, &contents(&new, &old_key)).is_some());
        assert!(find_mismatch(&good, &contents(&old, &new_key)).is_some());
        assert!(find_mismatch(&good, &contents("truncated", &old_key)).is_some());
        assert_eq!(find_mismatch(&good, &contents(&new, &new_key)), None);
        let only_key = Contents::from([("key", old_key.as_bytes())]);
        assert_eq!(find_mismatch(&good, &only_key), None, "the workload no longer lists the certificate");
        assert_eq!(
            find_mismatch(&contents(&old, &new_key), &contents(&new, &old_key)),
            None,
            "they were no pair"
        );
    }
}
