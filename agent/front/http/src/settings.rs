//! What the HTTP server and the dashboard get from the agent's configuration.

use crate::{HostNames, dashboard::certificate::Certificate};
use holdfast_api::web::WebSettings;
use holdfast_config::AgentConfig;
use holdfast_node::Identity;
use holdfast_transport::{acceptor::Security, tls::Tls};

/// Further names of `/etc/hosts` are ignored.
const LISTED_NAMES_MAX: usize = 10_000;

/// Which protocols `listen.http` speaks, and the certificate of `[web]`, if there is one.
pub fn security(config: &AgentConfig, tls: Option<&Tls>) -> (Security, Option<Certificate>) {
    let encrypted = |tls: Option<&Tls>| tls.map_or(Security::PlainText, |tls| Security::Either(tls.clone()));
    if let Some((cert, key)) = config.web.certificate.clone() {
        let certificate = Certificate::open(cert, key, tls);
        return (encrypted(certificate.tls()), Some(certificate));
    }
    // Programs on this host need no TLS.
    let is_local = config.listen.http.ip().is_loopback();
    (encrypted(tls.filter(|_| !is_local)), None)
}

pub fn of_web(identity: &Identity, config: &AgentConfig, security: &Security) -> WebSettings {
    WebSettings {
        node: identity.node,
        public: config.web.public,
        address: config.listen.http,
        has_tls: !matches!(security, Security::PlainText),
        agent: identity.address.clone(),
        url: config.web.url.clone(),
    }
}

/// The names in the agent's settings, the host's own name, and those of `/etc/hosts`.
pub fn host_names(config: &AgentConfig) -> HostNames {
    let (system, hosts) =
        (rustix::system::uname(), std::fs::read_to_string("/etc/hosts").unwrap_or_default());
    // Lists that block advertising have the names of other sites, with the address 0.0.0.0.
    let lines = hosts.lines().filter(|line| !line.starts_with("0.0.0.0"));
    let listed = lines.flat_map(|line| line.split('#').take(1).flat_map(str::split_whitespace).skip(1));
    let set = [&config.name, &config.listen.advertise]
        .into_iter()
        .chain(&config.listen.names)
        .chain(&config.web.url);
    set.map(String::as_str)
        .chain(system.nodename().to_str().ok())
        .chain(listed.take(LISTED_NAMES_MAX))
        .collect()
}
