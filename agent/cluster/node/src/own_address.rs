//! Where other hosts reach this agent. It changes while the agent runs if the host gets another address.

use cluster_core::ids::Incarnation;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Other hosts that get new addresses for the same reason have them after this time.
const RECENT_FOR: Duration = Duration::from_secs(60);
/// For so long they may get them at any moment.
const FRESH_FOR: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announced {
    /// `HOST:PORT`.
    pub address: String,
    /// The first incarnation with this address, unless the agent has started with it.
    pub incarnation: Incarnation,
    /// `IP:PORT` in the other version of IP. Empty: there is none.
    pub second_address: String,
    /// The URL of the HTTP server, as other hosts reach it. Empty: only this host does.
    pub http: String,
    /// Set from when the host gets another address until that is no longer recent, and a leader is known.
    pub moved: Option<Move>,
    /// Whether the host has lost the address, and has no other that could replace it.
    pub is_missing: bool,
    /// Whether the agent chooses the address.
    pub is_chosen: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// What was announced before.
    pub from: String,
    pub at: Instant,
}

impl Move {
    #[must_use]
    pub fn is_recent(&self) -> bool {
        self.at.elapsed() < RECENT_FOR
    }

    #[must_use]
    pub fn is_fresh(&self) -> bool {
        self.at.elapsed() < FRESH_FOR
    }
}

/// Clones share one value.
#[derive(Clone, Debug)]
pub struct OwnAddress(Arc<watch::Sender<Announced>>);

impl OwnAddress {
    #[must_use]
    pub fn new(announced: Announced) -> Self {
        Self(Arc::new(watch::Sender::new(announced)))
    }

    /// `HOST:PORT`.
    #[must_use]
    pub fn get(&self) -> String {
        self.0.borrow().address.clone()
    }

    /// Must not be held across an await.
    #[must_use]
    pub fn announced(&self) -> watch::Ref<'_, Announced> {
        self.0.borrow()
    }

    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Announced> {
        self.0.subscribe()
    }

    pub fn change(&self, change: impl FnOnce(&mut Announced)) {
        self.0.send_if_modified(|announced| {
            let before = announced.clone();
            change(announced);
            *announced != before
        });
    }
}

impl From<&str> for OwnAddress {
    fn from(address: &str) -> Self {
        Self::new(Announced { address: address.to_owned(), ..Announced::default() })
    }
}
