//! Configuration files: the agent's own, workloads, and alerting. Files of an Alertmanager can be translated.
//!
//! The command line is in `holdfast_cli`, and `holdfast_transport::tls` loads keys and certificates.

mod agent;
pub mod alerting;
pub mod alertmanager;
pub mod convert;
mod document;
pub mod duration;
mod export;
pub mod fencing;
mod headers;
pub mod join_settings;
mod layers;
mod mistakes;
pub mod names;
pub mod scenario;
mod size;
mod syntax;
mod wording;
pub mod workload;

pub use agent::{
    AddressChoice, AgentConfig, Context, DEFAULT_DATA_DIR, DnsListen, Join, LastResort, Listen, LocalAccess,
    Network, PORT, PassphraseError, exports_in, fencing_in, load, load_from, load_text, passphrase_in,
    save_earlier, use_secrets_of, with_port,
};
pub use document::{FileError, read, read_from};
pub use layers::{ConfigError, FlagValue, SettingSource};
pub use wording::shorten;
pub use workload::scheduling::check_schedule;

use std::path::{Path, PathBuf};

/// Where the agent's configuration is, unless `--config` says otherwise.
pub const AGENT_FILE: &str = "/etc/holdfast/agent.toml";

/// What client commands need to know about the agent on their host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalAgent {
    pub grpc: Option<String>,
    pub advertise: Option<String>,
    pub tls: Option<holdfast_common::TlsFiles>,
    pub cluster: Option<String>,
    pub data_dir: Option<PathBuf>,
    pub passphrase_file: Option<PathBuf>,
    /// Whether it has a token: such an agent founds no cluster.
    pub joins: bool,
}

/// Reads the file of this host's agent for client commands. `None` if it doesn't exist or the user can't read it.
pub fn local_agent(path: &Path) -> Result<Option<LocalAgent>, ConfigError> {
    if std::fs::File::open(path).is_err() {
        return Ok(None);
    }
    let settings = layers::from_file(path)?;
    let text = |key: &str| match settings.get(key).map(|s| &s.value) {
        Some(layers::Value::Text(text)) => Some(text.clone()),
        _ => None,
    };
    let tls = match (text("tls.ca"), text("tls.cert"), text("tls.key")) {
        (Some(ca), Some(cert), Some(key)) => {
            Some(holdfast_common::TlsFiles { ca: ca.into(), cert: cert.into(), key: key.into() })
        }
        _ => None,
    };
    let grpc = text("listen.grpc").map(|address| with_port(&address));
    let port = grpc.as_ref().and_then(|address| address.rsplit_once(':')?.1.parse().ok());
    let advertised =
        |address: String| port.map_or_else(|| with_port(&address), |port| names::or_port(&address, port));
    Ok(Some(LocalAgent {
        grpc,
        advertise: text("listen.advertise").map(advertised),
        tls,
        cluster: text("cluster"),
        data_dir: text("data_dir").map(PathBuf::from),
        passphrase_file: text("access.passphrase_file").map(PathBuf::from),
        joins: settings.contains_key("join.token"),
    }))
}
