//! Follows the tutorial and other guides on three machines with systemd, and compares the output with the page.

mod hosts;
mod steps;

use holdfast_tests::lab::wait::wait_until;
use hosts::Hosts;
use libtest_mimic::Failed;
use std::{fs, time::Duration};
use steps::Step;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/tutorial.md");
const SERVER_PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/existing-server.md");
const WATCHED_FOR: Duration = Duration::from_secs(60);

/// What a reader keeps between two commands.
struct Reader {
    hosts: Hosts,
    token: String,
    /// The `export` commands so far, on each host.
    exports: [Vec<String>; 3],
    /// It is switched on again for its next command.
    powered_off: Option<usize>,
}

pub fn follow() -> Result<(), Failed> {
    let steps = steps::parse(&fs::read_to_string(PAGE)?);
    assert!(steps.iter().any(pulls_the_plug), "the tutorial loses no host");
    // Redis is installed beforehand, because its own unit isn't used.
    Reader::new(Hosts::start(
        "redis-server",
        "systemctl mask redis-server; dpkg --install /opt/debian/*.deb",
    )?)
    .follow(&steps)
}

pub fn protect_an_existing_server() -> Result<(), Failed> {
    let tutorial = fs::read_to_string(PAGE)?;
    let (creation_of_cluster, _) = tutorial.split_once("\n## 2.").ok_or("the tutorial has no second step")?;
    let packages = "redis-server curl mariadb-server php-fpm php-mysql nginx certbot";
    let hosts = Hosts::start(packages, include_str!("existing-server.sh"))?;
    let mut reader = Reader::new(hosts);
    reader.follow(&steps::parse(creation_of_cluster))?;
    reader.follow(&steps::parse(&fs::read_to_string(SERVER_PAGE)?))?;
    reader.follow(&steps::parse(AFTER_THE_WAY_BACK))
}

/// The page has this as text. The site counts its visits: one before the guide, one in it, and this one.
const AFTER_THE_WAY_BACK: &str = "```console
shop-2# while ls /etc/systemd/system/*.d/50-holdfast.conf; do sleep 1; done; ! grep holdfast-volumes /proc/mounts
shop-2# systemctl start mariadb php8.2-fpm nginx; curl -s http://localhost/
visit 3 on shop-2
```";

fn pulls_the_plug(step: &Step) -> bool {
    step.command.starts_with("poweroff")
}

impl Reader {
    fn new(hosts: Hosts) -> Self {
        Self { hosts, token: String::new(), exports: Default::default(), powered_off: None }
    }

    fn follow(&mut self, steps: &[Step]) -> Result<(), Failed> {
        for step in steps {
            for host in self.hosts_at(&step.place)? {
                self.take(step, host)?;
            }
        }
        Ok(())
    }

    fn hosts_at(&self, place: &str) -> Result<Vec<usize>, Failed> {
        match place {
            "all" => Ok((0..self.hosts.machines.len()).collect()),
            "leader" => {
                let status = self.hosts.machines[0].run(&["holdfast", "status", "--json"]).stdout;
                let status: serde_json::Value = serde_json::from_slice(&status)?;
                self.hosts_at(status["leader"].as_str().ok_or("there is no leader")?)
            }
            _ => Ok(vec![place.trim_start_matches("shop-").parse::<usize>()? - 1]),
        }
    }

    fn take(&mut self, step: &Step, host: usize) -> Result<(), Failed> {
        if self.powered_off.take_if(|off| *off == host).is_some() {
            self.hosts.power_on(host)?;
        }
        if pulls_the_plug(step) {
            self.hosts.unplug(host)?;
            self.powered_off = Some(host);
        }
        let output = if step.only_watches() {
            wait_until("the state on the page", WATCHED_FOR, || self.run(step, host))?
        } else {
            self.run(step, host)?
        };
        println!("shop-{}# {}\n{output}", host + 1, step.command);
        if step.command.starts_with("export ") {
            self.exports[host].push(step.command.clone());
        }
        if step.command.starts_with("holdfast token create") {
            output
                .split_whitespace()
                .max_by_key(|word| word.len())
                .unwrap_or_default()
                .clone_into(&mut self.token);
        }
        Ok(())
    }

    /// Runs the command on a terminal, because programs print differently without one.
    fn run(&self, step: &Step, host: usize) -> Result<String, String> {
        let script = format!(
            "cd /opt\n{}\n{}",
            self.exports[host].join("\n"),
            step.command.replace("TOKEN", &self.token)
        );
        let terminal =
            ["env", "NO_COLOR=1", "TERM=dumb", "SHELL=/bin/sh", "script", "-qec", &script, "/dev/null"];
        let done = self.hosts.machines[host].run(&terminal);
        let output = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).replace('\r', "");
        // The exit code of `status` is the cluster's health.
        if !done.status.success() && !step.only_watches() && !pulls_the_plug(step) {
            return Err(format!("`{}`: {}\n{output}", step.command, done.status));
        }
        match step.missing_line(&output) {
            Some(line) => Err(format!("`{}` doesn't print \"{line}\":\n{output}", step.command)),
            None => Ok(output),
        }
    }
}
