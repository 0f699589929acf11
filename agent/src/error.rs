//! Why an agent didn't start, or ended.

use holdfast_access::first_certificate::CertificateError;
use holdfast_certificates::authority::AuthorityError;
use holdfast_common::{StorageError, clock};
use holdfast_consensus::ConsensusError;
use holdfast_keeper_client::handle::KeeperError;
use holdfast_workload::supervisor::SupervisorError;
use std::{io::ErrorKind, path::PathBuf};

/// Each message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Consensus(#[from] ConsensusError),
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Clock(#[from] clock::NoBootId),
    #[error(transparent)]
    Supervisor(#[from] SupervisorError),
    #[error(transparent)]
    Keeper(#[from] KeeperError),
    #[error("no UDP socket can be made to ask other nodes' keepers: {0}; raise the limit of open files")]
    Probing(std::io::Error),
    #[error("can't listen on {key} = \"{address}\": {cause}; {}", listen_advice(.cause))]
    Listen { key: &'static str, address: String, cause: std::io::Error },
    #[error(
        "can't find this program's own file, which guards are started from: {0}; start it by its full path"
    )]
    Executable(std::io::Error),
    #[error("logs.rules: {} can't be used: {why}", path.display())]
    LogRules { path: PathBuf, why: String },
    #[error("no thread can be started: {0}")]
    Thread(std::io::Error),
    /// The data directory is a copy of another agent's. Another start wouldn't help.
    #[error("{0}")]
    Copied(String),
    #[error("{0}")]
    Ended(String),
}

fn listen_advice(cause: &std::io::Error) -> &'static str {
    match cause.kind() {
        ErrorKind::AddrNotAvailable => {
            "this host doesn't have that address. If the file is from another host, write this one's (`ip address` lists \
             them). An address behind NAT belongs in listen.advertise"
        }
        ErrorKind::PermissionDenied => "only root may use ports below 1024; choose a higher one",
        _ => "stop what uses it, or choose another address",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_about_a_port_follows_the_cause() {
        for (kind, advice) in [
            (ErrorKind::AddrNotAvailable, "doesn't have that address"),
            (ErrorKind::PermissionDenied, "below 1024"),
            (ErrorKind::AddrInUse, "stop what uses it"),
        ] {
            let error = AgentError::Listen { key: "listen.grpc", address: "a:1".into(), cause: kind.into() };
            assert!(error.to_string().contains(advice), "{error}");
        }
    }
}
