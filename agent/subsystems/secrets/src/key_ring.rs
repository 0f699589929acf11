//! The keys for secrets, their file format, and the encryption with XChaCha20-Poly1305.
//!
//! A ciphertext is a random nonce and the encrypted value. The value is padded, so that its length isn't shown either.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, aead::Aead as _};
use cluster_core::ledger::{Bytes, KeyId, StoredSecret};
use std::collections::{BTreeMap, BTreeSet};

const HEADING: &str = "holdfast secret keys, format ";
const FORMAT: u32 = 1;
const NONCE_BYTES: usize = 24;
const PADDED_TO: usize = 64;
/// Stands between the value and the zeros that pad it.
const END_OF_VALUE: u8 = 0x80;

type Key = [u8; 32];

/// No message quotes the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKeys {
    #[error("it isn't a file that `holdfast secret export-key` has written")]
    NoKeys,
    #[error("it has format {0}, and needs a newer version of holdfast")]
    TooNew(u32),
    #[error("the key in line {0} is damaged")]
    Damaged(usize),
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyRing(BTreeMap<KeyId, Key>);

fn id_of(key: &Key) -> KeyId {
    let hash = hmac_sha256::Hash::hash(key);
    KeyId(u64::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes")))
}

impl KeyRing {
    /// A ring with one new key.
    #[must_use]
    pub fn generate() -> (KeyId, Self) {
        let key: Key = rand::random();
        (id_of(&key), Self(BTreeMap::from([(id_of(&key), key)])))
    }

    #[must_use]
    pub fn ids(&self) -> BTreeSet<KeyId> {
        self.0.keys().copied().collect()
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// `None`: the ring doesn't have this key.
    #[must_use]
    pub fn seal(&self, key: KeyId, value: &[u8]) -> Option<Bytes> {
        let mut padded = [value, &[END_OF_VALUE]].concat();
        padded.resize(padded.len().next_multiple_of(PADDED_TO), 0);
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let encrypted = self.cipher(key)?.encrypt(&nonce.into(), padded.as_slice()).ok()?;
        Some([&nonce[..], &encrypted].concat().into())
    }

    /// `None`: the ring doesn't have the key, or the ciphertext was altered.
    #[must_use]
    pub fn open(&self, secret: &StoredSecret) -> Option<Bytes> {
        let (nonce, encrypted) = secret.sealed.split_first_chunk::<NONCE_BYTES>()?;
        let mut value = self.cipher(secret.key)?.decrypt(&(*nonce).into(), encrypted).ok()?;
        value.truncate(value.iter().rposition(|byte| *byte == END_OF_VALUE)?);
        Some(value.into())
    }

    fn cipher(&self, id: KeyId) -> Option<XChaCha20Poly1305> {
        self.0.get(&id).map(|key| XChaCha20Poly1305::new(&(*key).into()))
    }

    /// A heading, and a line for each key. Its id comes first, and reveals a typing error.
    #[must_use]
    pub fn to_text(&self) -> String {
        let lines = self.0.iter().map(|(id, key)| format!("{:016x} {}\n", id.0, STANDARD.encode(key)));
        [format!("{HEADING}{FORMAT}\n")].into_iter().chain(lines).collect()
    }

    /// Accepts other line ends, blank lines and indentation: people keep the text in password managers.
    pub fn parse(text: &str) -> Result<Self, InvalidKeys> {
        let mut lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty());
        match lines.next().and_then(|(_, line)| line.strip_prefix(HEADING)?.parse().ok()) {
            Some(FORMAT) => {}
            Some(format) => return Err(InvalidKeys::TooNew(format)),
            None => return Err(InvalidKeys::NoKeys),
        }
        let keys = lines.map(|(number, line)| parse_key(line).ok_or(InvalidKeys::Damaged(number)));
        let ring = Self(keys.collect::<Result<_, _>>()?);
        if ring.0.is_empty() { Err(InvalidKeys::NoKeys) } else { Ok(ring) }
    }
}

fn parse_key(line: &str) -> Option<(KeyId, Key)> {
    let (id, key) = line.split_once(char::is_whitespace)?;
    let id = KeyId(u64::from_str_radix(id, 16).ok()?);
    let key: Key = STANDARD.decode(key.trim()).ok()?.try_into().ok()?;
    (id_of(&key) == id).then_some((id, key))
}
