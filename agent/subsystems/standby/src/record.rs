//! What this host knows about one service, and the steps of a round for it.

use crate::{
    access::Access,
    containers::{Engine, ProjectNeeds},
    duties::{Duty, Role, provided_paths},
    files::{Checksums, Managed},
    mentions::Mentions,
    moving::MovingConfiguration,
    packages::{Installed, Packages},
    ports::{Listeners, Sockets},
    problems::Search,
    service::Service,
    setup::{Comparison, Setup},
};
use cluster_core::{
    ledger::{Concern, Pull},
    text::Text,
};
use holdfast_docker::inventory::Image;
use holdfast_guard::state::State;
use holdfast_node::observations::Observations;
use holdfast_peer::setups::{Description, Setups};
use holdfast_probes::processes_of_service;
use holdfast_secrets::Values;
use std::{
    collections::BTreeSet,
    path::Path,
    time::{Duration, Instant},
};

/// How long a start problem counts as new.
const NEW_FOR: Duration = Duration::from_secs(60);

pub struct Record {
    pub duty: Duty,
    /// Outlives the running host, because that is when it is needed.
    reference: Option<Reference>,
    facts: Facts,
    outcome: Option<Outcome>,
    /// Set if the last round has found a start problem.
    problem_since: Option<Instant>,
}

/// The setup on the host that runs the service, or ran it last.
struct Reference {
    revision: u64,
    setup: Setup,
}

/// What stays valid between rounds, until the workload or this host's role changes.
#[derive(Default)]
struct Facts {
    service: Option<Service>,
    installed: Option<Installed>,
    project: Option<ProjectNeeds>,
    image: Option<Image>,
    problem_of_engine: Option<Text>,
    neighbours: Option<Text>,
    checksums: Checksums,
    /// Of the configuration that is in a volume. A standby has its own files there.
    checksums_in_volume: Checksums,
    sockets: Sockets,
    is_published: bool,
}

enum Outcome {
    Runs(Box<Setup>),
    Checked { problem: Option<Text>, comparison: Option<Comparison> },
}

/// Withdraws all that this host has said about the workload.
pub fn clear(observations: &Observations, workload: &str) {
    clear_as_standby(observations, workload);
    observations.set(workload, Concern::Neighbours, Vec::new());
}

fn clear_as_standby(observations: &Observations, workload: &str) {
    for concern in [Concern::StartProblem, Concern::Downgrade, Concern::Difference] {
        observations.set(workload, concern, Vec::new());
    }
}

impl Record {
    pub fn continuing(earlier: Option<Self>, duty: Duty) -> Self {
        let Some(mut record) = earlier else {
            return Self {
                duty,
                reference: None,
                facts: Facts::default(),
                outcome: None,
                problem_since: None,
            };
        };
        let is_changed = record.duty.spec != duty.spec;
        if is_changed || duty.role == Role::DistantStandby {
            record.reference = None;
        }
        if is_changed || record.duty.role != duty.role {
            record.facts = Facts::default();
        }
        Self { duty, ..record }
    }

    pub fn has_new_problem(&self) -> bool {
        self.problem_since.is_some_and(|since| since.elapsed() < NEW_FOR)
    }

    pub fn revision(&self) -> u64 {
        self.reference.as_ref().map_or(0, |reference| reference.revision)
    }

    pub fn receive(&mut self, description: &Description) {
        if let Ok(setup) = serde_json::from_slice(&description.content) {
            self.reference = Some(Reference { revision: description.revision, setup });
        }
    }

    /// Asks systemd, the package manager and the container engine, as far as their answers may have changed.
    pub async fn ask_managers(&mut self, secrets: &Values, packages: &mut Packages, engine: &mut Engine) {
        let (Duty { spec, role, .. }, facts) = (&self.duty, &mut self.facts);
        if *role == Role::Changes {
            return;
        }
        if !facts.service.as_ref().is_some_and(Service::is_current) {
            facts.service = Service::of(spec).await;
        }
        let Some(service) = &facts.service else { return };
        if *role != Role::DistantStandby {
            facts.installed = packages.of(service.packaged_files()).await;
        }
        if matches!(role, Role::Runs { .. }) {
            if let Ok(neighbours) = engine.neighbours_of_project(spec).await {
                facts.neighbours = neighbours;
            }
            // A later pull doesn't change the running container.
            if facts.image.is_none() {
                facts.image = engine.image(spec).await.ok().flatten();
            }
            return;
        }
        if facts.project.is_none() {
            facts.project = ProjectNeeds::read(spec, secrets);
        }
        let Ok(image) = engine.image(spec).await else { return };
        facts.image = image;
        let running = self.reference.as_ref().and_then(|running| running.setup.image.as_ref());
        let answer = match (spec.driver.container(), &facts.project) {
            (Some(container), _) => {
                engine.problem_of_container(container, facts.image.as_ref(), running).await
            }
            (_, Some(project)) => engine.problem_of_project(&spec.name, project).await,
            _ => Ok(None),
        };
        if let Ok(problem) = answer {
            facts.problem_of_engine = problem;
        }
    }

