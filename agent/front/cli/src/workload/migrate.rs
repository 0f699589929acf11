//! `holdfast workload migrate`: orders the move, and waits until the instances run on other nodes.

use super::{arrival, progress, state};
use crate::{
    client::CliClient,
    error::{CliError, Reason, failure},
    node::departure::{Departure, Obstacle, unsaved},
    session::Session,
    text::{or_dash, span},
};
use clap::Args;
use holdfast_config::workload::message;
use holdfast_proto::v1::{
    GetNodeRequest, Instance, InstanceState, MigrateWorkloadRequest, PlanAction, Workload, WorkloadKind,
};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(500);
/// How much longer than the workload may need the command waits for the next step of a move.
const GRACE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct MigrateArgs {
    pub workload: String,
    /// The node to move to, by name or id
    #[arg(long, value_name = "NODE")]
    pub to: Option<String>,
    /// Move only the instance with this index
    #[arg(long)]
    pub index: Option<u32>,
    /// Move even if the last snapshot fails: what was written after the newest one is left behind
    #[arg(long)]
    pub accept_loss: bool,
    /// Don't wait until the instances run elsewhere
    #[arg(long)]
    pub no_wait: bool,
}

pub async fn migrate(session: &Session, client: &CliClient, args: MigrateArgs) -> Result<u8, CliError> {
    let MigrateArgs { workload, to, index, accept_loss, no_wait } = args;
    let companions = if no_wait { Vec::new() } else { companions(client, &workload).await? };
    let request =
        MigrateWorkloadRequest { name: workload, index, to: to.clone().unwrap_or_default(), accept_loss };
    let ordered = client.migrate_workload(request).await?.workload.unwrap_or_default();
    let there = to.as_ref().map_or("another node".to_owned(), |to| or_dash(to));
    let chosen = |i: &&Instance| index.is_none_or(|index| index == i.index);
    let is_there = to.is_some() && ordered.instances.iter().filter(chosen).all(|i| i.node == to);
    let does = if is_there { "stays on" } else { "is moving to" };
    session.changed(&ordered, PlanAction::Update, |w| format!("{} {does} {there}.\n", or_dash(&w.name)))?;
    if no_wait {
        return Ok(0);
    }
    // It may be given by its id, and instances have its name.
    let to = match to {
        Some(node) => client.get_node(GetNodeRequest { node }).await?.node.map(|node| node.name),
        None => None,
    };
    let moving = Moving::new(&ordered, index, to.as_deref());
    let places = wait(client, &moving).await?;
    let reached = arrival::require(client, &ordered.name).await?;
    if moving.has_moved_on(&reached, &places) {
        return Err(failure!(
            NotDone,
            "{} hasn't stayed on {}; `holdfast events` says why",
            moving.name,
            places.join(", ")
        ));
    }
    if places.is_empty() {
        return Ok(0);
    }
    let mut moved = vec![(moving.name, places)];
    for companion in &companions {
        let moving = Moving::new(companion, None, None);
        let places = wait(client, &moving).await?;
        arrival::require(client, &companion.name).await?;
        moved.push((moving.name, places));
    }
    for (name, places) in moved.iter().filter(|_| !session.json()) {
        session.done(&format!("{name} runs on {}.", places.join(", ")))?;
    }
    Ok(0)
}

/// The other services of its group that run beside this workload now, if its move takes them along.
async fn companions(client: &CliClient, name: &str) -> Result<Vec<Workload>, CliError> {
    let workload = client.follow_workload(name).await?;
    let moves_group = workload.volume.is_some() || workload.group.first() == Some(&workload.name);
    let host = workload.instances.first().and_then(|instance| instance.node.as_ref());
    let mut companions = Vec::new();
    for other in workload.group.iter().filter(|other| moves_group && **other != workload.name) {
        let other = client.follow_workload(other).await?;
        let runs_beside = |one: &Instance| one.node.as_ref() == host && one.state() == InstanceState::Running;
        if other.kind() == WorkloadKind::Singleton && other.instances.iter().any(runs_beside) {
            companions.push(other);
        }
    }
    // Followers without a volume start only beside a leader that runs.
    let leader = workload.group.first();
    if leader != Some(&workload.name) && companions.iter().all(|other| Some(&other.name) != leader) {
        companions.retain(|other| other.volume.is_some());
    }
    Ok(companions)
}

