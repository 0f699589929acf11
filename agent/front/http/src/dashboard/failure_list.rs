//! The failures that pages list: their order, and the search.

use super::{data::read, search::Searchable};
use cluster_core::{
    ids::FailureId,
    ledger::{Failure, FailureState, Ledger, Subject},
};
use holdfast_api::backend::Backend;
use holdfast_dashboard::{
    Frame,
    pages::{FEW_ROWS, FailureFilter, Page, Search},
};
use holdfast_proto::v1;
use std::cmp::Reverse;

/// Open failures come first: those that nobody has acknowledged, those that were given up, and those that no other one
/// caused. Otherwise the newest come first.
pub fn worst_first<'l>(
    failures: impl Iterator<Item = (FailureId, &'l Failure)>,
) -> Vec<(FailureId, &'l Failure)> {
    let mut failures: Vec<_> = failures.collect();
    failures.sort_by_key(|(id, f)| {
        let urgency =
            (f.acknowledged_at.is_none(), f.state == FailureState::Unrecoverable, f.caused_by.is_none());
        Reverse(((!f.has_ended()).then_some(urgency), *id))
    });
    failures
}

pub fn page(backend: &Backend, frame: &Frame<'_>, filter: FailureFilter<'_>) -> Page<v1::Failure> {
    let searches = !Search::new(filter.search).is_empty();
    let is_wanted = |failure: &Failure| {
        let is_about = |subject| subject == (kind(failure), failure.name.as_str());
        (!filter.only_open || !failure.has_ended()) && filter.subject.is_none_or(is_about)
    };
    let rows: Vec<Searchable> = backend.read(|ledger| {
        let wanted = ledger.failures.iter().map(|(id, failure)| (*id, failure)).filter(|(_, f)| is_wanted(f));
        let row = |(id, failure): (FailureId, &Failure)| {
            if searches { searchable(ledger, id, failure) } else { Searchable::only(id.0) }
        };
        worst_first(wanted).into_iter().map(row).collect()
    });
    let page = Page::new(frame, Searchable::find(&rows, filter.search, frame.language), FEW_ROWS);
    read(backend, |view| {
        page.filter_map(|id| Some(view.failure(FailureId(id), view.ledger.failures.get(&FailureId(id))?)))
    })
}

const fn kind(failure: &Failure) -> &'static str {
    match failure.subject {
        Subject::Node(_) => "node",
        Subject::Workload(..) => "workload",
    }
}

/// A failure is also found by the one that caused it, and by the hosts of its steps.
fn searchable(ledger: &Ledger, id: FailureId, failure: &Failure) -> Searchable {
    let both = || std::iter::once(failure).chain(failure.caused_by.and_then(|id| ledger.failures.get(&id)));
    let hosts = failure.steps.iter().filter_map(|step| step.from).map(|node| ledger.node_name(node));
    let plain: Vec<String> =
        both().map(|one| one.name.clone()).chain(hosts).chain([id.to_string()]).collect();
    let state = match failure.state {
        FailureState::Open => "open",
        FailureState::Recovering => "recovering",
        FailureState::Recovered => "recovered",
        FailureState::Unrecoverable => "unrecoverable",
        FailureState::Closed => "closed",
    };
    let diagnoses = || both().filter_map(|one| one.diagnosis.as_deref());
    Searchable {
        id: id.0,
        plain: plain.join(" "),
        words: diagnoses().map(|found| found.cause.word()).chain([state, kind(failure)]).collect(),
        texts: diagnoses().map(|found| found.summary.clone()).collect(),
    }
}
