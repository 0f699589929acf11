//! The deadline pages of epochs that a newer one has replaced.
//!
//! Such an epoch is never renewed, so a pause that waits for it is useless. Nothing else ends the pause of a database's
//! primary, because its instance stays on the node.

use crate::{ids::LeaseEpoch, time::Clocks};
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
pub struct FormerPages<P>(BTreeMap<LeaseEpoch, P>);

impl<P> Default for FormerPages<P> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<P> FormerPages<P> {
    /// An agent with an old ledger may name an epoch again that was replaced.
    pub fn replace(&mut self, former: Option<(LeaseEpoch, P)>, new: LeaseEpoch) {
        self.0.extend(former);
        self.0.remove(&new);
    }

    /// The pages to revoke now. What still runs keeps its deadline.
    pub fn take_expired(&mut self, now: Clocks, deadline: impl Fn(&P) -> Clocks) -> Vec<P> {
        self.0.extract_if(.., |_, page| deadline(page).is_over(now)).map(|(_, page)| page).collect()
    }
}
