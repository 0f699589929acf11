//! Looks for what the start of a workload needs on this host: user, group, directory, programs, secrets and subnets.
//! It runs no program of the workload, except for a trial of PostgreSQL's settings.

use crate::thread;
use cluster_core::{
    any_error::AnyError,
    database::duty::Orders,
    ledger::{AddressProblem, DATABASE_PORT, FileSpec, Probe, Secret, WorkloadSpec},
    text::catalogue::{compose, secrets},
};
use holdfast_command_check::{explain_missing, file::interpreter};
use holdfast_common::{
    private::secret_directory,
    service::hardening,
    user::{DEFAULT_PATH, User, find_group},
};
use holdfast_compose::program::Program;
use holdfast_database::{postgresql, protocol::Settings};
use holdfast_docker::project::{HostState, examine_host};
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

const SECRETS_ARRIVE_WITHIN: Duration = Duration::from_secs(3);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub workload: String,
    /// Begins with the key of the workload's file.
    pub text: String,
    /// False if the start may succeed nevertheless.
    pub certain: bool,
}

/// # Errors
/// Why the host couldn't be examined.
pub async fn find(specs: Vec<WorkloadSpec>, node: String) -> Result<Vec<Problem>, AnyError> {
    await_secrets_of_databases(&specs).await;
    let of_engine = futures::future::join_all(specs.iter().map(problem_of_engine)).await;
    // A directory service or a file system may hang.
    thread::run(move || {
        specs
            .iter()
            .flat_map(|spec| {
                [problems_of(spec), problems_of_database(spec, &node), problems_of_volume(spec, &node)]
                    .concat()
            })
            .chain(of_engine.into_iter().flatten())
            .collect()
    })
    .await
}

