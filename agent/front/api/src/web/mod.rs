//! The settings of the dashboard, and what the API needs of it.

pub mod in_process;
pub mod sessions;

use cluster_core::ids::NodeId;
use holdfast_access::local::LocalRules;
use holdfast_node::own_address::OwnAddress;
use sessions::WebSessions;
use std::{net::SocketAddr, sync::Arc};

pub struct WebState {
    pub settings: WebSettings,
    /// What this host's users may see without a login.
    pub local: Arc<LocalRules>,
    pub sessions: WebSessions,
}

#[derive(Clone, Debug)]
pub struct WebSettings {
    pub node: NodeId,
    /// Everybody who reaches the port may look.
    pub public: bool,
    /// `listen.http`
    pub address: SocketAddr,
    pub has_tls: bool,
    /// Where others reach this agent.
    pub agent: OwnAddress,
    /// `web.url`
    pub url: Option<String>,
}

impl WebState {
    #[must_use]
    pub fn new(settings: WebSettings, local: Arc<LocalRules>) -> Self {
        Self { settings, local, sessions: WebSessions::default() }
    }
}

impl WebSettings {
    /// The name of the session's cookie. Browsers send a host's cookies to all its ports, and behind each may be another
    /// agent, or a tunnel to one.
    #[must_use]
    pub fn cookie(&self) -> String {
        format!("holdfast_{}", self.node)
    }

    /// The address of the dashboard, without a slash at the end.
    #[must_use]
    pub fn base_url(&self) -> String {
        if let Some(url) = &self.url {
            return url.trim_end_matches('/').to_owned();
        }
        let port = self.address.port();
        let ip = self.address.ip();
        match (ip.is_unspecified(), self.has_tls) {
            (true, true) => {
                let agent = self.agent.get();
                format!("https://{}:{port}", agent.rsplit_once(':').map_or("127.0.0.1", |(host, _)| host))
            }
            // Only users of this host are served without TLS.
            (true, false) => format!("http://127.0.0.1:{port}"),
            (false, has_tls) => format!("http{}://{}", if has_tls { "s" } else { "" }, self.address),
        }
    }

    /// Whether only programs on this host reach the dashboard.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.url.is_none() && (self.address.ip().is_loopback() || !self.has_tls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_is_one_at_which_the_dashboard_is_served() {
        let settings = |address: &str, has_tls| WebSettings {
            node: NodeId(1),
            public: false,
            address: address.parse().unwrap(),
            has_tls,
            agent: "web-1.example.com:7400".into(),
            url: None,
        };
        assert_eq!(settings("127.0.0.1:7401", false).base_url(), "http://127.0.0.1:7401");
        assert_eq!(settings("0.0.0.0:7401", true).base_url(), "https://web-1.example.com:7401");
        assert_eq!(settings("0.0.0.0:7401", false).base_url(), "http://127.0.0.1:7401");
        assert_eq!(settings("10.0.0.1:7401", true).base_url(), "https://10.0.0.1:7401");
        assert!(settings("10.0.0.1:7401", false).is_local() && !settings("10.0.0.1:7401", true).is_local());
        let own =
            WebSettings { url: Some("https://ops.example.com/".into()), ..settings("127.0.0.1:1", false) };
        assert_eq!((own.base_url().as_str(), own.is_local()), ("https://ops.example.com", false));
    }
}
