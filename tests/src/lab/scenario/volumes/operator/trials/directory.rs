//! A plain process hangs in its start, or the standbys lack what it needs.

use super::{
    super::{HOSTS, Step, claims::NOTICED_WITHIN, desk::Desk, directory::file_text},
    Need, await_all_standbys, spoil_standbys,
};
use crate::lab::{Lab, LabError, command, wait::stays_true};
use std::{
    collections::BTreeMap,
    fs,
    net::{Ipv4Addr, TcpListener},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

pub const ALL: &[(&str, Step)] = &[
    ("hang in a restart", hang_in_restart),
    ("add a program, a user, a file and a port", add_needs),
    ("remove the program on standbys", |desk| spoil_standbys(desk, set_program)),
    ("remove the user on standbys", |desk| spoil_standbys(desk, set_user)),
    ("make a file unreadable on standbys", |desk| spoil_standbys(desk, set_configuration)),
    ("take the port on standbys", take_port),
];

/// The service's files on the disk of each host.
const PROGRAM: &str = "interpreter";
const CONFIGURATION: &str = "app.conf";
const USER_DATABASE: &str = "/etc/passwd";
const USER: &str = "lab-service";
/// Only the configuration file names it.
const PORT: u16 = 8_100;

/// Gives each host a user database of its own. No agent must run yet.
pub fn separate_users(lab: &mut Lab) -> Result<(), LabError> {
    let users = users_of_machine()?;
    lab.hosts.iter_mut().try_for_each(|host| host.replace_file(USER_DATABASE, &users).map(drop))
}

fn users_of_machine() -> Result<String, LabError> {
    fs::read_to_string(USER_DATABASE).map_err(LabError::io("read the user database"))
}

fn apply(desk: &mut Desk<'_>, interpreter: &[&str], further_keys: &str) -> Result<(), LabError> {
    desk.copies = HOSTS;
    let text = file_text(desk, interpreter, Some("")) + further_keys;
    let file = desk.write("app.toml", &text)?;
    desk.run(&["workload", "apply", &file, "--wait"])?;
    await_all_standbys(desk)
}

fn hang_in_restart(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let hang = desk.lab.directory().join("hang");
    let check =
        format!("check = [{{ exec = [\"test\", \"!\", \"-e\", {hang:?}], start_period = \"10m\" }}]\n");
    apply(desk, &["python3"], &check)?;
    desk.write("hang", "")?;
    let name = desk.name.clone();
    desk.run(&["workload", "restart", &name])?;
    stays_true("the start hangs", NOTICED_WITHIN + Duration::from_secs(10), || {
        desk.observe_health();
        Ok(())
    })?;
    fs::remove_file(hang).map_err(LabError::io("let the start continue"))
}

fn add_needs(desk: &mut Desk<'_>) -> Result<(), LabError> {
    for host in 0..HOSTS {
        set_program(desk, host, Need::Met)?;
        set_user(desk, host, Need::Met)?;
        set_configuration(desk, host, Need::Met)?;
    }
    // So far, the service has run as root.
    let agent = desk.lab.agent_pid(desk.service_host()?)?;
    let data = PathBuf::from(format!("/proc/{agent}/root{}/app", desk.lab.disk().display()));
    let results = desk.lab.directory();
    for directory in [results, &data] {
        set_mode(directory, 0o755)?;
    }
    for file in [data.join("rows"), results.join("confirmed"), results.join("state")] {
        set_mode(&file, 0o666)?;
    }
    let [program, configuration] =
        [PROGRAM, CONFIGURATION].map(|name| desk.lab.disk().join(name).display().to_string());
    apply(desk, &[&program, &configuration], &format!("exec.user = {USER:?}\n"))
}

fn set_mode(path: &Path, mode: u32) -> Result<(), LabError> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
        .map_err(LabError::io(format!("change the mode of {path:?}")))
}

fn set_program(desk: &mut Desk<'_>, host: usize, need: Need) -> Result<(), LabError> {
    let path = desk.lab.disk_of(host).join(PROGRAM);
    if need == Need::Unmet {
        return fs::remove_file(path).map_err(LabError::io("remove the program"));
    }
    fs::write(&path, "#!/bin/sh -e\n. \"$1\"\nshift\nexec python3 \"$@\"\n")
        .map_err(LabError::io("install the program"))?;
    set_mode(&path, 0o755)
}

fn set_user(desk: &mut Desk<'_>, host: usize, need: Need) -> Result<(), LabError> {
    let mut users = users_of_machine()?;
    if need == Need::Met {
        users += &format!("{USER}:x:61000:65534::/:/bin/false\n");
    }
    fs::write(desk.lab.hosts[host].replacement_of(USER_DATABASE), users)
        .map_err(LabError::io("write a host's user database"))
}

fn set_configuration(desk: &mut Desk<'_>, host: usize, need: Need) -> Result<(), LabError> {
    let path = desk.lab.disk_of(host).join(CONFIGURATION);
    fs::write(&path, format!("export ROWS_PORT={PORT}\n"))
        .map_err(LabError::io("write the configuration"))?;
    set_mode(&path, if need == Need::Met { 0o644 } else { 0o600 })
}

fn take_port(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let mut listeners = BTreeMap::new();
    spoil_standbys(desk, |desk, host, need| {
        match need {
            Need::Met => listeners.remove(&host),
            Need::Unmet => listeners.insert(host, listen(desk.lab.net().namespace(host))?),
        };
        Ok(())
    })
}

fn listen(namespace: PathBuf) -> Result<TcpListener, LabError> {
    let bind = move || {
        command::move_thread(&namespace)?;
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).map_err(LabError::io("take the service's port"))
    };
    thread::spawn(bind).join().expect("binding doesn't panic")
}
