//! Health checks of workloads in the replicated state: what is checked, and the last results.

use crate::{text::Text, time::WallTime};
use core::fmt;
use serde::{Deserialize, Serialize};

/// The name of the check that asks systemd or the container engine whether an instance is ready. No file declares it: it
/// counts once the node has reported a result. From feature level 3 on.
pub const READY_CHECK: &str = "readiness";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckSpec {
    pub probe: Probe,
    pub interval_ms: u64,
    pub timeout_ms: u64,
    /// An instance is unhealthy after this many failed probes in a row.
    pub failures: u32,
    /// Failed probes don't count for this long after a start, or until the first one passes.
    pub start_period_ms: u64,
}

impl CheckSpec {
    /// A check with the usual times. They suit a service that starts within half a minute, and pauses of some seconds.
    #[must_use]
    pub const fn new(probe: Probe) -> Self {
        Self { probe, interval_ms: 5_000, timeout_ms: 2_000, failures: 3, start_period_ms: 30_000 }
    }

    /// The time from the start of an instance until this check finds that it never serves.
    #[must_use]
    pub fn slowest_ms(&self) -> u64 {
        let probe_ms = self.interval_ms.max(self.timeout_ms);
        self.start_period_ms.saturating_add(probe_ms.saturating_mul(self.failures.into()))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    /// The URL answers with a status below 400.
    Http(String),
    /// `HOST:PORT` accepts a connection.
    Tcp(String),
    /// `HOST:PORT` or `HOST:PORT/SERVICE` is serving, by the gRPC health protocol.
    Grpc(String),
    /// The command ends with exit code 0. It runs on the node, as the user of the workload.
    Exec(Vec<String>),
    /// As `Http`, with this `Host` header. From feature level 3 on.
    HttpHost { url: String, host: String },
    /// As `Http`, and the page has this text. From feature level 4 on.
    HttpPage { url: String, host: Option<String>, contains: String },
}

impl Probe {
    #[must_use]
    pub fn http(url: String, host: Option<String>, contains: Option<String>) -> Self {
        match (host, contains) {
            (host, Some(contains)) => Self::HttpPage { url, host, contains },
            (Some(host), None) => Self::HttpHost { url, host },
            (None, None) => Self::Http(url),
        }
    }

    /// The `Host` header.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        match self {
            Self::HttpHost { host, .. } => Some(host),
            Self::HttpPage { host, .. } => host.as_deref(),
            Self::Http(_) | Self::Tcp(_) | Self::Grpc(_) | Self::Exec(_) => None,
        }
    }

    /// The text that the page must have.
    #[must_use]
    pub fn contains(&self) -> Option<&str> {
        if let Self::HttpPage { contains, .. } = self { Some(contains) } else { None }
    }

    /// The kind, as workload files write it.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Http(_) | Self::HttpHost { .. } | Self::HttpPage { .. } => "http",
            Self::Tcp(_) => "tcp",
            Self::Grpc(_) => "grpc",
            Self::Exec(_) => "exec",
        }
    }

    /// The target, as people read it.
    #[must_use]
    pub fn target(&self) -> String {
        match self {
            Self::Http(target) | Self::Tcp(target) | Self::Grpc(target) => target.clone(),
            Self::Exec(command) => command.join(" "),
            Self::HttpHost { url, .. } | Self::HttpPage { url, .. } => url.clone(),
        }
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.target())?;
        if let Some(host) = self.host() {
            write!(f, " (Host: {host})")?;
        }
        self.contains().map_or(Ok(()), |text| write!(f, " (contains \"{text}\")"))
    }
}

/// The last result of a check that the node of the instance has reported. It reports changes only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckResult {
    pub passing: bool,
    /// It fails while the instance may still be starting, so that it doesn't count yet.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub starting: bool,
    pub since: WallTime,
    /// What the service answered, or why there was no answer.
    pub output: Text,
}

impl CheckResult {
    #[must_use]
    pub const fn fails(&self) -> bool {
        !self.passing && !self.starting
    }
}
