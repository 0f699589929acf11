//! Keeps the lists until something changes that they are made from. Balancers ask every second, and most seconds bring
//! no change.

use super::{Format, Selection, render};
use axum::body::Bytes;
use cluster_core::{ids::LogId, ledger::Ledger};
use holdfast_api::backend::Backend;
use holdfast_node::{directory::Directory, snapshot::ClusterSnapshot};
use std::{collections::VecDeque, sync::Arc, time::Instant};
use tokio::{sync::Mutex, task::JoinError};

/// Lists of different formats and parameters that are kept. The oldest one makes room.
const LISTS_MAX: usize = 16;

struct List {
    format: Format,
    selection: Selection,
    /// What it was made from, and a moment before that was read.
    applied: LogId,
    live: Arc<ClusterSnapshot>,
    read_at: Instant,
    body: Bytes,
}

impl List {
    fn is_made_from(&self, applied: LogId, live: &ClusterSnapshot) -> bool {
        self.applied == applied
            && Arc::ptr_eq(&self.live.members, &live.members)
            && self.live.not_serving == live.not_serving
    }
}

#[derive(Default)]
pub struct Lists(Arc<Mutex<VecDeque<List>>>);

impl Lists {
    /// The list as JSON. `None` while this agent has no ledger.
    pub(super) async fn get(
        &self,
        backend: &Arc<Backend>,
        format: Format,
        selection: Selection,
    ) -> Result<Option<Bytes>, JoinError> {
        let asked_at = Instant::now();
        // Requests that arrive while a list is created wait here.
        let mut lists = Arc::clone(&self.0).lock_owned().await;
        let (read_at, live, me) = (Instant::now(), backend.live.borrow().clone(), backend.identity.node);
        let applied =
            backend.read(|ledger| Directory { ledger, live: &live, me }.is_known().then_some(ledger.applied));
        let Some(applied) = applied else { return Ok(None) };
        if let Some(at) = lists.iter().position(|list| list.format == format && list.selection == selection) {
            // In a cluster that changes all the time, the requests that have waited share one list.
            if lists[at].read_at > asked_at || lists[at].is_made_from(applied, &live) {
                return Ok(Some(lists[at].body.clone()));
            }
            lists.remove(at);
        }
        let backend = Arc::clone(backend);
        let create = move || {
            // A copy, because a reader that takes long holds up the next entry and all other readers.
            let ledger = backend.read(Ledger::clone);
            let directory = Directory { ledger: &ledger, live: &live, me };
            let body = Bytes::from(directory.is_known().then(|| render(directory, format, &selection))?);
            lists.truncate(LISTS_MAX - 1);
            let applied = ledger.applied;
            lists.push_front(List { format, selection, applied, live, read_at, body: body.clone() });
            Some(body)
        };
        tokio::task::spawn_blocking(create).await
    }
}
