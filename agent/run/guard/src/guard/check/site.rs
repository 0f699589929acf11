//! Where the command of a check runs, and with which rights. Everything is opened before the fork.

use super::{
    super::{child, plan, secrets},
    Answer,
};
use crate::{
    state::{Phase, State},
    sys::ProcessId,
};
use holdfast_common::{inherited, kernel::ProcessHandle, service::Limits, user::User};
use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd as _,
        unix::{
            ffi::OsStrExt as _,
            fs::{MetadataExt as _, OpenOptionsExt as _},
        },
    },
    path::PathBuf,
};

pub struct Site {
    /// The main process of the service, and its handle.
    pub main: (ProcessId, ProcessHandle),
    /// The user namespace and the PID namespace, in this order, as far as they differ from the caller's.
    pub outer: Vec<File>,
    /// The other namespaces.
    pub inner: Vec<File>,
    pub root: Option<File>,
    /// Whether the command gets a new mount namespace, with a /proc of its PID namespace.
    pub own_proc: bool,
    pub working_dir: WorkingDir,
    /// `None`: the caller's user.
    pub switch: Option<User>,
    /// Whether setuid programs must give the command no further rights.
    pub no_new_privileges: bool,
    pub limits: Limits,
    pub env: BTreeMap<OsString, OsString>,
    /// Values that the answer must not quote.
    pub secrets: Vec<String>,
}

pub enum WorkingDir {
    Path(PathBuf),
    Open(File),
}

impl Site {
    /// The site of a guard's child. The user, the directory and the variables are those with which it was started.
    pub fn of_process(State { spec, init, phase, .. }: &State) -> Result<Self, Answer> {
        let Phase::Running { workload: main, .. } = *phase else { return Err(Answer::Unknown) };
        let user = plan::find_user(spec).map_err(|failed| Answer::NotRun(failed.0))?;
        // The file of a secret may have changed since the start. The process may have overwritten its environment.
        let present = environment_of(main.pid);
        let (mut values, mut hidden) = (BTreeMap::new(), Vec::new());
        for (name, secret) in &spec.secrets {
            let of_process =
                present.get(OsStr::new(name)).and_then(|value| value.to_str()).map(str::to_owned);
            let of_source = secrets::read_one(secret).ok();
            hidden.extend(of_process.iter().chain(&of_source).cloned());
            values.extend(of_process.or(of_source).map(|value| (name.clone(), value)));
        }
        let env = plan::environment(spec, &values, user.as_ref());
        let init = init.map(|init| init.pid);
        let outer = init.and_then(|init| open_namespaces(init, &["user", "pid"]).ok()).unwrap_or_default();
        // A process that has made a sandbox of its own must not choose the program of a check.
        let is_as_started = |init| {
            ["user", "pid"].iter().all(|kind| namespace(main.pid, kind) == namespace(init, kind))
                && has_root_of_caller(main.pid)
        };
        let view = (!outer.is_empty() && init.is_some_and(is_as_started))
            .then(|| open_namespaces(main.pid, &["mnt"]).ok().zip(open_directory(main.pid, "root").ok()))
            .flatten();
        let (inner, root) = view.filter(|(namespaces, _)| !namespaces.is_empty()).unzip();
        Ok(Self {
            main: open_main(main)?,
            own_proc: !outer.is_empty() && inner.is_none(),
            outer,
            inner: inner.unwrap_or_default(),
            root,
            working_dir: WorkingDir::Path(spec.working_dir.as_deref().unwrap_or("/").into()),
            switch: user.filter(User::needs_switch),
            no_new_privileges: false,
            limits: Limits::of_host().with_open_files(spec.resources.open_files),
            env: env.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            secrets: hidden,
        })
    }

    pub fn has_ended(&self) -> bool {
        !self.main.0.is_alive().unwrap_or(true)
    }