    /// Blocks on file systems and on the user database. `guards` is the directory with the states of this host's guards.
    pub fn examine_host(&mut self, managed: &Managed, listeners: &Listeners, guards: &Path) {
        let (Duty { spec, role, .. }, facts) = (&self.duty, &mut self.facts);
        let Some(service) = &facts.service else { return };
        if let Some(refusal) = &service.refusal {
            // Without the unit, there is nothing to compare, and earlier differences would become stale.
            let outcome =
                Outcome::Checked { problem: Some(refusal.clone()), comparison: Some(Comparison::default()) };
            self.outcome = (!matches!(role, Role::Runs { .. })).then_some(outcome);
            return;
        }
        let (access, problem_of_user) = match Access::of(&service.definition) {
            Ok(access) => (access, None),
            // The host's examination reports the user of a plain process.
            Err(why) => (Access::default(), spec.driver.unit().map(|_| why)),
        };
        let packages = facts.installed.as_ref().map(|installed| installed.packages.clone());
        let mut own = Setup { packages, image: facts.image.clone(), ..Setup::default() };
        // Holdfast writes the configuration of a database.
        let mut roots = BTreeSet::new();
        if !spec.storage.has_servers() && *role != Role::DistantStandby {
            roots = service.configuration();
            roots.extend(facts.installed.iter().flat_map(|installed| &installed.configuration).cloned());
            own.configuration = facts.checksums.list(&roots, managed, &access);
        }
        let in_volume =
            facts.checksums_in_volume.list(&managed.further_parts(&roots), &Managed::default(), &access);
        if let Role::Runs { instance, assigned_ports } = role {
            let processes = || processes_of_service(&State::read(guards, (*instance)?).ok()?).ok();
            let inputs = service.inputs().into_iter().filter(|path| !managed.covers(path) && path.exists());
            own.inputs = inputs.collect();
            own.reached = provided_paths(spec)
                .filter(|path| {
                    !path.parent().is_some_and(|above| managed.contains(above)) && access.reaches(path)
                })
                .collect();
            facts.sockets.update(listeners, processes);
            own.ports = facts.sockets.ports(spec, assigned_ports, listeners);
            // The configuration of a container refers to paths inside it.
            if !spec.driver.capabilities().uses_containers {
                own.mentions =
                    Mentions::find(&facts.checksums.mentions(), &own.configuration, managed, &access);
                let mut paths = facts.checksums_in_volume.mentions();
                paths.retain(|path| !managed.covers(path));
                own.moving =
                    MovingConfiguration::find(in_volume, &paths, || processes().unwrap_or_default(), managed);
                own.mentions_in_volume = Mentions::find(&paths, &own.configuration, managed, &access);
            }
            own.network = listeners.network().to_owned();
            self.outcome = Some(Outcome::Runs(Box::new(own)));
            return;
        }
        // The start would replace this host's image.
        if spec.driver.container().is_some_and(|container| container.pull == Pull::Always) {
            own.image = None;
        }
        let running = self.reference.as_ref().map(|reference| &reference.setup);
        let devices = facts.project.as_ref().map(|project| project.devices.as_slice()).unwrap_or_default();
        let search =
            Search { spec, service, devices, access: &access, managed, listeners, own: &own, running };
        let comparison = running.map(|running| {
            let mut comparison = own.compare(running, managed);
            let paths = facts.checksums.mentions();
            comparison.differences.extend(running.mentions.differences(
                &paths,
                &service.definition,
                managed,
                &access,
            ));
            let mentioned = running.mentions_in_volume.all_differences(&service.definition, managed, &access);
            comparison.differences.extend(mentioned);
            comparison.differences.extend(running.moving.files_left_behind(&in_volume, self.duty.created_at));
            comparison
        });
        self.outcome = Some(Outcome::Checked {
            problem: problem_of_user
                .or_else(|| search.first_problem())
                .or_else(|| facts.problem_of_engine.clone()),
            comparison,
        });
    }

    /// What this round couldn't find out stays as it was reported, also by an earlier agent.
    pub fn report(&mut self, observations: &Observations, setups: &Setups) {
        let name = self.duty.spec.name.clone();
        let problem_since = self.problem_since.take();
        if matches!(self.duty.role, Role::Runs { .. }) {
            clear_as_standby(observations, &name);
        } else {
            setups.withdraw(&name);
        }
        observations.set(&name, Concern::Neighbours, self.facts.neighbours.iter().cloned().collect());
        match self.outcome.take() {
            None => {}
            Some(Outcome::Runs(setup)) => self.publish(*setup, setups),
            Some(Outcome::Checked { problem, comparison }) => {
                let nothing_to_compare = Comparison { downgrades: Some(Vec::new()), differences: Vec::new() };
                let comparison = if self.duty.role == Role::DistantStandby {
                    Some(nothing_to_compare)
                } else {
                    comparison
                };
                // A problem counts in its second round. A package may just be upgraded, or an instance may be stopping.
                if problem_since.is_some() || (problem.is_none() && comparison.is_some()) {
                    observations.set(&name, Concern::StartProblem, problem.iter().cloned().collect());
                }
                self.problem_since = problem.map(|_| problem_since.unwrap_or_else(Instant::now));
                let Some(Comparison { downgrades, differences }) = comparison else { return };
                // People stop a service to edit its files, and no host runs it with the old ones.
                let differences = if self.duty.is_stopped { Vec::new() } else { differences };
                observations.set(&name, Concern::Difference, differences);
                if let Some(downgrades) = downgrades {
                    observations.set(&name, Concern::Downgrade, downgrades);
                }
            }
        }
    }

