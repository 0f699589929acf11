//! Lists the data that hosts have, takes an operator's choice, and refuses commands that would leave the newest data behind.

use crate::{
    errors,
    request::{call::Call, leader::Api, page},
    view::timestamp,
};
use cluster_core::{
    database::{Database, volume::Volume},
    ids::NodeId,
    ledger::{Body, Ledger, Node, NodeState, Role, RoleChange, WorkloadSpec},
    lineage::{
        Decision, Question, abandoned,
        listing::{self, Item, ItemKind, ItemState},
    },
    text::{Text, catalogue::volumes},
    time::WallTime,
};
use holdfast_proto::v1;
use tonic::{Code, Status};

fn refusal(reason: &str, why: Text) -> Status {
    errors::status(Code::FailedPrecondition, reason, why)
}

pub fn list(ledger: &Ledger, request: &v1::ListDataRequest) -> Result<v1::ListDataResponse, Status> {
    let mut items = listing::items(ledger);
    items.retain(|item| request.name.is_empty() || item.service == request.name);
    let key = |item: &Item| format!("{}\0{}\0{}", item.service, ledger.node_name(item.node), item.path);
    let page = page::paginate(items, key, request.page_size, &request.page_token, |item| show(ledger, item))?;
    let is_unknown = |node: &&Node| {
        let has_problem = node.inventory.as_ref().is_some_and(|inventory| inventory.problem.is_some());
        let may_have_data = node.profile.role == Role::Member && node.state != NodeState::Left;
        may_have_data && (has_problem || !node.is_there())
    };
    let unknown_nodes =
        ledger.nodes.values().filter(is_unknown).map(|node| node.profile.name.clone()).collect();
    Ok(v1::ListDataResponse { data: page.items, next_page_token: page.next, unknown_nodes })
}

fn show(ledger: &Ledger, item: &Item) -> v1::StoredData {
    let kind = match item.kind {
        ItemKind::Image => v1::StoredDataKind::Image,
        ItemKind::Directory => v1::StoredDataKind::Directory,
    };
    let state = match item.state {
        ItemState::InUse => v1::StoredDataState::InUse,
        ItemState::Current => v1::StoredDataState::Current,
        ItemState::Outdated => v1::StoredDataState::Outdated,
        ItemState::Diverged => v1::StoredDataState::Diverged,
        ItemState::Unknown => v1::StoredDataState::Unknown,
    };
    let seconds = item.modified_s.and_then(|seconds| u64::try_from(seconds).ok());
    v1::StoredData {
        workload: item.service.clone(),
        node: ledger.node_name(item.node),
        path: item.path.clone(),
        kind: kind.into(),
        size_bytes: item.bytes,
        written_at: seconds.map(|seconds| timestamp(WallTime(seconds.saturating_mul(1_000)))),
        state: state.into(),
    }
}

/// `None` unless the service's volume searches for its data.
pub fn searching<'l>(ledger: &'l Ledger, name: &'l str) -> Option<Volume<'l>> {
    Volume::of_service(ledger, name).filter(|volume| volume.copies.roles.volume.search().is_some())
}

/// Without a path, the node's best image is meant.
pub fn choice(ledger: &Ledger, name: &str, node: NodeId, path: Option<&str>) -> Result<RoleChange, Status> {
    super::known(ledger, name)?;
    let volume = searching(ledger, name);
    let volume =
        volume.ok_or_else(|| refusal("NOTHING_TO_CHOOSE", volumes::NOTHING_TO_CHOOSE.with(&[&name])))?;
    let path = path.map(|path| path.trim_end_matches('/'));
    let source = Question::of_volume(&volume).find(node, path).ok_or_else(|| {
        let (host, path) = (ledger.node_name(node), path.unwrap_or("*.img"));
        refusal("NO_SUCH_DATA", volumes::NO_SUCH_DATA.with(&[&name, &host, &path]))
    })?;
    Ok(RoleChange::SourceChosen(source))
}

