//! Finds out whether the data directory is a copy, by asking the addresses at which it was used before.
//!
//! Other members report a second process of a node (`duplicate_identity`), but the only node of a cluster has none.
//! Only an answer of this node from another process counts. Silence and other nodes are what a moved host finds.

use super::{bootstrap::meeting, disaster_recovery::Restart};
use crate::{base::Base, error::AgentError};
use cluster_core::ids::Incarnation;
use holdfast_common::clock;
use holdfast_node::{
    Identity, LocalNode,
    host_file::{EarlierAddress, HostRecord, Original},
};
use holdfast_peer::{calls::DiscoveryMessage, discover::discover_all};
use holdfast_probes::host_name;
use holdfast_transport::{client::Peers, tls::Tls};
use std::{
    net::{SocketAddr, UdpSocket},
    path::Path,
    sync::Arc,
    time::Duration,
};

/// The longest delay of a start by an earlier address that is silent.
const START_DELAY_MAX: Duration = Duration::from_millis(2_500);
/// The time limit of a question while the agent runs.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The pause between two questions in the first `OFTEN_FOR` of an agent, and later.
const ASK_OFTEN: Duration = Duration::from_secs(2);
const ASK_RARELY: Duration = Duration::from_secs(30);
const OFTEN_FOR: Duration = Duration::from_secs(3_600);
/// A host that has kept its name may be the original, with a copy at an address that it once had. Then both find each
/// other. So it gives way only if the other one still answers after this time, in milliseconds. The time is random, so
/// that two such hosts don't both end.
const CONFIRM_AFTER_MS: std::ops::Range<u64> = 6_000..12_000;

/// For so long after a start at another address or under another name, the directory is suspected of being a copy.
const NEW_PLACE_FOR_MS: u64 = 600_000;

pub struct CopyCheck {
    identity: Identity,
    tls: Option<Tls>,
    /// `None` until it is known where the directory was used last.
    record: Option<HostRecord>,
}

/// The error of an agent whose data directory is a copy. `name` is that of the node.
#[must_use]
pub fn copy_error(name: &str, data_dir: &Path, original: &Original) -> AgentError {
    let (dir, file) = (data_dir.display(), HostRecord::path(data_dir));
    let address = if original.address.is_empty() { "another address" } else { &original.address };
    AgentError::Copied(format!(
        "another agent runs as node {name}, at {address}, and this host has a copy of its data_dir, so nothing runs here: \
         run `holdfast join HOST --token TOKEN --name NAME` here, or delete {dir} on this host (guide/install.md, \"Images\"). If this host is to replace that \
         one, switch that one off for good, and delete only {}",
        file.display()
    ))
}

/// Whether this host has the IP address of `address`. `None` for a name.
fn is_of_this_host(address: &str) -> Option<bool> {
    let ip = address.parse::<SocketAddr>().ok()?.ip();
    Some(UdpSocket::bind((ip, 0)).is_ok())
}

fn has_new_place(record: &HostRecord) -> bool {
    let now = clock::wall();
    record.earlier.iter().any(|earlier| now.0.saturating_sub(earlier.left_at_ms) < NEW_PLACE_FOR_MS)
}

/// Shows the original this copy's record. The members have that record, and ignore the original until it has refuted it
/// with a higher incarnation.
async fn hand_back(local: &LocalNode, original: String) {
    let known = local.live.borrow().members.get(&local.identity.node).map(|me| me.incarnation.0);
    // One more, as this process may still refute the original once.
    let incarnation = Incarnation(known.unwrap_or(0).saturating_add(1));
    let mine = Arc::new(meeting(&local.identity, incarnation, local.membership.cluster()));
    discover_all(&local.peers, [original], &mine, ANSWER_WITHIN).join_all().await;
}

impl CopyCheck {
    #[must_use]
    pub fn new(identity: &Identity, tls: Option<&Tls>) -> Self {
        Self { identity: identity.clone(), tls: tls.cloned(), record: HostRecord::load(&identity.data_dir) }
    }

    /// The address that this node announces now.
    fn own_address(&self) -> String {
        self.identity.address.get()
    }

    /// Records this start, and returns the original if the directory is a copy. To be called before the node takes part in
    /// anything. `within` is the profile's time limit for a question.
    pub async fn ask_at_start(&mut self, within: Duration) -> Option<Original> {
        let (own, before) = (self.own_address(), self.record.clone()?);
        if before.original.is_some() {
            return before.original;
        }
        let mut record = before.clone();
        let left = record.record_start(clock::wall(), &own, &host_name::current());
        let is_new = |address: &String| left.as_ref() == Some(address);
        // A new connection needs three round trips. Later starts don't wait that long: `watch` asks again.
        let within = if left.is_some() { (within * 3).min(START_DELAY_MAX) } else { within };
        let mut asked = record.earlier.clone();
        asked.retain(|earlier| earlier.is_renamed || is_new(&earlier.address));
        // A copy of the settings may announce the original's address.
        if is_of_this_host(&own) == Some(false) {
            asked.push(EarlierAddress { address: own.clone(), left_at_ms: 0, is_renamed: false });
        }
        record.original =
            self.find_original(&asked, within).await.map(|EarlierAddress { address, .. }| Original {
                copy_has_run: !is_new(&address) && address != own,
                address,
            });
        if record != before {
            self.save(&record).await;
        }
        self.record.insert(record).original.clone()
    }

