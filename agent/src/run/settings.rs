//! What the parts of an agent get from its configuration and its stored identity.

use crate::error::AgentError;
use cluster_core::{
    ids::{Incarnation, SessionId},
    ledger::Settings,
    membership::{MemberRecord, MemberState},
    time::span,
    timing::Timing,
};
use holdfast_config::{AddressChoice, AgentConfig, DnsListen, Listen};
use holdfast_consensus::{Settings as RaftSettings, Store, Timings};
use holdfast_logs::Rules;
use holdfast_node::{
    Identity,
    node_file::StoredIdentity,
    own_address::{Announced, Move, OwnAddress},
    replica::Replica,
};
use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Instant,
};

/// The most voters a cluster has.
const VOTERS_MAX: u32 = 5;

/// What encrypts the authority's key on this host.
pub fn passphrase(config: &AgentConfig) -> Result<Option<String>, AgentError> {
    let read = |file: &PathBuf| holdfast_config::passphrase_in(file).map_err(|error| error.to_string());
    config.passphrase_file.as_ref().map(read).transpose().map_err(AgentError::Ended)
}

/// The built-in rules for messages, after those of the user.
pub fn log_rules(own: Option<&Path>) -> Result<Rules, AgentError> {
    let Some(path) = own else { return Ok(Rules::built_in()) };
    let wrong = |why: String| AgentError::LogRules { path: path.to_owned(), why };
    let text = holdfast_common::text_file::read(path).map_err(|error| wrong(error.to_string()))?;
    Rules::parse_before_built_in(&text).map_err(|error| wrong(error.to_string()))
}

/// `is_managed`: the certificate is of Holdfast's own authority.
pub fn identity_of(
    config: &AgentConfig,
    stored: &StoredIdentity,
    data_dir: &Path,
    is_managed: bool,
) -> Identity {
    Identity {
        node: stored.node,
        name: config.name.clone(),
        cluster_name: config.cluster.clone(),
        address: OwnAddress::new(announced(&config.listen, is_managed)),
        dns: config.listen.dns.map(DnsListen::local),
        zone: config.zone.clone(),
        role: config.role,
        labels: config.labels.clone(),
        session: SessionId(rand::random()),
        data_dir: data_dir.to_owned(),
    }
}

fn announced(listen: &Listen, is_managed: bool) -> Announced {
    let earlier = listen.choice.as_ref().and_then(AddressChoice::earlier);
    let moved = |ip| Move { from: SocketAddr::new(ip, listen.grpc.port()).to_string(), at: Instant::now() };
    Announced {
        address: listen.advertise.clone(),
        http: http_url(listen, is_managed),
        moved: earlier.map(moved),
        is_chosen: listen.choice.is_some(),
        ..Announced::default()
    }
}

/// The URL of this agent's HTTP server, as other hosts reach it. Empty if only this host does, unless the whole cluster
/// is on this host.
fn http_url(listen: &Listen, is_managed: bool) -> String {
    let advertised = listen.advertise.rsplit_once(':').map_or("", |(host, _)| host);
    let is_loopback = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        address.map_or(host == "localhost", |address| address.to_canonical().is_loopback())
    };
    let ip = listen.http.ip();
    if ip.is_loopback() && !is_loopback(advertised) {
        return String::new();
    }
    let needs_tls = is_managed && !listen.plain_http && !ip.is_loopback();
    let scheme = if needs_tls { "https" } else { "http" };
    if ip.is_unspecified() {
        format!("{scheme}://{advertised}:{}", listen.http.port())
    } else {
        format!("{scheme}://{}", listen.http)
    }
}

pub fn record_of(identity: &Identity, config: &AgentConfig, incarnation: Incarnation) -> MemberRecord {
    MemberRecord {
        node: identity.node,
        incarnation,
        state: MemberState::Alive,
        session: identity.session,
        revision: 0,
        sick: None,
        name: identity.name.clone(),
        address: identity.address.get(),
        http: Some(config.listen.http.to_string()),
        zone: identity.zone.clone(),
        role: identity.role,
        version: env!("CARGO_PKG_VERSION").to_owned(),
    }
}

/// The settings that this agent proposes if it founds the cluster. After that, those in the ledger apply.
pub fn settings_of(config: &AgentConfig, timing: &Timing) -> Settings {
    let expect = config.join.expect.unwrap_or(1).clamp(1, VOTERS_MAX);
    let voters = expect - u32::from(expect.is_multiple_of(2));
    Settings {
        profile: timing.name.to_owned(),
        lease_ms: timing.lease_ms(),
        voters,
        agent_timeout_ms: config.agent_timeout_ms,
        drain_when_sick: config.drain_when_sick,
        enforces_roles_at: config.join.expect.filter(|_| config.enforces_roles()),
    }
}

/// Waits for the ledger, and then warns of settings in this agent's file that differ from those of the cluster.
pub async fn name_unused_settings(replica: Arc<Replica>, ours: Settings, set: Vec<&'static str>) {
    let mut applied = replica.applied();
    let theirs = loop {
        if let Some(settings) = replica.read(|l| l.cluster.as_ref().map(|c| c.settings.clone())) {
            break settings;
        }
        if applied.changed().await.is_err() {
            return;
        }
    };
    for key in set {
        let (mine, used) = match key {
            "profile" => (ours.profile.clone(), theirs.profile.clone()),
            "agent_timeout" => (span(ours.agent_timeout_ms), span(theirs.agent_timeout_ms)),
            _ => (ours.drain_when_sick.to_string(), theirs.drain_when_sick.to_string()),
        };
        if mine != used {
            tracing::warn!("{key} = {mine} isn't used: the cluster has {used}, which applies");
        }
    }
}

pub fn raft_settings(
    config: &AgentConfig,
    stored: &StoredIdentity,
    data_dir: &Path,
    timing: &Timing,
) -> RaftSettings {
    let store = if config.in_memory {
        Store::Memory
    } else {
        Store::Directory { path: data_dir.join("raft"), must_exist: stored.has_log }
    };
    RaftSettings { timings: Timings::of(timing), ..RaftSettings::new(stored.node, store) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_http_url_is_one_that_other_hosts_reach() {
        let url = |http: &str, advertise: &str, is_managed, plain_http| {
            let listen = Listen {
                grpc: "0.0.0.0:7400".parse().unwrap(),
                advertise: advertise.to_owned(),
                choice: None,
                http: http.parse().unwrap(),
                dns: None,
                alerts: false,
                plain_http,
                names: vec![],
            };
            http_url(&listen, is_managed)
        };
        assert_eq!(url("127.0.0.1:7401", "10.0.0.1:7400", false, false), "");
        assert_eq!(url("[::1]:7401", "web-1:7400", true, true), "");
        assert_eq!(url("0.0.0.0:7401", "web-1:7400", false, false), "http://web-1:7401");
        assert_eq!(url("[::]:7401", "[fd00::1]:7400", false, false), "http://[fd00::1]:7401");
        assert_eq!(url("10.0.1.1:7401", "10.0.0.1:7400", true, false), "https://10.0.1.1:7401");
        assert_eq!(url("10.0.1.1:7401", "10.0.0.1:7400", true, true), "http://10.0.1.1:7401");
        // Several agents on one host.
        for advertise in ["127.0.0.1:7400", "localhost:7400", "[::1]:7400"] {
            assert_eq!(url("127.0.0.1:7401", advertise, true, false), "http://127.0.0.1:7401");
        }
    }
}