/// Returns the nodes that the instances have moved to.
async fn wait(client: &CliClient, moving: &Moving) -> Result<Vec<String>, CliError> {
    let mut departure = Departure::default();
    let (mut seen, mut since) = (Vec::new(), Instant::now());
    loop {
        let workload = client.follow_workload(&moving.name).await?;
        match moving.state(&workload) {
            State::Done(places) => return Ok(places),
            State::Failed(why) => {
                let reason = match super::state::interruption(&workload) {
                    Some(_) => Reason::Superseded,
                    None if workload.instances.iter().any(|instance| instance.keeps_failing) => {
                        Reason::NotHealthy
                    }
                    None => Reason::NotDone,
                };
                return Err(progress::failed(client, &workload.name, reason, why).await);
            }
            State::UnderWay => {}
        }
        if let Some(why) = departure.why_it_stays(&workload, |i| moving.is_old(i), Instant::now()) {
            return Err(CliError::Failed(Reason::NotDone, moving.stays(&why)));
        }
        let now: Vec<_> = workload.instances.iter().map(|i| (i.generation, i.state)).collect();
        // A large snapshot takes as long as it needs.
        if now != seen || workload.instances.iter().any(|i| i.backup_ordered_at.is_some()) {
            (seen, since) = (now, Instant::now());
        }
        if since.elapsed() > moving.limit {
            let detail = workload.instances.iter().filter(|i| moving.is_old(i) || i.node.is_none());
            let detail = detail.filter_map(|i| i.detail.as_ref()).find(|detail| !detail.is_empty());
            let why = detail.map_or(String::new(), |detail| format!(": {}", or_dash(detail)));
            let limit = span(u64::try_from(moving.limit.as_millis()).unwrap_or(u64::MAX));
            return Err(failure!(
                Unfinished,
                "nothing has changed for {limit}, and {} hasn't moved yet{why}; see holdfast workload show {0}",
                moving.name
            ));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The instances that should move, with the nodes and generations that they had.
struct Moving {
    name: String,
    from: Vec<(u32, String, u64)>,
    /// How long one step may take.
    limit: Duration,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    UnderWay,
    Done(Vec<String>),
    Failed(String),
}

impl Moving {
    fn new(ordered: &Workload, index: Option<u32>, to: Option<&str>) -> Self {
        let chosen = ordered.instances.iter().filter(|i| index.is_none_or(|index| index == i.index));
        let from = chosen.filter_map(|i| {
            let node = i.node.clone().filter(|node| Some(node.as_str()) != to)?;
            Some((i.index, node, i.generation.unwrap_or_default()))
        });
        let spec = ordered.spec.as_ref().and_then(|spec| message::from_wire(spec).ok());
        let longest =
            spec.map_or(0, |spec| spec.prepares_within_ms()).max(super::stop::stops_within_ms(ordered));
        Self {
            name: or_dash(&ordered.name),
            from: from.collect(),
            limit: GRACE + Duration::from_millis(longest),
        }
    }

    /// Whether the instance hasn't left its node.
    fn is_old(&self, instance: &Instance) -> bool {
        self.from
            .iter()
            .any(|(index, node, _)| *index == instance.index && Some(node) == instance.node.as_ref())
    }

    fn state(&self, workload: &Workload) -> State {
        if let Some(what) = state::interruption(workload) {
            return State::Failed(format!("{} {what}", self.name));
        }
        let mut places = Vec::new();
        for (index, from, generation) in &self.from {
            let Some(instance) = workload.instances.iter().find(|instance| instance.index == *index) else {
                continue;
            };
            let runs = matches!(instance.state(), InstanceState::Running | InstanceState::Completed);
            let is_new = instance.generation.is_some_and(|new| new > *generation);
            if instance.keeps_failing && is_new {
                let why = or_dash(instance.detail.as_deref().unwrap_or_default());
                return State::Failed(format!("{} keeps failing after the move: {why}", self.name));
            }
            match &instance.node {
                Some(node) if node != from && runs => places.push(or_dash(node)),
                Some(node) if node == from && runs && is_new => {
                    return State::Failed(match unsaved(instance) {
                        Some(why) => self.stays(&why),
                        None => format!(
                            "{} runs on {} again, as no other node could run it",
                            self.name,
                            or_dash(node)
                        ),
                    });
                }
                None if instance.state() == InstanceState::Completed => {}
                _ => return State::UnderWay,
            }
        }
        places.dedup();
        State::Done(places)
    }

    /// Whether a moved instance is on another node than the `places` at which the move was done.
    fn has_moved_on(&self, workload: &Workload, places: &[String]) -> bool {
        let was_moved = |instance: &&Instance| self.from.iter().any(|(index, ..)| *index == instance.index);
        let mut nodes = workload.instances.iter().filter(was_moved).filter_map(|moved| moved.node.as_deref());
        !places.is_empty() && nodes.any(|node| !places.contains(&or_dash(node)))
    }

    fn stays(&self, why: &Obstacle) -> String {
        let mut nodes: Vec<String> = self.from.iter().map(|(_, node, _)| or_dash(node)).collect();
        nodes.dedup();
        let (name, first, nodes) = (&self.name, nodes.first().cloned().unwrap_or_default(), nodes.join(", "));
        let stays = format!(
            "{name} stays on {nodes}: {why}. It moves once that works, unless you take that back: holdfast workload \
             migrate {name} --to {first}"
        );
        // No consent helps if the next node can't read the snapshots.
        if matches!(why, Obstacle::Refused(_)) {
            return stays;
        }
        format!(
            "{stays}. To move it without what was written after the newest snapshot: holdfast workload migrate {name} \
             --accept-loss"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workload(instances: &[(&str, InstanceState, u64)]) -> Workload {
        let instance = |(index, (node, state, generation)): (usize, &(&str, InstanceState, u64))| Instance {
            index: u32::try_from(index).unwrap(),
            node: (!node.is_empty()).then(|| (*node).to_owned()),
            state: (*state).into(),
            generation: Some(*generation),
            ..Instance::default()
        };
        let instances = instances.iter().enumerate().map(instance).collect();
        Workload { name: "shop".into(), instances, ..Workload::default() }
    }

    #[test]
    fn a_move_waits_as_long_as_the_unit_may_take_to_stop() {
        let mut ordered = workload(&[("n1", InstanceState::Running, 1)]);
        ordered.instances[0].stop_timeout_ms = Some(600_000);
        assert_eq!(Moving::new(&ordered, None, None).limit, GRACE + Duration::from_secs(600));
    }

    #[test]
    fn a_move_is_done_when_the_instance_runs_on_another_node() {
        use InstanceState::{Lost, Running, Starting, Stopping};
        let moving = Moving::new(&workload(&[("n1", Running, 5)]), None, None);
        for state in [("n1", Running, 5), ("n1", Stopping, 5), ("", Lost, 5), ("n2", Starting, 6)] {
            assert_eq!(moving.state(&workload(&[state])), State::UnderWay, "{state:?}");
        }
        assert_eq!(moving.state(&workload(&[("n2", Running, 6)])), State::Done(vec!["n2".into()]));
        let stopped = Workload { stopped: true, ..workload(&[("", Lost, 5)]) };
        assert_eq!(moving.state(&stopped), State::Failed("shop was stopped meanwhile".into()));
    }

    #[test]
    fn only_the_chosen_instances_are_awaited() {
        use InstanceState::Running;
        let before = workload(&[("n1", Running, 1), ("n2", Running, 2), ("n3", Running, 3)]);
        let after = workload(&[("n1", Running, 1), ("n3", Running, 4), ("n3", Running, 3)]);
        assert_eq!(Moving::new(&before, Some(1), None).state(&after), State::Done(vec!["n3".into()]));
        assert_eq!(Moving::new(&before, None, None).state(&after), State::UnderWay);
        let to = Moving::new(&before, None, Some("n3"));
        assert_eq!(to.from.len(), 2, "one is there already");
    }

    #[test]
    fn a_move_that_was_undone_is_noticed() {
        use InstanceState::{Running, Starting};
        let moving = Moving::new(&workload(&[("n1", Running, 5), ("n3", Running, 2)]), Some(0), None);
        let has_moved_on =
            |now| moving.has_moved_on(&workload(&[now, ("n3", Running, 2)]), &["n2".to_owned()]);
        assert!(!has_moved_on(("n2", Starting, 7)));
        assert!(has_moved_on(("n1", Running, 7)));
        assert!(has_moved_on(("n3", Starting, 7)));
    }

    #[test]
    fn an_instance_that_came_back_says_why() {
        let moving = Moving::new(&workload(&[("n1", InstanceState::Running, 5)]), None, None);
        let mut back = workload(&[("n1", InstanceState::Running, 6)]);
        back.instances[0].backup_error = Some("the store is full".into());
        let State::Failed(why) = moving.state(&back) else { panic!("it didn't move") };
        assert_eq!(
            why,
            "shop stays on n1: its data can't be saved: the store is full. It moves once that works, unless you \
             take that back: holdfast workload migrate shop --to n1. To move it without \
             what was written after the newest snapshot: holdfast workload migrate shop --accept-loss"
        );
    }
}
