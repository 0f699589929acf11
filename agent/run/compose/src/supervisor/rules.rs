//! What the Compose file says about the supervision of a service. Only a project with `as_compose` has these settings.

use crate::project::{Definition, Project, Service};
use cluster_core::ledger::ServiceRole;
use serde_json::Value;
use std::collections::BTreeMap;

const RESTART: &str = "restart";
/// The dependencies with `required: false`. Compose ignores a key with this prefix.
const OPTIONAL_DEPENDENCIES: &str = "x-optional-dependencies";

/// When a container that has exited is started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    Never,
    /// Also `unless-stopped`, which differs only after a restart of the engine.
    Always,
    OnFailure {
        attempts: Option<u32>,
    },
}

impl Restart {
    /// `None` if the engine wouldn't accept the text.
    fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            Some(("on-failure", attempts)) => {
                Some(Self::OnFailure { attempts: Some(attempts.parse().ok()?).filter(|count| *count > 0) })
            }
            Some(_) => None,
            None => match text {
                "" | "no" | "none" => Some(Self::Never),
                "always" | "any" | "unless-stopped" => Some(Self::Always),
                "on-failure" => Some(Self::OnFailure { attempts: None }),
                _ => None,
            },
        }
    }

    #[must_use]
    pub fn of(service: &Service) -> Self {
        service.definition.get(RESTART).and_then(Value::as_str).and_then(Self::parse).unwrap_or(Self::Never)
    }

    /// `restarts`: how often the policy has restarted the container so far.
    #[must_use]
    pub fn applies(self, exit_code: u8, restarts: u32) -> bool {
        match self {
            Self::Never => false,
            Self::Always => true,
            Self::OnFailure { attempts } => exit_code != 0 && attempts.is_none_or(|most| restarts < most),
        }
    }
}

/// A restart policy that the engine doesn't have.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnknownPolicy(pub String);

/// Keeps these settings of a service, as Compose has read it, in its definition. The engine never gets the restart policy.
pub(crate) fn record(written: &Value, definition: &mut Definition) -> Result<(), UnknownPolicy> {
    let dependencies = written["depends_on"].as_object().into_iter().flatten();
    let optional = dependencies.filter(|(_, how)| how["required"] == false);
    let optional: Vec<&str> = optional.map(|(name, _)| name.as_str()).collect();
    if !optional.is_empty() {
        definition.insert(OPTIONAL_DEPENDENCIES.to_owned(), optional.into());
    }
    // As in Compose, `deploy.restart_policy` takes precedence, and its `delay` and `window` are ignored.
    let of_deploy = &written["deploy"]["restart_policy"];
    let policy = match (of_deploy["condition"].as_str(), of_deploy["max_attempts"].as_u64()) {
        (Some("on-failure"), Some(attempts)) => format!("on-failure:{attempts}"),
        (Some(condition), _) => condition.to_owned(),
        (None, _) => written[RESTART].as_str().unwrap_or_default().to_owned(),
    };
    match Restart::parse(&policy) {
        None => return Err(UnknownPolicy(policy)),
        Some(Restart::Never) => {}
        Some(_) => drop(definition.insert(RESTART.to_owned(), policy.into())),
    }
    Ok(())
}

/// Whether the service starts although this dependency fails.
pub(super) fn is_optional(service: &Service, dependency: &str) -> bool {
    service.list(OPTIONAL_DEPENDENCIES).any(|name| name == dependency)
}

/// If the file doesn't show which services clients reach, any of them may be an entry.
pub(super) fn roles(project: &Project) -> BTreeMap<String, ServiceRole> {
    let has_entry = project.services.values().any(|service| is_reachable(project, service));
    let mut roles = BTreeMap::new();
    // Each service comes before those that it depends on.
    for name in project.start_order().into_iter().flatten().rev() {
        let service = &project.services[name];
        let role = roles.entry(name.to_owned()).or_insert(ServiceRole::Side);
        if !has_entry || is_reachable(project, service) {
            *role = ServiceRole::Entry;
        }
        if *role != ServiceRole::Side {
            let needed = service.depends_on.keys().filter(|other| !is_optional(service, other));
            for other in needed {
                roles.entry(other.clone()).or_insert(ServiceRole::Needed);
            }
        }
    }
    roles
}

fn is_reachable(project: &Project, service: &Service) -> bool {
    let definition = &service.definition;
    let mut networks = definition.get("networks").and_then(Value::as_object).into_iter().flatten();
    let is_external = |key| {
        project.networks.get(key).and_then(|network| network.get("external")).is_some_and(|is| is == true)
    };
    service.replicas > 0
        && (service.list("ports").next().is_some()
            || definition.get("network_mode").is_some_and(|mode| mode == "host")
            || networks.any(|(key, _)| is_external(key)))
}
