//! The host must have decrypted the newest values of the workload's secrets.

use super::{Condition, PATIENCE, Start};

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: Some(PATIENCE) };

fn is_met(start: &Start<'_>) -> bool {
    start.host.around.newest_secret(start.wanted.spec.secret_names()) >= start.wanted.current.secrets_through
}