    /// As `ask_at_start`, for a directory without a record. The replayed log has the node's last address, if it voted.
    pub async fn ask_by_log(&mut self, base: &Base, names_node: bool) -> Option<Original> {
        if self.record.is_some() {
            return None;
        }
        let me = self.identity.node;
        let listed =
            base.replica.read(|ledger| ledger.nodes.get(&me).map(|node| node.profile.address.clone()));
        let voters = base.consensus.status().voters.clone();
        let logged =
            listed.or_else(|| voters.into_iter().find(|(id, _)| *id == me).map(|(_, address)| address));
        // Unless it was set, the node's name is the one that its host had.
        let host_name = if names_node { host_name::current() } else { self.identity.name.clone() };
        let record = HostRecord::new(logged.unwrap_or_else(|| self.own_address()), host_name);
        self.save(&record).await;
        self.record = Some(record);
        self.ask_at_start(base.local.timing.answer_within).await
    }

    /// Whether an original that didn't answer may still hold this node's leases. The copy of the only voter is a cluster
    /// of its own, whose leases prove nothing about the original.
    #[must_use]
    pub fn may_be_clone(&self, base: &Base) -> bool {
        let is_only_voter =
            matches!(base.consensus.status().voters[..], [(id, _)] if id == self.identity.node);
        let lacks_address = is_of_this_host(&self.own_address()) == Some(false);
        !is_only_voter && (lacks_address || self.record.as_ref().is_some_and(has_new_place))
    }

    /// The members hear another process of this node. If the directory has just changed its place, it is the copy. It must
    /// not try again and again, because it would get in as soon as the original is cut off for a moment.
    pub async fn refused(&mut self) -> Option<Original> {
        let mut record = self.record.clone().filter(has_new_place)?;
        record.original = Some(Original { address: String::new(), copy_has_run: false });
        self.save(&record).await;
        self.record.insert(record).original.clone()
    }

    /// Records changes of the address, and keeps asking the earlier ones: the original may have been down or out of reach.
    /// If it answers, the agent starts itself anew, and that start ends the instances.
    pub async fn watch(mut self, local: LocalNode, restart: Arc<Restart>) {
        let Some(mut record) = self.record.take() else { return };
        let (began, mut due) = (tokio::time::Instant::now(), Duration::ZERO);
        let (mut changes, mut has_had_address) = (self.identity.address.subscribe(), false);
        loop {
            if record.address != self.own_address() {
                // A running process that loses its address is no copy. A copy that starts before DHCP answers announces
                // the original's address until then.
                if has_had_address {
                    record.address = self.own_address();
                } else {
                    let host_name = record.host_name.clone();
                    record.record_start(clock::wall(), &self.own_address(), &host_name);
                }
                self.save(&record).await;
            }
            has_had_address |= is_of_this_host(&record.address) == Some(true);
            if began.elapsed() >= due {
                if let Some(address) = self.confirm_original(&record.earlier).await {
                    tracing::error!(
                        address,
                        "the original of this host's data_dir answers; this copy gives way"
                    );
                    record.original = Some(Original { address: address.clone(), copy_has_run: true });
                    if self.save(&record).await {
                        hand_back(&local, address).await;
                        return restart.now();
                    }
                }
                due = if began.elapsed() < OFTEN_FOR { Duration::ZERO } else { began.elapsed() + ASK_RARELY };
            }
            let _unchanged = tokio::time::timeout(ASK_OFTEN, changes.changed()).await.is_err();
        }
    }

    async fn confirm_original(&self, earlier: &[EarlierAddress]) -> Option<String> {
        let found = self.find_original(earlier, ANSWER_WITHIN).await?;
        if !found.is_renamed {
            tokio::time::sleep(Duration::from_millis(rand::random_range(CONFIRM_AFTER_MS))).await;
            self.find_original(std::slice::from_ref(&found), ANSWER_WITHIN).await?;
        }
        Some(found.address)
    }

    /// The first of `earlier` at which another process answers as this node.
    async fn find_original(&self, earlier: &[EarlierAddress], within: Duration) -> Option<EarlierAddress> {
        let mut addresses: Vec<String> = earlier.iter().map(|earlier| earlier.address.clone()).collect();
        addresses.retain(|address| *address != self.own_address() || is_of_this_host(address) != Some(true));
        // Connections of their own: an earlier address is no member, and its silence is no trouble to report.
        let peers = Peers::new(self.tls.clone());
        // Without the cluster's name, an agent only returns its identity, and doesn't treat this one as a member.
        let mine = meeting(&self.identity, Incarnation(0), None);
        let mine = Arc::new(DiscoveryMessage { cluster_name: String::new(), ..mine });
        let mut answers = discover_all(&peers, addresses, &mine, within);
        while let Some(answer) = answers.join_next().await {
            // The same session is this process, at another address of its host.
            if let Ok((address, Ok(DiscoveryMessage { sender, .. }))) = answer
                && sender.node == mine.sender.node
                && sender.session != mine.sender.session
            {
                return earlier.iter().find(|earlier| earlier.address == address).cloned();
            }
        }
        None
    }

    /// Returns whether the record is on disk. A full disk must not keep a host from running that has only moved.
    async fn save(&self, record: &HostRecord) -> bool {
        let (record, data_dir) = (record.clone(), self.identity.data_dir.clone());
        let saved = tokio::task::spawn_blocking(move || record.save(&data_dir));
        let saved = saved.await.expect("saving a file doesn't panic");
        saved.inspect_err(|error| tracing::warn!(%error, "this host's address can't be stored")).is_ok()
    }
}
