//! Runs Patroni with etcd in the lab's namespaces, to compare it on the same hosts, with the same client and faults.

use super::{WHOLE_WITHIN, client, command_of_postgres, installation};
use crate::lab::{Lab, LabError, background::BackgroundProgram, command, network::address, wait::wait_until};
use serde_json::{Value, json};
use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

/// `ttl`, `loop_wait` and `retry_timeout`, in seconds.
pub type Timing = [u32; 3];
pub const DEFAULT: Timing = [30, 10, 10];
/// It accepts no shorter `ttl`.
pub const QUICKEST: Timing = [20, 2, 3];

pub struct Patroni {
    timing: Timing,
    programs: Vec<BackgroundProgram>,
}

fn config(lab: &Lab, host: usize) -> PathBuf {
    lab.hosts[host].directory.join("patroni.yml")
}

impl Patroni {
    /// Starts it on all hosts, with one standby that confirms commits, and creates the client's table.
    pub fn start(lab: &Lab, timing: Timing) -> Result<Self, LabError> {
        let mut patroni = Self { timing, programs: Vec::new() };
        (0..lab.hosts.len()).try_for_each(|host| patroni.start_on(lab, host))?;
        let (primary, _) = patroni.until_whole(lab)?;
        let sockets = lab.hosts[primary].directory.join("run-postgresql");
        let arguments =
            ["--host", &sockets.to_string_lossy(), "-c", "create user lab", "-c", "create database lab"];
        super::as_postgres("psql", &arguments)?;
        lab.sql(primary, client::TABLE)?;
        Ok(patroni)
    }

    pub fn start_on(&mut self, lab: &Lab, host: usize) -> Result<(), LabError> {
        let (name, ip, disk) = (&lab.hosts[host].name, address(host), lab.disk_of(host));
        let hosts = 0..lab.hosts.len();
        let peers: Vec<_> =
            hosts.clone().map(|at| format!("{}=http://{}:2380", lab.hosts[at].name, address(at))).collect();
        let mut etcd = Command::new("etcd");
        etcd.args(["--name", name, "--initial-cluster", &peers.join(","), "--data-dir"])
            .arg(disk.join("etcd"));
        etcd.args(
            ["listen-peer", "initial-advertise-peer"].map(|urls| format!("--{urls}-urls=http://{ip}:2380")),
        );
        etcd.args(
            ["listen-client", "advertise-client"].map(|urls| format!("--{urls}-urls=http://{ip}:2379")),
        );
        let [ttl, loop_wait, retry_timeout] = self.timing;
        let settings = json!({
            "scope": "lab",
            "name": name,
            "restapi": { "listen": format!("{ip}:8008"), "connect_address": format!("{ip}:8008") },
            "etcd3": { "hosts": hosts.map(|at| format!("{}:2379", address(at))).collect::<Vec<_>>() },
            "watchdog": { "mode": "off" },
            "bootstrap": {
                "dcs": {
                    "ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry_timeout, "synchronous_mode": true,
                    "postgresql": { "use_pg_rewind": true },
                },
                "initdb": ["data-checksums"],
            },
            "postgresql": {
                "listen": format!("{ip}:5432"),
                "connect_address": format!("{ip}:5432"),
                "data_dir": disk.join("db"),
                "bin_dir": installation()?.0.join("bin"),
                "pgpass": disk.join("pgpass"),
                "pg_hba": ["local all all trust", "host all all samenet trust", "host replication all samenet trust"],
                "authentication": { "superuser": { "username": "postgres" }, "replication": { "username": "standby" } },
                "parameters": { "unix_socket_directories": lab.hosts[host].directory.join("run-postgresql") },
            },
        });
        fs::set_permissions(&disk, fs::Permissions::from_mode(0o777))
            .and_then(|()| fs::write(config(lab, host), settings.to_string()))
            .map_err(LabError::io("configure Patroni"))?;
        let mut patroni = command_of_postgres(Path::new("patroni"));
        patroni.arg(config(lab, host));
        for mut program in [etcd, patroni] {
            program.env_clear().env("PATH", "/usr/bin:/bin");
            command::enter(
                &mut program,
                &lab.network.as_ref().expect("the scenario uses namespaces").namespace(host),
            )?;
            self.programs.push(BackgroundProgram::start(program)?);
        }
        Ok(())
    }

    fn control(lab: &Lab, arguments: &[&str]) -> Result<String, LabError> {
        let mut control = Command::new("patronictl");
        control.env_clear().env("PATH", "/usr/bin:/bin").arg("-c").arg(config(lab, 0)).args(arguments);
        command::enter(&mut control, &lab.hub())?;
        Ok(command::output(control, None, WHOLE_WITHIN)?.stdout)
    }

    /// Returns the hosts of the primary, and of the standby that confirms.
    pub fn until_whole(&self, lab: &Lab) -> Result<(usize, usize), LabError> {
        wait_until("Patroni to be whole", 2 * WHOLE_WITHIN, || {
            let text = Self::control(lab, &["list", "--format=json"]).map_err(|error| error.to_string())?;
            let members: Vec<Value> = serde_json::from_str(&text).map_err(|_| text.clone())?;
            let host = |role: &str| {
                let member = members.iter().find(|member| member["Role"] == role)?;
                lab.number(member["Member"].as_str()?).ok()
            };
            let follows = |member: &&Value| member["State"] == "running" || member["State"] == "streaming";
            let is_whole = members.iter().filter(follows).count() == lab.hosts.len();
            host("Leader").zip(host("Sync Standby")).filter(|_| is_whole).ok_or(text)
        })
    }

    pub fn switch(&self, lab: &Lab, to: usize) -> Result<(), LabError> {
        Self::control(lab, &["switchover", "--force", "--candidate", &lab.hosts[to].name]).map(drop)
    }
}
