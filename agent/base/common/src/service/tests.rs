use super::*;
use std::fs;

fn host(files: &[(&str, &str)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for (file, text) in files {
        let file = root.path().join(file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }
    root
}

#[test]
fn the_locale_is_that_of_the_host() {
    let of = |files: &[_]| serde_json::to_string(&locale::variables(host(files).path())).unwrap();
    let debian =
        ("etc/default/locale", "#LANG=C\nLANG=\"de_DE.UTF-8\"\nLC_TIME=C\nLC_ALL=C\nLC_NAME=\0\nA=b\n");
    assert_eq!(of(&[debian]), r#"{"LANG":"de_DE.UTF-8","LC_TIME":"C"}"#);
    assert_eq!(of(&[debian, ("etc/locale.conf", "LANG=zh_CN.UTF-8")]), r#"{"LANG":"zh_CN.UTF-8"}"#);
    assert_eq!(of(&[("usr/lib/locale/C.utf8/LC_CTYPE", "")]), r#"{"LANG":"C.UTF-8"}"#);
    assert_eq!(of(&[]), r#"{"LANG":"C"}"#);
}

#[test]
fn the_hosts_defaults_raise_limits_and_never_lower_them() {
    let main =
        ("etc/systemd/system.conf", "[Manager]\nDefaultLimitNOFILE=512:4096\nDefaultLimitMEMLOCK=64K\n");
    assert_eq!(Limits::read(host(&[main]).path()), Limits::USUAL);
    let more =
        ("etc/systemd/system.conf.d/a.conf", "DefaultLimitNOFILE=65535:infinity\nDefaultLimitMEMLOCK=1G");
    let limits = Limits::read(host(&[main, more, ("proc/sys/fs/nr_open", "1048576\n")]).path());
    assert_eq!(limits.open_files, Some(Limit { soft: 65_535, hard: 1_048_576 }));
    assert_eq!(limits.locked_bytes, Limit { soft: 1 << 30, hard: 1 << 30 });
}

#[test]
fn a_hook_gets_the_limits_and_cpus_that_systemd_passes_on() {
    let status = fs::read_to_string("/proc/thread-self/status").unwrap();
    let cpus = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap().trim();
    let cpu: usize = cpus.split([',', '-']).next().unwrap().parse().unwrap();
    let mask =
        format!("Cpus_allowed:\t00000000,{:08x}{}\n", 1_u32 << (cpu % 32), ",00000000".repeat(cpu / 32));
    let table = "Max stack size   1048576   2097152   bytes\nMax file size   unlimited   unlimited   bytes\n";
    let files = [
        ("proc/1/limits", table),
        ("proc/1/status", &mask),
        ("etc/systemd/system.conf", "DefaultLimitFSIZE=1M\n#DefaultLimitSTACK=\n"),
        ("run/systemd/system/a.service", ""),
    ];
    assert_eq!(Limits::read(host(&files[..3]).path()), Limits::USUAL, "without systemd all is inherited");
    let mut command = Command::new("sh");
    command.args([
        "-c",
        "echo $(ulimit -s) $(ulimit -Hs) $(ulimit -f) $(grep Cpus_allowed_list /proc/self/status)",
    ]);
    run_as(&mut command, None, &BTreeMap::new(), Limits::read(host(&files).path()));
    let printed = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert_eq!(printed, format!("1024 2048 2048 Cpus_allowed_list: {cpu}\n"));
}

#[test]
fn only_a_real_shell_is_named() {
    let of = |shell: &str| {
        let user = User { shell: shell.into(), ..User::of(0).unwrap() };
        environment(Some(&user), &BTreeMap::new()).remove("SHELL")
    };
    assert_eq!(
        ["/bin/bash", "/sbin/nologin", "/bin/false", ""].map(of),
        [Some("/bin/bash".into()), None, None, None]
    );
}

#[test]
fn a_hook_does_not_inherit_the_callers_settings() {
    let mut command = Command::new("sh");
    command.args(["-c", "echo $(umask) $(ulimit -n) $LANG"]);
    // SAFETY: a system call with a number.
    unsafe {
        command.pre_exec(|| {
            libc::umask(0o077);
            Ok(())
        });
    }
    run_as(&mut command, None, &[("LANG".into(), "POSIX".into())].into(), Limits::USUAL.with_open_files(99));
    assert_eq!(command.output().unwrap().stdout, b"0022 99 POSIX\n");
}
