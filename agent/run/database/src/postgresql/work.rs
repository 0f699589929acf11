//! Long work beside the server, such as a backup. Its programs are killed when nobody waits for it any more.

use super::{
    error::{Error, Exit, Result},
    process::{Messages, Process},
};
use crate::{background::Task, disk};
use std::{
    io::Read as _,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

const CHECK_EVERY: Duration = Duration::from_millis(20);
/// Work that fills a disk ends while the server still has this much.
const RESERVE_BYTES: u64 = 4 * disk::RESERVE_BYTES;

pub struct Work<T> {
    task: Task<T>,
    is_cancelled: Arc<AtomicBool>,
}

impl<T> Default for Work<T> {
    fn default() -> Self {
        Self { task: Task::default(), is_cancelled: Arc::default() }
    }
}

impl<T> Drop for Work<T> {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

impl<T: Send + 'static> Work<T> {
    pub const fn is_running(&self) -> bool {
        self.task.is_running()
    }

    pub fn is_due(&self, pause: Duration) -> bool {
        self.task.is_due(pause)
    }

    pub fn start(&mut self, work: impl FnOnce(Runner) -> T + Send + 'static) {
        self.is_cancelled = Arc::default();
        let runner = Runner { is_cancelled: self.is_cancelled.clone(), ..Runner::default() };
        self.task.start(move || work(runner));
    }

    /// It runs until it has noticed, and then has a result.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    /// Returns each result once.
    pub fn result(&mut self) -> Option<T> {
        self.task.result()
    }
}

/// Runs the programs of one piece of work.
#[derive(Clone, Default)]
pub struct Runner {
    is_cancelled: Arc<AtomicBool>,
    deadline: Option<(Instant, Duration)>,
    /// A directory on the disk that the work fills.
    filled: Option<PathBuf>,
}

impl Runner {
    pub fn within(&self, limit: Duration) -> Self {
        Self { deadline: Some((Instant::now(), limit)), ..self.clone() }
    }

    pub fn filling(&self, dir: &Path) -> Self {
        Self { filled: Some(dir.to_owned()), ..self.clone() }
    }

    /// Sleeps for a moment, and fails if the work must end.
    pub fn pause(&self) -> Result<()> {
        thread::sleep(CHECK_EVERY);
        if self.is_cancelled.load(Ordering::Relaxed) {
            return Err(Error::Cancelled);
        }
        if let Some((_, limit)) = self.deadline.filter(|(began, limit)| began.elapsed() > *limit) {
            return Err(Error::TimedOut(limit));
        }
        match &self.filled {
            Some(dir) if disk::space(dir).is_ok_and(|space| space.free < RESERVE_BYTES) => {
                Err(Error::NoSpace { dir: dir.clone(), needed: RESERVE_BYTES })
            }
            _ => Ok(()),
        }
    }

    pub fn sleep(&self, time: Duration) -> Result<()> {
        let began = Instant::now();
        while began.elapsed() < time {
            self.pause()?;
        }
        Ok(())
    }

    /// Returns how the program has exited, and its output.
    pub fn finish(&self, command: &mut Command) -> Result<(Exit, String)> {
        let (mut process, mut pipe) = Process::start_with_output(command, Messages::WithoutHints)?;
        let reader = thread::spawn(move || {
            let mut output = Vec::new();
            let _cut_short = pipe.read_to_end(&mut output);
            output
        });
        let exit = loop {
            match process.exit() {
                Some(exit) => break exit,
                None => self.pause()?,
            }
        };
        while !reader.is_finished() {
            self.pause()?;
        }
        Ok((exit, String::from_utf8_lossy(&reader.join().unwrap_or_default()).into_owned()))
    }

    /// Runs a program that must succeed, and returns its output.
    pub fn run(&self, command: &mut Command) -> Result<String> {
        let (exit, output) = self.finish(command)?;
        exit.into_result().map(|()| output)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::CommandExt as _;

    #[test]
    fn a_program_ends_with_its_time_or_its_work() {
        let sleep =
            |runner: Runner| runner.run(Command::new("sh").args(["-c", "exec sleep 600"]).process_group(0));
        assert!(matches!(sleep(Runner::default().within(Duration::ZERO)), Err(Error::TimedOut(_))));
        let mut work = Work::default();
        work.start(sleep);
        work.cancel();
        let result = loop {
            match work.result() {
                Some(result) => break result,
                None => thread::yield_now(),
            }
        };
        assert!(matches!(result, Err(Error::Cancelled)));
    }
}
