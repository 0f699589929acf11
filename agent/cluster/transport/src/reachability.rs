//! Records which addresses can't be reached, and why. Used by the log, `status` and the command line.
//!
//! Every connection attempt of this process is recorded. A failure that may pass by itself is reported only after some
//! seconds, as agents restart.

use super::{connect_error::ConnectError, path_mtu::Measured, path_watch::MEASURE_AGAIN};
use cluster_core::ids::NodeId;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// A failure that may pass by itself is reported once it has lasted this long.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// Minimum time between two log lines about an address: with the same cause, and with a different one.
const LOG_AGAIN: Duration = Duration::from_secs(600);
const LOG_CHANGED: Duration = Duration::from_secs(10);
/// A failure that hasn't recurred for this long is over, or the address is no longer used.
const OVER_AFTER: Duration = Duration::from_secs(15);
/// Maximum number of recorded failures. Further ones aren't reported.
const ADDRESSES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    Tcp,
    Udp,
    /// Only small packets pass.
    PacketSize,
    /// A connection is open, and new ones fail.
    NewConnections,
    /// An agent answers, but it belongs to another node.
    Node,
    /// The agent answers, but one side refuses the other's heartbeats.
    Heartbeats,
}

impl Check {
    /// How long after its last occurrence a failure is over. Shorter for heartbeats, as a refused stream is opened
    /// again at once.
    const fn over_after(self) -> Duration {
        match self {
            Self::Heartbeats => Duration::from_secs(3),
            Self::PacketSize => MEASURE_AGAIN.saturating_mul(2),
            Self::Tcp | Self::Udp | Self::NewConnections | Self::Node => OVER_AFTER,
        }
    }
}

#[derive(Debug)]
struct Failure {
    cause: ConnectError,
    since: Instant,
    last: Instant,
    /// When the failure was last logged, and with which cause.
    logged: Option<(Instant, ConnectError)>,
}

impl Failure {
    fn is_reported(&self) -> bool {
        self.cause.is_persistent() || self.last.duration_since(self.since) >= REPORT_AFTER
    }
}

#[derive(Debug, Default)]
pub struct Reachability {
    failures: Mutex<BTreeMap<(String, Check), Failure>>,
}

impl Reachability {
    fn failures(&self) -> MutexGuard<'_, BTreeMap<(String, Check), Failure>> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that connecting to the address failed.
    pub fn failed(&self, address: &str, cause: ConnectError) {
        self.record(Instant::now(), address, Check::Tcp, cause);
    }

    /// Records that the agent at the address answered.
    pub fn reached(&self, address: &str) {
        self.clear(address, Check::Tcp);
    }

    /// Records that the address answers datagrams.
    pub fn datagram_answered(&self, address: &str) {
        self.clear(address, Check::Udp);
    }

    /// Records that the address answers no datagrams, though its agent is heard. `cause` includes what a new TCP
    /// connection has shown.
    pub fn datagrams_failed(&self, address: &str, cause: ConnectError) {
        self.record(Instant::now(), address, Check::Udp, cause);
    }

    /// Records whether new connections reach an agent that is heard.
    pub fn new_connections(&self, address: &str, pass: bool) {
        match pass {
            true => self.clear(address, Check::NewConnections),
            false => {
                self.record(Instant::now(), address, Check::NewConnections, ConnectError::NoNewConnections)
            }
        }
    }

    /// Records which packets pass on the way to the address.
    pub fn measured(&self, address: &str, measured: Measured) {
        match measured {
            Measured::AllPass => self.clear(address, Check::PacketSize),
            Measured::Limited(limit) => {
                // That explains the connections that hung.
                self.failures().remove(&(address.to_owned(), Check::Tcp));
                self.record(Instant::now(), address, Check::PacketSize, limit.into());
            }
            Measured::Unknown => {}
        }
    }

    /// Records that another node than the expected one answers at the address.
    pub fn wrong_node(&self, address: &str, asked: NodeId, answered: NodeId) {
        self.record(Instant::now(), address, Check::Node, ConnectError::AnotherNode { asked, answered });
    }

    /// Records that the agents at both ends exchange no heartbeats, as one of them refuses the other's.
    pub fn refused(&self, address: &str, why: String) {
        self.record(Instant::now(), address, Check::Heartbeats, ConnectError::NoHeartbeats(why));
    }

    fn record(&self, now: Instant, address: &str, check: Check, cause: ConnectError) {
        let key = (address.to_owned(), check);
        let mut failures = self.failures();
        // A failure is kept after it is over, to limit how often it is logged.
        failures.retain(|_, failure| now.duration_since(failure.last) < LOG_AGAIN);
        if failures.len() >= ADDRESSES_MAX && !failures.contains_key(&key) {
            return;
        }
        let new = || Failure { cause: cause.clone(), since: now, last: now, logged: None };
        let failure = failures.entry(key).or_insert_with(new);
        if now.duration_since(failure.last) >= check.over_after() {
            failure.since = now;
        }
        let due = failure.logged.as_ref().is_none_or(|(at, logged)| {
            now.duration_since(*at) >= if *logged == cause { LOG_AGAIN } else { LOG_CHANGED }
        });
        (failure.last, failure.cause) = (now, cause);
        if due && failure.is_reported() {
            failure.logged = Some((now, failure.cause.clone()));
            tracing::warn!("{address} can't be reached: {}", failure.cause);
        }
    }

