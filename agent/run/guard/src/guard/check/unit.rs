//! The site of a check for a unit of systemd: that of the unit's main process.
//!
//! That process controls its environment and perhaps its files, and with them what a check executes. So a check must
//! have no right that the process lacks. A system call filter and a security label can't be copied: then there is no site.

use super::{
    super::members::Member,
    Answer,
    site::{self, Site, WorkingDir},
};
use crate::cgroup::EngineGroup;
use holdfast_common::{
    service::Limits,
    user::{DEFAULT_PATH, User},
};
use std::{collections::BTreeMap, ffi::OsString, fs};

/// Variables by which systemd talks to the main process only.
const OF_MAIN_PROCESS: [&str; 4] = ["NOTIFY_SOCKET", "LISTEN_", "WATCHDOG_", "SYSTEMD_EXEC_PID"];
/// The value of a variable with one of these words in its name isn't quoted.
const SECRET_WORDS: [&str; 4] = ["PASS", "SECRET", "TOKEN", "KEY"];

pub fn site(cgroup: &str, added: &BTreeMap<String, String>) -> Result<Site, Answer> {
    let not_run = |why: &str| Answer::NotRun(format!("it can't run inside the unit: {why}").into());
    let main = main_process(cgroup).ok_or_else(|| not_run("the unit has no process"))?.id;
    let (pid, own) = (main.pid, std::process::id());
    let (theirs, ours) = (status(pid), status(own));
    let user = user_of(&theirs).ok_or_else(|| not_run("its process has ended"))?;
    let label = |pid: u32| fs::read(format!("/proc/{pid}/attr/current")).ok();
    if has_fewer_rights(&theirs, &ours, user.uid)
        || label(pid) != label(own)
        || site::namespace(pid, "user") != site::namespace(own, "user")
    {
        return Err(not_run("the unit has a sandbox that a check can't enter"));
    }
    let mut env = site::environment_of(pid);
    env.retain(|name, _| !OF_MAIN_PROCESS.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)));
    env.entry("PATH".into()).or_insert_with(|| DEFAULT_PATH.into());
    env.extend(added.iter().map(|(name, value)| (name.into(), value.into())));
    let is_secret = |name: &OsString| {
        SECRET_WORDS.iter().any(|word| name.to_string_lossy().to_uppercase().contains(word))
    };
    let secrets = env.iter().filter(|(name, _)| is_secret(name));
    let failed = |error: std::io::Error| not_run(&error.to_string());
    Ok(Site {
        outer: site::open_namespaces(pid, &["pid"]).map_err(failed)?,
        inner: site::open_namespaces(pid, &["net", "ipc", "uts", "mnt"]).map_err(failed)?,
        root: Some(site::open_directory(pid, "root").map_err(failed)?),
        own_proc: false,
        working_dir: WorkingDir::Open(site::open_directory(pid, "cwd").map_err(failed)?),
        switch: Some(user),
        no_new_privileges: true,
        limits: Limits::of_host(),
        secrets: secrets.map(|(_, value)| value.to_string_lossy().into_owned()).collect(),
        env,
        main: site::open_main(main)?,
    })
}

/// The oldest process of the cgroup whose parent is outside of it.
fn main_process(cgroup: &str) -> Option<Member> {
    let pids = EngineGroup::find(cgroup)?.processes();
    let first =
        pids.iter().filter_map(|pid| Member::read(*pid)).filter(|member| !pids.contains(&member.parent));
    first.min_by_key(|member| (member.id.start_ticks, member.id.pid))
}

fn status(pid: u32) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/status")).unwrap_or_default()).into_owned()
}

fn field<'s>(status: &'s str, name: &str) -> Option<&'s str> {
    status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// The effective ids of the process. The user may have no entry on the host.
fn user_of(status: &str) -> Option<User> {
    let numbers = |name| -> Option<Vec<u32>> {
        field(status, name)?.split_whitespace().map(|number| number.parse().ok()).collect()
    };
    let (uid, gid) = (*numbers("Uid")?.get(1)?, *numbers("Gid")?.get(1)?);
    Some(User {
        name: uid.to_string(),
        home: String::new(),
        shell: String::new(),
        uid,
        gid,
        groups: numbers("Groups")?,
    })
}

/// Whether a child of the caller would have more rights than the process, once it has the process's user. Only root
/// keeps its capabilities then.
fn has_fewer_rights(theirs: &str, ours: &str, uid: u32) -> bool {
    let differs = |name: &&str| field(theirs, name) != field(ours, name);
    ["Seccomp", "Seccomp_filters"].iter().any(differs) || uid == 0 && ["CapEff", "CapBnd"].iter().any(differs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_gets_no_right_that_the_unit_lacks() {
        let ours = "Uid:\t0\t0\t0\t0\nCapEff:\t1ff\nCapBnd:\t1ff\nSeccomp:\t0\nSeccomp_filters:\t0\n";
        let (bounded, filtered) = (ours.replace("1ff", "400"), ours.replace("Seccomp:\t0", "Seccomp:\t2"));
        assert!(!has_fewer_rights(ours, ours, 0));
        assert!(has_fewer_rights(&bounded, ours, 0));
        assert!(!has_fewer_rights(&bounded, ours, 33));
        assert!(has_fewer_rights(&filtered, ours, 33));
    }

    #[test]
    fn the_effective_ids_count() {
        let user = user_of("Uid:\t0\t33\t0\t33\nGid:\t0\t34\t0\t34\nGroups:\t4 24 \n").unwrap();
        assert_eq!((user.uid, user.gid, user.groups), (33, 34, vec![4, 24]));
        assert_eq!(user_of(""), None);
    }
}
