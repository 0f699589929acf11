//! Decides when an agent measures the packet size to an address (`path_mtu`), and reports the result.
//!
//! A measurement runs once for each neighbour, after a connection has hung, and again at intervals while large packets are lost.

use crate::{
    connector::Connector,
    path_mtu::{self, Measured},
    reachability::Reachability,
};
use holdfast_common::limits::CONNECT_TIMEOUT;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};
use tokio::{sync::Semaphore, time::Instant};

/// The pause after a measurement that found no limit.
const PAUSE: Duration = Duration::from_secs(15);
/// The interval at which a limit is measured again.
pub(crate) const MEASURE_AGAIN: Duration = Duration::from_secs(30);
/// The measurements at the same time.
const AT_ONCE: usize = 4;
/// The addresses whose last measurement is remembered.
const ADDRESSES_MAX: usize = 256;

pub struct PathWatch {
    reachability: Arc<Reachability>,
    /// When the last measurement of an address ended. `None` while its task runs.
    ended: Mutex<BTreeMap<String, Option<Instant>>>,
    turns: Arc<Semaphore>,
}

impl PathWatch {
    #[must_use]
    pub fn new(reachability: Arc<Reachability>) -> Arc<Self> {
        Arc::new(Self { reachability, ended: Mutex::default(), turns: Arc::new(Semaphore::new(AT_ONCE)) })
    }

    fn ended(&self) -> MutexGuard<'_, BTreeMap<String, Option<Instant>>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Measures the way to the connector's address, unless that was done before.
    pub(crate) fn measure_once(self: &Arc<Self>, connector: &Connector) {
        if !self.ended().contains_key(connector.address()) {
            self.measure(connector);
        }
    }

    /// Measures the way to the connector's address, unless that was done a moment ago.
    pub(crate) fn measure(self: &Arc<Self>, connector: &Connector) {
        let is_recent = |ended: &Option<Instant>| ended.is_none_or(|at| at.elapsed() < PAUSE);
        let mut ended = self.ended();
        if ended.len() >= ADDRESSES_MAX {
            ended.retain(|_, ended| is_recent(ended));
        }
        if ended.len() < ADDRESSES_MAX && !ended.get(connector.address()).is_some_and(is_recent) {
            ended.insert(connector.address().to_owned(), None);
            tokio::spawn(run(Arc::downgrade(self), self.turns.clone(), connector.unwatched()));
        }
    }
}

/// Measures until no limit is found, or the watch is dropped.
async fn run(watch: Weak<PathWatch>, turns: Arc<Semaphore>, connector: Connector) {
    let address = connector.address();
    while watch.strong_count() > 0 {
        let turn = turns.acquire().await;
        let measured = path_mtu::measure(&connector, CONNECT_TIMEOUT).await;
        drop(turn);
        let Some(watch) = watch.upgrade() else { return };
        watch.reachability.measured(address, measured);
        if !matches!(measured, Measured::Limited(_)) {
            watch.ended().insert(address.to_owned(), Some(Instant::now()));
            return;
        }
        drop(watch);
        tokio::time::sleep(MEASURE_AGAIN).await;
    }
}
