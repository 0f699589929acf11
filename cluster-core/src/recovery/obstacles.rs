//! Whether a host has what a workload needs to start: its secrets, its downloads, its images, its programs and its users.

use super::places::fulfils;
use crate::{
    ids::NodeId,
    ledger::{Ledger, Node, NodeState, Obstacle, PinnedImage, Role, Workload},
    text::{
        Text,
        catalogue::{compose, placement, secrets},
    },
};

/// Limits the search for a host that can start a workload, which is made for each host that can't.
const HOSTS_COMPARED: usize = 64;

/// Why a host doesn't get a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hindrance {
    /// It will be ready by itself.
    Preparing(Text),
    Missing(Text),
}

impl Hindrance {
    #[must_use]
    pub fn into_text(self) -> Text {
        let (Self::Preparing(text) | Self::Missing(text)) = self;
        text
    }
}

/// If every host lacks a program or a user, none is passed over. The start then fails with a diagnosis, and a wrong
/// finding can't keep a workload down.
#[must_use]
pub fn hindrance(ledger: &Ledger, workload: &Workload, id: NodeId) -> Option<Hindrance> {
    let node = ledger.nodes.get(&id)?;
    if is_unexamined(ledger, workload, node) {
        return Some(Hindrance::Preparing(placement::NEW_HOST.text()));
    }
    if let Some(why) = workload.spec.secret_names().find_map(|name| why_unreadable(ledger, name, id)) {
        return Some(Hindrance::Missing(why));
    }
    let download = missing_download(workload, node)
        .map(|path| placement::DOWNLOADING.with(&[&path]))
        .or_else(|| Some(compose::IMAGE_NOT_COPIED.with(&[&missing_image(workload, node)?.name])));
    match obstacle(workload, node) {
        Some(obstacle)
            if download.is_some() || obstacle.lacks_secret || !is_missing_everywhere(ledger, workload) =>
        {
            Some(Hindrance::Missing(obstacle.text.clone()))
        }
        _ => download.map(Hindrance::Preparing),
    }
}

/// What a person must provide before this host gets the workload.
#[must_use]
pub fn missing(ledger: &Ledger, workload: &Workload, id: NodeId) -> Option<Text> {
    match hindrance(ledger, workload, id)? {
        Hindrance::Missing(text) => Some(text),
        Hindrance::Preparing(_) => None,
    }
}

/// What the host has reported about the workload.
#[must_use]
pub fn obstacle<'n>(workload: &Workload, node: &'n Node) -> Option<&'n Obstacle> {
    node.examination.as_ref()?.obstacles.get(&workload.spec.name)
}

/// Whether the hosts of this cluster report what they lack.
pub(super) fn are_reported(ledger: &Ledger) -> bool {
    ledger.nodes.values().any(|node| node.examination.is_some())
}

/// Whether no host could start the workload, whether it is alive or not.
pub(super) fn is_missing_everywhere(ledger: &Ledger, workload: &Workload) -> bool {
    let may_run = |node: &&Node| {
        node.state != NodeState::Left
            && node.profile.role == Role::Member
            && node.examination.is_some()
            && fulfils(&workload.spec.placement.require, node)
    };
    let mut hosts = ledger.nodes.values().filter(may_run).enumerate();
    hosts.all(|(compared, node)| compared < HOSTS_COMPARED && obstacle(workload, node).is_some())
}

fn is_unexamined(ledger: &Ledger, workload: &Workload, node: &Node) -> bool {
    node.examination.is_none() && node.joined_at > workload.created_at && are_reported(ledger)
}

/// Why this node can't decrypt the secret.
#[must_use]
pub fn why_unreadable(ledger: &Ledger, name: &str, node: NodeId) -> Option<Text> {
    let why = match ledger.secrets.key_of(name) {
        Some(key) if key.holders.contains(&node) => return None,
        Some(key) if ledger.holders_of(key).next().is_some() => secrets::KEY_MISSING,
        Some(_) => secrets::KEY_LOST,
        None => secrets::NOT_FOUND,
    };
    Some(why.with(&[&name]))
}

/// The path of a file that the host still has to download.
fn missing_download<'w>(workload: &'w Workload, node: &Node) -> Option<&'w str> {
    let has = |sum: &str| node.examination.as_ref().is_some_and(|found| found.downloads.contains(sum));
    let (path, _) =
        workload.spec.files.iter().find(|(_, file)| file.sha256().is_some_and(|sum| !has(sum)))?;
    Some(path)
}

/// An image that the host still has to get from another one.
#[must_use]
pub fn missing_image<'w>(workload: &'w Workload, node: &Node) -> Option<&'w PinnedImage> {
    workload.spec.local_images().find(|image| !node.has_image(image))
}
