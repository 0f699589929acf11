//! The shop of deploy/examples: nginx, an application, and PostgreSQL with backups. The host of the database is lost
//! while orders come in. The database comes back on a host that never had it, with the newest snapshot. The jobs of
//! deploy/examples/batch.toml run as well.

use super::{in_empty_lab, of};
use crate::lab::{
    Lab, LabError, command, load,
    report::{Report, Run},
    wait::wait_until,
};
use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::{PermissionsExt as _, chown},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

const HOSTS: usize = 4;
const SHOP: &str = "10.77.9.100";
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples");
const FILES: [&str; 4] = ["shop.toml", "nginx.conf", "app.py", "postgres"];
/// For creating a database, or restoring one, on a busy machine.
const SERVES_WITHIN: Duration = Duration::from_secs(90);
const ORDERS: usize = 20;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_empty_lab(of(HOSTS), |lab| {
            lab.give_disks()?;
            install(lab)?;
            lab.found()?;
            let file = lab.directory().join("shop/shop.toml");
            lab.ask(0, &["workload", "apply", &file.to_string_lossy()])?;
            report.add(lose_the_database(lab)?);
            report.add(jobs(lab)?);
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
        ("/srv/shop-data", path("disk/shop-data")),
        ("/srv/shop", path("shop")),
        ("/mnt/backup", path("backup")),
        ("/etc/shop-password", path("password")),
        ("/run/shop-web.pid", path("web.pid")),
        // The lost host doesn't return.
        ("stop_timeout = \"30s\"", "stop_timeout = \"30s\"\nmove_after = \"0s\"".to_owned()),
    ];
    let copy = || {
        // The database doesn't run as root.
        fs::set_permissions(lab.directory(), fs::Permissions::from_mode(0o755))?;
        fs::create_dir(at("shop"))?;
        fs::create_dir(at("backup"))?;
        for name in FILES {
            let text = fs::read_to_string(Path::new(EXAMPLES).join("shop").join(name))?;
            let text = changes.iter().fold(text, |text, (from, to)| text.replace(from, to));
            let copy = at("shop").join(name);
            fs::write(&copy, text)?;
            fs::set_permissions(&copy, fs::Permissions::from_mode(0o755))?;
        }
        let password = at("password");
        fs::write(&password, "a password\n")?;
        fs::set_permissions(&password, fs::Permissions::from_mode(0o400))?;
        chown(&password, postgres_uid(), None)
    };
    copy().map_err(LabError::io("install the shop"))
}

fn postgres_uid() -> Option<u32> {
    let users = fs::read_to_string("/etc/passwd").ok()?;
    users.lines().find_map(|line| line.strip_prefix("postgres:")?.split(':').nth(1)?.parse().ok())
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
    wait_until("the first order", SERVES_WITHIN, || order(lab, "a lamp; DROP TABLE orders"))?;
    run.took("opened", Some(began.elapsed()));
    for number in 1..ORDERS {
        order(lab, &format!("lamp {number}")).map_err(LabError::Failed)?;
    }
    let saving = Instant::now();
    lab.ask(0, &["backup", "now", "db"])?;
    run.took("saved", Some(saving.elapsed()));
    let saved = orders(lab).map_err(LabError::Failed)?;
    run.check(saved.len() == ORDERS, || format!("there are {} orders, not {ORDERS}: {saved:?}", saved.len()));
    order(lab, "after the snapshot").map_err(LabError::Failed)?;

    let status = lab.until(0, "the database to run", SERVES_WITHIN, |s| s.running("db").is_some())?;
    let name = status.running("db").and_then(|i| i.node.clone()).unwrap_or_default();
    let host = lab.number(&name)?;
    let asked = (host + 1) % HOSTS;
    let lost = Instant::now();
    lab.power_off(host)?;
    let elsewhere =
        |s: &crate::lab::state::Status| s.running("db").is_some_and(|i| i.node.as_ref() != Some(&name));
    lab.until(asked, "the database to run elsewhere", SERVES_WITHIN, elsewhere)?;
    run.took("restored and started", Some(lost.elapsed()));
    let found = wait_until("the shop to list its orders", SERVES_WITHIN, || orders(lab))?;
    run.took("serves", Some(lost.elapsed()));
    run.check(found == saved, || format!("the snapshot had {saved:?}, and the new host has {found:?}"));
    wait_until("another order", SERVES_WITHIN, || order(lab, "a new lamp"))?;
    let text = lab.ask(asked, &["workload", "logs", "db"])?;
    text.lines()
        .filter(|line| line.contains("restor"))
        .for_each(|line| println!("                    {line}"));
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
