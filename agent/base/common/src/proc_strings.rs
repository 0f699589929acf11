//! The arguments and the environment of a process, from `/proc/PID/cmdline` and `/proc/PID/environ`.
//!
//! The kernel shows both files as empty or truncated while the process executes another program. A caller that looks
//! for a process by these strings would take it for gone. So they are read again until the program is loaded.

use crate::proc_stat;
use std::{fs, io, thread, time::Duration};

const PAUSE: Duration = Duration::from_millis(1);
/// A program on a disk that hangs is never loaded. After about a second, the caller gets what the kernel shows.
const PAUSES_MAX: usize = 1_000;

/// The arguments, each followed by a zero byte. Empty for a zombie or a kernel thread.
pub fn arguments(pid: u32) -> io::Result<Vec<u8>> {
    read_when_loaded(pid, "cmdline")
}

/// The variables as `NAME=value`, each followed by a zero byte.
pub fn environment(pid: u32) -> io::Result<Vec<u8>> {
    read_when_loaded(pid, "environ")
}

fn read_when_loaded(pid: u32, file: &str) -> io::Result<Vec<u8>> {
    let path = format!("/proc/{pid}/{file}");
    for _ in 0..PAUSES_MAX {
        let before = Image::of(pid)?;
        let strings = fs::read(&path)?;
        if !before.is_loading() && Image::of(pid)? == before {
            return Ok(strings);
        }
        thread::sleep(PAUSE);
    }
    fs::read(&path)
}

/// Where the program of a process is in its memory. `execve` changes the addresses.
#[derive(PartialEq, Eq)]
struct Image {
    has_memory: bool,
    code_start: u64,
    stack_start: u64,
}

impl Image {
    fn of(pid: u32) -> io::Result<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat"))?;
        let stat = String::from_utf8_lossy(&stat);
        let field = |number| proc_stat::field::<u64>(&stat, number).unwrap_or_default();
        Ok(Self { has_memory: field(23) > 0, code_start: field(26), stack_start: field(28) })
    }

    /// The kernel sets the start of the code after the arguments and the environment.
    const fn is_loading(&self) -> bool {
        self.has_memory && self.code_start == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn a_process_keeps_its_strings_while_it_executes_other_programs() {
        // The last argument alternates, so that the addresses change also where they aren't randomised.
        let script = r#"[ "$1" ] && set -- || set -- "$0"; exec /bin/sh -c "$0" "$0" "$@""#;
        let mut child =
            Command::new("/bin/sh").args(["-c", script, script]).env("MARK", "1").spawn().unwrap();
        let has = |strings: Vec<u8>, wanted: &[u8]| strings.split(|byte| *byte == 0).any(|one| one == wanted);
        let is_always_found = (0..500).all(|_| {
            has(environment(child.id()).unwrap(), b"MARK=1") && has(arguments(child.id()).unwrap(), b"-c")
        });
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(is_always_found);
    }
}
