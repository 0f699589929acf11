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
    host::OtherNetworks,
    ledger::{ComposeSpec, Ledger, PinnedImage, Rejection, WorkloadSpec},
    text::Text,
};
use core::{net::SocketAddr, ops::Deref};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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
    /// A running instance takes on new files, secrets and fixed ports by recreating the affected containers.
    pub updates_in_place: bool,
    /// Each version has its definition in a secret, which a rollback needs.
    pub defined_in_secret: bool,
    /// It copies existing data into its volume itself. So the volume's path says nothing about that data.
    pub imports_data: bool,
}

impl Capabilities {
    /// Those of a driver that can only start and stop its service.
    const fn basic(section: &'static str) -> Self {
        Self {
            section,
            runs_host_command: false,
            uses_containers: false,
            limits_resources: false,
            publishes_ports: false,
            checks_files_inside: false,
            has_own_reload: false,
            stop_defaults: None,
            updates_in_place: false,
            defined_in_secret: false,
            imports_data: false,
        }
    }
}

/// What a service shares with its host and with other workloads, beside what the workload's file names. `ComposeSpec`
/// explains the fields.
#[derive(Clone, Copy, Debug)]
pub struct Shares<'s> {
    pub host_paths: &'s [String],
    pub networks: &'s [String],
    pub volumes: &'s [String],
    pub bound_ports: &'s [SocketAddr],
    pub lenders: &'s [String],
    pub directories: &'s BTreeMap<String, String>,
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

    /// The name and the image of each part of a service that has several. `None`: it has no parts.
    fn services(&self) -> Option<&BTreeMap<String, PinnedImage>> {
        None
    }

    fn shares(&self) -> Shares<'_> {
        let directories = const { &BTreeMap::new() };
        Shares { host_paths: &[], networks: &[], volumes: &[], bound_ports: &[], lenders: &[], directories }
    }

    /// What it must know about the networks of other workloads before it creates its own.
    fn other_networks(&self, _ledger: &Ledger) -> OtherNetworks {
        OtherNetworks::default()
    }

    /// Whether it may migrate its data before it is ready. Then no time limit and no restart may interrupt its start.
    fn migrates_at_start(&self) -> bool {
        false
    }
}

impl WorkloadSpec {
    /// The other workloads whose replicated directories it mounts.
    #[must_use]
    pub fn lenders(&self) -> &[String] {
        self.driver.shares().lenders
    }

    /// The images that the agents copy to each other.
    pub fn local_images(&self) -> impl Iterator<Item = &PinnedImage> {
        self.driver.services().into_iter().flat_map(BTreeMap::values).filter(|image| image.is_local())
    }
}
