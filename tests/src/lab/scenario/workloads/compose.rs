//! The life of a Compose project (`compose.yaml`), with real engines and Docker Compose. At each step, no confirmed row is
//! missing, and its database never runs twice.

use crate::lab::{
    Lab, LabError, Plan,
    engine::Engine,
    report::{Report, Run},
    scenario::{SETTLES, check_at_most_once, ending::restart_agents, in_empty_lab, of},
    wait::wait_until,
};
use serde_json::Value;
use std::{
    fs,
    time::{Duration, Instant},
};

const HOSTS: usize = 3;
pub const NAME: &str = "shop";
const PASSWORD: &str = "Zebra7Quartz";
/// Includes the start of the project and the catching up of a copy, on a busy machine.
const HEALS: Duration = Duration::from_secs(90);

pub struct Site<'l> {
    pub lab: &'l mut Lab,
    engines: Vec<Engine>,
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let plan = of(HOSTS).on_disk();
    life(plan, report, count)?;
    if report.ask.short { Ok(()) } else { life(plan.without_tls(), report, count) }
}

fn life(plan: Plan, report: &mut Report, count: usize) -> Result<(), LabError> {
    in_empty_lab(plan, |lab| {
        lab.give_disks()?;
        let mut site = Site::new(lab)?;
        report.add(site.malformed()?);
        report.add(site.adopted()?);
        for round in 0..count {
            report.add(site.updated(round)?);
            report.add(site.cut_off()?);
        }
        restart_agents(site.lab)?;
        report.add(site.finish(Run::new("all agents restart"))?);
        report.add(site.given_back()?);
        Ok(())
    })
}

impl<'l> Site<'l> {
    /// Starts an engine on each host, and founds the cluster. The hosts must have their disks.
    pub fn new(lab: &'l mut Lab) -> Result<Self, LabError> {
        let engines = Engine::start_on_all(lab)?;
        lab.found()?;
        lab.enforce_roles(0)?;
        lab.write("compose.yaml", include_str!("compose.yaml"))?;
        let data = format!("{{ path = {:?}, copies = 3, size = \"64MiB\" }}", lab.disk().join(NAME));
        let settings = "compose.file = \"compose.yaml\"\nrecovery.restart.attempts = 1";
        lab.write("shop.toml", &format!("[workload.{NAME}]\n{settings}\ndata = {data}\n"))?;
        Ok(Self { lab, engines })
    }

    fn path(&self, file: &str) -> String {
        self.lab.directory().join(file).display().to_string()
    }

    /// `web` is the command of that service.
    pub fn write_variables(&self, web: &str) -> Result<(), LabError> {
        let results = self.lab.directory().display();
        self.lab.write(".env", &format!("PASSWORD={PASSWORD}\nRESULTS={results}\nWEB={web}\n")).map(drop)
    }

    pub fn apply(&self) -> Result<String, LabError> {
        self.lab.ask(0, &["workload", "apply", &self.path("shop.toml"), "--wait"])
    }

    /// Waits until the project is healthy and has all copies. Returns its host.
    pub fn await_whole(&self, asked: usize) -> Result<usize, LabError> {
        let node = wait_until("a healthy project with all copies", HEALS, || {
            let shown: Value = self.lab.workload(asked, NAME)?;
            let copies = &shown["volume"]["copies"];
            let servers = copies["servers"].as_array().into_iter().flatten();
            let standbys = servers.filter(|server| server["role"] == "standby").count();
            let is_whole = shown["healthy"] == 1 && copies["confirming"].is_string() && standbys == HOSTS - 1;
            copies["primary"]
                .as_str()
                .filter(|_| is_whole)
                .map(str::to_owned)
                .ok_or_else(|| shown.to_string())
        })?;
        self.lab.number(&node)
    }

    pub fn await_writes(&self) -> Result<(), LabError> {
        let confirmed = || fs::metadata(self.path("confirmed")).map_or(0, |file| file.len());
        let before = confirmed();
        wait_until("further confirmed rows", HEALS, || {
            if confirmed() >= before + 3 { Ok(()) } else { Err("db doesn't write".to_owned()) }
        })
    }

    pub fn finish(&self, mut run: Run) -> Result<Run, LabError> {
        self.await_writes()?;
        run.problems.extend(fs::read_to_string(self.path("lost")));
        check_at_most_once(self.lab, &mut run, &[NAME.to_owned()])?;
        Ok(run)
    }

    /// Compose quotes the password in both errors.
    fn malformed(&self) -> Result<Run, LabError> {
        let mut run = Run::new("errors of Compose show no password");
        self.lab
            .write("malformed.yaml", "services: { web: { image: web, ports: [\"${PASSWORD}:80\"] } }\n")?;
        for (quote, expected) in [("\"", "line 1: unterminated"), ("", "***")] {
            self.lab.write(".env", &format!("PASSWORD={quote}{PASSWORD}\n"))?;
            let error = self.lab.cli(0, &["workload", "apply", &self.path("malformed.yaml")])?.stderr;
            run.check(error.contains(expected) && !error.contains(PASSWORD), || {
                format!("the error is {error:?}")
            });
        }
        Ok(run)
    }

