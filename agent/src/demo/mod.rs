//! `holdfast demo`: runs a whole cluster on this machine, which loses a host and recovers.
//!
//! It uses what any operator has: the binary, its configuration, and its public API. It checks the results
//! independently: the service records when it ran, and a receiver verifies the alerts.

mod cluster;
mod error;
mod held_ports;
mod hosts;
mod processes;
mod receiver;
pub mod service;
mod sources;
mod story;
mod timeline;

use cluster::{Placement, until};
use cluster_core::{time::span, timing::LOCAL};
use error::DemoError;
use holdfast_cli::{DemoArgs, client::CliClient};
use hosts::Hosts;
use sources::ServiceClient;
use std::{process::ExitCode, time::Duration};
use story::{Observation, Story};
use timeline::{Timeline, now_ms, say};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

/// The number of instances of the replicated sample service.
pub const REPLICAS: u16 = 3;
/// The time limit of the whole demo with `--once`.
const WHOLE_LIMIT: Duration = Duration::from_secs(90);
/// The time limit of each step. It suffices for an unoptimised build on a busy machine.
const STEP_LIMIT: Duration = Duration::from_secs(30);
/// The earliest time at which the host loses its power, so that the user sees the running cluster first.
const POWER_OFF_AT_MS: u64 = 3_000;
/// How long everything runs elsewhere before the host comes back.
const ABSENCE: Duration = Duration::from_millis(1_000);
/// How long the demo waits at the end for a second alert, which must not come.
const AFTERMATH: Duration = Duration::from_millis(500);
const TICK: Duration = Duration::from_millis(20);
/// How often child processes are reaped and alerts are printed after the last step.
const IDLE_TICK: Duration = Duration::from_millis(200);
const EXIT_INTERRUPTED: u8 = 130;

