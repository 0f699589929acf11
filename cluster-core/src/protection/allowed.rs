//! The hosts that `placement.require` allows.
//!
//! A condition is slow to evaluate, and may allow only a few of thousands of hosts. So the workloads with the same
//! condition share one search, which goes only as far as they need.

use super::Survey;
use crate::ids::NodeId;

#[derive(Debug, Default)]
pub(super) struct Search {
    /// How many of the survey's hosts were examined.
    examined: usize,
    allowed: Vec<NodeId>,
}

/// The host in a condition of the form `name == 'HOST'`. Such conditions differ for each host, so they can't share a search.
fn named_host(require: &str) -> Option<&str> {
    const QUOTES: [char; 2] = ['\'', '"'];
    let literal = require.trim().strip_prefix("name")?.trim_start().strip_prefix("==")?.trim_start();
    let name = literal.strip_prefix(QUOTES)?.strip_suffix(QUOTES)?;
    (!name.contains(QUOTES) && !name.contains('\\')).then_some(name)
}

impl Survey<'_> {
    /// The host at this position among those that the condition allows, in the order of their names.
    pub(super) fn allowed_host(&self, require: &str, position: usize) -> Option<NodeId> {
        if let Some(name) = named_host(require) {
            let found = self.hosts.binary_search_by(|(_, node)| node.profile.name.as_str().cmp(name)).ok()?;
            return (position == 0).then_some(self.hosts[found].0);
        }
        let mut searches = self.searches.borrow_mut();
        let search = searches.entry(require.to_owned()).or_default();
        while search.allowed.len() <= position {
            let (id, node) = *self.hosts.get(search.examined)?;
            search.examined += 1;
            if self.loads.fulfils(require, id, node) {
                search.allowed.push(id);
            } else {
                self.count_rejection();
            }
        }
        Some(search.allowed[position])
    }
}
