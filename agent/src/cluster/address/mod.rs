//! Follows the addresses of this host: chooses the announced one again, and replaces the connections of a lost one.
//!
//! `holdfast_config::AddressChoice` decides. The event loop announces the result.

mod changes;
mod stale_sockets;

use crate::input::{Input, Moved};
use changes::AddressChanges;
use holdfast_common::{addresses::host_of, interfaces};
use holdfast_config::{AddressChoice, Listen, Network, save_earlier};
use holdfast_node::LocalNode;
use holdfast_peer::seeds::Seeds;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};
use tokio::sync::{mpsc, watch};

/// Interval of checks without a notice of the kernel: while the address is missing, while it is on trial, and otherwise.
/// Routes and the addresses of other members change without one.
const URGENT_EVERY: Duration = Duration::from_millis(200);
const TRIAL_EVERY: Duration = Duration::from_secs(2);
const CALM_EVERY: Duration = Duration::from_secs(60);
/// The addresses of other members that a choice considers.
const OTHERS_MAX: usize = 64;

pub struct AddressWatcher {
    local: LocalNode,
    listen: Listen,
    seeds: watch::Receiver<Seeds>,
    inputs: mpsc::Sender<Input>,
    began: Instant,
    /// The addresses of this host, and those that it has lost since its connections were last replaced.
    known: BTreeSet<IpAddr>,
    /// What the data directory has of `AddressChoice::earlier`. The outer `None`: unknown.
    #[allow(clippy::option_option, reason = "both levels have a meaning")]
    saved: Option<Option<IpAddr>>,
}

impl AddressWatcher {
    pub fn new(
        local: LocalNode,
        listen: Listen,
        seeds: watch::Receiver<Seeds>,
        inputs: mpsc::Sender<Input>,
    ) -> Self {
        Self { local, listen, seeds, inputs, began: Instant::now(), known: BTreeSet::new(), saved: None }
    }

    /// Never returns.
    pub async fn run(mut self) {
        let changes = AddressChanges::open();
        let changes = changes.inspect_err(|error| tracing::debug!(%error, "addresses are polled")).ok();
        self.name_first_choice();
        loop {
            let pause = self.check().await;
            match &changes {
                Some(changes) => _ = tokio::time::timeout(pause, changes.next()).await,
                None => tokio::time::sleep(pause.min(TRIAL_EVERY)).await,
            }
        }
    }

    fn name_first_choice(&self) {
        let candidates = Network::read(self.listen.grpc, &[]).candidates();
        if self.listen.choice.as_ref().is_some_and(|choice| candidates.contains(&choice.current()))
            && candidates.len() > 1
        {
            let candidates: Vec<String> = candidates.iter().map(IpAddr::to_string).collect();
            tracing::info!(
                "this host has several addresses ({}), and announces {}; listen.advertise chooses another",
                candidates.join(", "),
                self.listen.advertise
            );
        }
    }

    /// Returns the pause until the next check.
    async fn check(&mut self) -> Duration {
        let Ok(present) = interfaces::all_addresses() else { return TRIAL_EVERY };
        let present: BTreeSet<IpAddr> = present.iter().map(|address| address.ip).collect();
        let network = Network::read(self.listen.grpc, &self.others());
        let has_gained = network.candidates().iter().any(|ip| !self.known.contains(ip));
        self.known.extend(&present);
        let is_new = self.choose(&network).await;
        // Without a way to the others, an address that comes back soon finds its connections intact.
        let lost: BTreeSet<IpAddr> = self.known.difference(&present).copied().collect();
        let mut closed = 0;
        if !lost.is_empty() && (is_new || network.leads_to_others() || has_gained) {
            closed = stale_sockets::close(&lost);
            self.known.clone_from(&present);
        }
        let port = self.listen.grpc.port();
        let choice = self.listen.choice.as_ref();
        let own = choice.map_or(self.listen.grpc.ip(), AddressChoice::current);
        let is_missing = !own.is_unspecified() && !present.contains(&own);
        let second = choice.and_then(|choice| choice.second(&network));
        let address = &self.local.identity.address;
        if is_missing && !address.announced().is_missing {
            tracing::warn!("this host has lost the address {own}");
        }
        address.change(|announced| {
            announced.is_missing = is_missing;
            announced.second_address =
                second.map(|ip| SocketAddr::new(ip, port).to_string()).unwrap_or_default();
        });
        if is_new || (closed > 0 && !is_missing) {
            let _stopping = self.inputs.send(Input::Moved(self.moved())).await;
        }
        if is_missing {
            URGENT_EVERY
        } else if self.known != present || choice.is_some_and(|choice| !choice.is_settled()) {
            TRIAL_EVERY
        } else {
            CALM_EVERY
        }
    }

    /// Returns whether another address is announced from now on.
    async fn choose(&mut self, network: &Network) -> bool {
        let Some(choice) = &mut self.listen.choice else { return false };
        let before = choice.current();
        choice.update(self.began.elapsed(), network);
        let (current, earlier) = (choice.current(), choice.earlier());
        if self.saved.replace(earlier) != Some(earlier) {
            let data_dir = self.local.identity.data_dir.clone();
            // A slow disk must not delay the announcement for long.
            let saving = tokio::task::spawn_blocking(move || save_earlier(&data_dir, earlier));
            if let Ok(Ok(Err(error))) = tokio::time::timeout(URGENT_EVERY, saving).await {
                tracing::warn!(%error, "the earlier address of this host can't be saved");
            }
        }
        if current != before {
            self.listen.advertise = SocketAddr::new(current, self.listen.grpc.port()).to_string();
            tracing::info!("this host announces the address {current} now, instead of {before}");
        }
        current != before
    }

    fn moved(&self) -> Moved {
        let (address, before) = (self.listen.advertise.clone(), self.local.identity.address.announced());
        let follows = self.listen.http.ip().is_unspecified();
        let http = match (before.http.split_once("://"), address.rsplit_once(':')) {
            (Some((scheme, _)), Some((host, _))) if follows => {
                format!("{scheme}://{host}:{}", self.listen.http.port())
            }
            _ => before.http.clone(),
        };
        Moved { address, http }
    }

    /// Where the seeds and some other members are. Members that announce a name are left out.
    fn others(&self) -> Vec<SocketAddr> {
        let (me, live) = (self.local.identity.node, self.local.live.borrow().clone());
        let mut others = self.seeds.borrow().addresses.clone();
        let parse = |address: &str| address.parse::<SocketAddr>().ok();
        if live.members.len() > 1 {
            let heard = live.members.values().filter(|member| member.node != me);
            others.extend(heard.filter_map(|member| parse(&member.address)).take(OTHERS_MAX));
        } else {
            // Gossip hasn't begun yet.
            self.local.read(|ledger| {
                let listed = ledger.nodes.iter().filter(|(node, _)| **node != me);
                others.extend(listed.filter_map(|(_, node)| parse(&node.profile.address)).take(OTHERS_MAX));
            });
        }
        others
    }
}

/// Whether the address of an agent with these settings can change at all.
pub fn can_change(listen: &Listen) -> bool {
    let is_loopback = |host: &str| host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    !listen.grpc.ip().is_loopback() && !host_of(&listen.advertise).is_some_and(is_loopback)
}
