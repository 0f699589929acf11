//! One start of one workload in the sandbox, from the installation of its files until it is healthy or has failed.

use super::{
    ASK_EVERY,
    output::{LogFiles, Output},
    private_path,
};
use crate::{
    error::{Context as _, NotTried},
    plan::{Member, Scene},
    sandbox,
};
use cluster_core::text::redaction::check_without_credentials;
use cluster_core::{
    ids::{BootId, InstanceId},
    instance::Outcome,
    ledger::{CheckSpec, Driver, Pull, Resources, ServiceState, ServiceStatus, WorkloadSpec},
    text::{Text, ToText, catalogue::rehearsals},
};
use holdfast_common::clock;
use holdfast_compose::project::{self, Project};
use holdfast_docker::{Engine, sandbox::Supplies};
use holdfast_files::Store;
use holdfast_guard::{
    cgroup::limits,
    client_files::{ClientFiles, Readiness},
    spec::{GuardEvent, GuardSpec},
};
use holdfast_secrets::Values;
use holdfast_workload::{
    abilities::Abilities,
    drivers::{self, DriverHost},
    exec_check::Target,
    files::Installation,
    health_checks::{CheckSubject, Checked, HealthChecks, Latencies, Process},
    supervisor::Supervisor,
};
use std::{collections::BTreeMap, fs, sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};

const QUEUE: usize = 16;

/// What all workloads of the sandbox share.
pub struct Stage<'s> {
    scene: &'s Scene,
    engine: Option<Engine>,
    boot: BootId,
    store: Arc<Store>,
    secrets: Arc<Values>,
}

pub struct Failure {
    pub why: Text,
    pub output: Output,
    /// Otherwise it still runs, or can never start.
    pub has_exited: bool,
}

impl<E: ToText> From<E> for Failure {
    fn from(why: E) -> Self {
        Self { why: why.to_text(), output: Output::default(), has_exited: false }
    }
}

pub struct Instance<'s> {
    member: &'s Member,
    id: InstanceId,
    supervisor: Supervisor,
    events: mpsc::Receiver<GuardEvent>,
    checks: HealthChecks,
    results: mpsc::Receiver<Checked>,
    /// The last result of each check.
    checked: BTreeMap<String, Checked>,
    log_files: LogFiles,
    is_running: bool,
    /// Those of all services of a Compose project, when they were last read.
    service_restarts: u32,
    pub began: Instant,
    pub healthy_at: Instant,
}

enum Condition {
    Starting(Text),
    Healthy,
    Failed(Text),
}

impl<'s> Stage<'s> {
    pub fn new(scene: &'s Scene, engine: Option<Engine>) -> Result<Self, NotTried> {
        Ok(Self {
            scene,
            engine,
            boot: clock::boot_id().to("read the id of the boot")?,
            store: Arc::new(Store::open(&scene.plan.data_dir)),
            secrets: Arc::new(scene.plan.secrets.clone()),
        })
    }

