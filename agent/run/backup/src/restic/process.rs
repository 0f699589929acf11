//! Runs one call of the host's restic as a child process.

use super::{Restic, available, classify::is_futile, locks, repository::Repository, variables::OVERRIDES};
use crate::{DataError, backup::stream::Producer};
use cluster_core::text::{
    Text, ToText,
    catalogue::{backups, checks, general},
};
use std::{
    env,
    ffi::OsString,
    fs,
    io::{self, BufRead as _, BufReader, PipeWriter, Read},
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    path::Path,
    process::{Child, Command, ExitStatus, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

/// How often `Job::watch` is called and `Job::input` is polled without output.
const TICK: Duration = Duration::from_millis(200);
/// restic is killed if it neither reads nor writes for this long, such as at a store that hangs.
const STALLED_AFTER: Duration = Duration::from_secs(5 * 60);
/// Reading and writing less than this is no progress: it may be attempts to connect.
const PROGRESS_BYTES: u64 = 64 * 1024;
/// A killed process that waits for a hanging file system doesn't end. It isn't waited for any longer.
const ENDS_WITHIN: Duration = Duration::from_secs(2);
/// Lines of errors that are kept.
const ERROR_LINES: usize = 50;
/// Used if neither restic's nor the usual variables name a place for its cache, as in a system service.
const CACHE: &str = "/var/cache/restic";

/// One call of restic.
pub(crate) struct Job<'a> {
    /// For messages, such as "checking".
    pub action: &'static str,
    pub args: Vec<OsString>,
    pub dir: Option<&'a Path>,
    pub time_limit: Option<Duration>,
    pub stalled_after: Duration,
    pub low_priority: bool,
    /// Gets the lines of restic's output, which isn't kept then.
    pub watch: Option<&'a mut dyn FnMut(Event<'_>)>,
    /// A program that runs restic, with its arguments.
    pub wrapper: Vec<OsString>,
    /// The host name that restic sees. By default it names the holder of the directory's lock, if this process has it.
    pub host_name: Option<String>,
    /// Writes restic's standard input. restic is killed if it fails.
    pub input: Option<&'a mut Producer>,
    /// Gets restic's standard output, which isn't read then.
    pub output: Option<PipeWriter>,
}

impl Default for Job<'_> {
    fn default() -> Self {
        Self {
            action: "",
            args: Vec::new(),
            dir: None,
            time_limit: None,
            stalled_after: STALLED_AFTER,
            low_priority: false,
            watch: None,
            wrapper: Vec::new(),
            host_name: None,
            input: None,
            output: None,
        }
    }
}

