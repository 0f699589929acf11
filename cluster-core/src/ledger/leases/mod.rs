//! Deaths of nodes, the revocation of their leases, and fencing.

mod apply;
pub(super) mod evidence;
mod fencing;
#[cfg(test)]
mod fencing_tests;
mod long_lease;
#[cfg(test)]
mod tests;
