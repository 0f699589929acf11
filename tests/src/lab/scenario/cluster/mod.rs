//! Consensus, membership and access control.

pub(super) mod access;
pub(super) mod external_authority;
pub(super) mod histories;
pub(super) mod leader;
pub(super) mod leaderless;
pub(super) mod leave;
pub(super) mod ledger;
pub(super) mod recover;
pub(super) mod removed;
pub(super) mod replaced;
pub(super) mod tls;
pub(super) mod writes;
