//! `[web]`: the dashboard.

use super::{ConfigError, Reader};
use std::path::PathBuf;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Web {
    /// Whether everybody who reaches the port may look without a login. Default: no.
    pub public: bool,
    /// Where people reach the dashboard, if a proxy is in front of it or the certificate is for a name.
    pub url: Option<String>,
    /// The files of a certificate that browsers trust, and its private key. Default: the agent's own certificate. They
    /// may be unreadable: the cluster matters more than the dashboard.
    pub certificate: Option<(PathBuf, PathBuf)>,
}

pub(super) fn web(read: &Reader<'_>) -> Result<Web, ConfigError> {
    let url = read.checked("web.url", |url| {
        let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
        match rest.map(|rest| rest.trim_end_matches('/')) {
            Some(host) if !host.is_empty() && !host.contains(['/', ' ', '?', '#']) => Ok(()),
            _ => Err(format!(
                "\"{}\" can't be used; write the scheme and the host only, like https://holdfast.example.com",
                url.escape_debug()
            )),
        }
    })?;
    let file = |key| read.text(key).map(PathBuf::from);
    let certificate = match (file("web.cert"), file("web.key")) {
        (Some(cert), Some(key)) => Some((cert, key)),
        (None, None) => None,
        (Some(_), None) => return Err(read.refuse("web.cert", "web.key is missing; both go together")),
        (None, Some(_)) => return Err(read.refuse("web.key", "web.cert is missing; both go together")),
    };
    Ok(Web { public: read.boolean("web.public"), url, certificate })
}
