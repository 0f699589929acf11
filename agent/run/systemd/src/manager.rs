//! Calls to systemd over D-Bus.

use crate::{
    refusal::{Bypass, StartCommand, SuccessStatus},
    unit_name::{self, UnitNameError},
};
use cluster_core::{
    driver::systemd::{is_timer, service_of},
    text::{Text, ToText, catalogue::starts},
};
use holdfast_common::StorageError;
use rustix::process::Signal;
use serde::Serialize;
use std::{collections::HashMap, time::Duration};
use zbus::{
    Connection, MessageStream, OwnedObjectPath, OwnedVariant,
    connection::Builder,
    fdo, message,
    wire::{DynamicDeserialize, DynamicType},
};

const SYSTEMD: &str = "org.freedesktop.systemd1";
const MANAGER_PATH: &str = "/org/freedesktop/systemd1";
const MANAGER: &str = "org.freedesktop.systemd1.Manager";
const UNIT: &str = "org.freedesktop.systemd1.Unit";
const SERVICE: &str = "org.freedesktop.systemd1.Service";
const JOB: &str = "org.freedesktop.systemd1.Job";
const PROPERTIES: &str = "org.freedesktop.DBus.Properties";

/// How long an answer may take. A reload takes seconds on hosts with many units.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Why systemd didn't do what it was asked.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum SystemdError {
    #[error("{0}")]
    Unit(Text),
    #[error(transparent)]
    Name(#[from] UnitNameError),
    NotRoot,
    Unreachable(Text),
    Refused {
        call: String,
        reason: Text,
    },
    Overridden {
        unit: String,
        drop_ins: String,
    },
    Bypassed {
        unit: String,
        bypass: Bypass,
    },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl ToText for SystemdError {
    fn to_text(&self) -> Text {
        match self {
            Self::Unit(value) => value.to_text(),
            Self::NotRoot => starts::UNIT_NEEDS_ROOT.text(),
            Self::Unreachable(value) => starts::SYSTEMD_UNREACHABLE.with(&[value]),
            Self::Refused { call, reason } => starts::SYSTEMD_REFUSES.with(&[call, reason]),
            Self::Overridden { unit, drop_ins } => starts::UNIT_OVERRIDDEN.with(&[unit, drop_ins]),
            Self::Bypassed { unit, bypass } => starts::UNIT_BYPASSES_LEASE.with(&[unit, &bypass.to_string()]),
            Self::Name(_) | Self::Storage(_) => self.to_string().into(),
        }
    }
}

/// The properties of one interface of a unit, read at one moment.
pub(crate) struct Properties(HashMap<String, OwnedVariant>);

impl Properties {
    fn missing_condition(&self) -> Option<SystemdError> {
        (!self.0.contains_key("ExecCondition")).then(|| SystemdError::Unit(starts::SYSTEMD_TOO_OLD.text()))
    }

    pub(crate) fn get<T: TryFrom<OwnedVariant>>(&mut self, name: &str) -> Result<T, SystemdError> {
        let value = self.0.remove(name).and_then(|value| T::try_from(value).ok());
        value.ok_or_else(|| SystemdError::Refused {
            call: format!("the property {name}"),
            reason: "it is missing or has another type; update systemd to version 243 or later".into(),
        })
    }
}

/// A command of a unit: program, arguments, whether its failure is ignored, four times, process id, and how it ended.
type Command = (String, Vec<String>, bool, u64, u64, u64, u64, u32, i32, i32);

/// Changes to links: the kind, the link, and its target.
type Changes = Vec<(String, String, String)>;

/// A job: number, unit, type, state, and the objects of the job and its unit.
type Job = (u32, String, String, String, OwnedObjectPath, OwnedObjectPath);

/// A unit: name, description, three states, the unit that it follows, its object, and number, type and object of its job.
type Listed = (String, String, String, String, String, String, OwnedObjectPath, u32, String, OwnedObjectPath);

pub(crate) struct Manager {
    connection: Connection,
}

impl Manager {
    /// Connects to the systemd of this host, or to the one at the D-Bus address `bus`.
    pub(crate) async fn connect(bus: Option<&str>) -> Result<Self, SystemdError> {
        let builder = bus.map_or_else(Builder::system, Builder::address);
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, builder.build()).await;
        let connection = connected
            .map_err(|_| SystemdError::Unreachable(starts::DBUS_TIMEOUT.text()))?
            .map_err(|e| SystemdError::Unreachable(e.to_string().into()))?;
        Ok(Self { connection })
    }

    async fn call<B, R>(&self, path: &str, interface: &str, method: &str, body: &B) -> Result<R, SystemdError>
    where
        B: Serialize + DynamicType,
        R: for<'de> DynamicDeserialize<'de>,
    {
        let reply = self.connection.call_method(Some(SYSTEMD), path, Some(interface), method, body);
        let reply = tokio::time::timeout(CALL_TIMEOUT, reply)
            .await
            .map_err(|_| SystemdError::Unreachable(starts::DBUS_NO_ANSWER.with(&[&method])))?
            .map_err(|e| call_error(method, e))?;
        reply.body().deserialize().map_err(|e| call_error(method, e))
    }

    /// The object of a unit, which needn't exist. Its `LoadState` tells.
    pub(crate) async fn load(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "LoadUnit", &(unit,)).await
    }

    /// The object of a unit that can run. The error says why it can't.
    pub(crate) async fn find(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        unit_name::check(unit)?;
        self.find_any(unit).await
    }

    /// As `find`, but a timer leads to its service.
    pub(crate) async fn find_service(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        let service = service_of(unit);
        if is_timer(unit) {
            unit_name::check(&service)?;
            let timer = self.find_any(unit).await?;
            let started: Vec<String> = self.unit_property(&timer, "Triggers").await?;
            if !started.contains(&service) {
                return Err(SystemdError::Unit(starts::TIMER_STARTS_OTHER.with(&[&unit, &service])));
            }
        }
        self.find(&service).await
    }

    async fn find_any(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        let path = self.load(unit).await?;
        let state: String = self.unit_property(&path, "LoadState").await?;
        refusal(unit, &state).map_or(Ok(path), |reason| Err(SystemdError::Unit(reason)))
    }

    /// Returns the job.
    pub(crate) async fn start(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "StartUnit", &(unit, "replace")).await
    }

    /// Starts a unit that needs no other one, without waiting for the jobs of units that it is ordered after.
    pub(crate) async fn start_at_once(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "StartUnit", &(unit, "ignore-dependencies")).await
    }

    /// Returns the job.
    pub(crate) async fn stop(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "StopUnit", &(unit, "replace")).await
    }

    /// Lets a job that stops the unit run now, whatever it waits for.
    pub(crate) async fn stop_at_once(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "StopUnit", &(unit, "ignore-dependencies")).await
    }

    /// Clears the state `failed` of a unit, and the count of its recent starts.
    pub(crate) async fn reset_failed(&self, unit: &str) -> Result<(), SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "ResetFailedUnit", &(unit,)).await
    }

    /// The units whose jobs must end before `job` runs. None if the job has ended.
    pub(crate) async fn awaited_by(&self, job: &OwnedObjectPath) -> Vec<String> {
        let awaited: Result<Vec<Job>, _> = self.call(job.as_str(), JOB, "GetBefore", &()).await;
        awaited.unwrap_or_default().into_iter().map(|(_, unit, ..)| unit).collect()
    }

    /// Sends a signal to all processes of the unit.
    pub(crate) async fn signal_all(&self, unit: &str, signal: Signal) -> Result<(), SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "KillUnit", &(unit, "all", signal.as_raw())).await
    }

    /// The names of the active units that match a pattern of the shell.
    pub(crate) async fn active_units(&self, pattern: &str) -> Result<Vec<String>, SystemdError> {
        let filter = (&["active"][..], &[pattern][..]);
        let units: Vec<Listed> = self.call(MANAGER_PATH, MANAGER, "ListUnitsByPatterns", &filter).await?;
        Ok(units.into_iter().map(|(name, ..)| name).collect())
    }

    /// Sends SIGTERM to the main process of the unit.
    pub(crate) async fn terminate_main_process(&self, unit: &str) -> Result<(), SystemdError> {
        const SIGTERM: i32 = 15;
        self.signal_main_process(unit, SIGTERM).await
    }

    pub(crate) async fn signal_main_process(&self, unit: &str, signal: i32) -> Result<(), SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "KillUnit", &(unit, "main", signal)).await
    }

    /// Returns the job. It doesn't cancel a stop.
    pub(crate) async fn reload_unit(&self, unit: &str) -> Result<OwnedObjectPath, SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "ReloadUnit", &(unit, "fail")).await
    }

    pub(crate) async fn unit_of_process(&self, pid: u32) -> Result<OwnedObjectPath, SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "GetUnitByPID", &(pid,)).await
    }

    /// Whether the host is shutting down.
    pub(crate) async fn is_stopping(&self) -> Result<bool, SystemdError> {
        let state: String = self.property(MANAGER_PATH, MANAGER, "SystemState").await?;
        Ok(state == "stopping")
    }

    /// Makes systemd read the files of all units again.
    pub(crate) async fn reload(&self) -> Result<(), SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "Reload", &()).await
    }

    /// Returns whether the unit was enabled.
    pub(crate) async fn disable(&self, unit: &str) -> Result<bool, SystemdError> {
        let changes: Changes =
            self.call(MANAGER_PATH, MANAGER, "DisableUnitFiles", &(&[unit][..], false)).await?;
        Ok(!changes.is_empty())
    }

    pub(crate) async fn enable(&self, unit: &str) -> Result<(), SystemdError> {
        let enabled: Result<(bool, Changes), _> =
            self.call(MANAGER_PATH, MANAGER, "EnableUnitFiles", &(&[unit][..], false, false)).await;
        enabled.map(drop)
    }

    pub(crate) async fn mask(&self, unit: &str) -> Result<(), SystemdError> {
        let masked: Result<Changes, _> =
            self.call(MANAGER_PATH, MANAGER, "MaskUnitFiles", &(&[unit][..], false, false)).await;
        masked.map(drop)
    }

    pub(crate) async fn unmask(&self, unit: &str) -> Result<(), SystemdError> {
        let unmasked: Result<Changes, _> =
            self.call(MANAGER_PATH, MANAGER, "UnmaskUnitFiles", &(&[unit][..], false)).await;
        unmasked.map(drop)
    }

    /// The target that a boot starts.
    pub(crate) async fn default_target(&self) -> Result<String, SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "GetDefaultTarget", &()).await
    }

    pub(crate) async fn control_group(&self) -> Result<String, SystemdError> {
        self.property(MANAGER_PATH, MANAGER, "ControlGroup").await
    }

    pub(crate) async fn unit_property<T: TryFrom<OwnedVariant>>(
        &self,
        unit: &OwnedObjectPath,
        name: &str,
    ) -> Result<T, SystemdError> {
        self.property(unit.as_str(), UNIT, name).await
    }

    pub(crate) async fn service_property<T: TryFrom<OwnedVariant>>(
        &self,
        unit: &OwnedObjectPath,
        name: &str,
    ) -> Result<T, SystemdError> {
        self.property(unit.as_str(), SERVICE, name).await
    }

    async fn property<T: TryFrom<OwnedVariant>>(
        &self,
        path: &str,
        interface: &str,
        name: &str,
    ) -> Result<T, SystemdError> {
        let value: OwnedVariant = self.call(path, PROPERTIES, "Get", &(interface, name)).await?;
        Properties(HashMap::from([(name.to_owned(), value)])).get(name)
    }

    /// All properties that units of any type have, at one moment.
    pub(crate) async fn unit_properties(&self, unit: &OwnedObjectPath) -> Result<Properties, SystemdError> {
        self.call(unit.as_str(), PROPERTIES, "GetAll", &(UNIT,)).await.map(Properties)
    }

    pub(crate) async fn service_properties(
        &self,
        unit: &OwnedObjectPath,
    ) -> Result<Properties, SystemdError> {
        self.call(unit.as_str(), PROPERTIES, "GetAll", &(SERVICE,)).await.map(Properties)
    }

    /// The commands of `setting`, such as `ExecCondition`, in their order.
    pub(crate) async fn commands(
        &self,
        unit: &OwnedObjectPath,
        setting: &str,
    ) -> Result<Vec<StartCommand>, SystemdError> {
        let commands: Vec<Command> = self.service_property(unit, setting).await?;
        let convert =
            |(_, arguments, ignores_failure, ..): Command| StartCommand { arguments, ignores_failure };
        Ok(commands.into_iter().map(convert).collect())
    }

    /// Fails if systemd can't ask Holdfast before a start. The version doesn't tell, because distributions backport
    /// `ExecCondition=`.
    pub(crate) async fn check_conditions(&self, unit: &OwnedObjectPath) -> Result<(), SystemdError> {
        match self.commands(unit, "ExecCondition").await {
            Err(refusal @ SystemdError::Refused { .. }) => {
                let all = self.service_properties(unit).await?;
                Err(all.missing_condition().unwrap_or(refusal))
            }
            other => other.map(drop),
        }
    }

    pub(crate) async fn success_status(&self, unit: &OwnedObjectPath) -> Result<SuccessStatus, SystemdError> {
        let (codes, signals): (Vec<i32>, Vec<i32>) = self.service_property(unit, "SuccessExitStatus").await?;
        Ok(SuccessStatus { codes, signals })
    }

    /// Keeps systemd from forgetting how the unit has ended, until this connection is closed.
    pub(crate) async fn hold(&self, unit: &str) -> Result<(), SystemdError> {
        self.call(MANAGER_PATH, MANAGER, "RefUnit", &(unit,)).await
    }

    /// Subscribes to the signals about one unit: changes of its properties, and the ends of its jobs.
    pub(crate) async fn watch(&self, unit: &OwnedObjectPath) -> Result<[MessageStream; 2], SystemdError> {
        self.call::<_, ()>(MANAGER_PATH, MANAGER, "Subscribe", &()).await?;
        let id: String = self.unit_property(unit, "Id").await?;
        let changes = format!(
            "type='signal',sender='{SYSTEMD}',interface='{PROPERTIES}',member='PropertiesChanged',path='{}'",
            unit.as_str()
        );
        // The third argument is the unit.
        let jobs =
            format!("type='signal',sender='{SYSTEMD}',interface='{MANAGER}',member='JobRemoved',arg2='{id}'");
        Ok([self.signals(&changes).await?, self.signals(&jobs).await?])
    }

    async fn signals(&self, rule: &str) -> Result<MessageStream, SystemdError> {
        let stream = MessageStream::for_match_rule(rule, &self.connection, None);
        tokio::time::timeout(CALL_TIMEOUT, stream)
            .await
            .map_err(|_| SystemdError::Unreachable("no answer to AddMatch".into()))?
            .map_err(|e| call_error("AddMatch", e))
    }
}

