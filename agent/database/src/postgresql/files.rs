//! The data directory: what it has, and how its content is replaced without a moment in which half of it counts.

use super::host::Host;
use crate::{engine::Fallible, say};
use cluster_core::{ids::Generation, ledger::DataMark};
use holdfast_common::{clock, files};
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

/// In the data directory: its generation, as a number in one line.
pub const GENERATION: &str = "holdfast-generation";
/// Beside it: exists while the data is being changed, and is of no use.
const UNFINISHED: &str = "unfinished";
/// Settings that a standby must have at least as high as its primary: the name, the label in the control file, and the
/// default.
pub const FLOORS: [(&str, &str, u64); 5] = [
    ("max_connections", "max_connections setting", 100),
    ("max_worker_processes", "max_worker_processes setting", 8),
    ("max_wal_senders", "max_wal_senders setting", 20),
    ("max_prepared_transactions", "max_prepared_xacts setting", 0),
    ("max_locks_per_transaction", "max_locks_per_xact setting", 64),
];

/// What the control file says.
pub struct Control {
    system: u64,
    /// Where the last record begins, if a primary has stopped in order.
    pub stopped_at: Option<u64>,
    /// A standby has at least the records before it.
    pub consistent_at: Option<u64>,
    pub segment_bytes: u64,
    /// Those of `FLOORS`, as the primary has them.
    pub settings: BTreeMap<&'static str, u64>,
}

/// Reads a position like `16/B374D848`.
pub fn position(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    Some(u64::from(u32::from_str_radix(high, 16).ok()?) << 32 | u64::from(u32::from_str_radix(low, 16).ok()?))
}

fn failed(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// Whether a server runs in this directory. It may be in another PID namespace, so its shared memory is looked for.
pub fn runs_in(data: &Path) -> bool {
    let lock = fs::read_to_string(data.join("postmaster.pid")).unwrap_or_default();
    let memory: Vec<&str> = lock.lines().nth(6).unwrap_or_default().split_whitespace().collect();
    let is_attached = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        words.get(..2) == Some(&memory[..]) && words.get(6).is_some_and(|count| *count != "0")
    };
    fs::read_to_string("/proc/sysvipc/shm").unwrap_or_default().lines().any(is_attached)
}

pub struct DataDir {
    path: PathBuf,
    aside: PathBuf,
    socket_lock: PathBuf,
    pub mark: Option<DataMark>,
}

impl DataDir {
    pub fn open(host: &Host) -> Fallible<Self> {
        let socket_lock = Path::new(super::host::SOCKETS).join(format!(".s.PGSQL.{}.lock", host.port));
        let mut dir = Self { path: host.path.clone(), aside: host.aside.clone(), socket_lock, mark: None };
        dir.refuse_other_server()?;
        dir.read_mark(host)?;
        Ok(dir)
    }

    fn refuse_other_server(&self) -> Fallible<()> {
        match runs_in(&self.path) {
            true => {
                Err(format!("another server runs in {}; stop it, and what starts it", self.path.display()))
            }
            false => Ok(()),
        }
    }

    /// Removes the locks of an earlier run. Their process ids are of another namespace, and may be in use in this one.
    pub fn clear_way(&self) -> Fallible<()> {
        self.refuse_other_server()?;
        let is_own = fs::read_to_string(&self.socket_lock)
            .is_ok_and(|lock| lock.lines().nth(1).map(Path::new) == Some(&self.path));
        for lock in [Some(self.path.join("postmaster.pid")), is_own.then(|| self.socket_lock.clone())]
            .into_iter()
            .flatten()
        {
            let _absent = fs::remove_file(lock);
        }
        Ok(())
    }