    /// Makes the next child of this process a member of the service's PID namespace. If the kernel doesn't permit it,
    /// the command runs in the namespaces of the host, which is better than a check that always fails.
    pub fn enter_pid_namespace(&mut self) {
        if self.outer.drain(..).try_for_each(|namespace| enter(&namespace)).is_err() {
            (self.inner, self.root, self.own_proc) = (Vec::new(), None, false);
        }
    }

    /// Moves the calling process to the site. It executes the command next.
    pub fn enter(&self) -> io::Result<()> {
        rustix::process::setsid()?;
        inherited::reset_to(self.limits);
        self.inner.iter().try_for_each(enter)?;
        if let Some(root) = &self.root {
            rustix::process::fchdir(root)?;
            rustix::process::chroot(".")?;
        }
        if self.own_proc {
            // If it fails, the service sees the /proc of the host, too.
            let _not_permitted = child::mount_proc();
        }
        self.switch.as_ref().map_or(Ok(()), User::switch)?;
        if self.no_new_privileges {
            rustix::thread::set_no_new_privs(true)?;
        }
        // The change of user clears this signal, so it is set afterwards.
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
        let entered = match &self.working_dir {
            WorkingDir::Path(path) => rustix::process::chdir(path),
            WorkingDir::Open(dir) => rustix::process::fchdir(dir),
        };
        // A service runs on if its directory is removed or closed.
        Ok(entered.or_else(|_| rustix::process::chdir("/"))?)
    }
}

/// Call it last: if the process still runs then, all that was read under its pid was its own.
pub fn open_main(main: ProcessId) -> Result<(ProcessId, ProcessHandle), Answer> {
    match main.open() {
        Ok(Some(handle)) => Ok((main, handle)),
        Ok(None) => Err(Answer::Unknown),
        Err(error) => Err(Answer::NotRun(format!("cannot open the service's process: {error}").into())),
    }
}

/// The namespaces of these kinds in which the process differs from the caller.
pub fn open_namespaces(pid: u32, kinds: &[&str]) -> io::Result<Vec<File>> {
    let differs = |kind: &&&str| namespace(pid, kind) != namespace(std::process::id(), kind);
    kinds.iter().filter(differs).map(|kind| File::open(format!("/proc/{pid}/ns/{kind}"))).collect()
}

pub fn namespace(pid: u32, kind: &str) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/{kind}")).ok()
}

/// `which`: `root` or `cwd`.
pub fn open_directory(pid: u32, which: &str) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(libc::O_PATH | libc::O_DIRECTORY)
        .open(format!("/proc/{pid}/{which}"))
}

/// The variables with which the process was started, as far as it hasn't overwritten them with its title.
pub fn environment_of(pid: u32) -> BTreeMap<OsString, OsString> {
    parse_environment(&holdfast_common::proc_strings::environment(pid).unwrap_or_default())
}

fn parse_environment(bytes: &[u8]) -> BTreeMap<OsString, OsString> {
    let variable = |entry: &[u8]| {
        let (name, value) = entry.split_at(entry.iter().position(|byte| *byte == b'=')?);
        let is_name = !name.is_empty() && name.iter().all(u8::is_ascii_graphic);
        is_name.then(|| (OsStr::from_bytes(name).to_owned(), OsStr::from_bytes(&value[1..]).to_owned()))
    };
    bytes.split(|byte| *byte == 0).filter_map(variable).collect()
}

fn has_root_of_caller(pid: u32) -> bool {
    let identity = |path: &str| fs::metadata(path).ok().map(|meta| (meta.dev(), meta.ino()));
    identity(&format!("/proc/{pid}/root")) == identity("/")
}

fn enter(namespace: &File) -> io::Result<()> {
    // SAFETY: numbers only.
    if unsafe { libc::setns(namespace.as_raw_fd(), 0) } == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_title_of_a_process_is_no_variable() {
        let env = parse_environment(b"master process -g a=b\0\0\0=x\0MODE=a=b\0EMPTY=\0rest");
        assert_eq!(env, [("MODE".into(), "a=b".into()), ("EMPTY".into(), OsString::new())].into());
    }
}