    fn adopted(&self) -> Result<Run, LabError> {
        self.write_variables("sleep 1000")?;
        self.engines[0].run(&["docker-compose", "--file", &self.path("compose.yaml"), "up", "--detach"])?;
        let mut answers = self.apply()?;
        let mut run = Run::new("adopted while it writes");
        let host = self.await_whole(0)?;
        let policy = [
            "inspect",
            "--format",
            "{{.State.Running}} {{.HostConfig.RestartPolicy.Name}}",
            "shop-db-1.before-holdfast",
        ];
        let original = self.engines[0].docker(&policy)?;
        run.check(host == 0 && original.trim() == "false no", || {
            format!("on host {host}; original: {original}")
        });

        let again =
            self.lab.cli(0, &["workload", "apply", &self.path("compose.yaml"), "--name", "other"])?.stderr;
        run.check(again.contains("continue with --name shop"), || format!("a second adoption: {again}"));
        let schema = self.lab.ask(1, &["workload", "exec", NAME, "web", "--", "cat", "/shared/schema"])?;
        let failed = self.lab.cli(1, &["workload", "exec", NAME, "db", "--", "sh", "-c", "exit 7"])?.code;
        run.check(schema == "migrated\n" && failed == Some(7), || format!("exec: {schema:?}, {failed:?}"));
        let output = self.lab.ask(1, &["workload", "logs", NAME, "db"])?;
        run.check(output == "starts with ***\n", || format!("the output of db is {output:?}"));
        for question in
            [&["--json", "workload", "show", NAME][..], &["events"], &["workload", "history", NAME]]
        {
            answers += &self.lab.ask(1, question)?;
        }
        run.check(!answers.contains(PASSWORD), || format!("the password is in an answer: {answers}"));
        let log = fs::read(self.lab.hosts[0].directory.join("data/raft/log.redb"))
            .map_err(LabError::io("read the log"))?;
        run.check(!String::from_utf8_lossy(&log).contains(PASSWORD), || {
            "the password is in the ledger".to_owned()
        });
        self.finish(run)
    }

    fn updated(&self, round: usize) -> Result<Run, LabError> {
        let engine = &self.engines[self.await_whole(0)?];
        let container = |service: &str| {
            let label = format!("label=com.docker.compose.service={service}");
            engine.docker(&["ps", "--no-trunc", "--filter", &label, "--format", "{{.ID}} {{.Command}}"])
        };
        let (db, command) = (container("db")?, format!("sleep {}", 2_000 + round));
        self.write_variables(&command)?;
        self.apply()?;
        self.write_variables("exit 3")?;
        let broken = self.apply().map_or_else(|error| error.to_string(), |_| "it has succeeded".to_owned());
        // The data has changed since the broken command started, so going back is the operator's decision.
        self.write_variables(&command)?;
        self.apply()?;
        let mut run = Run::new("an update, and a broken one");
        run.check(
            ["service web", "code 3", "workload rollback"].iter().all(|words| broken.contains(words)),
            || format!("the broken update: {broken}"),
        );
        wait_until("the web of the first update", SETTLES, || {
            let web = container("web").map_err(|error| error.to_string())?;
            if web.contains(&command) { Ok(()) } else { Err(web) }
        })?;
        run.check(container("db")? == db, || "db was replaced, too".to_owned());
        self.finish(run)
    }

    /// Its engine doesn't run meanwhile, so only the guard can stop the containers.
    fn cut_off(&mut self) -> Result<Run, LabError> {
        let host = self.await_whole(0)?;
        let (asked, name) = ((host + 1) % HOSTS, self.lab.hosts[host].name.clone());
        self.engines[host].signal(libc::SIGSTOP);
        let began = Instant::now();
        self.lab.net().silence(host)?;
        self.lab.until(asked, "the project to run elsewhere", HEALS, |status| {
            status.running(NAME).is_some_and(|instance| instance.node.as_ref() != Some(&name))
        })?;
        self.await_writes()?;
        let mut run = Run::new("its host is cut off");
        run.took("writes elsewhere", Some(began.elapsed()));
        self.engines[host].signal(libc::SIGCONT);
        self.lab.net().heal()?;
        self.lab.wait_until_back(asked, &name, SETTLES)?;
        self.await_whole(asked)?;
        wait_until("the old engine to list no container", SETTLES, || {
            let left = self.engines[host].running().map_err(|error| error.to_string())?;
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        })?;
        self.finish(run)
    }

    fn given_back(&self) -> Result<Run, LabError> {
        let host = self.await_whole(0)?;
        let (binary, file) = (self.lab.binary().display().to_string(), self.path("compose.yaml"));
        let mut words = vec![&binary, "workload", "give-back", &file];
        words.extend(["--addr", &self.lab.hosts[host].address]);
        let certificates = self.lab.client_arguments();
        words.extend(certificates.iter().map(String::as_str));
        self.engines[host].run(&words)?;
        let mut running = self.engines[host].running()?;
        running.sort();
        let mut run = Run::new("given back");
        run.check(running == ["shop-db-1", "shop-web-1"], || format!("{running:?} run"));
        self.finish(run)
    }
}
