//! Users of the host.

use std::{
    collections::BTreeMap,
    ffi::{CStr, CString},
    io, mem,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    ptr,
};

/// Where programs are searched if a command's environment doesn't say it.
pub const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Buffer size for one entry of the user database.
const ENTRY_BYTES: usize = 64 << 10;
/// The same for the group database. An entry lists all members.
const GROUP_ENTRY_BYTES: usize = 1 << 20;
/// The most groups that Linux allows a user. More are ignored.
const MAX_GROUPS: usize = 65_536;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct User {
    pub name: String,
    pub home: String,
    #[serde(default)]
    pub shell: String,
    pub uid: libc::uid_t,
    pub gid: libc::gid_t,
    pub groups: Vec<libc::gid_t>,
}

impl User {
    /// Finds a user by name or by number.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        let c_name = CString::new(name).ok()?;
        // SAFETY: the arguments are those of getpwnam_r.
        let found = Self::look_up(|entry, buffer, size, found| unsafe {
            libc::getpwnam_r(c_name.as_ptr(), entry, buffer, size, found)
        });
        found.or_else(|| name.parse().ok().and_then(Self::of))
    }

    #[must_use]
    pub fn of(uid: libc::uid_t) -> Option<Self> {
        // SAFETY: the arguments are those of getpwuid_r.
        Self::look_up(|entry, buffer, size, found| unsafe {
            libc::getpwuid_r(uid, entry, buffer, size, found)
        })
    }

    /// The user of this process.
    #[must_use]
    pub fn current() -> Option<Self> {
        // SAFETY: only reads, and can't fail.
        Self::of(unsafe { libc::geteuid() })
    }

    fn look_up(
        call: impl FnOnce(*mut libc::passwd, *mut libc::c_char, usize, *mut *mut libc::passwd) -> i32,
    ) -> Option<Self> {
        let mut buffer = vec![0; ENTRY_BYTES];
        // SAFETY: all-zero is a valid passwd; its strings point into the buffer, which outlives them.
        unsafe {
            let mut entry: libc::passwd = mem::zeroed();
            let mut found = ptr::null_mut();
            call(&raw mut entry, buffer.as_mut_ptr(), buffer.len(), &raw mut found);
            if found.is_null() {
                return None;
            }
            let text = |at| CStr::from_ptr(at).to_string_lossy().into_owned();
            let (name, home) = (text(entry.pw_name), text(entry.pw_dir));
            let groups = groups_of(CStr::from_ptr(entry.pw_name), entry.pw_gid);
            let shell = if entry.pw_shell.is_null() { String::new() } else { text(entry.pw_shell) };
            Some(Self { name, home, shell, uid: entry.pw_uid, gid: entry.pw_gid, groups })
        }
    }

    /// The variables that describe the user. A shell that refuses logins is left out, because programs run commands
    /// with `$SHELL`.
    pub fn variables(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let has_shell = !matches!(self.shell.rsplit('/').next(), Some("" | "nologin" | "false" | "true"));
        let always = [("HOME", &self.home), ("USER", &self.name), ("LOGNAME", &self.name)];
        always.into_iter().chain(has_shell.then_some(("SHELL", &self.shell)))
    }

    /// The user with another primary group. It keeps the groups that list it as a member.
    #[must_use]
    pub fn with_group(self, gid: libc::gid_t) -> Self {
        let groups =
            CString::new(self.name.as_str()).map_or_else(|_| vec![gid], |name| groups_of(&name, gid));
        Self { gid, groups, ..self }
    }

    #[must_use]
    pub fn is_current(&self) -> bool {
        // SAFETY: only reads, and can't fail.
        unsafe { libc::geteuid() == self.uid }
    }

    /// Whether this process must call `switch` to run as the user. Only root can change its group.
    #[must_use]
    pub fn needs_switch(&self) -> bool {
        // SAFETY: only reads, and can't fail.
        !self.is_current() || self.uid == 0 && unsafe { libc::getegid() } != self.gid
    }

    /// Gives this process the user's rights. Makes only system calls, so a forked child may call it.
    ///
    /// # Errors
    /// The process isn't root's.
    pub fn switch(&self) -> io::Result<()> {
        let check = |rc: libc::c_int| if rc < 0 { Err(io::Error::last_os_error()) } else { Ok(()) };
        // SAFETY: a valid pointer to that many groups, and numbers.
        unsafe {
            check(libc::setgroups(self.groups.len(), self.groups.as_ptr()))?;
            check(libc::setresgid(self.gid, self.gid, self.gid))?;
            check(libc::setresuid(self.uid, self.uid, self.uid))
        }
    }
}

