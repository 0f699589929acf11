//! Two running Compose projects that share a network and a volume, with real engines and Docker Compose. The proxy always
//! finds the site's live files, through the volume and by the name of the site's container.

use crate::lab::{
    Lab, LabError,
    engine::Engine,
    report::{Report, Run},
    scenario::{SETTLES, ending::restart_agents, in_empty_lab, of},
    wait::wait_until,
};
use serde_json::Value;
use std::time::Duration;

const HOSTS: usize = 3;
const HEALS: Duration = Duration::from_secs(90);
/// A standby's engine would give the fixed subnet to the network `back`, which is created first.
const SITE: &str = "name: site
services:
  web:
    image: lab/box:1
    restart: always
    init: true
    command: [busybox, httpd, -f, -h, /files]
    volumes: ['files:/files']
    networks: [back, front]
networks:
  back: {}
  front: {name: front, ipam: {config: [subnet: 172.17.0.0/24]}}
volumes:
  files: {name: files}
";
const PROXY: &str = "name: proxy
services:
  gate:
    image: lab/box:1
    restart: always
    init: true
    command: [sleep, '1000']
    volumes: ['files:/files:ro']
    networks: [front]
networks:
  front: {external: true}
volumes:
  files: {external: true}
";

struct Server<'l> {
    lab: &'l mut Lab,
    engines: Vec<Engine>,
    written: usize,
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_empty_lab(of(HOSTS).on_disk(), |lab| {
        lab.give_disks()?;
        let engines = Engine::start_on_all(lab)?;
        lab.found()?;
        lab.enforce_roles(0)?;
        let mut server = Server { lab, engines, written: 0 };
        report.add(server.adopted()?);
        report.add(server.stray_service()?);
        report.add(server.rehearsed()?);
        for _ in 0..count {
            report.add(server.cut_off()?);
        }
        report.add(server.restarted()?);
        Ok(())
    })
}

impl Server<'_> {
    fn path(&self, file: &str) -> String {
        self.lab.directory().join(file).display().to_string()
    }

    fn adopted(&mut self) -> Result<Run, LabError> {
        // The engine would otherwise give the subnet of `front` away here, too.
        self.engines[0].docker(&["network", "create", "--subnet=172.17.0.0/24", "placeholder"])?;
        let label = |key: &str, value: &str| format!("--label=com.docker.compose.{key}={value}");
        let labels = [label("project", "site"), label("network", "back")];
        self.engines[0].docker(&["network", "create", &labels[0], &labels[1], "site_back"])?;
        self.engines[0].docker(&["network", "rm", "placeholder"])?;
        for (name, text) in [("site", SITE), ("proxy", PROXY)] {
            let file = format!("{name}.yaml");
            self.lab.write(&file, text)?;
            self.engines[0].run(&["docker-compose", "--file", &self.path(&file), "up", "--detach"])?;
        }
        self.write(0)?;
        for name in ["site", "proxy"] {
            let data = format!("{{ path = {:?}, copies = 3, size = \"64MiB\" }}", self.lab.disk().join(name));
            let file = format!("{name}.toml");
            self.lab.write(
                &file,
                &format!("[workload.{name}]\ncompose.file = \"{name}.yaml\"\ndata = {data}\n"),
            )?;
            self.lab.ask(0, &["workload", "apply", &self.path(&file), "--wait"])?;
        }
        let mut run = Run::new("adopted one by one");
        self.check_files(&mut run, 0)?;
        let refusal = self.lab.cli(0, &["workload", "delete", "site"])?.stderr;
        run.check(refusal.contains("proxy mounts directories of site"), || {
            format!("the deletion: {refusal}")
        });
        Ok(run)
    }

    /// What a repeated `docker compose up` creates on the original.
    fn stray_service(&mut self) -> Result<Run, LabError> {
        let engine = &self.engines[0];
        let labels = "--label=com.docker.compose.project=site --label=com.docker.compose.oneoff=False";
        let command =
            format!("create --name=stray --network=front --network-alias=web {labels} lab/box:1 sleep 1000");
        engine.docker(&Vec::from_iter(command.split(' ')))?;
        wait_until("the stray container to leave the network", SETTLES, || {
            let format = "--format={{len .NetworkSettings.Networks}}";
            let state = engine.docker(&["inspect", format, "stray"]).map_err(|error| error.to_string())?;
            if state.trim() == "0" { Ok(()) } else { Err(state) }
        })?;
        engine.docker(&["rm", "--force", "stray"])?;
        let mut run = Run::new("a stray service is created");
        self.check_files(&mut run, 0)?;
        Ok(run)
    }

    fn rehearsed(&mut self) -> Result<Run, LabError> {
        let host = self.await_protection(0)?;
        let standby = &self.lab.hosts[(host + 1) % HOSTS].name;
        let said = self.lab.cli(host, &["workload", "rehearse", "proxy", "--on", standby])?;
        let mut run = Run::new("both are rehearsed on a standby");
        run.check(said.code == Some(0), || said.stdout.clone() + &said.stderr);
        self.check_files(&mut run, 0)?;
        Ok(run)
    }

    fn cut_off(&mut self) -> Result<Run, LabError> {
        let host = self.await_protection(0)?;
        let (asked, name) = ((host + 1) % HOSTS, self.lab.hosts[host].name.clone());
        self.lab.net().silence(host)?;
        self.lab.until(asked, "both projects to run elsewhere", HEALS, |status| {
            let has_moved =
                |project| status.running(project).is_some_and(|one| one.node.as_ref() != Some(&name));
            has_moved("site") && has_moved("proxy")
        })?;
        self.lab.net().heal()?;
        self.lab.wait_until_back(asked, &name, SETTLES)?;
        let mut run = Run::new("their host is cut off");
        self.check_files(&mut run, self.await_protection(asked)?)?;
        Ok(run)
    }

    fn restarted(&mut self) -> Result<Run, LabError> {
        restart_agents(self.lab)?;
        let mut run = Run::new("all agents restart");
        self.check_files(&mut run, self.await_protection(0)?)?;
        Ok(run)
    }

    /// Returns the host of the group.
    fn await_protection(&self, asked: usize) -> Result<usize, LabError> {
        let node = wait_until("a protected group", HEALS, || {
            let [site, proxy]: [Value; 2] =
                [self.lab.workload(asked, "site")?, self.lab.workload(asked, "proxy")?];
            let is_protected = [&site, &proxy]
                .iter()
                .all(|shown| shown["healthy"] == 1 && shown["protection"]["state"] == "protected");
            let host = site["volume"]["copies"]["primary"].as_str().filter(|_| is_protected);
            host.map(str::to_owned).ok_or_else(|| format!("{site} {proxy}"))
        })?;
        self.lab.number(&node)
    }

    fn write(&mut self, host: usize) -> Result<(), LabError> {
        let script = format!("echo {} >>/files/rows && busybox sync /files/rows /files", self.written);
        self.engines[host].docker(&["exec", "site-web-1", "sh", "-c", &script])?;
        self.written += 1;
        Ok(())
    }

    fn check_files(&mut self, run: &mut Run, host: usize) -> Result<(), LabError> {
        self.write(host)?;
        let expected = Vec::from_iter((0..self.written).map(|row| row.to_string()));
        for script in ["cat /files/rows", "busybox wget -qO- http://site-web-1/rows"] {
            let found = self.engines[host].docker(&["exec", "proxy-gate-1", "sh", "-c", script])?;
            run.check(found.lines().eq(&expected), || format!("`{script}` in the proxy gives {found:?}"));
        }
        Ok(())
    }
}