    fn publish(&mut self, setup: Setup, setups: &Setups) {
        if self.facts.is_published && self.reference.as_ref().is_some_and(|known| known.setup == setup) {
            return;
        }
        let Ok(content) = serde_json::to_vec(&setup) else { return };
        let revision = rand::random::<u64>().max(1);
        setups.publish(&self.duty.spec.name, Description { revision, content });
        self.facts.is_published = true;
        self.reference = Some(Reference { revision, setup });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{
        ids::NodeId,
        ledger::{Kind, WorkloadSpec},
    };
    use std::{collections::BTreeMap, fs, path::PathBuf};

    const STANDBY: Role = Role::Standby { of: Some(NodeId(1)) };
    const ORPHANED: Role = Role::Standby { of: None };
    const RUNS: Role = Role::Runs { instance: None, assigned_ports: Vec::new() };

    /// A host that has run a service with one configuration file, and compares itself with that time.
    struct Host {
        file: PathBuf,
        record: Option<Record>,
        observations: Observations,
        is_stopped: bool,
        managed: Managed,
    }

    impl Host {
        fn new(dir: &Path) -> Self {
            let mut host = Self {
                file: dir.join("app.conf"),
                record: None,
                observations: Observations::default(),
                is_stopped: false,
                managed: Managed::default(),
            };
            fs::write(&host.file, "first").unwrap();
            host.round(RUNS);
            host
        }

        fn round(&mut self, role: Role) -> Vec<Concern> {
            let spec = WorkloadSpec::new("app", Kind::Singleton, &["sh", self.file.to_str().unwrap()]);
            let mut record = Record::continuing(
                self.record.take(),
                Duty { spec, role, is_stopped: self.is_stopped, created_at: Default::default() },
            );
            record.facts.service = Some(Service::of_workload(&record.duty.spec));
            record.examine_host(&self.managed, &Listeners::default(), Path::new("/no/guards"));
            record.report(&self.observations, &Setups::default());
            self.record = Some(record);
            let report = self.observations.report(&BTreeMap::new(), |_| true);
            report.values().flatten().map(|observation| observation.concern).collect()
        }
    }

    #[test]
    fn a_difference_outlives_the_running_host_and_the_agent_until_the_service_runs_here() {
        let dir = tempfile::tempdir().unwrap();
        let mut host = Host::new(dir.path());
        assert_eq!(host.round(STANDBY), []);
        fs::write(&host.file, "second").unwrap();
        assert_eq!(host.round(STANDBY), [Concern::Difference]);
        assert_eq!(host.round(ORPHANED), [Concern::Difference]);
        host.record = None;
        assert_eq!(host.round(ORPHANED), [Concern::Difference]);
        assert_eq!(host.round(RUNS), []);
    }

    #[test]
    fn a_problem_counts_in_its_second_round_and_can_be_fixed_without_a_running_host() {
        let dir = tempfile::tempdir().unwrap();
        let mut host = Host::new(dir.path());
        fs::remove_file(&host.file).unwrap();
        assert_eq!(host.round(STANDBY), [Concern::Difference]);
        assert_eq!(host.round(STANDBY), [Concern::StartProblem, Concern::Difference]);
        fs::write(&host.file, "first").unwrap();
        assert_eq!(host.round(ORPHANED), []);
    }

    #[test]
    fn a_standby_is_judged_by_the_configuration_in_the_volume_and_not_by_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let (configuration, key) = (dir.path().join("app"), dir.path().join("site.key"));
        fs::create_dir(&configuration).unwrap();
        fs::write(&key, "").unwrap();
        let mut host = Host::new(&configuration);
        host.managed = Managed::from_iter([configuration.clone()]);
        host.managed.further.insert(configuration);
        fs::write(&host.file, format!("key {}", key.display())).unwrap();
        host.round(RUNS);

        fs::write(&host.file, "as packaged").unwrap();
        assert_eq!(host.round(STANDBY), []);
        fs::remove_file(&key).unwrap();
        assert_eq!(host.round(STANDBY), [Concern::Difference]);
    }

    #[test]
    fn a_stopped_service_has_no_differences() {
        let dir = tempfile::tempdir().unwrap();
        let mut host = Host::new(dir.path());
        fs::write(&host.file, "second").unwrap();
        assert_eq!(host.round(STANDBY), [Concern::Difference]);
        host.is_stopped = true;
        assert_eq!(host.round(ORPHANED), []);
    }
}