/// Finds a group by name. A number needs no entry in the group database.
#[must_use]
pub fn find_group(name: &str) -> Option<libc::gid_t> {
    let c_name = CString::new(name).ok()?;
    let mut buffer = vec![0; GROUP_ENTRY_BYTES];
    // SAFETY: all-zero is a valid group, and the arguments are those of getgrnam_r.
    let found = unsafe {
        let mut entry: libc::group = mem::zeroed();
        let mut found = ptr::null_mut();
        libc::getgrnam_r(c_name.as_ptr(), &raw mut entry, buffer.as_mut_ptr(), buffer.len(), &raw mut found);
        (!found.is_null()).then_some(entry.gr_gid)
    };
    // The kernel reads the highest number as "no change".
    found.or_else(|| name.parse().ok().filter(|gid| *gid != libc::gid_t::MAX))
}

/// The name of the group with this number.
#[must_use]
pub fn group_name(gid: libc::gid_t) -> Option<String> {
    let mut buffer = vec![0; GROUP_ENTRY_BYTES];
    // SAFETY: all-zero is a valid group, and the arguments are those of getgrgid_r. The name points into the buffer.
    unsafe {
        let mut entry: libc::group = mem::zeroed();
        let mut found = ptr::null_mut();
        libc::getgrgid_r(gid, &raw mut entry, buffer.as_mut_ptr(), buffer.len(), &raw mut found);
        (!found.is_null()).then(|| CStr::from_ptr(entry.gr_name).to_string_lossy().into_owned())
    }
}

/// A command with this user's rights. Of this process's environment it gets nothing but what `env` has. It leads a
/// process group, and is killed if the calling thread ends.
#[must_use]
pub fn command(
    program: &str,
    arguments: &[String],
    user: Option<User>,
    env: &BTreeMap<String, String>,
) -> Command {
    let mut command = Command::new(program);
    run_as(command.args(arguments), user, env);
    command
}

/// As [`command`], for one that has steps of its own before the change of user.
pub fn run_as(command: &mut Command, user: Option<User>, env: &BTreeMap<String, String>) {
    command.current_dir("/").stdin(Stdio::null()).process_group(0);
    command.env_clear().env("PATH", DEFAULT_PATH);
    command.envs(user.iter().flat_map(User::variables)).envs(env);
    let switch = user.filter(User::needs_switch);
    // SAFETY: only system calls, which may be made between fork and exec.
    unsafe {
        command.pre_exec(move || {
            switch.as_ref().map_or(Ok(()), User::switch)?;
            // The change of user clears this signal, so it is set afterwards.
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            Ok(())
        });
    }
}

fn groups_of(name: &CStr, gid: libc::gid_t) -> Vec<libc::gid_t> {
    let mut groups = vec![0; 64];
    loop {
        let mut count = i32::try_from(groups.len()).expect("at most MAX_GROUPS");
        // SAFETY: `groups` has room for `count` entries.
        let rc = unsafe { libc::getgrouplist(name.as_ptr(), gid, groups.as_mut_ptr(), &raw mut count) };
        if rc >= 0 || groups.len() >= MAX_GROUPS {
            groups.truncate(usize::try_from(rc.max(0)).unwrap_or(0));
            return groups;
        }
        groups.resize(groups.len() * 2, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_is_found_by_name_and_number() {
        let root = User::find("root").unwrap();
        assert_eq!((root.uid, root.home.as_str()), (0, "/root"));
        assert!(root.groups.contains(&0));
        assert_eq!(User::find("0").unwrap(), root);
        assert_eq!(User::find("nobody-of-this-name"), None);
        assert_eq!(User::find("a\0b"), None);
    }

    #[test]
    fn a_group_is_found_by_name_and_number() {
        let found = ["root", "4711", "no-group-of-this-name", "4294967295", "-1"].map(find_group);
        assert_eq!(found, [Some(0), Some(4711), None, None, None]);
        let root = User::find("root").unwrap();
        let changed = root.clone().with_group(4711);
        assert_eq!((changed.uid, changed.gid), (0, 4711));
        assert!(changed.groups.contains(&4711));
        assert!(root.groups.iter().all(|gid| *gid == root.gid || changed.groups.contains(gid)));
    }
}