    /// Returns once the workload is healthy.
    pub async fn start(&self, member: &'s Member) -> Result<Instance<'s>, Failure> {
        let log_files = LogFiles::measure();
        let (began, id) = (Instant::now(), InstanceId(rand::random::<u32>().into()));
        let (from_guard, events) = mpsc::channel(QUEUE);
        let (from_checks, results) = mpsc::channel(QUEUE);
        let supervisor = Supervisor::new(
            &private_path(&format!("guards-{id}")),
            self.boot,
            sandbox::program(),
            from_guard,
        )?;
        supervisor.start(self.prepare(member, id, &supervisor).await?)?;
        let mut instance = Instance {
            member,
            id,
            supervisor,
            events,
            checks: HealthChecks::new(from_checks, Latencies::default()),
            results,
            checked: BTreeMap::new(),
            log_files,
            is_running: false,
            service_restarts: 0,
            began,
            healthy_at: began,
        };
        instance.await_health().await.map(|()| instance)
    }

    async fn prepare(
        &self,
        member: &Member,
        id: InstanceId,
        supervisor: &Supervisor,
    ) -> Result<GuardSpec, Text> {
        let (plan, mut spec) = (&self.scene.plan, member.spec.clone());
        let installation = Installation {
            store: self.store.clone(),
            values: self.secrets.clone(),
            spec: spec.clone(),
            process: process_of(member),
            provision: member.provision.clone(),
        };
        let installed = installation.before_start().await?;
        if let Some(supplies) = &self.scene.supplies {
            use_copied_images(&mut spec, supplies)?;
        }
        // The sandbox lacks the controllers of a host with cgroup v1.
        if limits::available(&spec.resources).is_err() {
            spec.resources = Resources { open_files: spec.resources.open_files, ..Resources::default() };
        }
        let mut abilities = Abilities { docker: self.engine.clone(), ..Abilities::default() };
        if let Some(unit) = spec.driver.unit() {
            holdfast_systemd::take_over(unit).await.map_err(|error| error.to_text())?;
            let group = holdfast_systemd::cgroup(unit).await.map_err(|error| error.to_text())?;
            abilities.units.insert(unit.to_owned(), group);
        }
        let host = DriverHost {
            exe: sandbox::program(),
            guards: supervisor.dir().to_owned(),
            abilities,
            node: plan.node,
            certificate: None,
            names: None,
            // A unit that another one has started is taken over as it runs.
            has_new_files: false,
            other_networks: member.provision.networks.clone(),
        };
        let mut guard = GuardSpec {
            instance: id,
            boot: self.boot,
            node: plan.node_name.clone(),
            agent_addr: plan.agent_address.clone(),
            ..drivers::without_placement(&spec, &member.ports, &installed.earlier_secrets)
        };
        drivers::complete(&mut guard, &spec, &member.ports, &host, None, None)?;
        // A view has no server that a guard could follow.
        guard.volume = None;
        Ok(guard)
    }
}

fn process_of(member: &Member) -> Process {
    Process { env: member.spec.environment(&member.ports), user: member.spec.exec.user.clone() }
}

/// A copy of an image lacks its name and its digest.
fn use_copied_images(spec: &mut WorkloadSpec, supplies: &Supplies) -> Result<(), Text> {
    match &mut spec.driver {
        Driver::Docker(container) => {
            container.image = supplies.id_of_container(container).unwrap_or(&container.image).to_owned();
            container.pull = Pull::Never;
        }
        Driver::Compose(_) => {
            let file = project::Installation::of(&spec.name).project();
            let installed = fs::read(&file).map_err(|error| error.to_text())?;
            let mut project = Project::decode(&installed).map_err(|error| error.to_text())?;
            for image in project.services.values_mut().map(|service| &mut service.image) {
                image.id = supplies.id_of(image).map(str::to_owned);
                image.pull = Pull::Never;
            }
            fs::write(&file, project.encode()).map_err(|error| error.to_text())?;
        }
        Driver::Exec | Driver::Systemd(_) => {}
    }
    Ok(())
}

impl Instance<'_> {
    async fn await_health(&mut self) -> Result<(), Failure> {
        loop {
            match self.observe().await? {
                Condition::Healthy => break,
                Condition::Failed(why) => return Err(self.failure(why).await),
                Condition::Starting(why) if self.began.elapsed() >= self.time_limit() => {
                    return Err(self
                        .failure(rehearsals::NOT_HEALTHY.with(&[&self.time_limit(), &why]))
                        .await);
                }
                Condition::Starting(_) => {}
            }
        }
        self.healthy_at = Instant::now();
        Ok(())
    }

    /// Returns once it has been healthy for this time without a pause.
    pub async fn stay_healthy(&mut self, time: Duration) -> Result<(), Failure> {
        let mut until = Instant::now() + time;
        loop {
            match self.observe().await? {
                Condition::Failed(why) => return Err(self.failure(why).await),
                Condition::Healthy if Instant::now() >= until => return Ok(()),
                Condition::Healthy => {}
                Condition::Starting(_) => {
                    self.await_health().await?;
                    until = Instant::now() + time;
                }
            }
        }
    }

    fn time_limit(&self) -> Duration {
        let spec = &self.member.spec;
        let slowest_check_ms = spec.checks.iter().map(CheckSpec::slowest_ms).max().unwrap_or_default();
        Duration::from_millis(spec.update.healthy_within_ms.max(slowest_check_ms) + spec.start_hooks_ms())
    }

