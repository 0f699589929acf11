//! Replicas and a singleton have an address of each version of IP. Clients ask all four, and note which host answers.

use crate::lab::{
    Lab, LabError,
    command::{move_thread, tool},
    idle_clients::IdleClients,
    process,
    report::{Report, Run},
    scenario::{SETTLES, in_lab, of},
    wait::wait_until,
};
use std::{
    io::Read as _,
    net::{SocketAddr, TcpStream},
    path::Path,
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

const HOSTS: usize = 3;
const WEB: [&str; 2] = ["10.77.9.100:8080", "[fd00:77::100]:8080"];
const DB: [&str; 2] = ["10.77.9.101:5432", "[fd00:77::101]:5432"];
/// The same servers keep connections to these ports open, and never answer.
const IDLE_WEB: [&str; 2] = ["10.77.9.100:8081", "[fd00:77::100]:8081"];
const IDLE_DB: [&str; 2] = ["10.77.9.101:5433", "[fd00:77::101]:5433"];
/// The voters have learned of a connection by then.
const SHARED_WITHIN: Duration = Duration::from_millis(1_500);
/// Answers with the name of its node. The singleton listens on its address, so that must be there at its start.
const SERVER: &str = r#"
import os, socket, sys
if len(sys.argv) > 2: socket.socket().bind((sys.argv[2], 0))
server = socket.create_server(("", int(sys.argv[1])), family=socket.AF_INET6, dualstack_ipv6=True)
idle = socket.create_server(("", int(sys.argv[1]) + 1), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    with server.accept()[0] as client: client.send(os.environ["HOLDFAST_NODE"].encode())
"#;
const ASK_EVERY: Duration = Duration::from_millis(20);
const ANSWERS_WITHIN: Duration = Duration::from_millis(150);
/// The longest gaps that are right, with room for a busy machine.
const HANDOVER: Duration = Duration::from_millis(700);
const TAKEOVER: Duration = Duration::from_millis(1_500);
const OVERLAP: Duration = Duration::from_millis(300);

type Answers = Mutex<Vec<(Instant, String)>>;

/// Asks one address until it is dropped.
struct Client(Arc<Answers>);

impl Client {
    fn start(hub: &Path, address: &str) -> Self {
        let (answers, hub) = (Arc::new(Answers::default()), hub.to_owned());
        let (noted, address) = (Arc::downgrade(&answers), address.parse().expect("an address"));
        std::thread::spawn(move || move_thread(&hub).map(|()| ask_on(address, &noted)));
        Self(answers)
    }

    fn since(&self, since: Instant) -> Vec<(Instant, String)> {
        self.0.lock().expect("no client panics").iter().filter(|(at, _)| *at >= since).cloned().collect()
    }

    fn longest_gap(&self, since: Instant) -> Duration {
        let times = self.since(since).into_iter().map(|(at, _)| at);
        let times: Vec<Instant> = [since].into_iter().chain(times).chain([Instant::now()]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// For how long `old` has answered after another host did.
    fn overlap(&self, since: Instant, old: &str) -> Duration {
        let answers = self.since(since);
        let (first_new, last_old) =
            (answers.iter().find(|one| one.1 != old), answers.iter().rfind(|one| one.1 == old));
        first_new.zip(last_old).map(|(new, old)| old.0.saturating_duration_since(new.0)).unwrap_or_default()
    }
}

fn ask_on(address: SocketAddr, answers: &Weak<Answers>) {
    let ask = || {
        let (mut stream, mut name) = (TcpStream::connect_timeout(&address, ANSWERS_WITHIN)?, String::new());
        stream.set_read_timeout(Some(ANSWERS_WITHIN))?;
        stream.read_to_string(&mut name).map(|_| name)
    };
    while let Some(answers) = answers.upgrade() {
        let answer = ask().ok().filter(|name| !name.is_empty()).map(|name| (Instant::now(), name));
        answers.lock().expect("no client panics").extend(answer);
        std::thread::sleep(ASK_EVERY);
    }
}

/// Waits until the same host answers both clients, and isn't `other_than`.
fn host_of(lab: &Lab, clients: &[Client; 2], other_than: Option<usize>) -> Result<usize, LabError> {
    let began = Instant::now();
    wait_until("one host to answer at both addresses", SETTLES, || {
        let last = clients
            .each_ref()
            .map(|client| client.since(began).pop().and_then(|(_, name)| lab.number(&name).ok()));
        last[0].filter(|_| last[0] == last[1] && last[0] != other_than).ok_or_else(|| format!("{last:?}"))
    })
}

fn check_gap(run: &mut Run, clients: &[Client], since: Instant, most: Duration) {
    let gap = clients.iter().map(|client| client.longest_gap(since)).max().unwrap_or_default();
    run.took("longest gap", Some(gap));
    run.check_time_limit(gap <= most, || format!("no host answered for {gap:?}"));
}

fn check_overlap(run: &mut Run, clients: &[Client], since: Instant, old: &str) {
    let overlap = clients.iter().map(|client| client.overlap(since, old)).max().unwrap_or_default();
    run.took("overlap", Some(overlap));
    run.check(overlap <= OVERLAP, || format!("two hosts answered for {overlap:?}"));
}

fn processes(lab: &mut Lab, host: usize, command: &str) -> Vec<i32> {
    process::running(&lab.net().namespace(host), command)
}

fn until_replaced(lab: &mut Lab, host: usize, old: &[i32]) -> Result<(), LabError> {
    wait_until("a new address holder", SETTLES, || match processes(lab, host, "address-holder") {
        new if new.len() == 1 && new != old => Ok(()),
        all => Err(format!("{all:?}")),
    })
}

fn has_address(lab: &mut Lab, host: usize, address: &str) -> Result<bool, LabError> {
    let namespace = format!("--net={}", lab.net().namespace(host).display());
    Ok(tool(&["nsenter", &namespace, "ip", "address"], None)?.contains(address))
}

/// From outside the cluster, and from these hosts.
fn idle_clients(
    lab: &mut Lab,
    hosts: impl Iterator<Item = usize>,
    addresses: &[&str],
) -> Result<IdleClients, LabError> {
    let network = lab.net();
    let namespaces: Vec<_> = hosts.map(|host| network.namespace(host)).chain([network.hub()]).collect();
    IdleClients::connect(&namespaces, addresses)
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_lab(of(HOSTS), |lab| {
            let hub = lab.net().hub();
            let namespace = format!("--net={}", hub.display());
            tool(
                &["nsenter", &namespace, "ip", "address", "add", "fd00:77::fe/64", "dev", "br0", "nodad"],
                None,
            )?;
            for host in 0..HOSTS {
                lab.net().ip(host, &format!("address add fd00:77::{}/64 dev eth0 nodad", host + 1))?;
            }
            let server = lab.write("server.py", SERVER)?;
            let workloads = format!(
                "[workload.web]\nkind = \"daemon\"\naddress = [\"10.77.9.100\", \"fd00:77::100\"]\n\
                 exec.command = [\"/usr/bin/python3\", {server:?}, \"8080\"]\n\
                 check = [{{ tcp = \"127.0.0.1:8080\", interval = \"1s\" }}]\n\
                 [workload.db]\naddress = [\"10.77.9.101\", \"fd00:77::101\"]\n\
                 exec.command = [\"/usr/bin/python3\", {server:?}, \"5432\", \"10.77.9.101\"]\n"
            );
            lab.apply(0, "found.toml", &workloads)?;
            let [web, db] = [WEB, DB].map(|both| both.map(|address| Client::start(&hub, address)));
            host_of(lab, &db, None)?;
            report.add(without_agent(lab, &web)?);
            report.add(hanging_holder(lab, &db)?);
            report.add(drain(lab, &web)?);
            report.add(freeze(lab, &db)?);
            if !report.ask.short {
                for commands in [&["agent"][..], &["guard"], &["agent", "keeper", "guard"]] {
                    report.add(kill_beside_singleton(lab, &db, commands)?);
                }
                report.add(cut_singleton(lab, &db)?);
            }
            report.add(cut(lab, &web)?);
            report.add(two_off(lab, &web)?);
            Ok(())
        })?;
    }
    Ok(())
}

fn without_agent(lab: &mut Lab, web: &[Client; 2]) -> Result<Run, LabError> {
    let mut run =
        Run::new("the owner's agent is killed, a program deletes the address, and the next agent takes over");
    lab.until_healthy(SETTLES)?;
    let (owner, began) = (host_of(lab, web, None)?, Instant::now());
    let old = processes(lab, owner, "address-holder");
    lab.hosts[owner].kill();
    lab.net().ip(owner, "address del 10.77.9.100/32 dev eth0")?;
    // Longer than the lifetime of the address.
    std::thread::sleep(Duration::from_secs(4));
    lab.start(owner)?;
    until_replaced(lab, owner, &old)?;
    check_gap(&mut run, web, began, HANDOVER);
    let others =
        web.iter().flat_map(|client| client.since(began)).any(|(_, name)| name != lab.hosts[owner].name);
    run.check(!others, || "the address has moved".to_owned());
    Ok(run)
}

fn hanging_holder(lab: &mut Lab, db: &[Client; 2]) -> Result<Run, LabError> {
    let mut run = Run::new("only the singleton's address holder is frozen");
    let (host, began) = (host_of(lab, db, None)?, Instant::now());
    let old = processes(lab, host, "address-holder");
    old.iter().for_each(|pid| process::signal(*pid, libc::SIGSTOP));
    until_replaced(lab, host, &old)?;
    let now = host_of(lab, db, None)?;
    run.took("back", Some(began.elapsed()));
    run.check(now == host, || "the singleton has moved".to_owned());
    Ok(run)
}

fn drain(lab: &mut Lab, web: &[Client; 2]) -> Result<Run, LabError> {
    let mut run = Run::new("the owner is drained");
    lab.until_healthy(SETTLES)?;
    let (owner, began) = (host_of(lab, web, None)?, Instant::now());
    let name = lab.hosts[owner].name.clone();
    let direct = Client::start(&lab.net().hub(), &lab.hosts[owner].address.replace(":7400", ":8080"));
    let idle = idle_clients(lab, 0..HOSTS, &IDLE_WEB)?;
    lab.ask(owner, &["node", "drain", &name])?;
    host_of(lab, web, Some(owner))?;
    check_gap(&mut run, web, began, HANDOVER);
    let last_answer =
        |answers: Vec<(Instant, String)>| answers.into_iter().rfind(|one| one.1 == name).map(|one| one.0);
    let left_at = last_answer(web[0].since(began)).unwrap_or(began);
    let served_on = last_answer(direct.since(began)).map(|at| at.saturating_duration_since(left_at));
    run.took("served on", served_on);
    run.check(served_on > Some(Duration::from_secs(2)), || format!("it served on for {served_on:?}"));
    idle.check_ended(&mut run, began);
    lab.ask(owner, &["node", "undrain", &name])?;
    Ok(run)
}

fn freeze(lab: &mut Lab, db: &[Client; 2]) -> Result<Run, LabError> {
    let mut run = Run::new("all processes of the singleton's host are frozen, and its kernel runs on");
    lab.until_healthy(SETTLES)?;
    let old = host_of(lab, db, None)?;
    let idle = idle_clients(lab, (0..HOSTS).filter(|host| *host != old), &IDLE_DB)?;
    std::thread::sleep(SHARED_WITHIN);
    let began = Instant::now();
    let frozen = process::in_namespace(&lab.net().namespace(old));
    frozen.iter().for_each(|pid| process::signal(*pid, libc::SIGSTOP));
    host_of(lab, db, Some(old))?;
    run.took("elsewhere", Some(began.elapsed()));
    wait_until("the kernel to remove the addresses", Duration::from_secs(3), || {
        let left =
            ["10.77.9.101", "fd00:77::101"].map(|address| has_address(lab, old, address).unwrap_or(true));
        if left == [false; 2] { Ok(()) } else { Err(format!("{left:?}")) }
    })?;
    idle.check_ended(&mut run, began);
    frozen.iter().for_each(|pid| process::signal(*pid, libc::SIGCONT));
    let thawed = Instant::now();
    lab.until_healthy(SETTLES)?;
    check_gap(&mut run, db, thawed, HANDOVER);
    check_overlap(&mut run, db, began, &lab.hosts[old].name);
    Ok(run)
}

/// `commands`: those of the processes of Holdfast that are killed.
fn kill_beside_singleton(lab: &mut Lab, db: &[Client; 2], commands: &[&str]) -> Result<Run, LabError> {
    let mut run = Run::new(format!("on the singleton's host, these are killed: {}", commands.join(", ")));
    lab.until_healthy(SETTLES)?;
    let (old, began) = (host_of(lab, db, None)?, Instant::now());
    let killed: Vec<i32> = commands.iter().flat_map(|command| processes(lab, old, command)).collect();
    run.check(!killed.is_empty(), || "none was found".to_owned());
    killed.iter().for_each(|pid| process::signal(*pid, libc::SIGKILL));
    // Longer than a lease and a takeover.
    std::thread::sleep(Duration::from_secs(8));
    if commands.contains(&"agent") {
        lab.hosts[old].kill();
        lab.start(old)?;
    }
    lab.until_healthy(SETTLES)?;
    host_of(lab, db, None)?;
    check_overlap(&mut run, db, began, &lab.hosts[old].name);
    Ok(run)
}

fn cut_singleton(lab: &mut Lab, db: &[Client; 2]) -> Result<Run, LabError> {
    let mut run = Run::new("the cable of the singleton's host is out until another host answers");
    lab.until_healthy(SETTLES)?;
    let (old, began) = (host_of(lab, db, None)?, Instant::now());
    lab.net().plug(old, false)?;
    host_of(lab, db, Some(old))?;
    lab.net().plug(old, true)?;
    lab.until_healthy(SETTLES)?;
    check_overlap(&mut run, db, began, &lab.hosts[old].name);
    Ok(run)
}

fn cut(lab: &mut Lab, web: &[Client; 2]) -> Result<Run, LabError> {
    let mut run = Run::new("the owner's cable is out until it is declared dead");
    let (old, began) = (host_of(lab, web, None)?, Instant::now());
    let name = lab.hosts[old].name.clone();
    lab.net().plug(old, false)?;
    let new = host_of(lab, web, Some(old))?;
    lab.until(new, "its death", SETTLES, |status| {
        status.node(&name).is_some_and(|node| node.state == "dead")
    })?;
    lab.net().plug(old, true)?;
    lab.until_healthy(SETTLES)?;
    check_gap(&mut run, web, began, TAKEOVER);
    let (is_back, now) = (has_address(lab, old, "10.77.9.100")?, host_of(lab, web, None)?);
    run.check(!is_back && now == new, || "the address has moved again".to_owned());
    let shown = lab.ask(old, &["events"])?;
    let moved = format!("the address 10.77.9.100 of web is on {}", lab.hosts[new].name);
    run.check(shown.contains(&moved), || format!("no event says that {moved}: {shown}"));
    Ok(run)
}

fn two_off(lab: &mut Lab, web: &[Client; 2]) -> Result<Run, LabError> {
    let mut run = Run::new("the owner and another host lose power");
    let idle = IdleClients::connect(&[lab.net().hub()], &IDLE_WEB)?;
    std::thread::sleep(SHARED_WITHIN);
    let (owner, began) = (host_of(lab, web, None)?, Instant::now());
    lab.power_off((owner + 1) % HOSTS)?;
    lab.power_off(owner)?;
    let last = host_of(lab, web, Some(owner))?;
    // The last host finds out meanwhile that it has no leader.
    std::thread::sleep(Duration::from_secs(4));
    check_gap(&mut run, web, began, TAKEOVER);
    idle.check_ended(&mut run, began);
    run.check(last == (owner + 2) % HOSTS, || format!("host {last} answers"));
    Ok(run)
}
