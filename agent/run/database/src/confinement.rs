//! Has the kernel limit what a program and its children can do, whatever their settings and their data tell them.

use landlock::{ABI, AccessFs, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, path_beneath_rules};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use std::{io, os::unix::process::CommandExt as _, path::Path, process::Command};

/// A link would lead out of the program's directories on a kernel without Landlock.
const FORBIDDEN_CALLS: &[libc::c_long] = &[
    libc::SYS_connect,
    libc::SYS_symlinkat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_symlink,
];

/// The directories must exist. It has no effect on a kernel without Landlock.
pub fn limit_writes(command: &mut Command, directories: &[&Path]) -> io::Result<()> {
    let writes = AccessFs::from_write(ABI::V3);
    let paths = directories.iter().copied().chain([Path::new("/dev/null")]);
    let rules = Ruleset::default()
        .handle_access(writes)
        .and_then(Ruleset::create)
        .and_then(|rules| rules.add_rules(path_beneath_rules(paths, writes)))
        .map_err(io::Error::other)?;
    let restrict =
        move || rules.try_clone()?.restrict_self().map(drop).map_err(|_| io::Error::last_os_error());
    // SAFETY: only system calls, which may be made between fork and exec.
    unsafe { command.pre_exec(restrict) };
    Ok(())
}

/// The program can still accept connections.
pub fn forbid_connections_and_links(command: &mut Command) -> io::Result<()> {
    let calls = FORBIDDEN_CALLS.iter().map(|call| (*call, Vec::new())).collect();
    let refusal = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    let filter = std::env::consts::ARCH
        .try_into()
        .and_then(|architecture| SeccompFilter::new(calls, SeccompAction::Allow, refusal, architecture))
        .and_then(BpfProgram::try_from)
        .map_err(io::Error::other)?;
    let restrict = move || seccompiler::apply_filter(&filter).map_err(|_| io::Error::last_os_error());
    // SAFETY: only system calls, which may be made between fork and exec.
    unsafe { command.pre_exec(restrict) };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use landlock::{CompatLevel, Compatible as _};
    use std::net::TcpListener;

    #[test]
    fn a_confined_program_reaches_only_its_own_directory() {
        let root = tempfile::tempdir().unwrap();
        let own = root.path().join("own");
        std::fs::create_dir(&own).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let connect = format!(": </dev/tcp/127.0.0.1/{}", listener.local_addr().unwrap().port());
        let strict = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
        let has_landlock = strict.handle_access(AccessFs::WriteFile).is_ok();
        for (script, is_allowed) in
            [(": >file", true), (": >../file", !has_landlock), ("ln -sfT .. link", false), (&connect, false)]
        {
            let mut command = Command::new("bash");
            command.args(["-c", script]).current_dir(&own);
            assert!(command.output().unwrap().status.success(), "{script}");
            limit_writes(&mut command, &[&own]).unwrap();
            forbid_connections_and_links(&mut command).unwrap();
            assert_eq!(command.output().unwrap().status.success(), is_allowed, "{script}");
        }
    }
}
