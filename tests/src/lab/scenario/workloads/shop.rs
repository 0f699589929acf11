//! The shop of deploy/examples: nginx, an application, and PostgreSQL with standbys and backups. The host of the primary is
//! lost, and no order is. The jobs of deploy/examples/batch.toml run as well.

use crate::lab::{
    Lab, LabError, command, database, load,
    report::{Report, Run},
    scenario::{ending::restart_agents, in_empty_lab, of},
    wait::wait_until,
};
use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

const HOSTS: usize = 4;
const SHOP: &str = "10.77.9.100";
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples");
const FILES: [&str; 3] = ["shop.toml", "nginx.conf", "app.py"];
/// For creating a database, on a busy machine.
const SERVES_WITHIN: Duration = Duration::from_secs(90);
const ORDERS: usize = 20;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_empty_lab(of(HOSTS).without_tls(), |lab| {
            lab.install_postgresql()?;
            // Agents decrypt secrets only into memory, and the lab has given PostgreSQL a directory on disk there.
            lab.hosts.iter_mut().for_each(|host| host.add_tmpfs("/dev/shm"));
            install(lab)?;
            lab.found()?;
            lab.ask(0, &["secret", "set", "db", "--generate"])?;
            lab.ask(0, &["secret", "set", "backup-password", "--generate"])?;
            let file = lab.directory().join("shop/shop.toml");
            lab.ask(0, &["workload", "apply", &file.to_string_lossy()])?;
            report.add(lose_the_database(lab)?);
            report.add(jobs(lab)?);
            report.add(restart(lab)?);
            Ok(())
        })?;
    }
    Ok(())
}

/// Copies the example, with the lab's paths and addresses.
fn install(lab: &Lab) -> Result<(), LabError> {
    let at = |name: &str| lab.directory().join(name);
    let path = |name: &str| at(name).display().to_string();
    let changes = [
        ("10.0.0.100", SHOP.to_owned()),
        ("10.0.0.101", "10.77.9.101".to_owned()),
        (".shop.internal", ".lab.internal".to_owned()),
        ("/srv/shop", path("disk/shop")),
        ("/mnt/backup", path("backup")),
        ("/run/shop-web.pid", path("web.pid")),
        ("version = 15", format!("version = {}\npath = {:?}", database::installation()?.1, path("disk/db"))),
    ];
    let copy = || {
        fs::create_dir(at("shop"))?;
        fs::create_dir(at("backup"))?;
        for name in FILES {
            let text = fs::read_to_string(Path::new(EXAMPLES).join("shop").join(name))?;
            let text = changes.iter().fold(text, |text, (from, to)| text.replace(from, to));
            let copy = at("shop").join(name);
            fs::write(&copy, text)?;
            fs::set_permissions(&copy, fs::Permissions::from_mode(0o755))?;
        }
        Ok(())
    };
    copy().map_err(LabError::io("install the shop"))
}

/// Asks the shop at its address, as a customer.
fn ask(lab: &Lab, request: impl Fn(SocketAddr) -> Result<String, String> + Sync) -> Result<String, String> {
    let hub = lab.network.as_ref().expect("the scenario uses namespaces").hub();
    let attempt = || {
        command::move_thread(&hub).map_err(|error| error.to_string())?;
        request(format!("{SHOP}:8080").parse().expect("an address"))
    };
    std::thread::scope(|scope| scope.spawn(attempt).join().expect("a request doesn't panic"))
}

fn orders(lab: &Lab) -> Result<Vec<String>, String> {
    Ok(ask(lab, |shop| load::get(shop, "/orders"))?.lines().map(str::to_owned).collect())
}

fn order(lab: &Lab, item: &str) -> Result<(), String> {
    ask(lab, |shop| load::post(shop, "/orders", item)).map(drop)
}

fn lose_the_database(lab: &mut Lab) -> Result<Run, LabError> {
    let mut run = Run::new("the host of the database is lost");
    let began = Instant::now();
    wait_until("the shop to open", SERVES_WITHIN, || orders(lab))?;
    run.took("opened", Some(began.elapsed()));
    // An order without an answer may have been taken, so none is sent while the database is still being copied.
    lab.until_whole()?;
    order(lab, "a lamp; DROP TABLE orders").map_err(LabError::Failed)?;
    for number in 1..ORDERS {
        order(lab, &format!("lamp {number}")).map_err(LabError::Failed)?;
    }
    let saving = Instant::now();
    lab.ask(0, &["backup", "now", "db"])?;
    run.took("saved", Some(saving.elapsed()));
    order(lab, "after the snapshot").map_err(LabError::Failed)?;
    let taken = orders(lab).map_err(LabError::Failed)?;
    run.check(taken.len() == ORDERS + 1, || format!("there are {} orders: {taken:?}", taken.len()));

    let (primary, lost) = (lab.until_whole()?.primary, Instant::now());
    lab.power_off(primary)?;
    let found = wait_until("the shop to list its orders", SERVES_WITHIN, || orders(lab))?;
    run.took("serves", Some(lost.elapsed()));
    run.check(found == taken, || format!("the shop had {taken:?}, and now has {found:?}"));
    wait_until("another order", SERVES_WITHIN, || order(lab, "a new lamp"))?;
    Ok(run)
}

/// The example of jobs, of which one runs at once.
fn jobs(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("jobs");
    let file: PathBuf = Path::new(EXAMPLES).join("batch.toml");
    let asked =
        (0..HOSTS).find(|host| lab.ask(*host, &["workload", "apply", &file.to_string_lossy()]).is_ok());
    let asked = asked.ok_or_else(|| LabError::Failed("no agent applies the jobs".to_owned()))?;
    let began = Instant::now();
    wait_until("the import to complete", SERVES_WITHIN, || {
        let text = lab.ask(asked, &["workload", "list"]).map_err(|error| error.to_string())?;
        if text.contains("completed") { Ok(()) } else { Err(text) }
    })?;
    run.took("completed", Some(began.elapsed()));
    let text = lab.ask(asked, &["workload", "show", "report"])?;
    run.check(text.contains("Next run"), || format!("the report has no next run: {text}"));
    Ok(run)
}

fn restart(lab: &mut Lab) -> Result<Run, LabError> {
    let list = |lab: &Lab| wait_until("the shop to list its orders", SERVES_WITHIN, || orders(lab));
    let before = list(lab)?;
    restart_agents(lab)?;
    let after = list(lab)?;
    let mut run = Run::new("all agents restart");
    run.check(before.iter().all(|order| after.contains(order)), || {
        format!("the shop had {before:?}, and now has {after:?}")
    });
    Ok(run)
}