/// The job and its result, if the message is the signal `JobRemoved`.
pub(crate) fn removed_job(message: &message::Message) -> Option<(OwnedObjectPath, String)> {
    let (_id, job, _unit, result): (u32, OwnedObjectPath, String, String) =
        message.body().deserialize().ok()?;
    Some((job, result))
}

/// Tells a refusal of systemd from a broken connection.
fn call_error(call: &str, error: zbus::Error) -> SystemdError {
    use fdo::Error::{
        AccessDenied, InteractiveAuthorizationRequired, InvalidArgs, LimitsExceeded, UnknownProperty,
    };
    let reason = match &error {
        zbus::Error::MethodError(name, text, _) => text.clone().unwrap_or_else(|| name.to_string()).to_text(),
        zbus::Error::FDO(e) => match e.as_ref() {
            AccessDenied(_) | InteractiveAuthorizationRequired(_) => starts::DBUS_DENIED.text(),
            InvalidArgs(text) | LimitsExceeded(text) | UnknownProperty(text) => text.to_text(),
            _ => return SystemdError::Unreachable(error.to_string().into()),
        },
        _ => return SystemdError::Unreachable(error.to_string().into()),
    };
    SystemdError::Refused { call: call.to_owned(), reason }
}

/// Whether this node can run units, and `unit` in particular.
pub async fn available(unit: Option<&str>) -> Result<(), SystemdError> {
    if !rustix::process::geteuid().is_root() {
        return Err(SystemdError::NotRoot);
    }
    let manager = Manager::connect(None).await?;
    match unit {
        // Every service has the same properties, even one that doesn't exist.
        None => manager.check_conditions(&manager.load("systemd-journald.service").await?).await,
        Some(unit) => manager.check_conditions(&manager.find_service(unit).await?).await,
    }
}

/// The names of this host's active units that match a pattern of the shell.
pub async fn active_units(pattern: &str) -> Result<Vec<String>, SystemdError> {
    Manager::connect(None).await?.active_units(pattern).await
}

/// Why a unit in this `LoadState` can't run.
pub(crate) fn refusal(unit: &str, load_state: &str) -> Option<Text> {
    match load_state {
        "loaded" => None,
        "not-found" => Some(starts::UNIT_MISSING.with(&[&unit])),
        "masked" => Some(starts::UNIT_MASKED.with(&[&unit])),
        other => Some(starts::UNIT_NOT_LOADED.with(&[&unit, &other])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_systemd_without_conditions_is_explained() {
        let error = Properties(HashMap::new()).missing_condition().unwrap().to_string();
        assert!(error.contains("has no ExecCondition=") && error.contains("243"), "{error}");
    }

    #[test]
    fn a_load_state_is_explained() {
        assert_eq!(refusal("x.service", "loaded"), None);
        for (state, advice) in
            [("not-found", "install"), ("masked", "unmask"), ("bad-setting", "bad-setting")]
        {
            assert!(refusal("x.service", state).unwrap().contains(advice), "{state}");
        }
    }
}
