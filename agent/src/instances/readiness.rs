//! Asks systemd and container engines whether their instances are ready.

use super::Instances;

impl Instances {
    pub(super) fn update_readiness(&mut self) {}
}
