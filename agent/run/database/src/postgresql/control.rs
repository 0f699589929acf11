//! What a server's control file and its lock file say.

use super::{
    error::{Error, Result},
    host::Host,
    process,
    wal::{Layout, Lsn},
};
use std::{collections::BTreeMap, fs, path::Path};

/// A setting that must be at least as high on a standby as on its primary.
pub struct Limit {
    pub name: &'static str,
    /// In the output of `pg_controldata`.
    label: &'static str,
    pub default: u64,
}

pub const LIMITS: [Limit; 5] = [
    Limit { name: "max_connections", label: "max_connections setting", default: 100 },
    Limit { name: "max_worker_processes", label: "max_worker_processes setting", default: 8 },
    Limit { name: "max_wal_senders", label: "max_wal_senders setting", default: 20 },
    Limit { name: "max_prepared_transactions", label: "max_prepared_xacts setting", default: 0 },
    Limit { name: "max_locks_per_transaction", label: "max_locks_per_xact setting", default: 64 },
];

/// Values of `LIMITS`, by their names.
pub type Limits = BTreeMap<&'static str, u64>;

pub fn exceeds(limits: &Limits, others: &Limits) -> bool {
    limits.iter().any(|(name, value)| others.get(name).is_some_and(|other| value > other))
}

pub struct Control {
    pub system: u64,
    /// A primary has stopped in order, so the checkpoint is its last record.
    pub is_shut_down: bool,
    pub checkpoint: u64,
    pub timeline: u32,
    /// A standby has at least the records before this position.
    pub consistent_at: u64,
    pub layout: Layout,
    pub has_checksums: bool,
    /// As the primary has them.
    pub limits: Limits,
}

impl Control {
    pub fn read(host: &Host) -> Result<Self> {
        let text = process::output(host.command("pg_controldata").arg(&host.path))?;
        let version = fs::read_to_string(host.path.join("PG_VERSION")).unwrap_or_default().trim().to_owned();
        // The program prints what it finds despite a wrong checksum, and succeeds.
        let is_valid = version == host.version.to_string() && !text.contains("WARNING");
        Self::parse(&text).filter(|_| is_valid).ok_or_else(|| Error::ControlFile(host.path.clone(), version))
    }

    fn parse(text: &str) -> Option<Self> {
        let value = |label: &str| {
            text.lines().find_map(|line| line.strip_prefix(label)?.strip_prefix(':')).map(str::trim)
        };
        let number = |label: &str| value(label)?.parse::<u64>().ok();
        let size = |label: &str| number(label).filter(|size| size.is_power_of_two());
        Some(Self {
            system: number("Database system identifier")?,
            is_shut_down: value("Database cluster state")? == "shut down",
            checkpoint: Lsn::parse(value("Latest checkpoint location")?)?.0,
            timeline: value("Latest checkpoint's TimeLineID")?.parse().ok()?,
            consistent_at: Lsn::parse(value("Minimum recovery ending location")?)?.0,
            layout: Layout {
                segment_bytes: size("Bytes per WAL segment")?,
                page_bytes: size("WAL block size")?,
            },
            has_checksums: number("Data page checksum version").is_some_and(|version| version != 0),
            limits: LIMITS.iter().filter_map(|limit| Some((limit.name, number(limit.label)?))).collect(),
        })
    }
}

/// The file `postmaster.pid` of a data directory.
pub struct LockFile(String);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The server doesn't handle signals yet.
    Launching,
    /// It starts, recovers or stops, and admits no clients.
    Closed,
    Ready,
}

impl LockFile {
    pub const NAME: &str = "postmaster.pid";
    const PORT: usize = 3;
    const SOCKET_DIRECTORY: usize = 4;
    const SHARED_MEMORY: usize = 6;
    const STATUS: usize = 7;

    pub fn read(data: &Path) -> Self {
        Self(fs::read_to_string(data.join(Self::NAME)).unwrap_or_default())
    }

    fn line(&self, index: usize) -> &str {
        self.0.lines().nth(index).unwrap_or_default().trim()
    }

    pub fn phase(&self) -> Phase {
        match self.line(Self::STATUS) {
            "" => Phase::Launching,
            "ready" => Phase::Ready,
            _ => Phase::Closed,
        }
    }

    pub fn port(&self) -> Option<u16> {
        self.line(Self::PORT).parse().ok()
    }

    pub fn socket_directory(&self) -> &Path {
        Path::new(self.line(Self::SOCKET_DIRECTORY))
    }

    /// Whether its server runs. That may be in another PID namespace, so its shared memory is looked for.
    pub fn is_live(&self) -> bool {
        let key_and_id: Vec<&str> = self.line(Self::SHARED_MEMORY).split_whitespace().collect();
        let is_attached = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [key, id, _mode, _size, _creator, _last_user, attached, ..] => {
                key_and_id == [key, id] && attached != "0"
            }
            _ => false,
        };
        fs::read_to_string("/proc/sysvipc/shm").unwrap_or_default().lines().any(is_attached)
    }
}