    /// Waits a moment for news. Fails if the workload has exited.
    async fn observe(&mut self) -> Result<Condition, Failure> {
        tokio::select! {
            biased;
            Some(event) = self.events.recv() => match event {
                GuardEvent::Started { started_at, .. } => self.begin_checks(started_at),
                GuardEvent::Ended { outcome, .. } => return Err(self.exit(outcome).await),
            },
            Some(result) = self.results.recv() => drop(self.checked.insert(result.check.clone(), result)),
            () = sleep(ASK_EVERY) => {}
        }
        // systemd or the engine decides how long a start may take. So a check that has failed meanwhile begins again.
        let status = ClientFiles::of(self.id).status();
        if status.is_some_and(|status| status.readiness == Readiness::Starting)
            && self.checked.values().any(|result| !result.passing && !result.starting)
        {
            self.checked.clear();
            self.checks.reset(self.id);
            self.begin_checks(clock::wall());
        }
        Ok(self.condition())
    }

    /// Checks that only raise an alert don't decide whether a service has started.
    fn begin_checks(&mut self, started_at: cluster_core::time::WallTime) {
        let (spec, process) = (&self.member.spec, process_of(self.member));
        let runner = drivers::runtime(&spec.driver).runner();
        let target =
            self.supervisor.started(self.id).map(|state| Target { exe: sandbox::program(), state, runner });
        let subject = CheckSubject { started_at, checks: spec.checks.clone(), process: &process, target };
        self.checks.set(&[(self.id, subject)].into());
        self.is_running = true;
    }

    fn condition(&mut self) -> Condition {
        let (spec, files) = (&self.member.spec, ClientFiles::of(self.id));
        if !self.is_running {
            return Condition::Starting(rehearsals::STILL_STARTING.text());
        }
        if !spec.driver.capabilities().runs_host_command {
            let mut status = files.status().unwrap_or_default();
            files.restore_ids(&mut status.output);
            match status.readiness {
                Readiness::Starting if status.output.is_empty() => {
                    return Condition::Starting(rehearsals::STILL_STARTING.text());
                }
                Readiness::Starting => return Condition::Starting(status.output),
                Readiness::Unhealthy => return Condition::Failed(status.output),
                Readiness::Ready => {}
            }
        }
        if let Some(unwell) = self.condition_of_services(&files) {
            return unwell;
        }
        for check in spec.checks.iter().map(|check| check.probe.to_string()) {
            let Some(result) = self.checked.get(&check) else {
                return Condition::Starting(rehearsals::STILL_STARTING.text());
            };
            let why = || rehearsals::CHECK_FAILS.with(&[&check_without_credentials(&check), &result.output]);
            if !result.passing {
                return if result.starting { Condition::Starting(why()) } else { Condition::Failed(why()) };
            }
        }
        Condition::Healthy
    }

    /// A Compose project stays ready while it restarts single services.
    fn condition_of_services(&mut self, files: &ClientFiles) -> Option<Condition> {
        let mut services = files.services();
        services.retain(|service| !self.member.failing_services.contains(&service.name));
        let describe = |service: &ServiceStatus| {
            rehearsals::SERVICE_FAILS
                .with(&[&service.name, &service.last_failure.clone().unwrap_or_default()])
        };
        if let Some(failing) = services.iter().find(|service| service.problem.is_some()) {
            return Some(Condition::Failed(describe(failing)));
        }
        let restarts = services.iter().map(|service| service.restarts).sum();
        let has_restarted = std::mem::replace(&mut self.service_restarts, restarts) != restarts;
        let unsteady = services.iter().filter(|service| service.last_failure.is_some());
        let mut unsteady =
            unsteady.filter(|service| has_restarted || service.state == ServiceState::Restarting);
        unsteady.next().map(|service| Condition::Starting(describe(service)))
    }

    async fn failure(&self, why: Text) -> Failure {
        let output = Output::read(&self.supervisor, &self.member.spec, &self.log_files).await;
        Failure { why: output.explain(why), output, has_exited: false }
    }

    async fn exit(&self, outcome: Outcome) -> Failure {
        let output = Output::read(&self.supervisor, &self.member.spec, &self.log_files).await;
        Failure { why: output.cause_of_exit(&outcome), output, has_exited: true }
    }
}
