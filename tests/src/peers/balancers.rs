//! HAProxy, nginx, Caddy and Traefik with the files of deploy/examples/balancers. Only addresses, paths and the cluster's
//! name are replaced in them.

use super::{daemon::Daemon, installed};
use crate::lab::{LabError, command::give_own_session, network};
use std::{
    path::{Path, PathBuf},
    process::Command,
};

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/balancers");
/// Where `.ci/install` installs what Debian lacks, or has only in an older version.
const INSTALLED_IN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/peers-conda/bin");
/// The first nginx that follows a name.
const NGINX_FROM: [u32; 3] = [1, 27, 3];

#[derive(Clone, Copy, Debug)]
pub struct Balancer {
    /// The name of its example.
    pub file: &'static str,
    program: &'static str,
    /// The last one is followed by the path of the file.
    arguments: &'static [&'static str],
    /// Instead of port 80.
    pub port: u16,
}

pub const ALL: [Balancer; 5] = [
    Balancer { file: "haproxy.cfg", program: "haproxy", arguments: &["-db", "-f"], port: 8_001 },
    Balancer { file: "haproxy-hosts.cfg", program: "haproxy", arguments: &["-db", "-f"], port: 8_002 },
    Balancer { file: "nginx.conf", program: "nginx", arguments: &["-e", "stderr", "-c"], port: 8_003 },
    Balancer { file: "Caddyfile", program: "caddy", arguments: &["run", "--config"], port: 8_004 },
    Balancer { file: "traefik.yml", program: "traefik", arguments: &["--configFile"], port: 8_005 },
];

impl Balancer {
    /// A sentence if its program isn't installed.
    #[must_use]
    pub fn missing(&self) -> Option<String> {
        let why = || format!("no {} for {} here: `.ci/install` installs it", self.program, self.file);
        self.path().is_none().then(why)
    }

    fn path(&self) -> Option<PathBuf> {
        let own = Some(Path::new(INSTALLED_IN).join(self.program)).filter(|path| path.is_file());
        own.or_else(|| installed::program(self.program))
            .filter(|path| self.program != "nginx" || nginx_version(path).as_slice() >= NGINX_FROM.as_slice())
    }

    /// Starts it in the network of the calling thread, for the first three hosts of a lab. It ends with that thread.
    pub fn start(&self, directory: &Path) -> Result<Daemon, LabError> {
        let program = self.path().ok_or_else(|| LabError::Failed(format!("no {} here", self.program)))?;
        let mut file = self.copy(self.file, directory)?;
        match self.program {
            "nginx" => file = around_nginx(&file, directory)?,
            "traefik" => drop(self.copy("traefik-routes.yml", directory)?),
            _ => {}
        }
        let mut command = Command::new(program);
        command.args(self.arguments).arg(file).env_clear().env("HOME", directory);
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        // A balancer without CPU time notices a change later than `drain_wait` allows for.
        give_own_session(&mut command);
        Daemon::start(command, directory)
    }

    fn copy(&self, name: &str, directory: &Path) -> Result<PathBuf, LabError> {
        let example = Path::new(EXAMPLES).join(name);
        let mut text =
            std::fs::read_to_string(&example).map_err(LabError::io(format!("read {example:?}")))?;
        for host in 0..3 {
            text = text.replace(&format!("10.0.0.{}", host + 1), &network::address(host));
        }
        for place in ["bind :80\n", "listen 80;", ":80 {", "\":80\""] {
            text = text.replace(place, &place.replace("80", &self.port.to_string()));
        }
        let text = text.replace("shop.internal", "lab.internal");
        write(directory.join(name), &text.replace("/etc/traefik", &directory.to_string_lossy()))
    }
}

/// The main file of nginx, which includes the example.
fn around_nginx(example: &Path, directory: &Path) -> Result<PathBuf, LabError> {
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {:?};", directory.join(kind)))
        .join("\n");
    let pid = directory.join("nginx.pid");
    let text = format!(
        "daemon off;\nuser root;\npid {pid:?};\nerror_log stderr;\nevents {{}}\nhttp {{\naccess_log off;\n\
         {temporary}\ninclude {example:?};\n}}\n"
    );
    write(directory.join("nginx-main.conf"), &text)
}

fn write(path: PathBuf, text: &str) -> Result<PathBuf, LabError> {
    std::fs::write(&path, text).map_err(LabError::io(format!("write {path:?}")))?;
    Ok(path)
}

/// The numbers in `nginx version: nginx/1.27.3`.
fn nginx_version(program: &Path) -> Vec<u32> {
    let printed = Command::new(program).arg("-v").output().map(|done| done.stderr).unwrap_or_default();
    let printed = String::from_utf8_lossy(&printed);
    printed.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse().ok()).collect()
}
