//! Compares the counting with a naive model, which keeps every report and scans all of them.

use super::*;
use crate::cut_detector::{
    reports::Reports,
    roster::Roster,
    vote_count::{VoteCount, vote_count},
    watermarks::Watermarks,
};
use proptest::prelude::*;

/// Enough members for an overlay of rings, and few enough that random reports concern the same nodes.
const MEMBERS: u64 = 14;
const ME: NodeId = NodeId(3);
const LIVES: Duration = Duration::from_millis(1_200);

#[derive(Clone, Debug)]
struct Received {
    at: u64,
    report: Report,
}

fn finding() -> impl Strategy<Value = Found> {
    let trouble = prop_oneof![
        6 => Just(Trouble::HostGone),
        1 => Just(Trouble::AgentGone),
        1 => Just(Trouble::AgentStalled),
        1 => Just(Trouble::LinkBad),
    ];
    // Few subjects, so that many reports concern the same one.
    (1u64..=5, 0u64..=2, trouble).prop_map(|(node, incarnation, trouble)| Found {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        trouble,
        silence: ms(1_000),
        suspected: ms(350),
        ended: None,
        helpers_asked: 0,
        helpers_answered: 0,
        dial: None,
    })
}

fn received() -> impl Strategy<Value = Received> {
    (0u64..400, 1u64..=MEMBERS, 1u64..=2, prop::collection::vec(finding(), 0..5)).prop_map(
        |(at, observer, view, findings)| {
            let (observer, view) = (NodeId(observer), ViewEpoch(view));
            Received { at, report: Report { observer, view, health: 0, findings, asking: vec![] } }
        },
    )
}

/// A view in which some members are dead. Node 2 has a new incarnation in the second view.
fn view(epoch: u64, dead: &BTreeSet<u64>) -> Arc<CommittedView> {
    let mut members: Vec<ViewMember> = (1..=MEMBERS).map(|n| member(NodeId(n))).collect();
    for m in &mut members {
        m.state = if dead.contains(&m.node.0) { NodeState::Dead } else { NodeState::Alive };
        m.incarnation = Incarnation(if m.node == NodeId(2) { epoch } else { 1 });
    }
    Arc::new(CommittedView::of(View { epoch: ViewEpoch(epoch), members }))
}

/// What each observer reports at this moment, found by scanning all reports that ever came.
struct Model<'a> {
    received: &'a [Received],
    now: u64,
    living: BTreeSet<NodeId>,
    overlay: Overlay,
}

impl Model<'_> {
    /// The observer's newest report, if it hasn't expired. A report of an older view than the one before it is ignored.
    fn newest_report(&self, observer: NodeId) -> Option<&Report> {
        let mut newest: Option<&Received> = None;
        for received in self.received.iter().filter(|received| received.report.observer == observer) {
            let live = newest.filter(|n| ms(received.at - n.at) <= LIVES);
            if live.is_none_or(|n| n.report.view <= received.report.view) {
                newest = Some(received);
            }
        }
        newest.filter(|n| ms(self.now - n.at) <= LIVES && self.living.contains(&observer)).map(|n| &n.report)
    }

    fn trouble(&self, observer: NodeId, subject: NodeId) -> Option<Trouble> {
        let reborn = subject == NodeId(2);
        let newest_report = self.newest_report(observer)?;
        let finding =
            newest_report.findings.iter().rev().find(|f| f.node == subject && f.node != observer)?;
        let (life, knows) = if reborn { (2, 2) } else { (1, 1) };
        (finding.incarnation.0 >= life && newest_report.view.0 >= knows).then_some(finding.trouble)
    }

    fn observers(&self, subject: NodeId) -> Vec<NodeId> {
        self.overlay.watchers(subject).to_vec()
    }

    fn accusers(&self, subject: NodeId) -> Vec<NodeId> {
        let mut observers = self.observers(subject);
        observers.retain(|o| self.trouble(*o, subject) == Some(Trouble::HostGone));
        observers
    }

    fn watermarks(&self, subject: NodeId) -> Watermarks {
        Watermarks::of(self.observers(subject).len())
    }

    /// Repeats the count for all members more often than the result can change.
    fn gone(&self) -> BTreeSet<NodeId> {
        let mut gone = BTreeSet::new();
        for _ in 0..=MEMBERS {
            let known = gone.clone();
            gone.extend(self.living.iter().filter(|&&n| {
                let accusers = self.accusers(n).len();
                accusers + self.implied(n, &known).len() >= self.watermarks(n).high
            }));
        }
        gone
    }

    fn implied(&self, subject: NodeId, gone: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let mut observers = self.observers(subject);
        let enough = self.accusers(subject).len() > self.watermarks(subject).low;
        observers.retain(|o| {
            enough && self.trouble(*o, subject).is_none() && self.is_silent(*o) && gone.contains(o)
        });
        observers
    }

    fn is_silent(&self, observer: NodeId) -> bool {
        observer != ME && self.newest_report(observer).is_none()
    }

    fn host_lives(&self, subject: NodeId) -> Vec<NodeId> {
        let mut observers = self.observers(subject);
        observers.retain(|o| self.trouble(*o, subject).is_some_and(|t| t != Trouble::HostGone));
        observers
    }

    fn are_last_witnesses(&self, subject: NodeId) -> bool {
        let silent = |o: &NodeId| self.is_silent(*o) && self.accusers(*o).len() >= 2;
        let observers = self.observers(subject);
        let mut rest = observers.iter().filter(|o| self.trouble(**o, subject).is_none());
        self.accusers(subject).len() >= 2 && self.host_lives(subject).is_empty() && rest.all(silent)
    }
}

