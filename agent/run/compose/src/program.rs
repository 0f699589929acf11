//! Finds Docker Compose, and runs it with a clean environment.

use crate::{Error, env_errors};
use holdfast_common::user::DEFAULT_PATH;
use holdfast_process::Kill;
use std::{
    env, fs, io,
    path::PathBuf,
    process::{Command, Stdio},
    sync::{Mutex, PoisonError},
    time::{Duration, SystemTime},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};

const NAME: &str = "docker-compose";
/// Where `docker compose` looks, after the home directory.
const PLUGINS: [&str; 4] = [
    "/usr/local/lib/docker/cli-plugins",
    "/usr/local/libexec/docker/cli-plugins",
    "/usr/lib/docker/cli-plugins",
    "/usr/libexec/docker/cli-plugins",
];
/// More output of one stream is an error.
const OUTPUT_BYTES: u64 = 8 << 20;
const QUOTED_LINES: usize = 3;

/// The last program that was found, with its time of change. Hosts look for it regularly.
static KNOWN: Mutex<Option<(PathBuf, SystemTime)>> = Mutex::new(None);

#[derive(Clone, Debug)]
pub struct Program(PathBuf);

pub struct Answer {
    pub output: Vec<u8>,
    pub warnings: Vec<String>,
}

impl Program {
    /// Blocks.
    pub fn find() -> Result<Self, Error> {
        let home = env::home_dir().map(|home| home.join(".docker/cli-plugins"));
        let path = env::var_os("PATH").unwrap_or_default();
        let plugins = home.into_iter().chain(PLUGINS.map(PathBuf::from));
        let directories = plugins.chain(env::split_paths(&path)).chain(env::split_paths(DEFAULT_PATH));
        let mut candidates = directories.map(|directory| Self(directory.join(NAME)));
        candidates.find(Self::is_usable).ok_or(Error::NoProgram)
    }

    /// Version 1 is another program, whose `config` prints no JSON. Some builds of later ones have no version number.
    fn is_usable(&self) -> bool {
        let Ok(changed) = fs::metadata(&self.0).and_then(|file| file.modified()) else { return false };
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        if known.as_ref() == Some(&(self.0.clone(), changed)) {
            return true;
        }
        // The agent's reaper may take the exit status, so only the output counts.
        let mut command = self.command();
        command.args(["config", "--help"]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let Ok(mut child) = command.spawn() else { return false };
        let help = child.stdout.take().map(io::read_to_string);
        let _reaped = child.wait();
        let is_usable = help.is_some_and(|help| help.is_ok_and(|help| help.contains("--no-path-resolution")));
        if is_usable {
            *known = Some((self.0.clone(), changed));
        }
        is_usable
    }

    /// The variables of the caller's shell would make the result depend on who applies a project.
    #[must_use]
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.0);
        command.env_clear().env("PATH", DEFAULT_PATH).envs(env::home_dir().map(|home| ("HOME", home)));
        command.args(["--ansi", "never"]);
        command
    }
}

/// Runs a command of `Program::command`. `name` is for messages.
pub async fn run(mut command: Command, name: &str, input: &[u8], limit: Duration) -> Result<Answer, Error> {
    let failed = |why: String| Error::Program { command: name.to_owned(), why };
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let work = async {
        let mut process = holdfast_process::start(command, Kill::Process).await?;
        let (stdin, stdout, stderr) = (process.stdin.take(), process.stdout.take(), process.stderr.take());
        let write = async {
            if let Some(mut stdin) = stdin {
                let _exited_early = stdin.write_all(input).await;
            }
            Ok(())
        };
        let ((), output, errors) = tokio::try_join!(write, read(stdout), read(stderr))?;
        io::Result::Ok((process.wait().await?, output, errors))
    };
    let done =
        timeout(limit, work).await.map_err(|_| failed(format!("no result within {} s", limit.as_secs())))?;
    let (status, output, errors) = done.map_err(|error| failed(error.to_string()))?;
    let errors = String::from_utf8_lossy(&errors);
    let lines = errors.lines().map(str::trim).filter(|line| !line.is_empty());
    let (warnings, others): (Vec<&str>, Vec<&str>) = lines.partition(|line| line.contains(" level=warning "));
    if !status.success() {
        let last = others[others.len().saturating_sub(QUOTED_LINES)..].join("; ");
        return Err(failed(if last.is_empty() {
            status.to_string()
        } else {
            env_errors::without_quotation(&last)
        }));
    }
    Ok(Answer { output, warnings: warnings.into_iter().map(message_of).collect() })
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(stream) = stream
        && stream.take(OUTPUT_BYTES).read_to_end(&mut bytes).await? as u64 == OUTPUT_BYTES
    {
        return Err(io::Error::other(format!("its output has more than {} MiB", OUTPUT_BYTES >> 20)));
    }
    Ok(bytes)
}

/// The text of a line such as `time="…" level=warning msg="…"`.
fn message_of(line: &str) -> String {
    let quoted = line.split_once(" msg=").map_or(line, |(_, quoted)| quoted);
    serde_json::from_str(quoted).unwrap_or_else(|_| quoted.to_owned())
}
