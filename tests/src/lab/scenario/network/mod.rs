//! Network partitions, packet loss, and addresses that change.

pub(super) mod address;
pub(super) mod deaf;
pub(super) mod dhcp;
pub(super) mod half;
pub(super) mod isolation;
pub(super) mod loss;
pub(super) mod partition;
