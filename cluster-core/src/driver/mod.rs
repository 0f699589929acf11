//! What runs an instance. Each driver has one file, and one line in the list below.
//!
//! Other code asks a [`Driver`] what it can do, by [`Interface`], and not which one it is. The part that acts on a host is
//! `holdfast_workload::drivers`.

mod compose;
pub mod docker;
pub mod exec;
#[cfg(test)]
pub mod mock;
pub mod systemd;

use crate::{
    ledger::{ComposeSpec, Rejection, WorkloadSpec},
    text::Text,
};
use core::ops::Deref;
use serde::{Deserialize, Serialize};

/// Declares the variant of each driver, and the way from that variant to its [`Interface`].
macro_rules! drivers {
    ($($(#[$condition:meta])? $variant:ident($settings:ty),)*) => {
        /// A driver with its settings. The ledger stores the names of the variants.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Driver {
            #[default]
            Exec,
            $($(#[$condition])? $variant($settings),)*
        }

        impl Deref for Driver {
            type Target = dyn Interface;

            fn deref(&self) -> &Self::Target {
                match self {
                    Self::Exec => &exec::Process,
                    $($(#[$condition])? Self::$variant(settings) => settings,)*
                }
            }
        }
    };
}

drivers! {
    Systemd(systemd::UnitSpec),
    Docker(docker::DockerSpec),
    Compose(Box<ComposeSpec>),
    #[cfg(test)] Mock(mock::MockSpec),
}

/// What is the same for all workloads of a driver.
#[derive(Clone, Copy, Debug)]
pub struct Capabilities {
    /// Its section in a workload's file.
    pub section: &'static str,
    /// The guard runs `exec.command` itself, with the users and directories of the host. Otherwise it runs a client of
    /// the engine that runs the service.
    pub runs_host_command: bool,
    /// The service has images to download, and knows users by their numbers.
    pub uses_containers: bool,
    /// It enforces `resources`. Otherwise they only choose the node.
    pub limits_resources: bool,
    /// It opens the workload's `ports` on behalf of the service.
    pub publishes_ports: bool,
    /// `reload.check` runs inside the running service, so a start has no such check.
    pub checks_files_inside: bool,
    /// It can tell the service to read its files, without a command or a signal in the workload's file.
    pub has_own_reload: bool,
    /// What provides the settings for a stop that the workload's file leaves out, as a word for people.
    pub stop_defaults: Option<&'static str>,
}

/// What the cluster's decisions need to know of a driver. `spec` is the workload that has these settings.
pub trait Interface {
    fn capabilities(&self) -> Capabilities;

    /// # Errors
    /// The ledger rejects the workload.
    fn validate(&self, spec: &WorkloadSpec) -> Result<(), Rejection>;

    /// What a node must have, as `NodeProfile::lacks` names it.
    fn needs(&self, spec: &WorkloadSpec) -> Vec<String>;

    /// All texts of the settings, for the size of the ledger.
    fn texts(&self) -> Vec<&String>;

    /// What identifies the service after its workload was renamed.
    fn identity<'s>(&'s self, spec: &'s WorkloadSpec) -> Vec<&'s String>;

    /// Whether an instance with these settings can continue with those of `new`.
    fn runs_same_program(&self, new: &Driver) -> bool;

    /// What a new instance waits for until the driver reports it as ready. `None`: the driver reports nothing.
    fn awaited(&self, spec: &WorkloadSpec) -> Option<Text>;

    /// The name of a service that is installed on the hosts. It runs at most once on each, and may run without Holdfast.
    fn unit(&self) -> Option<&str> {
        None
    }

    /// Whether the service has its connections in a network namespace of its own.
    fn has_own_network(&self) -> bool {
        false
    }

    /// The settings of a service that is a single container.
    fn container(&self) -> Option<&docker::DockerSpec> {
        None
    }

    /// Each is the text of a `BindMount`.
    fn bind_mounts(&self) -> &[String] {
        &[]
    }
}