/// Runs the demo; its last line is `PASS` or `FAIL: why`.
pub fn main(args: DemoArgs) -> ExitCode {
    let outcome = prepare().and_then(|runtime| runtime.block_on(run_until_signal(args)));
    match outcome {
        Ok(()) => {
            say("PASS");
            ExitCode::SUCCESS
        }
        Err(why) => {
            say(&format!("FAIL: {why}"));
            match why {
                DemoError::Interrupted => ExitCode::from(EXIT_INTERRUPTED),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

/// Uses a single thread, because the agents are children of the thread that starts them, and are killed when it ends.
fn prepare() -> Result<tokio::runtime::Runtime, DemoError> {
    let failed = |what| move |cause| DemoError::Machine { what, cause };
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))
        .map_err(|e| failed("adopt orphaned processes")(e.into()))?;
    tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed("start the runtime"))
}

/// Runs the demo until it ends, reaches its time limit, or gets a signal. In each case, everything that was started is
/// ended.
async fn run_until_signal(args: DemoArgs) -> Result<(), DemoError> {
    let listen = |kind| signal(kind).map_err(|cause| DemoError::Machine { what: "wait for signals", cause });
    let mut int = listen(SignalKind::interrupt())?;
    let mut term = listen(SignalKind::terminate())?;
    let mut hangup = listen(SignalKind::hangup())?;
    let mut signalled = std::pin::pin!(async {
        tokio::select! {
            _ = int.recv() => {}
            _ = term.recv() => {}
            _ = hangup.recv() => {}
        }
    });
    let once = args.once;
    let (demo, story) = tokio::select! {
        biased;
        () = &mut signalled => return Err(DemoError::Interrupted),
        outcome = run(args) => outcome?,
        () = sleep(WHOLE_LIMIT), if once => {
            let what = "the end of the demo".into();
            return Err(DemoError::TimedOut { what, limit: WHOLE_LIMIT, detail: String::new() });
        }
    };
    if !once {
        stay(demo, story, signalled).await;
    }
    Ok(())
}

/// Keeps the cluster running after the last step, and prints its alerts. A signal is the normal end of that.
async fn stay(mut demo: Demo, mut story: Story, mut signalled: impl Future<Output = ()> + Unpin) {
    demo.observers.abort_all();
    demo.print_instructions();
    let mut tick = tokio::time::interval(IDLE_TICK);
    loop {
        tokio::select! {
            biased;
            () = &mut signalled => {
                demo.print_alerts(&mut story);
                return;
            }
            _ = tick.tick() => {
                // The user may kill processes now, so the exit of an agent is no failure.
                processes::reap();
                demo.print_alerts(&mut story);
            }
        }
    }
}

/// Runs all steps of the demo. The returned cluster still runs.
async fn run(args: DemoArgs) -> Result<(Demo, Story), DemoError> {
    let mut demo = Demo::found(args.nodes).await?;
    match demo.run_steps().await {
        Ok(story) => Ok((demo, story)),
        Err(why) => {
            demo.hosts.show_warnings();
            Err(why)
        }
    }
}

struct Demo {
    // The tasks are declared before `hosts`, so that they stop first.
    /// Follow the agents' events and poll the singleton, until the last step.
    observers: JoinSet<()>,
    /// Receives alerts for as long as the cluster runs. Without it, the cluster's only channel would fail.
    receiver: JoinSet<()>,
    hosts: Hosts,
    service_client: ServiceClient,
    timeline: Option<Timeline>,
    observation_sender: mpsc::Sender<Observation>,
    observations: mpsc::Receiver<Observation>,
    client: CliClient,
    victim: usize,
}

impl Demo {
    /// Starts all hosts and waits until they have founded a cluster.
    async fn found(nodes: u16) -> Result<Self, DemoError> {
        let mut hosts = Hosts::lay_out(nodes)?;
        for index in 0..hosts.all.len() {
            hosts.power_on(index)?;
        }
        let address = hosts.all[0].grpc.to_string();
        let count = hosts.all.len();
        let (client, status) = {
            let founding = until("the cluster to be founded", STEP_LIMIT, || {
                cluster::status_if_founded(&address, count)
            });
            while_agents_run(&mut hosts, founding).await?
        };
        let mut timeline = Timeline::new(now_ms());
        let (first, last) = (hosts.all[0].grpc, hosts.all[count - 1].grpc.port());
        let lease = LOCAL.lease.as_millis() / 100;
        let leader = status.leader.unwrap_or_default();
        let line = format!(
            "cluster of {count} on {first}…{last}, leader {leader}, lease {}.{} s",
            lease / 10,
            lease % 10
        );
        timeline.note(now_ms(), &line);
        timeline.finish();
        let (observation_sender, observations) = mpsc::channel(sources::OBSERVATION_QUEUE);
        let service_client = ServiceClient::new()?;
        Ok(Self {
            observers: JoinSet::new(),
            receiver: JoinSet::new(),
            hosts,
            service_client,
            timeline: Some(timeline),
            observation_sender,
            observations,
            client,
            victim: 0,
        })
    }

    async fn run_steps(&mut self) -> Result<Story, DemoError> {
        let mut story = self.start_services().await?;
        self.lose_host(&mut story).await?;
        self.bring_back(&mut story).await?;
        self.verify(&mut story).await?;
        Ok(story)
    }

    /// Applies workloads and alerting, waits until all services run and answer, and starts to collect observations.
    async fn start_services(&mut self) -> Result<Story, DemoError> {
        let secret = receiver::secret();
        let (alerts, delivered) = mpsc::channel(sources::OBSERVATION_QUEUE);
        let port = receiver::start(&mut self.receiver, &secret, alerts)
            .await
            .map_err(|cause| DemoError::Machine { what: "receive alerts", cause })?;
        sources::relay(&mut self.receiver, delivered, self.observation_sender.clone());
        cluster::apply(&self.client, &self.hosts, port, &secret, STEP_LIMIT).await?;
        let placed = self.placed("the services to run").await?;
        let mut timeline = self.timeline.take().expect("the timeline is handed on once");
        let line = format!(
            "counter (singleton) on {}, web ({REPLICAS} replicas) on {}",
            placed.counter,
            placed.web.join(" ")
        );
        timeline.note(now_ms(), &line);
        timeline.finish();
        self.victim =
            self.hosts.all.iter().position(|host| host.name == placed.counter).ok_or_else(|| {
                DemoError::Broken(format!(
                    "counter runs on {}, which is no host of this demo",
                    placed.counter
                ))
            })?;
        for (_, host) in self.hosts.all.iter().enumerate().filter(|(index, _)| *index != self.victim) {
            let client = CliClient::connect(&host.grpc.to_string(), None, None).await?;
            sources::follow(&mut self.observers, client.clone(), self.observation_sender.clone());
            self.client = client;
        }
        let port = self.hosts.counter_port;
        sources::poll_service(
            &mut self.observers,
            self.service_client.clone(),
            port,
            self.observation_sender.clone(),
        );
        Ok(Story::new(timeline, placed.counter, self.hosts.all.len() - 1))
    }

    /// Takes the power from the singleton's host, and waits until its workloads run elsewhere.
    async fn lose_host(&mut self, story: &mut Story) -> Result<(), DemoError> {
        let wait_ms = story.timeline.until_ms(POWER_OFF_AT_MS).max(u64::from(AFTERMATH.subsec_millis()));
        self.process_for(story, Duration::from_millis(wait_ms)).await?;
        story.lost_at_ms = now_ms();
        story.timeline.note(story.lost_at_ms, &format!("{} loses power", story.victim));
        self.hosts.power_off(self.victim)?;
        self.process_until(story, "the recovery", Story::moved).await?;
        let restored = self.placed("all services to run again").await?;
        if restored.counter == story.victim || restored.web.contains(&story.victim) {
            return Err(DemoError::Broken(format!("a service is still reported to run on {}", story.victim)));
        }
        self.process_for(story, ABSENCE).await
    }

    async fn bring_back(&mut self, story: &mut Story) -> Result<(), DemoError> {
        story.timeline.note(now_ms(), &format!("{} has power again", story.victim));
        self.hosts.power_on(self.victim)?;
        self.process_until(story, "the host's return", Story::over).await
    }

    /// Checks that one alert was sent, that the singleton never ran twice at once, and that the cluster is healthy again.
    async fn verify(&mut self, story: &mut Story) -> Result<(), DemoError> {
        let (client, victim) = (self.client.clone(), story.victim.clone());
        until("the alert to be resolved in the ledger", STEP_LIMIT, || {
            cluster::check_alert(&client, &victim)
        })
        .await?;
        self.process_for(story, AFTERMATH).await?;
        story.timeline.finish();
        if (story.firing, story.resolved) != (1, 1) {
            let (firing, resolved) = (story.firing, story.resolved);
            let why =
                format!("{firing} firing and {resolved} resolved alerts about {victim} came, not one each");
            return Err(DemoError::Broken(why));
        }
        let runs = service::stamps(&self.hosts.stamps()).map_err(|why| DemoError::Broken(why.to_string()))?;
        if let Some(why) = service::overlap(&runs) {
            return Err(DemoError::Broken(format!("two copies of counter: {why}")));
        }
        let [before, after] = runs.as_slice() else {
            return Err(DemoError::Broken(format!("counter ran {} times, not twice", runs.len())));
        };
        let gap = after.first.saturating_sub(before.last) / 1_000_000;
        self.placed("all services to run").await?;
        until("the cluster to be healthy", STEP_LIMIT, || cluster::check_health(&client)).await?;
        say(&format!(
            "        one copy of counter at any time: generation {} ended {} before generation {} began; one alert fired and was resolved",
            before.generation,
            span(gap),
            after.generation,
        ));
        Ok(())
    }

    async fn placed(&mut self, what: &str) -> Result<Placement, DemoError> {
        let (client, service_client) = (self.client.clone(), self.service_client.clone());
        until(what, STEP_LIMIT, || cluster::find_placement(&client, &self.hosts, &service_client)).await
    }

    /// Processes observations for `time`.
    async fn process_for(&mut self, story: &mut Story, time: Duration) -> Result<(), DemoError> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.process_observations(story).await?;
        }
        Ok(())
    }

    /// Processes observations until `is_done`.
    async fn process_until(
        &mut self,
        story: &mut Story,
        what: &str,
        is_done: fn(&Story) -> bool,
    ) -> Result<(), DemoError> {
        let give_up = Instant::now() + STEP_LIMIT;
        while !is_done(story) {
            if Instant::now() >= give_up {
                story.timeline.finish();
                let detail = format!(" (missing: {})", story.missing());
                return Err(DemoError::TimedOut { what: what.into(), limit: STEP_LIMIT, detail });
            }
            self.process_observations(story).await?;
        }
        Ok(())
    }

    async fn process_observations(&mut self, story: &mut Story) -> Result<(), DemoError> {
        let first = timeout(TICK, self.observations.recv()).await.ok().flatten();
        let mut next = first;
        while let Some(observation) = next {
            story.take(observation);
            next = self.observations.try_recv().ok();
        }
        story.timeline.settle();
        self.hosts.check()?;
        match story.wrong.take() {
            None => Ok(()),
            Some(why) => {
                story.timeline.finish();
                Err(DemoError::Broken(why))
            }
        }
    }

    /// Prints the alerts that have arrived since the last step.
    fn print_alerts(&mut self, story: &mut Story) {
        while let Ok(observation) = self.observations.try_recv() {
            match observation {
                Observation::Delivered { at_ms, delivered: Err(why) } => story.timeline.note(at_ms, &why),
                Observation::Delivered { .. } => story.take(observation),
                Observation::Event(_) | Observation::Answered { .. } => {}
            }
        }
        story.timeline.finish();
    }

    /// Prints how to inspect the running cluster.
    fn print_instructions(&self) {
        let exe = self.hosts.exe.display();
        say("");
        say("The cluster keeps running until Ctrl-C, which removes it. Look at it in a browser:");
        say(&format!("  http://{}", self.hosts.all[0].http));
        say("or from another terminal:");
        say(&format!("  export HOLDFAST_ADDR={}", self.hosts.all[0].grpc));
        for command in ["status", "failure list", "alert list", "workload show counter", "events -f"] {
            say(&format!("  {exe} {command}"));
        }
        say(&format!("  curl http://127.0.0.1:{}/      # counter", self.hosts.counter_port));
        say(&format!("Its files are in {}", self.hosts.root.display()));
        say("Further alerts are printed here.");
    }
}

/// Waits for a future, and fails if an agent ends meanwhile.
async fn while_agents_run<T>(
    hosts: &mut Hosts,
    waiting: impl Future<Output = Result<T, DemoError>>,
) -> Result<T, DemoError> {
    let mut waiting = std::pin::pin!(waiting);
    loop {
        tokio::select! {
            done = &mut waiting => return done,
            () = sleep(TICK) => hosts.check()?,
        }
    }
}