proptest! {
    #[test]
    #[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
    fn the_counts_agree_with_a_naive_model(
        before in prop::collection::vec(received(), 0..60),
        dead in prop::collection::btree_set(6u64..=MEMBERS, 0..6),
        after in prop::collection::vec(received(), 0..60),
    ) {
        let (mut reports, mut roster) = (Reports::default(), Roster::default());
        let mut now = 0;
        let mut receive = |reports: &mut Reports, roster: &Roster, received: &mut Received| {
            now += received.at / 8;
            received.at = now;
            reports.expire(Instant::from_millis(now), LIVES);
            if roster.get(received.report.observer).is_some() {
                reports.receive(Instant::from_millis(now), received.report.clone());
            }
        };
        let (mut before, mut after) = (before, after);
        roster.commit(view(1, &BTreeSet::new()));
        before.iter_mut().for_each(|received| receive(&mut reports, &roster, received));
        roster.commit(view(2, &dead));
        reports.keep(|observer| roster.get(observer).is_some());
        after.iter_mut().for_each(|received| receive(&mut reports, &roster, received));
        let all: Vec<Received> = before.into_iter().chain(after).collect();
        let living = (1..=MEMBERS).map(NodeId).filter(|n| roster.get(*n).is_some()).collect();
        let model = Model { received: &all, now, overlay: Overlay::of(&living), living };
        let vote_counts = vote_count(ME, &reports, &roster);
        let gone = model.gone();
        for subject in (1..=MEMBERS).map(NodeId).filter(|n| model.living.contains(n)) {
            let none = VoteCount {
                watermarks: model.watermarks(subject),
                accusers: vec![],
                implied: vec![],
                host_lives: vec![],
                agent: vec![],
                others: model.observers(subject),
                accused: vec![],
                last_witnesses: false,
            };
            let vote_count = vote_counts.get(&subject).unwrap_or(&none);
            prop_assert_eq!(&vote_count.accusers, &model.accusers(subject), "accusers of {}", subject);
            prop_assert_eq!(&vote_count.implied, &model.implied(subject, &gone), "implied of {}", subject);
            prop_assert_eq!(&vote_count.host_lives, &model.host_lives(subject), "host lives of {}", subject);
            prop_assert_eq!(vote_count.last_witnesses, model.are_last_witnesses(subject), "last of {}", subject);
            let known = vote_count.accusers.len() + vote_count.implied.len() + vote_count.host_lives.len();
            prop_assert_eq!(known + vote_count.others.len(), model.observers(subject).len());
        }
    }
}