/// A problem can make `apply` refuse a database, and a script may have set its secrets only a moment ago.
async fn await_secrets_of_databases(specs: &[WorkloadSpec]) {
    let is_ready = |spec: &WorkloadSpec| {
        !spec.storage.has_servers()
            || spec.secret_names().all(|name| Path::new(&secret_directory::file_of(name)).exists())
    };
    let began = Instant::now();
    while !specs.iter().all(is_ready) && began.elapsed() < SECRETS_ARRIVE_WITHIN {
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Images are pulled later, and the node's abilities say whether it has an engine at all.
async fn problem_of_engine(spec: &WorkloadSpec) -> Option<Problem> {
    let Ok(HostState::Unfit(why)) = examine_host(spec.compose()?).await else { return None };
    Some(Problem { workload: spec.name.clone(), text: format!("compose: {why}"), certain: true })
}

/// For each workload that certainly can't start here, the first reason. Quick enough to be repeated regularly.
///
/// # Errors
/// Why the host couldn't be examined.
pub async fn obstacles(specs: Vec<WorkloadSpec>) -> Result<Vec<Problem>, AnyError> {
    thread::run(move || {
        specs
            .iter()
            .filter_map(|spec| {
                let mut search = Search::of_start(spec);
                search.check_host_paths(true);
                search.found.into_iter().find(|problem| problem.certain)
            })
            .collect()
    })
    .await
}

fn problems_of_volume(spec: &WorkloadSpec, node: &str) -> Vec<Problem> {
    let Some(volume) = spec.storage.volume() else { return Vec::new() };
    let errors = [
        ("data.copies", holdfast_volume::available().err()),
        ("data.path", holdfast_volume::check_directory(Path::new(&volume.path)).err()),
    ];
    let problem = |(key, error): (&str, Option<holdfast_volume::Error>)| {
        Some(Problem { workload: spec.name.clone(), text: format!("{key}: {}", error?), certain: true })
    };
    let may_be_source =
        !spec.driver.capabilities().imports_data && volume.from.as_deref().is_none_or(|from| from == node);
    let missing = (may_be_source && !Path::new(&volume.path).exists()).then(|| Problem {
        workload: spec.name.clone(),
        text: format!("data.path: {} doesn't exist, so this host has no files for the volume", volume.path),
        certain: false,
    });
    let further =
        volume.also.iter().map(|path| ("data.also", holdfast_volume::check_directory(Path::new(path)).err()));
    errors.into_iter().chain(further).filter_map(problem).chain(missing).collect()
}

fn problems_of_database(spec: &WorkloadSpec, node: &str) -> Vec<Problem> {
    let (Some(database), Some(port)) = (spec.storage.postgresql(), spec.ports.get(DATABASE_PORT)) else {
        return Vec::new();
    };
    let settings =
        Settings { mount_record: None, ..Settings::of(&spec.name, database, *port, Path::new("/")) };
    let takes_over = database.from.as_deref() == Some(node);
    let orders = Orders { takes_over, ..Orders::preview(database.clone(), spec.replicas) };
    let findings = postgresql::examine(&settings, &orders);
    let problem =
        |text, certain| Problem { workload: spec.name.clone(), text: format!("postgresql: {text}"), certain };
    let refusals = findings.refusals.iter().map(|text| problem(text, true));
    refusals.chain(findings.warnings.iter().map(|text| problem(text, false))).collect()
}

fn problems_of(spec: &WorkloadSpec) -> Vec<Problem> {
    let mut search = Search::of_start(spec);
    let users = spec.storage.postgresql().into_iter().flat_map(|database| &database.users);
    users.for_each(|(name, secret)| {
        search.check_text_secret(&format!("postgresql.users.{name}.password"), secret)
    });
    search.check_addresses();
    // The first start creates them.
    search.check_host_paths(false);
    let hooks = &spec.hooks;
    for (name, hook) in
        [("post_start", &hooks.post_start), ("pre_stop", &hooks.pre_stop), ("post_stop", &hooks.post_stop)]
    {
        if let Some(hook) = hook {
            search.check_program(&format!("hooks.{name}.command"), &hook.command, false);
        }
    }
    for check in spec.checks.iter().filter(|_| spec.driver.capabilities().runs_host_command) {
        if let Probe::Exec(command) = &check.probe {
            search.check_program("check.exec", command, false);
        }
    }
    search.found.extend(crate::data::links::problems_of(spec));
    search.found.extend(crate::unreplicated::mounted_databases::problems_of(spec));
    search.found
}

/// What is wrong with a file or a directory.
struct Fault {
    what: String,
    /// False if it rests on the mode alone: an access control list may allow more.
    certain: bool,
}

impl Fault {
    fn certain(what: String) -> Self {
        Self { what, certain: true }
    }
}

struct Search<'s> {
    spec: &'s WorkloadSpec,
    /// The user of the workload, once it is found.
    user: Option<User>,
    /// Where relative paths begin.
    dir: &'s Path,
    found: Vec<Problem>,
}

impl<'s> Search<'s> {
    /// Looks for everything without which the start itself fails.
    fn of_start(spec: &'s WorkloadSpec) -> Self {
        let mut search = Self { spec, user: None, dir: Path::new("/"), found: Vec::new() };
        // The user, the directory and the program of a container or a unit are in the image or the unit.
        if spec.driver.capabilities().runs_host_command {
            search.check_identity();
            search.check_working_dir();
            if !spec.storage.has_servers() {
                search.check_program("exec.command", &spec.exec.command, true);
            }
        }
        let section = spec.driver.capabilities().section;
        spec.exec
            .secrets
            .iter()
            .for_each(|(name, secret)| search.check_text_secret(&format!("{section}.env.{name}"), secret));
        spec.files.iter().for_each(|(path, file)| search.check_file(path, file));
        if let Some(reload) = spec.reload.as_ref().filter(|_| !spec.driver.capabilities().checks_files_inside)
        {
            search.check_program("reload.check", &reload.check, !spec.files.is_empty());
        }
        if let Some(error) = spec.compose().and_then(|_| Program::find().err()) {
            search.add("compose", &error.to_string(), true);
        }
        if let Some(hook) = &spec.hooks.pre_start {
            search.check_program("hooks.pre_start.command", &hook.command, true);
        }
        search
    }

    fn check_host_paths(&mut self, certain: bool) {
        let paths = self.spec.driver.shares().host_paths.iter();
        for path in paths.filter(|path| !Path::new(path).exists()) {
            if !self.is_installed(Path::new(path)) {
                self.add("compose", &compose::HOST_PATH_MISSING.with(&[path]), certain);
            }
        }
    }

    fn check_file(&mut self, path: &str, file: &FileSpec) {
        let key = format!("files.\"{path}\"");
        let is_named = |name: &&str| name.parse::<u32>().is_err();
        if let Some(name) = file.owner.as_deref().filter(is_named).filter(|name| User::find(name).is_none()) {
            self.add(&key, &format!("there is no user \"{name}\""), true);
        }
        if let Some(name) = file.group.as_deref().filter(is_named).filter(|name| find_group(name).is_none()) {
            self.add(&key, &format!("there is no group \"{name}\""), true);
        }
        if fs::symlink_metadata(path).is_ok_and(|about| about.is_dir()) {
            self.add(&key, "it is a directory", true);
        }
        file.secret_names()
            .into_iter()
            .for_each(|name| self.check_secret(&key, &Secret::Cluster(name.to_owned())));
    }

    /// Whether the workload's own files bring this file or directory.
    fn is_installed(&self, path: &Path) -> bool {
        self.spec.files.keys().any(|file| Path::new(file).starts_with(path))
    }

    fn add(&mut self, key: &str, what: &str, certain: bool) {
        self.found.push(Problem {
            workload: self.spec.name.clone(),
            text: format!("{key}: {what}"),
            certain,
        });
    }

    fn check_identity(&mut self) {
        let (own_uid, own_gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
        let exec = &self.spec.exec;
        self.user = exec.user.as_deref().map_or_else(|| User::of(own_uid), User::find);
        if let Some(name) = exec.user.as_deref().map(str::escape_debug) {
            match self.user.as_ref().map(|user| user.uid) {
                None => self.add("exec.user", &format!("there is no user \"{name}\""), true),
                Some(uid) if own_uid != 0 && uid != own_uid => {
                    self.add(
                        "exec.user",
                        &format!("the agent isn't root, so it can't become \"{name}\""),
                        true,
                    );
                }
                Some(_) => {}
            }
        }
        let Some(group) = &exec.group else { return };
        let name = group.escape_debug();
        match find_group(group) {
            None => self.add("exec.group", &format!("there is no group \"{name}\""), true),
            Some(gid) if own_uid != 0 && gid != own_gid => {
                self.add(
                    "exec.group",
                    &format!("the agent isn't root, so it can't change to \"{name}\""),
                    true,
                );
            }
            Some(gid) => self.user = self.user.take().map(|user| user.with_group(gid)),
        }
    }

    fn check_addresses(&mut self) {
        for address in &self.spec.addresses {
            let what = match holdfast_guard::address::obstacle(address) {
                None => continue,
                Some(AddressProblem::NoInterface(name)) => format!("there is no interface \"{name}\""),
                Some(AddressProblem::Refused(why)) => format!("{} can't be set: {why}", address.ip),
                Some(_) => format!("no subnet of the host contains {}", address.ip),
            };
            self.add("address", &what, true);
        }
    }

    fn check_working_dir(&mut self) {
        let Some(dir) = self.spec.exec.working_dir.as_deref().map(Path::new) else { return };
        self.dir = dir;
        let fault = match fs::metadata(dir) {
            Ok(about) if about.is_dir() => self.forbidden(dir),
            Ok(_) => Some(Fault::certain(format!("{} isn't a directory", dir.display()))),
            Err(error) => Some(unreadable(dir, &error)),
        };
        if let Some(fault) = fault {
            self.add_fault("exec.working_dir", fault, &[dir.to_owned()], true);
        }
    }

    /// `is_for_start`: it runs before the workload itself can create anything.
    fn check_program(&mut self, key: &str, command: &[String], is_for_start: bool) {
        let Some(program) = command.first() else { return };
        let exec = &self.spec.exec;
        let is_path = program.contains('/');
        if !is_path && exec.secrets.contains_key("PATH") {
            return;
        }
        let path = exec.env.get("PATH").map_or(DEFAULT_PATH, String::as_str);
        let dirs = if is_path { vec!["."] } else { path.split(':').filter(|dir| !dir.is_empty()).collect() };
        let mut needed: Vec<PathBuf> =
            dirs.iter().map(|dir| self.dir.join(dir).join(program).components().collect()).collect();
        let present: Vec<PathBuf> = needed.iter().filter(|file| is_path || file.exists()).cloned().collect();
        let faults: Option<Vec<Fault>> =
            present.iter().map(|file| self.program_fault(file, &mut needed)).collect();
        let Some(faults) = faults else { return };
        let fault = faults.into_iter().min_by_key(|fault| fault.certain).unwrap_or_else(|| {
            Fault::certain(format!(
                "\"{}\" is in no directory of the workload's PATH",
                program.escape_debug()
            ))
        });
        let mistake = present.iter().all(|file| !file.exists()).then(|| explain_missing(command, self.dir));
        let fault =
            Fault { what: mistake.flatten().map_or(fault.what, String::from), certain: fault.certain };
        self.add_fault(key, fault, &needed, is_for_start);
    }

    /// Adds the interpreter of a script to `needed`.
    fn program_fault(&self, file: &Path, needed: &mut Vec<PathBuf>) -> Option<Fault> {
        match fs::metadata(file) {
            Err(error) => return Some(unreadable(file, &error)),
            Ok(about) if !about.is_file() && !about.is_dir() => {
                return Some(Fault::certain(format!("{} isn't an executable file", file.display())));
            }
            Ok(_) => {}
        }
        let Some(fault) = holdfast_command_check::file::fault(file, self.dir) else {
            return self.forbidden(file);
        };
        needed.extend(interpreter(file).map(|name| self.dir.join(name)).filter(|path| !path.exists()));
        Some(Fault { what: fault.text.into(), certain: fault.certain })
    }

    /// Whether a mode or a restriction of setuid programs keeps the user from using `path`.
    fn forbidden(&self, path: &Path) -> Option<Fault> {
        let user = self.user.as_ref()?;
        let what = hardening::closed_mode(path, user).or_else(|| hardening::ignored_setuid(path, user))?;
        Some(Fault { what: what.into(), certain: false })
    }

    /// `paths`: the files of which one could correct the fault.
    fn add_fault(&mut self, key: &str, fault: Fault, paths: &[PathBuf], is_for_start: bool) {
        if paths.iter().any(|path| self.is_installed(path)) {
            return;
        }
        let Fault { what, certain } = fault;
        let is_restored = self.spec.data_directories().any(|directory| {
            // A link that leads nowhere may lead into the data.
            let dangles = |path: &Path| path.is_symlink() && !path.exists();
            let dir = Path::new(directory);
            paths
                .iter()
                .any(|path| path.starts_with(dir) || dir.starts_with(path) || path.ancestors().any(dangles))
        });
        if is_restored {
            self.add(key, &format!("{what}, unless it comes with the workload's data"), false);
        } else if self.spec.hooks.pre_start.is_some() && key != "hooks.pre_start.command" {
            self.add(key, &format!("{what}, unless the pre_start hook changes that"), false);
        } else {
            self.add(key, &what, certain && is_for_start);
        }
    }

    /// A variable or a password can't hold binary data.
    fn check_text_secret(&mut self, key: &str, secret: &Secret) {
        let is_here = secret.name().is_some_and(|name| Path::new(&secret_directory::file_of(name)).exists());
        if !is_here {
            self.check_secret(key, secret);
        } else if let Err(why) = holdfast_guard::guard::read_secret(secret) {
            self.add(key, &why, true);
        }
    }

    /// The guard reads it before any hook runs.
    fn check_secret(&mut self, key: &str, secret: &Secret) {
        let is_in_data = |path: &str| {
            self.spec.storage.has_volume()
                && self.spec.data_directories().any(|directory| Path::new(path).starts_with(directory))
        };
        let fault = match secret {
            Secret::Cluster(name) => {
                let is_missing = !Path::new(&secret_directory::file_of(name)).exists();
                is_missing.then(|| Fault::certain(secrets::NOT_ON_HOST.with(&[name]).into()))
            }
            Secret::File(path) if self.is_installed(Path::new(path)) || is_in_data(path) => None,
            Secret::File(path) => fs::metadata(path).err().map(|error| unreadable(Path::new(path), &error)),
            Secret::Env(variable) => {
                std::env::vars_os().all(|(set, _)| set != variable.as_str()).then(|| {
                    Fault::certain(format!("the agent has no variable \"{}\"", variable.escape_debug()))
                })
            }
        };
        if let Some(Fault { what, certain }) = fault {
            self.add(key, &what, certain);
        }
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Fault {
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
            Fault::certain(format!("{} doesn't exist", path.display()))
        }
        _ => Fault { what: format!("{} can't be examined: {error}", path.display()), certain: false },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_config::workload::{message::from_wire, parse};
    use std::os::unix::fs::PermissionsExt as _;

    /// The problems of a workload with these keys. `@` stands for a directory with some files; `?` marks doubt.
    fn problems(keys: &str) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        for (name, text, mode) in
            [("run", "#!/bin/sh -e\n", 0o755), ("dos", "#!/bin/sh\r\n", 0o755), ("text", "", 0o644)]
        {
            fs::write(dir.path().join(name), text).unwrap();
            fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(mode)).unwrap();
        }
        let dir = dir.path().to_str().unwrap();
        let message =
            parse("w.toml", &format!("[workload.w]\n{}", keys.replace('@', dir))).unwrap().remove(0);
        let shown = |found: Problem| found.text.replace(dir, "@") + if found.certain { "" } else { "?" };
        problems_of(&from_wire(&message).unwrap()).into_iter().map(shown).collect()
    }

    #[test]
    fn programs_are_found_as_at_a_start() {
        for keys in [
            r#"exec.command = ["sh"]"#,
            r#"exec = { command = ["./run"], working_dir = "@" }"#,
            r#"exec = { command = ["run"], env.PATH = "/nowhere:@" }"#,
            r#"exec = { command = ["elsewhere"], env.PATH.file = "@/text" }"#,
            r#"docker = { image = "a", command = ["/in/it"], user = "in-it", working_dir = "/in" }"#,
        ] {
            assert_eq!(problems(keys), [""; 0], "{keys}");
        }
    }

    #[test]
    fn each_problem_names_its_key() {
        for (exec, text) in [
            (r#"command = ["@/gone"]"#, "exec.command: @/gone doesn't exist"),
            (r#"command = ["@/text"]"#, r#"exec.command: "@/text" isn't executable: run `chmod +x @/text`"#),
            (
                r#"command = ["@"]"#,
                r#"exec.command: "@" is a directory: write the path of the program in it"#,
            ),
            (
                r#"command = ["@/dos"]"#,
                r#"exec.command: "@/dos" has Windows line ends: run `sed -i 's/\r$//' @/dos`"#,
            ),
            (
                r#"command = ["sh x"]"#,
                r#"exec.command: all of "sh …" is taken as the program's name: write the list ["sh", …]"#,
            ),
            (
                r#"command = ["sh"], env.PATH = "@""#,
                r#"exec.command: "sh" is in no directory of the workload's PATH"#,
            ),
            (r#"command = ["sh"], user = "no-such-user""#, r#"exec.user: there is no user "no-such-user""#),
            (
                r#"command = ["sh"], group = "no-such-group""#,
                r#"exec.group: there is no group "no-such-group""#,
            ),
            (r#"command = ["sh"], working_dir = "@/gone""#, "exec.working_dir: @/gone doesn't exist"),
            (r#"command = ["sh"], working_dir = "@/run""#, "exec.working_dir: @/run isn't a directory"),
            (r#"command = ["sh"], env.KEY.file = "@/gone""#, "exec.env.KEY: @/gone doesn't exist"),
            (
                r#"command = ["sh"], env.KEY.env = "NOT_SET""#,
                r#"exec.env.KEY: the agent has no variable "NOT_SET""#,
            ),
        ] {
            assert_eq!(problems(&format!("exec = {{ {exec} }}")), [text]);
        }
    }

    #[test]
    fn what_a_hook_or_a_restore_may_create_is_in_doubt() {
        let with = |keys: &str| problems(&format!("exec.command = [\"@/new/run\"]\n{keys}"));
        let missing = "exec.command: @/new/run doesn't exist";
        let by_hook = format!("{missing}, unless the pre_start hook changes that?");
        assert_eq!(with(r#"hooks.pre_start.command = ["sh"]"#), [by_hook.as_str()]);
        let hook = "hooks.pre_start.command: @/gone doesn't exist";
        assert_eq!(with(r#"hooks.pre_start.command = ["@/gone"]"#), [by_hook.as_str(), hook]);
        let data = |path: &str| with(&format!("data = {{ path = \"{path}\", backup.to = \"/mnt/backup\" }}"));
        assert_eq!(data("@/new"), [format!("{missing}, unless it comes with the workload's data?")]);
        assert_eq!(data("@/other"), [missing]);
        assert_eq!(
            with(r#"check = [{ exec = ["@/gone"] }]"#),
            [missing, "check.exec: @/gone doesn't exist?"]
        );
    }

    #[test]
    fn a_mode_that_excludes_the_user_is_in_doubt() {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o700)).unwrap();
        let spec = WorkloadSpec::new("w", cluster_core::ledger::Kind::Once, &["sh"]);
        let user = User {
            name: "shop".into(),
            home: "/".into(),
            shell: String::new(),
            uid: 54_321,
            gid: 54_321,
            groups: Vec::new(),
        };
        let search = Search { spec: &spec, user: Some(user), dir: Path::new("/"), found: Vec::new() };
        assert!(search.forbidden(&dir.path().join("run")).is_some_and(|fault| !fault.certain));
        assert!(search.forbidden(Path::new("/bin/sh")).is_none());
    }
}
