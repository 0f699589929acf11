//! Chooses the program that runs guards, the keeper and the address holder.
//!
//! These processes lock their whole program in memory, so they have a small one: `holdfast-guard`, in the directory of
//! `holdfast`. If that file is absent or can't be used, `holdfast` runs the same code.

use crate::sys;
use holdfast_common::{outdated, program::version};
use std::{
    fs, io,
    os::{
        fd::AsRawFd as _,
        unix::{fs::MetadataExt as _, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::Command,
};

/// The file name of the small program.
pub const NAME: &str = "holdfast-guard";
/// What the small program prints for `--version`. A guard of another build might ignore a part of its orders.
pub const VERSION: &str =
    concat!("holdfast-guard ", env!("CARGO_PKG_VERSION"), " (", env!("HOLDFAST_GUARD_SOURCES"), ")");

/// Why the small program isn't used.
#[derive(Debug, thiserror::Error)]
pub enum Unusable {
    #[error("{NAME} isn't installed in the directory of holdfast")]
    Absent,
    #[error("{NAME} must be a regular file with the owner, group and mode of holdfast")]
    Untrusted,
    #[error("{NAME} is from another build; install both programs together")]
    OtherBuild,
    #[error("{NAME} can't be started: {0}")]
    Failed(#[from] io::Error),
}

/// The small program that belongs to this agent. Blocks on the disk.
pub fn find_small(agent_program: &Path) -> Result<PathBuf, Unusable> {
    let path = agent_program.with_file_name(NAME);
    let file = match fs::symlink_metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Unusable::Absent),
        result => result?,
    };
    let agent = Access::of(&fs::metadata(sys::program(agent_program))?);
    if !file.is_file() || !Access::of(&file).is_as_strict_as(agent) {
        return Err(Unusable::Untrusted);
    }
    if version::ask(&path, "--version")?.trim_end() != VERSION {
        return Err(Unusable::OtherBuild);
    }
    Ok(path)
}

/// The small program if it can be used, and otherwise the agent's. Blocks on the disk.
#[must_use]
pub fn for_guards(agent_program: &Path) -> PathBuf {
    find_small(agent_program).unwrap_or_else(|_| agent_program.to_owned())
}

/// A command that starts the program of [`for_guards`]. The command line is the same with either program, so scripts
/// that search for `holdfast keeper` find it. Blocks on the disk.
#[must_use]
pub fn command(agent_program: &Path) -> Command {
    let mut command = Command::new(sys::program(&for_guards(agent_program)));
    command.arg0(agent_program);
    command
}

/// The outdated files of a guard, a keeper or an agent. Its program is outdated, too, if the agent now runs from another
/// path: an upgrade may switch a symbolic link, and leave the old files in place. Blocks on the disk and on the process.
pub fn outdated_files(pid: u32, agent_program: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = outdated::replaced_files(pid)?;
    let program = outdated::program(pid)?;
    if agent_program.canonicalize().is_ok_and(|agent| is_of_other_installation(&program, &agent))
        && !files.contains(&program)
    {
        files.push(program);
    }
    Ok(files)
}

/// Under an emulator such as QEMU, the kernel names the emulator as each process's program.
fn is_of_other_installation(program: &Path, agent_program: &Path) -> bool {
    is_holdfast(program) && program != agent_program && program != agent_program.with_file_name(NAME)
}

/// Whether the file has the name of one of Holdfast's programs.
#[must_use]
pub fn is_holdfast(program: &Path) -> bool {
    program.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"holdfast"))
}

/// The version of the program that a process of Holdfast runs, even if its file was replaced. `None` if it doesn't say,
/// or isn't as trustworthy as this process's program. Blocks on the disk and on that program.
#[must_use]
pub fn version_of_process(pid: u32) -> Option<String> {
    // The process may change its program, so the open file is checked and run.
    let file = fs::File::open(format!("/proc/{pid}/exe")).ok()?;
    let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    let (about, own) = (file.metadata().ok()?, fs::metadata(sys::OWN_PROGRAM).ok()?);
    if (about.dev(), about.ino()) == (own.dev(), own.ino()) {
        return Some(env!("CARGO_PKG_VERSION").to_owned());
    }
    if !is_holdfast(&fs::read_link(&path).ok()?) || !Access::of(&about).is_as_strict_as(Access::of(&own)) {
        return None;
    }
    match version::ask(&path, "--version").ok()?.split_whitespace().collect::<Vec<_>>()[..] {
        ["holdfast" | NAME, version, ..] => Some(version.to_owned()),
        _ => None,
    }
}

/// Who may change a file.
#[derive(Clone, Copy, Debug)]
struct Access {
    owner: u32,
    group: u32,
    mode: u32,
}

impl Access {
    fn of(file: &fs::Metadata) -> Self {
        Self { owner: file.uid(), group: file.gid(), mode: file.mode() }
    }

    /// Whether all who can change this file can change the agent's program, too. The directory needs no check, because
    /// both files are in it.
    const fn is_as_strict_as(self, agent: Self) -> bool {
        let trusts_owner = self.owner == 0 || self.owner == agent.owner;
        let trusts_group = self.group == agent.group && agent.mode & libc::S_IWGRP != 0;
        let forbidden = libc::S_IWOTH | libc::S_ISUID | libc::S_ISGID;
        trusts_owner && (trusts_group || self.mode & libc::S_IWGRP == 0) && self.mode & forbidden == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_holdfast_at_another_path_is_another_installation() {
        for (program, is_other) in [
            ("/opt/2/holdfast", false),
            ("/opt/2/holdfast-guard", false),
            ("/opt/1/holdfast-guard", true),
            ("/opt/2/holdfast-0.3.0", true),
            ("/usr/bin/qemu-aarch64-static", false),
        ] {
            let found = is_of_other_installation(Path::new(program), Path::new("/opt/2/holdfast"));
            assert_eq!(found, is_other, "{program}");
        }
    }

    #[test]
    fn only_those_who_can_change_the_agent_may_change_the_small_program() {
        let file = |owner, group, mode| Access { owner, group, mode };
        for (small, agent, is_trusted) in [
            (file(0, 0, 0o755), file(7, 7, 0o755), true),
            (file(7, 7, 0o775), file(7, 7, 0o775), true),
            (file(7, 0, 0o755), file(0, 0, 0o755), false),
            (file(7, 8, 0o775), file(7, 7, 0o775), false),
            (file(0, 0, 0o775), file(0, 0, 0o755), false),
            (file(0, 0, 0o757), file(0, 0, 0o755), false),
            (file(7, 7, 0o4755), file(7, 7, 0o755), false),
        ] {
            assert_eq!(small.is_as_strict_as(agent), is_trusted, "{small:?} beside {agent:?}");
        }
    }
}
