//! Hosts get other addresses while their agents run, and over a power cut. Their only seed is one name for all of them,
//! and they choose their addresses themselves.

use crate::lab::{
    Lab, LabError,
    command::tool,
    network::HUB_ADDRESS,
    report::{Report, Run},
    scenario::{SETTLES, check_at_most_once, cluster::access, in_empty_lab, of_founders, start_stampers},
    state::Status,
    wait::wait_until,
};
use std::{
    fmt::Write as _,
    path::PathBuf,
    time::{Duration, Instant},
};

const SEED: &str = "all.lab.example";
/// The hosts with both versions of IP. One more has only IPv6, and the last one is a copy.
const HOSTS: usize = 3;
const COPY: usize = HOSTS + 1;
const BACK_WITHIN: Duration = Duration::from_secs(10);

pub fn run(report: &mut Report, _count: usize) -> Result<(), LabError> {
    in_empty_lab(of_founders(HOSTS + 2, 1), |lab| {
        let name_files = configure(lab)?;
        let token = access::found_configured(lab, HOSTS)?;
        let workloads = start_stampers(lab, HOSTS)?;
        report.add(start_copy(lab)?);

        let before = until_healthy(lab, HOSTS)?.processes();
        for (title, hosts, network) in [("one host", &[1][..], 1), ("all hosts", &[0, 1, 2], 2)] {
            let mut run = Run::new(format!("DHCP gives another address to {title}"));
            for host in hosts {
                lab.net().ip(*host, "-4 addr flush dev eth0")?;
            }
            let after = assign(lab, &mut run, hosts, network, &name_files, Duration::ZERO)?;
            run.check(after.processes() == before, || format!("processes have ended: {}", after.brief()));
            report.add(run);
        }

        let mut run = Run::new("after a power cut, Docker's bridge is there before DHCP answers");
        for host in 0..HOSTS {
            lab.power_off(host)?;
        }
        for host in 0..HOSTS {
            let bridge = ["link add docker0 up type bridge", "addr add 172.17.0.1/16 dev docker0"];
            for command in
                ["-4 addr flush dev eth0", "-6 addr flush dev eth0 scope global"].iter().chain(&bridge)
            {
                lab.net().ip(host, command)?;
            }
            lab.power_on(host)?;
        }
        std::thread::sleep(Duration::from_secs(2));
        assign(lab, &mut run, &[0, 1, 2], 3, &name_files, Duration::from_millis(1_500))?;
        check_at_most_once(lab, &mut run, &workloads)?;
        report.add(run);

        report.add(join_by_ipv6(lab, &token, &name_files)?);
        Ok(())
    })
}

/// Returns the files that the hosts see as `/etc/hosts`.
fn configure(lab: &mut Lab) -> Result<Vec<PathBuf>, LabError> {
    let mut files = Vec::new();
    for (at, host) in lab.hosts.iter_mut().enumerate() {
        files.push(host.replace_file("/etc/hosts", "")?);
        host.replace_file("/etc/host.conf", "multi on\n")?;
        // The first host has no seeds, so the others must find it. They have tokens, so `expect` must not count.
        let join =
            if at == 0 { String::new() } else { format!("[join]\nseeds = [\"{SEED}\"]\nexpect = 1\n") };
        let (name, data) = (&host.name, host.directory.join("data"));
        let text = format!("name = \"{name}\"\ncluster = \"lab\"\ndata_dir = {data:?}\n{join}");
        std::fs::write(host.config(), text).map_err(LabError::io("write an agent's file"))?;
    }
    publish(&files, &ipv4_addresses(lab))?;
    Ok(files)
}

fn until_healthy(lab: &Lab, hosts: usize) -> Result<Status, LabError> {
    let is_well = |status: &Status| status.health == "healthy" && status.in_state("alive") == hosts;
    lab.until(0, "a healthy cluster", SETTLES, is_well)
}

fn ipv4_addresses(lab: &Lab) -> Vec<String> {
    lab.hosts[..HOSTS].iter().map(|host| host.address.trim_end_matches(":7400").to_owned()).collect()
}

/// Makes the seed's name stand for these addresses.
fn publish(files: &[PathBuf], addresses: &[String]) -> Result<(), LabError> {
    let text = addresses.iter().fold(String::new(), |mut text, address| {
        let _infallible = writeln!(text, "{address} {SEED}");
        text
    });
    files.iter().try_for_each(|file| std::fs::write(file, &text)).map_err(LabError::io("write /etc/hosts"))
}

