//! The Debian package on a machine with a real systemd: first installation, upgrade, removal and purge.

use crate::machine::{self, Kind, Machine};
use holdfast_tests::{lab, peers::installed};
use libtest_mimic::Failed;
use std::{path::Path, process::Command};

const BUILD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/debian/build");
const ORIGIN_CHECKS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packages/origin");
const STAND_IN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packages/stand-in.c");
/// Shell functions for the steps.
const FUNCTIONS: &str = r#"
    agent() { systemctl show --value --property MainPID holdfast; }
    # The processes of the workload. The brackets keep grep from finding itself.
    work() { grep -lsxz '9876[5]' /proc/[0-9]*/cmdline || true; }
    # Waits until the command succeeds.
    await() { n=0; until "$@"; do n=$((n + 1)); [ $n -lt 200 ]; sleep 0.1; done; }
    is_healthy() { holdfast status >/run/status; }
    works() { [ -n "$(work)" ]; }
    resolves() { getent hosts work.shop.internal | grep '^10.0.0.1 '; }
    not() { if "$@"; then false; fi; }
"#;

/// What an administrator does, and what must hold after it.
const STEPS: &[(&str, &str)] = &[
    (
        "the first installation starts nothing",
        "dpkg --install /opt/holdfast_1_*.deb >/run/said
         grep 'holdfast ca init' /run/said
         grep 'server=/CLUSTER.internal/' /run/said
         [ \"$(systemctl is-enabled holdfast)\" = disabled ]
         [ \"$(systemctl is-active holdfast)\" = inactive ]
         grep ^holdfast: /etc/group
         [ -s /usr/share/doc/holdfast/SYSTEMD.md ]",
    ),
    (
        "links in the documentation lead to files of the package",
        "cd /usr/share/doc/holdfast
         grep -ro '][(][^)#:][^)#:]*[)#]' --include='*.md' . >/run/links
         [ -s /run/links ]
         while IFS=: read -r page link; do
           link=${link#??}
           ls \"$(dirname \"$page\")/${link%?}\"
         done </run/links",
    ),
    (
        "the host founds a cluster, which runs a service, and a unit that has run before",
        // With the longer leases of this profile, the only voter has more time to restart.
        "echo 'profile = \"wan\"' >>/etc/holdfast/agent.toml
         systemctl enable --now holdfast
         await sh -c 'holdfast status 2>&1 | grep \"belongs to no cluster yet\"'
         holdfast ca init --cluster shop
         await is_healthy
         printf '[Service]\\nExecStart=sleep 1000\\n' >/etc/systemd/system/cache.service
         systemctl daemon-reload
         systemctl start cache
         unit=$(systemctl show --value --property MainPID cache)
         cat >/run/work.toml <<END
         [workload.work.exec]
         command = [\"/bin/sleep\", \"98765\"]
         [workload.cache.systemd]
         unit = \"cache.service\"
END
         holdfast workload apply /run/work.toml
         await works
         await test -s /run/holdfast/units/cache.service.json
         sleep 6
         [ \"$(systemctl show --value --property MainPID cache)\" = \"$unit\" ]",
    ),
    (
        "systemd-resolved asks the agent for the cluster's names only, also if it comes later or restarts",
        "holdfast doctor | grep -F 'server=/shop.internal/127.0.0.1#7453'
         mkdir /etc/systemd/resolved.conf.d
         printf '[Resolve]\\nDNS=127.0.0.9\\n' >/etc/systemd/resolved.conf.d/own.conf
         dpkg --force-depends --install /opt/systemd-resolved_*.deb
         await resolves
         holdfast doctor | grep 'This host resolves the names in shop.internal'
         resolvectl dns | grep '^Global: 127.0.0.9'
         resolvectl default-route holdfast-dns | grep ': no$'
         systemctl restart systemd-resolved
         resolves
         networkctl delete holdfast-dns
         await resolves",
    ),
    (
        "an upgrade is refused while a process from before 0.4 runs, and changes nothing",
        "before=$(agent) work=$(work)
         cp /opt/old /usr/bin/holdfast.dpkg-tmp
         /usr/bin/holdfast.dpkg-tmp keeper /var/lib/holdfast/guards >/dev/null 2>&1 &
         await test /proc/$!/exe -ef /usr/bin/holdfast.dpkg-tmp
         rm /usr/bin/holdfast.dpkg-tmp
         not dpkg --install /opt/holdfast_2_*.deb 2>/run/said
         grep \"keeper (pid $!, version 0.3.0)\" /run/said
         [ \"$(dpkg-query --show --showformat '${Version} ${Status}' holdfast)\" = '1 install ok installed' ]
         [ \"$(agent)\" = \"$before\" ]
         [ \"$(work)\" = \"$work\" ]
         kill $!
         not wait $!",
    ),
    (
        "an upgrade restarts the agent and no workload, and fails no lookup",
        "before=$(agent) work=$(work) unit=$(systemctl show --value --property MainPID cache)
         (until [ -e /run/upgraded ]; do resolves || touch /run/missed; sleep 0.02; done) >/dev/null 2>&1 &
         dpkg --install /opt/holdfast_2_*.deb
         touch /run/upgraded
         wait
         [ ! -e /run/missed ]
         [ \"$(agent)\" != \"$before\" ]
         await is_healthy
         [ \"$(work)\" = \"$work\" ]
         [ \"$(systemctl show --value --property MainPID cache)\" = \"$unit\" ]
         grep wan /etc/holdfast/agent.toml",
    ),
    (
        "an upgrade keeps the address of a host that has got a second one, and warns the only voter",
        "ip=10.0.0.1:7400 before=$(agent)
         [ \"$(holdfast agent --check)\" = \"The agent can start: node $(hostname) of cluster shop, at $ip.\" ]
         printf '[Match]\\nName=lan\\n[Network]\\nAddress=10.0.0.1/24\\nAddress=10.0.0.100/24\\n' \\
           >/etc/systemd/network/lan.network
         systemctl start systemd-networkd
         await sh -c 'hostname -I | grep 10.0.0.100'
         dpkg --install /opt/holdfast_2_*.deb 2>/run/said
         grep 'this agent is the only voter' /run/said
         [ \"$(agent)\" != \"$before\" ]
         holdfast --json node list | grep -F \"$ip\"",
    ),
    (
        "an upgrade fails, and leaves an agent running that couldn't start again",
        "before=$(agent)
         echo 'zoen = \"a\"' >>/etc/holdfast/agent.toml
         not dpkg --install /opt/holdfast_2_*.deb 2>/run/said
         grep \"couldn't start: .*zoen\" /run/said
         [ \"$(agent)\" = \"$before\" ]
         holdfast --addr unix:/run/holdfast/7400.sock doctor | grep 'failed .*next start: .*zoen'
         sed -i /zoen/d /etc/holdfast/agent.toml
         dpkg --configure holdfast
         [ \"$(agent)\" != \"$before\" ]",
    ),
    (
        "an upgrade fails if the agent doesn't come back, until it does",
        "mkdir /etc/systemd/system/holdfast.service.d
         printf '[Service]\\nEnvironment=HOLDFAST_ROLE=king\\n' >/etc/systemd/system/holdfast.service.d/role.conf
         not dpkg --install /opt/holdfast_2_*.deb 2>/run/said
         grep \"the agent isn't back\" /run/said
         grep 'HOLDFAST_ROLE: .king' /run/said
         not dpkg --configure holdfast
         rm -r /etc/systemd/system/holdfast.service.d
         dpkg --configure holdfast
         await is_healthy
         await works",
    ),
    (
        "an upgrade leaves a stopped agent alone",
        "systemctl stop holdfast
         dpkg --install /opt/holdfast_2_*.deb
         [ \"$(systemctl is-active holdfast)\" = inactive ]
         systemctl start holdfast
         await is_healthy
         await works",
    ),
    (
        "a removal ends the workloads, and keeps units from starting",
        "dpkg --remove holdfast
         not works
         [ \"$(systemctl is-active cache)\" != active ]
         systemctl start cache || true
         [ \"$(systemctl is-active cache)\" != active ]
         [ -s /var/lib/holdfast/node.json ]",
    ),
    (
        "after a new installation the host goes on",
        "dpkg --install /opt/holdfast_2_*.deb
         await works",
    ),
    (
        "a purge removes what belongs to Holdfast, and nothing else",
        "echo key >/etc/holdfast/own
         dpkg --purge holdfast
         [ \"$(ls /etc/holdfast)\" = own ]
         not ls -d /var/lib/holdfast /run/holdfast* /etc/systemd/system/cache.service.d
         [ -z \"$(find /etc/systemd -name 'holdfast*')\" ]
         not grep ^holdfast: /etc/group
         not resolvectl dns holdfast-dns
         systemctl start cache
         systemctl is-active cache",
    ),
];

pub fn missing() -> Option<String> {
    let programs = [("dpkg-deb", "dpkg"), ("apt-get", "apt"), ("ip", "iproute2")];
    machine::missing().or_else(|| installed::missing(&programs))
}

pub fn installs_upgrades_and_purges() -> Result<(), Failed> {
    let mut machine = Machine::prepare(Kind::Whole)?;
    let program = lab::binary()?;
    for version in ["1", "2"] {
        build(&program, version, &machine.opt())?;
    }
    let mut compile = Command::new("cc");
    if !compile
        .args(["-DVERSION=\"0.3.0\"", STAND_IN, "-o"])
        .arg(machine.opt().join("old"))
        .status()?
        .success()
    {
        return Err("the stand-in for an older release isn't built".into());
    }
    let download =
        Command::new("apt-get").args(["download", "systemd-resolved"]).current_dir(machine.opt()).output()?;
    if !download.status.success() {
        let error = String::from_utf8_lossy(&download.stderr);
        return Err(format!("can't download the package systemd-resolved: {error}").into());
    }
    machine.boot();
    for (step, script) in STEPS {
        let done = machine.run(&["sh", "-exc", &format!("{FUNCTIONS}{script}")]);
        if !done.status.success() {
            let text = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
            return Err(format!("{step}: {}\n{text}", done.status).into());
        }
    }
    Ok(())
}

pub fn build(program: &Path, version: &str, directory: &Path) -> Result<(), Failed> {
    let mut build = Command::new(BUILD);
    build.args(["--version", version]).args([program, directory]);
    // Quick: the packages are installed once.
    let done = build.env("DPKG_DEB_COMPRESSOR_TYPE", "none").output()?;
    if done.status.success() {
        return Ok(());
    }
    Err(format!("the package isn't built: {}", String::from_utf8_lossy(&done.stderr)).into())
}

pub fn follows_its_source() -> Result<(), Failed> {
    let done = Command::new(ORIGIN_CHECKS).output()?;
    if done.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&done.stderr).into()) }
}
