//! Inserts numbered rows, and notes which ones were confirmed. It tries every server all the time, from a place that
//! reaches all of them, so it finds a second primary wherever that is.

use super::{
    connection::{Answer, Connection},
    service,
};
use crate::lab::{LabError, command, report::Run, wait::wait_until};
use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

pub const TABLE: &str = "create table numbers (n bigint); alter table numbers owner to lab";
const WRITE_EVERY: Duration = Duration::from_millis(20);
const ANSWERS_WITHIN: Duration = Duration::from_millis(1_200);
const RECONNECTS_WITHIN: Duration = Duration::from_secs(2);
/// Each promotion begins a timeline.
const TIMELINE: &str = "substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)";

/// A row that a server has accepted.
#[derive(Clone, Debug)]
struct Row {
    number: u64,
    server: SocketAddr,
    timeline: String,
    sent: Instant,
    accepted: Instant,
    confirmed: Option<Instant>,
}

#[derive(Default)]
struct Shared {
    next: AtomicU64,
    has_ended: AtomicBool,
    rows: Mutex<Vec<Row>>,
    /// When and why transactions at the database's address failed, and failed again on a connection that was made within
    /// `RECONNECTS_WITHIN`.
    failed_twice: Mutex<Vec<(Instant, String)>>,
}

pub struct Client {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Client {
    pub fn start(namespace: &Path, servers: &[SocketAddr]) -> Self {
        let shared = Arc::<Shared>::default();
        let start = |server: &SocketAddr| {
            let (shared, namespace, server) = (shared.clone(), namespace.to_owned(), *server);
            thread::spawn(move || {
                command::move_thread(&namespace).expect("the lab has made this namespace");
                shared.write_to(server);
            })
        };
        Self { threads: servers.iter().map(start).collect(), shared }
    }

    fn rows(&self) -> MutexGuard<'_, Vec<Row>> {
        self.shared.rows.lock().expect("no holder panics")
    }

    /// Waits until a row is confirmed that is sent from now on, to this server or to any. Returns who has confirmed it.
    pub fn until_it_writes(&self, at: Option<SocketAddr>, within: Duration) -> Result<SocketAddr, LabError> {
        let began = Instant::now();
        let is_it =
            |row: &&Row| row.sent > began && row.confirmed.is_some() && at.is_none_or(|at| at == row.server);
        wait_until("a confirmed row", within, || {
            self.rows()
                .iter()
                .rev()
                .take(64)
                .find(is_it)
                .map(|row| row.server)
                .ok_or_else(|| "none".to_owned())
        })
    }

    /// The longest time without a confirmation since then, by this server or by any.
    #[must_use]
    pub fn longest_pause(&self, since: Instant, at: Option<SocketAddr>) -> Option<Duration> {
        let rows = self.rows();
        let times =
            rows.iter().filter(|row| at.is_none_or(|at| at == row.server)).filter_map(|row| row.confirmed);
        let mut times: Vec<Instant> = times.filter(|time| *time > since).chain([since]).collect();
        times.sort_unstable();
        times.windows(2).map(|pair| pair[1] - pair[0]).max()
    }

    /// Checks that no transaction has failed at the database's address since then for a client that retries once. A
    /// second attempt that only got no answer in time doesn't count: that is a pause, which `longest_pause` measures.
    pub fn check_one_retry_suffices(&self, since: Instant, run: &mut Run) {
        let failed = self.shared.failed_twice.lock().expect("no holder panics");
        let causes: Vec<String> = failed
            .iter()
            .filter(|(time, _)| *time > since)
            .map(|(time, why)| format!("after {:.2?}: {why}", *time - since))
            .collect();
        run.check(causes.is_empty(), || {
            format!("transactions have failed for a client that retries once: {}", causes.join("; "))
        });
    }

    #[must_use]
    pub fn confirmed(&self) -> Vec<u64> {
        self.rows().iter().filter(|row| row.confirmed.is_some()).map(|row| row.number).collect()
    }