/// Gives the hosts addresses in `10.77.NETWORK.0`, and waits until the cluster knows them.
fn assign(
    lab: &mut Lab,
    run: &mut Run,
    hosts: &[usize],
    network: u8,
    name_files: &[PathBuf],
    first_is_late_by: Duration,
) -> Result<Status, LabError> {
    for host in hosts {
        lab.hosts[*host].address = format!("10.77.{network}.{}:7400", host + 1);
    }
    publish(name_files, &ipv4_addresses(lab))?;
    for host in hosts.iter().rev() {
        if *host == 0 {
            // Meanwhile the others find each other, elect a leader, and may rightly declare this host dead.
            std::thread::sleep(first_is_late_by);
        }
        let address = format!("10.77.{network}.{}", host + 1);
        lab.net().ip(*host, &format!("addr add {address}/16 dev eth0"))?;
        lab.net().ip(*host, &format!("route replace default via {HUB_ADDRESS}"))?;
    }
    let began = Instant::now();
    let is_listed = |status: &Status| {
        lab.hosts[..HOSTS]
            .iter()
            .all(|host| status.node(&host.name).is_some_and(|node| node.address == host.address))
    };
    lab.until(0, "the new addresses", SETTLES, |status| status.consistent && is_listed(status))?;
    let took = began.elapsed();
    run.took("one cluster", Some(took));
    run.check_time_limit(took < BACK_WITHIN, || format!("it took {took:?}"));
    until_healthy(lab, HOSTS)
}

fn start_copy(lab: &mut Lab) -> Result<Run, LabError> {
    let mut run = Run::new("an image of a member starts before DHCP answers");
    let before = until_healthy(lab, HOSTS)?.processes();
    let [from, to] = [2, COPY].map(|host| lab.hosts[host].directory.join("data").display().to_string());
    // A file may be replaced while it is copied. The process ids in `guards` mean nothing on another machine.
    tool(&["sh", "-c", "cp -a \"$0\" \"$1\"; rm -r \"$1/guards\"", &from, &to], None)?;
    let (name, copy) = (lab.hosts[2].name.clone(), &mut lab.hosts[COPY]);
    copy.set_variable("HOLDFAST_NAME", &name);
    copy.replace_file("/proc/sys/kernel/random/boot_id", "00000000-0000-4000-8000-000000000048\n")?;
    lab.net().ip(COPY, "-4 addr flush dev eth0")?;
    lab.start(COPY)?;
    let log = lab.hosts[COPY].log();
    let until_said = |words: &str| {
        wait_until(words, SETTLES, || {
            let said = std::fs::read_to_string(&log).unwrap_or_default();
            if said.contains(words) { Ok(()) } else { Err(said) }
        })
    };
    until_said("the agent runs")?;
    lab.net().ip(COPY, "addr add 10.77.9.9/16 dev eth0")?;
    // Its last words. Lines for debugging have a part of them.
    until_said("\nholdfast: another agent runs as node")?;
    lab.power_off(COPY)?;
    let after = until_healthy(lab, HOSTS)?;
    run.check(after.processes() == before, || format!("processes have ended: {}", after.brief()));
    Ok(run)
}

fn join_by_ipv6(lab: &mut Lab, token: &str, name_files: &[PathBuf]) -> Result<Run, LabError> {
    let mut run = Run::new("a host with only IPv6 joins hosts that announce IPv4");
    let addresses: Vec<String> = (0..=HOSTS).map(|host| format!("fd00:77::{}", host + 1)).collect();
    lab.net().ip(HOSTS, "-4 addr flush dev eth0")?;
    for (host, address) in addresses.iter().enumerate() {
        lab.net().ip(host, &format!("addr add {address}/64 dev eth0 nodad"))?;
    }
    publish(name_files, &addresses)?;
    lab.hosts[HOSTS].set_variable("HOLDFAST_JOIN_TOKEN", token);
    let began = Instant::now();
    lab.start(HOSTS)?;
    until_healthy(lab, HOSTS + 1)?;
    run.took("a member", Some(began.elapsed()));
    // A singleton needs the ledger, and a lease from the voters.
    let (name, file) = (&lab.hosts[HOSTS].name, "six.toml");
    let workload = format!(
        "[workload.six]\nexec.command = [\"/bin/sleep\", \"600\"]\nplacement.require = \"name == '{name}'\"\n"
    );
    lab.apply(0, file, &workload)?;
    lab.until(0, "a singleton on that host", SETTLES, |status| status.running("six").is_some())?;
    Ok(run)
}