pub(crate) enum Event<'a> {
    Output(&'a [u8]),
    Error(&'a [u8]),
    /// At least once a second.
    Tick {
        pid: u32,
    },
}

impl Restic<'_> {
    /// Returns the status, the output, and the first lines of errors.
    pub fn execute(&self, mut job: Job<'_>) -> Result<(ExitStatus, Vec<u8>, Vec<String>), DataError> {
        let mut child = self.spawn(&job)?;
        let pid = child.id();
        let (sender, lines) = mpsc::channel();
        let streams: [(bool, Option<Box<dyn Read + Send>>); 2] = [
            (false, child.stdout.take().map(|stream| Box::new(stream) as _)),
            (true, child.stderr.take().map(|stream| Box::new(stream) as _)),
        ];
        for (is_error, stream) in streams {
            let (sender, stream) = (sender.clone(), stream.unwrap_or_else(|| Box::new(io::empty())));
            thread::spawn(move || {
                let mut stream = BufReader::new(stream);
                let mut line = Vec::new();
                while stream.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
                    let _ended = sender.send((is_error, std::mem::take(&mut line)));
                }
            });
        }
        drop(sender);

        let started = Instant::now();
        let (mut output, mut errors) = (Vec::new(), Vec::new());
        let (mut received_bytes, mut activity) = (0, Activity::new(started));
        loop {
            let received = lines.recv_timeout(TICK);
            if let Some(watch) = &mut job.watch {
                match &received {
                    Ok((true, line)) => watch(Event::Error(line)),
                    Ok((false, line)) => watch(Event::Output(line)),
                    Err(_) => {}
                }
                watch(Event::Tick { pid });
            }
            if let Ok((_, line)) = &received {
                received_bytes += line.len() as u64;
            }
            match received {
                Ok((true, line)) if errors.len() < ERROR_LINES => {
                    errors.push(String::from_utf8_lossy(&line).trim_end().to_owned());
                }
                Ok((false, mut line)) if job.watch.is_none() => output.append(&mut line),
                Err(RecvTimeoutError::Disconnected) => break,
                Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            }
            if let Some(Err(error)) = job.input.as_deref_mut().map(Producer::poll) {
                kill(child);
                return Err(error);
            }
            if errors.last().is_some_and(|line| is_futile(line)) {
                kill(child);
                return Err(self.failure(job.action, None, &errors[errors.len() - 1..]));
            }
            if job.time_limit.is_some_and(|limit| started.elapsed() > limit) {
                let cause = checks::NO_ANSWER.with(&[&started.elapsed()]);
                return Err(self.stop(child, cause, &errors));
            }
            if activity.idle_for(transferred_by(pid), received_bytes) > job.stalled_after {
                let cause = backups::NO_PROGRESS.with(&[&job.stalled_after]);
                return Err(self.stop(child, cause, &errors));
            }
        }
        let status = child.wait().map_err(DataError::io("wait for", "restic"))?;
        Ok((status, output, errors))
    }

    fn stop(&self, child: Child, mut cause: Text, errors: &[String]) -> DataError {
        kill(child);
        if let Some(last) = errors.last() {
            cause = general::REMARK.with(&[&cause, &self.hide_secrets(last)]);
        }
        DataError::Unreachable { repository: self.repository.to_text(), cause }
    }

    fn spawn(&self, job: &Job<'_>) -> Result<Child, DataError> {
        let words: Vec<_> = job.wrapper.iter().cloned().chain(["restic".into()]).collect();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(&job.args);
        match self.repository {
            Repository::Directory { .. } => _ = command.arg("--no-cache"),
            Repository::Store(_) => {
                let named = ["RESTIC_CACHE_DIR", "XDG_CACHE_HOME", "HOME"];
                if named.iter().all(|name| env::var_os(name).is_none_or(|value| value.is_empty())) {
                    command.arg(format!("--cache-dir={CACHE}"));
                }
            }
        }
        OVERRIDES.iter().for_each(|name| _ = command.env_remove(name));
        command
            .env("RESTIC_REPOSITORY", self.repository.location())
            .env("RESTIC_PASSWORD", self.present_password())
            .env("RESTIC_PROGRESS_FPS", "1")
            // restic reads `--time` in its time zone.
            .env("TZ", "UTC")
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        if let Some(dir) = job.dir {
            command.current_dir(dir);
        }
        // Most jobs don't read their standard input, so that is a simple way to let restic inherit the lock.
        command.stdin(match &self.lock {
            Some(lock) => lock.try_clone().map_err(DataError::io("share the lock of", "restic"))?.into(),
            None => Stdio::null(),
        });
        if let Some(output) = &job.output {
            command.stdout(output.try_clone().map_err(DataError::Spawn)?);
        }
        let mut inherited = Vec::new();
        if let Some(producer) = &job.input {
            command.stdin(OwnedFd::from(producer.read_end.try_clone().map_err(DataError::Spawn)?));
            inherited.push(producer.write_end.as_raw_fd());
            inherited.extend(self.lock.as_ref().map(|lock| lock.as_raw_fd()));
        }
        // At SIGINT restic tries to remove its lock in the repository, but it may wait for its input first.
        let death_signal = if job.input.is_some() { libc::SIGKILL } else { libc::SIGINT };
        let (parent, low_priority) = (std::process::id(), job.low_priority);
        let host_name = job.host_name.clone().or_else(|| self.lock.as_ref().map(|_| self.holder.clone()));
        // SAFETY: only system calls, which may be made between fork and exec.
        unsafe {
            command.pre_exec(move || {
                for descriptor in &inherited {
                    if libc::fcntl(*descriptor, libc::F_SETFD, 0) < 0 {
                        return Err(io::Error::last_os_error());
                    }
                }
                libc::prctl(libc::PR_SET_PDEATHSIG, death_signal);
                if libc::getppid().cast_unsigned() != parent {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                if low_priority {
                    libc::setpriority(libc::PRIO_PROCESS, 0, 10);
                }
                // Without the permission, restic's locks have the name of the host.
                if let Some(name) = &host_name
                    && libc::unshare(libc::CLONE_NEWUTS) == 0
                {
                    libc::sethostname(name.as_ptr().cast(), name.len());
                }
                Ok(())
            });
        }
        command.spawn().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound if job.dir.is_none_or(Path::is_dir) => {
                available().err().map_or(DataError::Spawn(error), DataError::Restic)
            }
            _ => DataError::Io { action: "start", path: "restic".into(), source: error },
        })
    }
}

/// Kills a child, and waits for its end unless it hangs.
pub(crate) fn kill(mut child: Child) {
    let _ended = child.kill();
    let until = Instant::now() + ENDS_WITHIN;
    while matches!(child.try_wait(), Ok(None)) && Instant::now() < until {
        thread::sleep(locks::POLL);
    }
}

/// When a process last read or wrote a notable amount.
struct Activity {
    bytes: u64,
    at: Instant,
}

impl Activity {
    const fn new(now: Instant) -> Self {
        Self { bytes: 0, at: now }
    }

    /// `printed` is what the process wrote to this one. It prints its state also while it does nothing.
    fn idle_for(&mut self, transferred: Option<u64>, printed: u64) -> Duration {
        let bytes = transferred.map_or(u64::MAX, |bytes| bytes.saturating_sub(printed));
        if transferred.is_none() || bytes >= self.bytes.saturating_add(PROGRESS_BYTES) {
            *self = Self { bytes: bytes.min(u64::MAX - PROGRESS_BYTES), at: Instant::now() };
        }
        self.at.elapsed()
    }
}

/// The bytes that a process has read and written so far, also from and to the network.
fn transferred_by(pid: u32) -> Option<u64> {
    Some(account(pid, "rchar: ")? + account(pid, "wchar: ")?)
}

/// A number of the kernel's account of a process.
pub(crate) fn account(pid: u32, name: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printing_is_no_progress() {
        let start = Instant::now().checked_sub(Duration::from_secs(9)).unwrap();
        let mut activity = Activity { bytes: 100, at: start };
        assert!(activity.idle_for(Some(5 * PROGRESS_BYTES), 5 * PROGRESS_BYTES) >= Duration::from_secs(9));
        assert!(activity.idle_for(Some(5 * PROGRESS_BYTES), 0) < Duration::from_secs(9));
        // The kernel doesn't say what restic does.
        let mut unknown = Activity { bytes: 0, at: start };
        assert!(unknown.idle_for(None, 0) < Duration::from_secs(9));
        assert!(unknown.idle_for(None, 0) < Duration::from_secs(9));
    }
}
