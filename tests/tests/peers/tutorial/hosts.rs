//! Three machines on one switch, with the packages that a guide installs.

use crate::{
    machine::{Kind, Machine},
    package,
};
use holdfast_tests::lab;
use libtest_mimic::Failed;
use std::process::Command;

pub struct Hosts {
    pub machines: Vec<Machine>,
    /// The network namespace with the bridge.
    switch: String,
}

/// Runs a script outside of the machines.
fn shell(script: &str, arguments: &[&str]) -> Result<(), Failed> {
    let done = Command::new("sh").args(["-ec", script, "sh"]).args(arguments).output()?;
    if done.status.success() {
        return Ok(());
    }
    Err(format!("{script}: {}", String::from_utf8_lossy(&done.stderr)).into())
}

impl Hosts {
    /// The machines reach no mirror, so they get `packages` in /opt/debian. Each then runs the script `prepare`.
    pub fn start(packages: &str, prepare: &str) -> Result<Self, Failed> {
        let machines =
            (1..=3).map(|number| Machine::prepare(Kind::Host(number))).collect::<Result<_, _>>()?;
        let mut hosts = Self { machines, switch: format!("holdfast-tutorial-{}", std::process::id()) };
        hosts.provide_packages(packages)?;
        shell("ip netns add $1; ip -n $1 link add switch up type bridge", &[&hosts.switch])?;
        for host in 0..hosts.machines.len() {
            hosts.power_on(host)?;
            let done =
                hosts.machines[host].run(&["sh", "-ec", &format!("rm -r /var/lib/apt/lists/*\n{prepare}")]);
            if !done.status.success() {
                return Err(format!("can't prepare a host: {done:?}").into());
            }
        }
        Ok(hosts)
    }

    fn provide_packages(&self, names: &str) -> Result<(), Failed> {
        let first = &self.machines[0];
        package::build(&lab::binary()?, env!("CARGO_PKG_VERSION"), &first.opt())?;
        let packages = first.opt().display().to_string();
        shell(
            r#"mkdir -p "$1/debian/partial"
               apt-get install --download-only --yes --no-install-recommends -o Dir::Cache::archives="$1/debian" \
                 -o Dir::Cache::pkgcache= -o Dir::State::status="$2/var/lib/dpkg/status" $3"#,
            &[&packages, &first.root.to_string_lossy(), names],
        )?;
        let copy =
            |other: &Machine| shell(r#"cp -al "$1/." "$2""#, &[&packages, &other.opt().to_string_lossy()]);
        self.machines[1..].iter().try_for_each(copy)
    }

    pub fn power_on(&mut self, host: usize) -> Result<(), Failed> {
        self.machines[host].boot();
        shell(
            "nsenter -n -t $2 ip link set wire netns $1; ip -n $1 link set wire name port$2 master switch up",
            &[&self.switch, &self.machines[host].pid().to_string()],
        )
    }

    /// Disconnects a host. Otherwise the kernel would close its connections, which a host without power doesn't do.
    pub fn unplug(&self, host: usize) -> Result<(), Failed> {
        shell("ip -n $1 link set port$2 nomaster", &[&self.switch, &self.machines[host].pid().to_string()])
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        let _never_made = shell("ip netns delete $1", &[&self.switch]);
    }
}