    pub fn read_mark(&mut self, host: &Host) -> Fallible<()> {
        let is_empty = self.path.read_dir().map_err(failed(&self.path))?.next().is_none();
        self.mark = None;
        if is_empty || self.aside.join(UNFINISHED).exists() {
            return Ok(());
        }
        if !self.path.join("PG_VERSION").exists() {
            return Err(format!(
                "{} has files, but no database; name a new directory as `path`",
                self.path.display()
            ));
        }
        let file = self.path.join(GENERATION);
        let generation = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            text => text
                .map_err(failed(&file))?
                .trim()
                .parse()
                .map_err(|_| format!("{} is damaged", file.display()))?,
        };
        self.mark = Some(DataMark { system: self.control(host)?.system, generation: Generation(generation) });
        Ok(())
    }

    pub fn control(&self, host: &Host) -> Fallible<Control> {
        let output = host
            .command("pg_controldata")
            .arg(&self.path)
            .output()
            .map_err(|error| format!("pg_controldata: {error}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let value = |label: &str| {
            text.lines().find_map(|line| line.strip_prefix(label)?.strip_prefix(':')).map(str::trim)
        };
        let number = |label: &str| value(label)?.parse::<u64>().ok();
        // Another major version has another layout, and the checksum fails.
        let Some(system) = number("Database system identifier").filter(|_| !text.contains("WARNING")) else {
            let version = fs::read_to_string(self.path.join("PG_VERSION")).unwrap_or_default();
            return Err(format!(
                "the control file in {} is damaged, or `version` isn't {}",
                self.path.display(),
                version.trim()
            ));
        };
        let is_stopped = value("Database cluster state") == Some("shut down");
        Ok(Control {
            system,
            stopped_at: value("Latest checkpoint location").filter(|_| is_stopped).and_then(position),
            consistent_at: value("Minimum recovery ending location").and_then(position),
            segment_bytes: number("Bytes per WAL segment").unwrap_or(16 << 20),
            settings: FLOORS.iter().filter_map(|(name, label, _)| Some((*name, number(label)?))).collect(),
        })
    }

    pub fn set_generation(&mut self, generation: Generation) -> Fallible<()> {
        let mark = self.mark.ok_or_else(|| format!("{} has no database", self.path.display()))?;
        if mark.generation != generation {
            self.write_generation(generation)?;
            self.mark = Some(DataMark { generation, ..mark });
        }
        Ok(())
    }

    fn write_generation(&self, generation: Generation) -> Fallible<()> {
        files::replace(&self.path.join(GENERATION), &[format!("{generation}\n").as_bytes()])
            .map_err(|error| error.to_string())
    }

    pub fn set_standby(&self, is_standby: bool) -> Fallible<()> {
        let file = self.path.join("standby.signal");
        match is_standby {
            true if file.exists() => Ok(()),
            true => files::create(&file).map(drop).map_err(failed(&file)),
            false => files::remove(&file).map_err(|error| error.to_string()),
        }
    }

    /// Where a new copy is made.
    pub fn copy(&self) -> PathBuf {
        self.aside.join("copy")
    }

    /// Makes the agent's download the copy.
    pub fn take_download(&self) -> Fallible<()> {
        let download = self.aside.join(crate::protocol::DOWNLOAD);
        if !download.join("PG_VERSION").exists() {
            return Err(format!("{} has no database", download.display()));
        }
        self.check_movable()?;
        self.discard_copy();
        fs::rename(&download, self.copy()).map_err(failed(&download))
    }

    pub fn discard_copy(&self) {
        let _absent = fs::remove_dir_all(self.copy());
    }

    /// From now on the data doesn't count, until `finish`.
    pub fn begin_change(&mut self) -> Fallible<()> {
        self.refuse_other_server()?;
        files::replace(&self.aside.join(UNFINISHED), &[]).map_err(|error| error.to_string())?;
        self.mark = None;
        Ok(())
    }

    pub fn finish(&mut self, host: &Host, generation: Generation) -> Fallible<()> {
        self.write_generation(generation)?;
        files::remove(&self.aside.join(UNFINISHED)).map_err(|error| error.to_string())?;
        self.read_mark(host)
    }

    /// Takes back `begin_change`, as nothing was changed.
    pub fn resume(&mut self, host: &Host) -> Fallible<()> {
        files::remove(&self.aside.join(UNFINISHED)).map_err(|error| error.to_string())?;
        self.read_mark(host)
    }

    /// A new directory beside the data, which is never removed.
    pub fn new_keep(&self) -> Fallible<PathBuf> {
        let dir = self.aside.join(format!("kept-{}", clock::wall().0));
        files::create_dir(&dir).map_err(|error| error.to_string())?;
        Ok(dir)
    }

    pub fn newest_keep(&self) -> Option<PathBuf> {
        let entries = self.aside.read_dir().ok()?.flatten();
        entries
            .filter(|entry| entry.file_name().as_encoded_bytes().starts_with(b"kept-"))
            .map(|entry| entry.path())
            .max()
    }

    /// Puts the copy in the place of the data. What was there is kept: for good, or else until the next copy.
    pub fn replace(&mut self, host: &Host, generation: Generation, for_good: bool) -> Fallible<()> {
        // What an interrupted change has left is only a part of some data.
        let for_good = for_good && self.mark.is_some();
        self.begin_change()?;
        if self.path.read_dir().map_err(failed(&self.path))?.next().is_some() {
            let former = if for_good { self.new_keep()? } else { self.aside.join("former") };
            if !for_good {
                let _absent = fs::remove_dir_all(&former);
                files::create_dir(&former).map_err(|error| error.to_string())?;
            }
            move_entries(&self.path, &former)?;
            say(&format!("the former data is kept in {}", former.display()));
        }
        move_entries(&self.copy(), &self.path)?;
        self.discard_copy();
        self.finish(host, generation)
    }

    /// Fails unless `replace` can move files between the data and the directory beside it.
    pub fn check_movable(&self) -> Fallible<()> {
        let device = |dir: &Path| {
            dir.metadata().map(|found| std::os::unix::fs::MetadataExt::dev(&found)).map_err(failed(dir))
        };
        match device(&self.path)? == device(&self.aside)? {
            true => Ok(()),
            false => Err(format!(
                "{} must be on the same file system as {}; mount the disk above both",
                self.aside.display(),
                self.path.display()
            )),
        }
    }
}

fn move_entries(from: &Path, to: &Path) -> Fallible<()> {
    for entry in from.read_dir().map_err(failed(from))? {
        let entry = entry.map_err(failed(from))?;
        fs::rename(entry.path(), to.join(entry.file_name())).map_err(failed(&entry.path()))?;
    }
    [from, to]
        .into_iter()
        .try_for_each(|dir| fs::File::open(dir).and_then(|opened| opened.sync_all()).map_err(failed(dir)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_have_two_halves() {
        assert_eq!(
            ["16/B374D848", "0/0", "", "1/100000000"].map(position),
            [Some(0x16_B374_D848), Some(0), None, None]
        );
    }
}
