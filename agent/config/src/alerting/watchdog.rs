//! Reads `[watchdog]`: the URL that the leader requests as a sign of life, and how often.

use super::{
    super::{document::Section, workload::time},
    channel::secret,
};
use crate::mistakes::Mistakes;
use cluster_core::{
    ledger::{SecretRef, Watchdog},
    limits::{WATCHDOG_EVERY_MS, WATCHDOG_LEAST_MS},
};
use holdfast_notify::{network::proxy::is_proxy, settings};

const EVERY_MS: u64 = 60_000;
pub(super) const KEYS: [&str; 3] = ["url", "every", "proxy"];

/// `None` if there is no URL that can be read.
pub(super) fn read(section: &Section<'_>, mistakes: &mut Mistakes) -> Option<Watchdog> {
    mistakes.only(section, &KEYS);
    let url = mistakes.or_default(secret(section, "url"));
    if matches!(&url, Some(SecretRef::Inline(url)) if !settings::is_url(url)) {
        mistakes.add(section.bad("url", "it isn't a URL; write one like \"https://hc-ping.com/…\""));
    }
    if !section.has("url") {
        mistakes.missing(section, "has no url; add url = { file = \"/path\" }");
    }
    let proxy = mistakes.or_default(secret(section, "proxy"));
    if matches!(&proxy, Some(SecretRef::Inline(proxy)) if !is_proxy(proxy)) {
        mistakes.add(section.bad("proxy", settings::NO_PROXY));
    }
    let range = WATCHDOG_LEAST_MS..=*WATCHDOG_EVERY_MS.end();
    let every_ms = mistakes.or_default(time(section, "every", range)).unwrap_or(EVERY_MS);
    Some(Watchdog { url: url?, every_ms, proxy })
}