    fn clear(&self, address: &str, check: Check) {
        let mut failures = self.failures();
        // The usual case, in which no key needs to be allocated.
        if failures.is_empty() {
            return;
        }
        let failure = failures.remove(&(address.to_owned(), check));
        if failure.is_some_and(|failure| failure.logged.is_some()) {
            tracing::info!("{address} can be reached again");
        }
    }

    /// Why the address can't be reached over TCP, even if the failure is too recent to be reported.
    #[must_use]
    pub fn cause(&self, address: &str) -> Option<ConnectError> {
        Some(self.failures().get(&(address.to_owned(), Check::Tcp))?.cause.clone())
    }

    /// The reported failures, with their addresses. An address may occur more than once, such as for TCP and UDP.
    #[must_use]
    pub fn failing(&self) -> Vec<(String, ConnectError)> {
        self.failing_at(Instant::now())
    }

    fn failing_at(&self, now: Instant) -> Vec<(String, ConnectError)> {
        let failures = self.failures();
        let lasts = |check: Check, failure: &Failure| {
            failure.is_reported() && now.duration_since(failure.last) < check.over_after()
        };
        // That failure says more.
        let is_one_way = |address: &String| {
            failures.get(&(address.clone(), Check::Udp)).is_some_and(|udp| {
                lasts(Check::Udp, udp)
                    && matches!(udp.cause, ConnectError::OneWay | ConnectError::OneWayFrom(_))
            })
        };
        let failing = failures.iter().filter(|((address, check), failure)| {
            lasts(*check, failure) && !(*check == Check::NewConnections && is_one_way(address))
        });
        failing.map(|((address, _), failure)| (address.clone(), failure.cause.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_failures_are_reported() {
        let (reachability, begun) = (Reachability::default(), Instant::now());
        let refused = |at| reachability.record(at, "a:1", Check::Tcp, ConnectError::Refused);
        refused(begun);
        reachability.record(begun, "b:1", Check::Tcp, ConnectError::TlsExpected);
        let failing = |at| reachability.failing_at(at);
        assert_eq!(
            failing(begun),
            [("b:1".to_owned(), ConnectError::TlsExpected)],
            "it can't pass by itself"
        );
        assert_eq!(reachability.cause("a:1"), Some(ConnectError::Refused));
        let later = begun + REPORT_AFTER;
        refused(later);
        assert_eq!(failing(later).len(), 2);
        reachability.record(later, "a:1", Check::Udp, ConnectError::NoDatagrams);
        reachability.reached("a:1");
        assert_eq!(failing(later)[0], ("a:1".to_owned(), ConnectError::NoDatagrams));
        reachability.datagram_answered("a:1");
        assert_eq!(failing(later).len(), 1);
        assert_eq!(failing(later + OVER_AFTER), [], "the address is no longer used");
    }

    #[test]
    fn a_host_that_lets_nothing_in_is_reported_once() {
        let reachability = Reachability::default();
        let causes = || reachability.failing().into_iter().map(|(_, cause)| cause).collect::<Vec<_>>();
        reachability.new_connections("a:1", false);
        reachability.datagrams_failed("a:1", ConnectError::OneWay);
        assert_eq!(causes(), [ConnectError::OneWay]);
        reachability.datagram_answered("a:1");
        assert_eq!(causes(), [ConnectError::NoNewConnections], "only UDP was let in");
        reachability.new_connections("a:1", true);
        assert_eq!(causes(), []);
    }

    #[test]
    fn repeated_failures_are_logged_rarely() {
        let (reachability, begun) = (Reachability::default(), Instant::now());
        let logged = |after, cause: ConnectError| {
            let at = begun + after;
            reachability.record(at, "a:1", Check::Tcp, cause);
            let failures = reachability.failures();
            failures[&("a:1".to_owned(), Check::Tcp)].logged.as_ref().is_some_and(|(logged, _)| *logged == at)
        };
        let seconds = Duration::from_secs;
        assert!(logged(seconds(0), ConnectError::PlainText));
        assert!((1..600).all(|after| !logged(seconds(after), ConnectError::PlainText)));
        assert!(logged(LOG_AGAIN, ConnectError::PlainText));
        assert!(
            !logged(LOG_AGAIN + seconds(1), ConnectError::TlsExpected),
            "alternating causes are logged rarely, too"
        );
        assert!(logged(LOG_AGAIN + LOG_CHANGED, ConnectError::TlsExpected));
    }

    #[test]
    fn number_of_failures_is_limited() {
        let reachability = Reachability::default();
        for n in 0..=ADDRESSES_MAX {
            reachability.failed(&format!("h{n}:1"), ConnectError::TlsExpected);
        }
        assert_eq!(reachability.failing().len(), ADDRESSES_MAX);
    }
}
