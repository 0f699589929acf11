//! The client process of a unit.

use super::{Launch, Notification, Runtime, client_files, run_client};
use crate::{abilities::Abilities, exec_check::Runner, units};
use cluster_core::{
    driver::systemd::UnitSpec,
    ids::LeaseEpoch,
    ledger::ReloadSpec,
    text::{Text, catalogue::starts},
};
use holdfast_guard::spec::{GuardSpec, Step};
use holdfast_systemd::Permission;

impl Runtime for UnitSpec {
    fn is_examined(&self, abilities: &Abilities) -> bool {
        let lacks = |what: &str| abilities.lacks.contains_key(what);
        abilities.units.contains_key(&self.unit)
            || lacks("systemd")
            || lacks(&format!("systemd:{}", self.unit))
    }

    fn complete(&self, guard: &mut GuardSpec, launch: &Launch<'_>) -> Result<Option<Step>, Text> {
        let Launch { spec, host, .. } = *launch;
        let unit = self.unit.as_str();
        let Some(path) = host.abilities.units.get(unit) else {
            return Err(starts::UNIT_NOT_FOUND_YET.with(&[&unit]));
        };
        let settings = holdfast_systemd::Settings {
            unit: unit.to_owned(),
            stop_timeout_ms: spec.recovery.stop_timeout_ms,
            files: client_files(guard.instance, spec),
            permission: Permission {
                guards: host.guards.clone(),
                epoch: guard.epoch,
                boot: guard.boot,
                lease_ms: guard.lease_ms,
                unleased: (guard.epoch == LeaseEpoch::NONE).then_some(guard.instance),
                pauses: guard.pauses_without().map(|_| guard.instance),
            },
            adopt: units::may_adopt(spec) && !host.has_new_files,
            is_service: spec.is_service(),
            bus: None,
        };
        let text = serde_json::to_string(&settings).map_err(|error| error.to_string())?;
        run_client(guard, host, holdfast_systemd::CLIENT_COMMAND, holdfast_systemd::ENVIRONMENT, text);
        guard.outside = vec![path.clone()];
        guard.origin.in_journal = true;
        Ok(None)
    }

    fn runner(&self) -> Runner {
        Runner::Systemd
    }

    fn notification(&self, method: &ReloadSpec) -> Notification<'_> {
        if method.command.is_empty() {
            Notification::Unit(&self.unit, method.signal)
        } else {
            Notification::CommandOnHost
        }
    }
}
