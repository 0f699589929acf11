//! What the processes of a rehearsal tell each other, as single lines of JSON. All of them are the same build.

use crate::error::{Context as _, NotTried};
use cluster_core::{
    host::Provision,
    ids::{Generation, NodeId},
    ledger::{BindMount, Ledger, RehearsalReport, RehearsalRun, Workload, WorkloadSpec},
    rehearsal,
    text::{Text, WithIds, catalogue::rehearsals},
    time::WallTime,
};
use holdfast_docker::sandbox::Supplies;
use holdfast_node::{Identity, directory};
use holdfast_secrets::Values;
use holdfast_workload::data::{self, Here};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::{BufRead, Write},
    net::IpAddr,
    path::PathBuf,
};

/// What the agent orders. It has the values of secrets, so it only passes through pipes.
#[derive(Serialize, Deserialize)]
pub struct Plan {
    pub node: NodeId,
    pub node_name: String,
    pub agent_address: String,
    pub data_dir: PathBuf,
    /// That of the cluster's names.
    pub domain: String,
    pub members: Vec<Member>,
    pub secrets: Values,
}

#[derive(Serialize, Deserialize)]
pub struct Member {
    pub spec: WorkloadSpec,
    pub ports: BTreeMap<String, u16>,
    pub provision: Provision,
    pub snapshot: Option<SnapshotSource>,
    /// The services of its Compose project that fail on the running host, too.
    pub failing_services: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotSource {
    pub id: String,
    pub settings: holdfast_backup::Settings,
}

impl Plan {
    /// `snapshot` replaces the data of `workload`, and not that of the others in its sandbox.
    pub fn of(
        ledger: &Ledger,
        workload: &Workload,
        snapshot: Option<&str>,
        identity: &Identity,
        secrets: &Values,
    ) -> Self {
        let member = |member: &Workload| {
            let spec = &member.spec;
            let source = |id: &str| {
                let settings = data::settings(ledger, member, spec, 0, Generation(0), Here::from(identity))?;
                Some(SnapshotSource { id: id.to_owned(), settings })
            };
            let running = member.placed().next().map(|placement| member.ports_of(placement));
            Member {
                spec: spec.clone(),
                ports: running.unwrap_or(&spec.ports).clone(),
                provision: Provision::of(ledger, member),
                snapshot: snapshot.filter(|_| spec.name == workload.spec.name).and_then(source),
                failing_services: member
                    .failing_services()
                    .map(|(_, service)| service.name.clone())
                    .collect(),
            }
        };
        let members: Vec<Member> = rehearsal::members(ledger, workload).into_iter().map(member).collect();
        Self {
            node: identity.node,
            node_name: identity.name.clone(),
            agent_address: identity.address.get(),
            data_dir: identity.data_dir.clone(),
            domain: directory::domain(&identity.cluster_name),
            secrets: secrets.only(members.iter().flat_map(|member| member.spec.secret_names())),
            members,
        }
    }

    pub fn specs(&self) -> impl Iterator<Item = &WorkloadSpec> {
        self.members.iter().map(|member| &member.spec)
    }

    /// The paths of the host that containers mount.
    pub fn mounted_paths(&self) -> Vec<PathBuf> {
        self.specs().flat_map(host_paths).map(PathBuf::from).collect()
    }

    pub fn has_units(&self) -> bool {
        self.specs().any(|spec| spec.driver.unit().is_some())
    }