    /// Checks the promises. `read` returns the numbers that the primary has.
    pub fn check(&self, read: impl FnOnce() -> Result<Vec<String>, LabError>) -> Result<(), LabError> {
        let (confirmed, mut counts) = (self.confirmed(), BTreeMap::<String, usize>::new());
        read()?.into_iter().for_each(|number| *counts.entry(number).or_default() += 1);
        let missing: Vec<_> =
            confirmed.iter().filter(|number| !counts.contains_key(&number.to_string())).collect();
        let broken = match (missing.first(), counts.iter().find(|(_, count)| **count > 1)) {
            (Some(first), _) => {
                Some(format!("{} confirmed rows are missing, the first is {first}", missing.len()))
            }
            (_, Some((number, _))) => Some(format!("row {number} is there twice")),
            _ => two_primaries(&self.rows()),
        };
        broken.map_or(Ok(()), |what| Err(LabError::Failed(what)))
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.shared.has_ended.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// A row that was sent after a newer timeline had accepted one.
fn two_primaries(rows: &[Row]) -> Option<String> {
    let mut firsts: BTreeMap<&str, &Row> = BTreeMap::new();
    for row in rows {
        let first = firsts.entry(&row.timeline).or_insert(row);
        *first = if row.accepted < first.accepted { row } else { first };
    }
    rows.iter().find_map(|old| {
        let new = firsts.values().find(|new| new.timeline > old.timeline && new.accepted < old.sent)?;
        Some(format!("{} has accepted row {} after {} was the primary", old.server, old.number, new.server))
    })
}

impl Shared {
    fn write_to(&self, server: SocketAddr) {
        let mut connection = None;
        while !self.has_ended.load(Ordering::Relaxed) {
            if let Err(first) = self.write(server, &mut connection)
                && server == service()
                && let Some(second) = self.refusal_of_retry(server, &mut connection)
            {
                let why = format!("{first}, and then {second}");
                self.failed_twice.lock().expect("no holder panics").push((Instant::now(), why));
            }
            thread::sleep(WRITE_EVERY);
        }
    }

    fn refusal_of_retry(&self, server: SocketAddr, kept: &mut Option<Connection>) -> Option<io::Error> {
        let connect = || Connection::open(server, ANSWERS_WITHIN).map_err(|error| error.to_string());
        *kept = Some(wait_until("a connection", RECONNECTS_WITHIN, connect).ok()?);
        let began = Instant::now();
        self.write(server, kept).err().filter(|_| began.elapsed() < ANSWERS_WITHIN)
    }

    fn write(&self, server: SocketAddr, kept: &mut Option<Connection>) -> io::Result<()> {
        let mut connection = kept.take().map_or_else(|| Connection::open(server, ANSWERS_WITHIN), Ok)?;
        // A standby would write an error to its log each time.
        if value_of(connection.query("select pg_is_in_recovery()")?)? != "f" {
            *kept = Some(connection);
            return Err(io::Error::other("a standby has answered"));
        }
        let (number, sent) = (self.next.fetch_add(1, Ordering::Relaxed), Instant::now());
        let insert = format!("begin; insert into numbers values ({number}) returning {TIMELINE}");
        let timeline = value_of(connection.query(&insert)?)?;
        let accepted = Instant::now();
        // With a warning, PostgreSQL reports success for a commit that no standby has.
        let commit = connection.query("commit").and_then(|answer| match answer.error.or(answer.warning) {
            Some(message) => Err(io::Error::other(message)),
            None => Ok(()),
        });
        self.rows.lock().expect("no holder panics").push(Row {
            number,
            server,
            timeline,
            sent,
            accepted,
            confirmed: commit.is_ok().then(Instant::now),
        });
        commit?;
        *kept = Some(connection);
        Ok(())
    }
}

fn value_of(mut answer: Answer) -> io::Result<String> {
    answer.values.pop().ok_or_else(|| io::Error::other(answer.error.unwrap_or_else(|| "no row".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_on_an_old_timeline_is_found_if_it_began_after_one_on_a_newer() {
        let origin = Instant::now();
        let row = |timeline: &str, sent, accepted| Row {
            number: sent,
            server: SocketAddr::from(([127, 0, 0, 1], 1)),
            timeline: timeline.to_owned(),
            sent: origin + Duration::from_secs(sent),
            accepted: origin + Duration::from_secs(accepted),
            confirmed: None,
        };
        assert_eq!(two_primaries(&[row("1", 0, 5), row("2", 1, 2)]), None);
        assert!(two_primaries(&[row("2", 1, 2), row("1", 3, 4)]).unwrap().contains("row 3"));
    }
}
