//! Finds out from a workload's file which kind of HTTP a port speaks.

use cluster_core::ledger::{Probe, WorkloadSpec};
use holdfast_node::directory::port_of;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scheme {
    Http,
    Https,
    /// HTTP/2 without TLS.
    H2c,
}

impl Scheme {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::H2c => "h2c",
        }
    }

    /// A check that passes over TLS outweighs the port's name.
    pub fn of_port(spec: &WorkloadSpec, port: &str) -> Option<Self> {
        match Self::by_check(spec, port) {
            Some(Self::Https) => Some(Self::Https),
            by_check => Self::by_name(port).or(by_check),
        }
    }

    /// Only the part before a dash matters.
    pub fn by_name(port: &str) -> Option<Self> {
        match port.split('-').next()? {
            "http" | "web" => Some(Self::Http),
            "https" => Some(Self::Https),
            "h2c" | "grpc" => Some(Self::H2c),
            _ => None,
        }
    }

    fn by_check(spec: &WorkloadSpec, port: &str) -> Option<Self> {
        let number = *spec.ports.get(port)?;
        // A check that only alerts may watch another service.
        let own_alerts =
            spec.alert_checks.iter().filter(|check| super::is_local(spec, &check.probe.target()));
        spec.checks.iter().chain(own_alerts).find_map(|check| {
            let (target, scheme) = match &check.probe {
                Probe::Http(url) | Probe::HttpHost { url, .. } | Probe::HttpPage { url, .. } => {
                    (url, if url.starts_with("https:") { Self::Https } else { Self::Http })
                }
                Probe::Grpc(target) => (target, Self::H2c),
                Probe::Tcp(_) | Probe::Exec(_) => return None,
            };
            (port_of(target) == number).then_some(scheme)
        })
    }
}