    pub fn has_containers(&self) -> bool {
        self.specs().any(|spec| spec.driver.capabilities().uses_containers)
    }
}

pub fn host_paths(spec: &WorkloadSpec) -> Vec<&str> {
    let mounts = spec.driver.bind_mounts().iter().filter_map(|volume| Some(BindMount::parse(volume)?.host));
    mounts.chain(spec.driver.shares().host_paths.iter().map(String::as_str)).collect()
}

impl Member {
    /// A snapshot has only `data.path`.
    pub fn needs_view(&self) -> bool {
        self.spec.storage.has_volume()
            && (self.snapshot.is_none() || !self.spec.further_directories().is_empty())
    }
}

/// What the first process adds for the one inside the sandbox.
#[derive(Serialize, Deserialize)]
pub struct Scene {
    pub plan: Plan,
    pub directories: Vec<Directory>,
    pub supplies: Option<Supplies>,
    pub host: HostFacts,
}

/// A directory of a workload's data.
#[derive(Clone, Serialize, Deserialize)]
pub struct Directory {
    pub workload: String,
    /// Where the sandbox has it at first.
    pub staged: PathBuf,
    /// As the workload names it.
    pub path: String,
}

#[derive(Default, Serialize, Deserialize)]
pub struct HostFacts {
    /// Each after the name of its interface.
    pub addresses: Vec<(String, IpAddr)>,
    /// The address and prefix of the engine's default network, which may be set on its command line.
    pub bridge: Option<String>,
    /// The TCP ports on which the host's own programs listen.
    pub ports: BTreeSet<u16>,
    /// The mount points and sockets of the host that the sandbox lacks.
    pub withheld: BTreeSet<String>,
    /// What containers mount, although the sandbox lacks it.
    pub missed: BTreeSet<String>,
    /// The mount points of read-only file systems.
    pub read_only: Vec<PathBuf>,
}

/// As `RehearsalReport`, with texts that keep their ids in JSON.
#[derive(Serialize, Deserialize)]
pub enum Outcome {
    Ran(Findings),
    NotTried(WithIds),
}

#[derive(Default, Serialize, Deserialize)]
pub struct Findings {
    pub healthy: BTreeMap<String, u64>,
    pub failed: BTreeMap<String, WithIds>,
    pub lines: Vec<String>,
    pub took_ms: u64,
    /// By the host's clock.
    pub data_at: Option<WallTime>,
    pub contacts: BTreeSet<String>,
}

impl Outcome {
    /// The workload lacks something that its start needs, before the sandbox exists.
    pub fn failure(workload: &str, why: Text) -> Self {
        Self::Ran(Findings { failed: [(workload.to_owned(), WithIds(why))].into(), ..Findings::default() })
    }

    /// `mask` removes secrets from what programs have said.
    pub fn into_report(self, mask: impl Fn(&str) -> String) -> RehearsalReport {
        match self {
            Self::NotTried(why) => RehearsalReport::NotTried(why.0.filtered(&mask)),
            Self::Ran(Findings { healthy, failed, lines, took_ms, data_at, contacts }) => {
                RehearsalReport::Ran(RehearsalRun {
                    healthy,
                    failed: failed.into_iter().map(|(name, why)| (name, why.0.filtered(&mask))).collect(),
                    lines: lines.iter().map(|line| Text::literal(&mask(line))).collect(),
                    took_ms,
                    data_at: data_at.map(holdfast_common::clock::from_host),
                    contacts: contacts.iter().map(|contact| mask(contact)).collect(),
                })
            }
        }
    }

    /// For a process that has exited without an outcome.
    pub fn missing(detail: &str) -> Self {
        NotTried(rehearsals::SANDBOX_ENDED.with(&[&detail])).into()
    }
}

impl From<NotTried> for Outcome {
    fn from(error: NotTried) -> Self {
        Self::NotTried(WithIds(error.0))
    }
}

pub fn line_of(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("all keys are strings");
    line.push(b'\n');
    line
}

pub fn send(mut output: impl Write, message: &impl Serialize) -> Result<(), NotTried> {
    output.write_all(&line_of(message)).and_then(|()| output.flush()).to("write to a pipe")
}

pub fn receive<T: DeserializeOwned>(mut input: impl BufRead) -> Result<T, NotTried> {
    let mut line = String::new();
    input.read_line(&mut line).to("read from a pipe")?;
    serde_json::from_str(&line).to("read the message of another process")
}