/// Fails if a volume wouldn't start even with an accepted loss, because several candidates remain.
pub fn check_loss_suffices(ledger: &Ledger, name: &str) -> Result<(), Status> {
    let Some(volume) = searching(ledger, name) else { return Ok(()) };
    let decision = Question { accepts_loss: true, ..Question::of_volume(&volume) }.decide();
    let why = decision.obstacle(name, &volume.spec.path).filter(|_| matches!(decision, Decision::Ask(..)));
    why.map_or(Ok(()), |why| Err(refusal("CHOICE_NEEDED", why)))
}

/// Lets a volume without a primary continue with its best copy. `part` is that of `Api::write_part`.
pub async fn accept_loss(api: &Api, call: &Call, name: &str, part: u64) -> Result<(), Status> {
    let servers = api.backend.read(|ledger| {
        let volume = Volume::of_service(ledger, name).filter(|volume| volume.copies.primary().is_none())?;
        Some(volume.copies.name().to_owned())
    });
    let Some(servers) = servers else { return Ok(()) };
    let prepare = || {
        api.backend.read(|ledger| check_loss_suffices(ledger, name))?;
        Ok(Body::RoleChanged { name: servers.clone(), change: RoleChange::LossAccepted { to: None } })
    };
    api.write_part(call, part, prepare).await
}

/// Refuses files that would leave the newest data behind, and a `--replace-data` without effect.
pub fn check_apply(
    ledger: &Ledger,
    specs: &[WorkloadSpec],
    unproven: &[String],
    replaces_data: bool,
) -> Result<(), Status> {
    let obstacle =
        |spec| abandoned::by_placement(ledger, spec).or_else(|| abandoned::by_nested_path(ledger, spec));
    if let Some(why) = specs.iter().find_map(obstacle) {
        return Err(refusal("NOT_SAVED", why));
    }
    // Only the client knows what it replaces in a known Compose project, or by what it copies in.
    let is_judged_by_client = |spec: &WorkloadSpec| {
        let begins_empty = spec.storage.volume().is_some_and(|volume| volume.from.is_none());
        let is_known = ledger.workloads.contains_key(&spec.name)
            || ledger.ended_volumes.iter().any(|ended| ended.service == spec.name);
        spec.driver.capabilities().imports_data && (is_known || !begins_empty)
    };
    match abandoned::at_first_start(ledger, specs, unproven) {
        Some(why) if !replaces_data => Err(refusal("DATA_IN_IMAGES", why)),
        None if replaces_data && !specs.iter().any(is_judged_by_client) => {
            Err(refusal("NOTHING_TO_REPLACE", volumes::NOTHING_TO_REPLACE.text()))
        }
        _ => Ok(()),
    }
}

/// Whether the move leaves behind a directory that a volume has given back. Fails unless that is accepted.
pub fn check_move(
    ledger: &Ledger,
    name: &str,
    to: Option<NodeId>,
    accepts_loss: bool,
) -> Result<bool, Status> {
    let workload = ledger.workloads.get(name).filter(|workload| ledger.node_of_directory(workload) != to);
    match workload.and_then(|workload| workload.directory.as_ref()) {
        Some(home) if !accepts_loss => {
            Err(refusal("NOT_SAVED", volumes::DIRECTORY_STAYS.with(&[&name, &home.host, &home.path])))
        }
        home => Ok(home.is_some()),
    }
}

/// The workloads whose confirmed writes would be lost with this node. Fails if there are any, unless that is accepted.
pub fn check_removal(ledger: &Ledger, node: NodeId, accepts_loss: bool) -> Result<Vec<String>, Status> {
    if ledger
        .nodes
        .iter()
        .all(|(id, other)| *id == node || other.state == cluster_core::ledger::NodeState::Left)
    {
        return Err(refusal(
            "ONLY_NODE",
            cluster_core::text::catalogue::requests::ONLY_NODE.with(&[&ledger.node_name(node)]),
        ));
    }
    let replicated = Database::all(ledger)
        .filter(|copies| !copies.workload.deleted && copies.has_every_commit_only_on(node));
    let names = replicated.map(|copies| copies.listed_name());
    let names: Vec<String> = names.chain(ledger.directories_on(node)).map(str::to_owned).collect();
    if names.is_empty() || accepts_loss {
        return Ok(names);
    }
    let why = volumes::ONLY_COMPLETE_COPY.with(&[&ledger.node_name(node), &Text::names(&names)]);
    Err(refusal("ONLY_COMPLETE_COPY", why))
}
