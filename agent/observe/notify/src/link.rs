//! Creates and verifies the signed links with which people acknowledge failures. A link contains one failure, the
//! channel through which it was sent, and its expiry time. The link alone is enough to acknowledge that failure, and
//! nothing else.
//!
//! A link ends with `/ack/` and a token in base64url. The token has the version, the failure, the expiry time in
//! milliseconds since 1970 (big endian; 1, 8 and 8 bytes), the channel's name, and the 32 bytes of an HMAC-SHA-256 over
//! a label, the cluster's id and all of these. The key belongs to the cluster; the leader creates it when links are
//! first enabled. `http` serves the page behind a link.

use super::settings::is_url;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use cluster_core::{
    alerting::Notice,
    any_error::{AnyError, format_err},
    ids::{ClusterId, FailureId},
    ledger::{Ledger, LinkKey, Phase},
    time::WallTime,
};
use hmac_sha256::HMAC;

/// The part of the URL's path before the token.
pub const PATH: &str = "/ack/";
/// How many whole days a link is valid. It expires at the end of a day (UTC), so that messages repeated on one day have
/// the same link.
pub const LASTS_DAYS: u64 = 7;
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

const VERSION: u8 = 1;
/// The start of the signed data. It distinguishes links from anything else that may be signed with this key.
const LABEL: &[u8] = b"holdfast acknowledge link, 1";
const MAC_BYTES: usize = 32;
/// The length of version, failure and expiry time.
const NUMBERS_BYTES: usize = 1 + 8 + 8;
/// Replaces the token in previews.
const HIDDEN: &str = "(hidden)";

/// The content of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub failure: FailureId,
    /// The channel through which the link was sent.
    pub channel: String,
    pub expires_at: WallTime,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadLink {
    /// The link is truncated or changed, or it was signed by another cluster or with an old key.
    #[error("the link isn't one of this cluster's")]
    Forged,
    /// The link is valid, but has expired.
    #[error("the link is too old")]
    Expired(Link),
}

/// Creates and verifies the links of a cluster.
pub struct Links<'l> {
    cluster: ClusterId,
    base: &'l str,
    key: &'l LinkKey,
}

impl<'l> Links<'l> {
    /// `None` if the alerting configuration doesn't enable links.
    #[must_use]
    pub fn of(ledger: &'l Ledger) -> Option<Self> {
        Some(Self {
            cluster: ledger.cluster.as_ref()?.id,
            base: ledger.alerting.ack_url.as_deref()?,
            key: ledger.link_key.as_ref()?,
        })
    }

    /// The link for a message that is sent at `told_at`.
    #[must_use]
    pub fn url(&self, failure: FailureId, channel: &str, told_at: WallTime) -> String {
        let expires_at = WallTime((told_at.0 / DAY_MS + LASTS_DAYS + 1) * DAY_MS);
        self.at(&self.token(&Link { failure, channel: channel.to_owned(), expires_at }))
    }

    /// # Errors
    /// The link is invalid or expired.
    pub fn read(&self, token: &str, now: WallTime) -> Result<Link, BadLink> {
        let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|_| BadLink::Forged)?;
        let (payload, mac) = bytes.split_last_chunk::<MAC_BYTES>().ok_or(BadLink::Forged)?;
        // Compares in constant time.
        if !self.mac(payload).finalize_verify(mac) {
            return Err(BadLink::Forged);
        }
        let link = parse(payload).ok_or(BadLink::Forged)?;
        if now >= link.expires_at { Err(BadLink::Expired(link)) } else { Ok(link) }
    }

    fn at(&self, token: &str) -> String {
        format!("{}{PATH}{token}", self.base.trim_end_matches('/'))
    }

    fn token(&self, link: &Link) -> String {
        let mut bytes = vec![VERSION];
        bytes.extend(link.failure.0.to_be_bytes());
        bytes.extend(link.expires_at.0.to_be_bytes());
        bytes.extend(link.channel.as_bytes());
        let mac = self.mac(&bytes).finalize();
        bytes.extend(mac);
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Everything before the channel's name has a fixed length, so different links never have the same bytes.
    fn mac(&self, payload: &[u8]) -> HMAC {
        let mut mac = HMAC::new(self.key.0);
        mac.update(LABEL);
        mac.update(self.cluster.0.to_be_bytes());
        mac.update(payload);
        mac
    }
}

/// `None` if the version isn't known.
fn parse(payload: &[u8]) -> Option<Link> {
    let (numbers, channel) = payload.split_first_chunk::<NUMBERS_BYTES>()?;
    let (version, numbers) = numbers.split_first()?;
    let (failure, rest) = numbers.split_first_chunk::<8>()?;
    let expires_at = rest.first_chunk::<8>()?;
    (*version == VERSION).then(|| Link {
        failure: FailureId(u64::from_be_bytes(*failure)),
        channel: String::from_utf8_lossy(channel).into_owned(),
        expires_at: WallTime(u64::from_be_bytes(*expires_at)),
    })
}

/// Adds a link to each notice for `channel` whose failure can be acknowledged.
pub fn add(ledger: &Ledger, channel: &str, told_at: WallTime, notices: &mut [Notice]) {
    let Some(links) = Links::of(ledger) else { return };
    fill(ledger, channel, notices, |failure| links.url(failure, channel, told_at));
}

/// As `add`, with links that have no valid token, for previews.
pub fn add_hidden(ledger: &Ledger, channel: &str, notices: &mut [Notice]) {
    let Some(links) = Links::of(ledger) else { return };
    fill(ledger, channel, notices, |_| links.at(HIDDEN));
}

/// Adds links to the firing notices whose failure isn't acknowledged yet, if the channel has room for links.
fn fill(ledger: &Ledger, channel: &str, notices: &mut [Notice], url: impl Fn(FailureId) -> String) {
    if !ledger.alerting.channels.get(channel).is_some_and(|channel| channel.has_room_for_links()) {
        return;
    }
    for notice in notices.iter_mut().filter(|notice| notice.status == Phase::Firing) {
        notice.ack_url = notice.failure_id.filter(|id| !ledger.is_acknowledged(*id)).map(&url);
    }
}

/// Checks the address that links begin with. None of its characters may need escaping in any text or markup.
///
/// # Errors
/// The address is invalid. The message follows the key.
pub fn check_base(text: &str) -> Result<(), AnyError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || ":/.-_~[]".contains(c);
    match is_url(text) && text.chars().all(plain) {
        true => Ok(()),
        false => Err(format_err!(
            "it isn't an address that links can begin with; write one like \
             \"https://holdfast.example.com\""
        )),
    }
}

#[cfg(test)]
#[path = "link_tests.rs"]
mod tests;
