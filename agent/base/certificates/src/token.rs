//! Tokens: one word that a new node, a script or a browser shows instead of a certificate.
//!
//! It also names the cluster and pins its authority, so that its holder notices an agent of another cluster before it
//! sends the secret. A checksum finds tokens that weren't copied whole.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use core::fmt;

/// Every token begins with this.
pub const PREFIX: &str = "hf1_";
const PIN_BYTES: usize = 16;
const ID_BYTES: usize = 4;
const SECRET_BYTES: usize = 16;
const SUM_BYTES: usize = 4;

#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The cluster's name.
    pub cluster: String,
    /// The id of the cluster's authority. `None` if it has none of its own.
    pub authority: Option<String>,
    /// Names the token in lists. No secret.
    pub id: String,
    secret: [u8; SECRET_BYTES],
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    #[error("this is no token of Holdfast: it doesn't begin with {PREFIX}")]
    Foreign,
    #[error("the token isn't complete; copy it whole, as `holdfast token create` printed it")]
    Damaged,
}

impl Token {
    #[must_use]
    pub fn generate(cluster: &str, authority: Option<&str>) -> Self {
        let id: [u8; ID_BYTES] = rand::random();
        Self {
            cluster: cluster.to_owned(),
            authority: authority.map(str::to_owned),
            id: to_hex(&id),
            secret: rand::random(),
        }
    }

    /// What the ledger keeps of the secret.
    #[must_use]
    pub fn hash(&self) -> String {
        to_hex(&hmac_sha256::Hash::hash(&self.secret))
    }

    /// The text that its holder shows.
    #[must_use]
    pub fn to_text(&self) -> String {
        let pin = self.authority.as_deref().and_then(from_hex).unwrap_or_default();
        let mut bytes = [0; PIN_BYTES].to_vec();
        let pinned = pin.len().min(PIN_BYTES);
        bytes[..pinned].copy_from_slice(&pin[..pinned]);
        bytes.extend(from_hex(&self.id).unwrap_or_default());
        bytes.extend(self.secret);
        bytes.extend(self.cluster.as_bytes());
        let sum = crc32c::crc32c(&bytes);
        bytes.extend(sum.to_be_bytes());
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    pub fn parse(text: &str) -> Result<Self, BadToken> {
        let text = text.trim().trim_matches(['"', '\'']);
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX).ok_or(BadToken::Foreign)?);
        let bytes = bytes.map_err(|_| BadToken::Damaged)?;
        let (bytes, sum) = bytes.split_last_chunk::<SUM_BYTES>().ok_or(BadToken::Damaged)?;
        if crc32c::crc32c(bytes).to_be_bytes() != *sum {
            return Err(BadToken::Damaged);
        }
        let (pin, rest) = bytes.split_first_chunk::<PIN_BYTES>().ok_or(BadToken::Damaged)?;
        let (id, rest) = rest.split_first_chunk::<ID_BYTES>().ok_or(BadToken::Damaged)?;
        let (secret, cluster) = rest.split_first_chunk::<SECRET_BYTES>().ok_or(BadToken::Damaged)?;
        Ok(Self {
            cluster: String::from_utf8(cluster.to_vec()).map_err(|_| BadToken::Damaged)?,
            authority: (*pin != [0; PIN_BYTES]).then(|| to_hex(pin)),
            id: to_hex(id),
            secret: *secret,
        })
    }
}

/// Without the secret, as this may be logged.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({} of {})", self.id, self.cluster)
    }
}

/// The id of an authority: the beginning of its certificate's hash.
#[must_use]
pub(crate) fn authority_id(der: &[u8]) -> String {
    to_hex(&hmac_sha256::Hash::hash(der)[..PIN_BYTES])
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_back_and_a_shortened_one_is_refused() {
        for authority in [None, Some(authority_id(b"a certificate"))] {
            let token = Token::generate("shop", authority.as_deref());
            let text = token.to_text();
            assert_eq!(Token::parse(&format!(" \"{text}\"\n")), Ok(token.clone()));
            assert_eq!(Token::parse(&text).unwrap().hash(), token.hash());
            for end in PREFIX.len()..text.len() {
                assert_eq!(Token::parse(&text[..end]), Err(BadToken::Damaged), "{end}");
            }
            assert!(!format!("{token:?}").contains(&token.hash()));
        }
        assert_eq!(Token::parse("s3cret"), Err(BadToken::Foreign));
    }
}
