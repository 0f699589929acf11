//! Deaths of nodes, the revocation of their leases, and fencing.

mod apply;
mod fencing;
#[cfg(test)]
mod fencing_tests;
mod long_lease;
#[cfg(test)]
mod tests;
