//! The list of nodes, and the page of one.

use super::{Page, ROWS, Search, done::drain_warning, events::time, failure_row, value};
use crate::{Frame, condition::Condition, sentence, unusual};
use holdfast_language::facts;
use holdfast_proto::v1::{Failure, GetNodeRecordingResponse, Node, Role};
use minijinja::{Value, context};

/// The metrics of a node's page.
const METRICS: [&str; 6] = [
    "cpu_percent",
    "memory_percent",
    "disk_percent",
    "disk_latency_ms",
    "io_pressure_percent",
    "load_percent",
];

/// `search` finds parts of names, zones, states, roles, addresses and versions, in English and as the page shows them.
/// `zone`: only nodes of this one.
#[must_use]
pub fn nodes(frame: &Frame<'_>, nodes: &[Node], search: &str, zone: Option<&str>) -> String {
    let wanted = Search::new(search);
    let is_wanted = |(node, condition): &(&Node, Condition)| {
        let role = match node.role() {
            _ if node.leader => "leader",
            _ if node.voter => "voter",
            Role::Witness => "witness",
            _ => "member",
        };
        let [state, shown_role] = [condition.word, role].map(|word| frame.language.word(word));
        let texts = [&node.name, &node.zone, &node.version, &node.address, &state, &shown_role];
        let texts = texts.map(String::as_str);
        zone.is_none_or(|zone| node.zone == zone)
            && wanted.finds(&[&texts[..], &[condition.word, role]].concat())
    };
    let mut found: Vec<(&Node, Condition)> =
        nodes.iter().map(|node| (node, Condition::of(node.assess()))).filter(is_wanted).collect();
    found.sort_by_key(|(_, condition)| condition.tone);
    let row =
        |(node, condition): &(&Node, Condition)| context! { condition => condition.value(), ..value(*node) };
    let page = Page::new(frame, found, ROWS).value(row);
    let all = nodes.len();
    frame.render("nodes.html", context! { page, search, zone, all })
}

pub struct NodePage<'a> {
    pub node: &'a Node,
    /// The first failures of the node, and the number of all.
    pub failures: &'a [Failure],
    pub failure_count: usize,
    pub recording: &'a GetNodeRecordingResponse,
    /// Its workloads that no other node can run.
    pub stopping: &'a [String],
}

#[must_use]
pub fn node(frame: &Frame<'_>, shown: &NodePage<'_>) -> String {
    let condition = Condition::of(shown.node.assess());
    let signs = shown.recording.signs.iter().rev();
    let signs: Vec<Value> = signs
        .map(|sign| {
            let text = sentence::value(&facts::text(&sign.text, sign.text_fact.as_ref()));
            context! { at => sign.at.as_ref().map(time), text, lasts => sign.until.is_none() }
        })
        .collect();
    let warning = (!shown.stopping.is_empty()).then(|| drain_warning(frame.language, shown.stopping));
    let content = context! {
        condition => condition.value(),
        warning,
        is_gone => matches!(condition.word, "dead" | "left"),
        failures => shown.failures.iter().map(failure_row).collect::<Value>(),
        failure_count => shown.failure_count,
        charts => unusual::overview(frame.language, &shown.recording.samples, &METRICS),
        kept_by => frame.language.names(&shown.recording.kept_by),
        signs,
        it => value(shown.node),
    };
    frame.render("node.html", content)
}
