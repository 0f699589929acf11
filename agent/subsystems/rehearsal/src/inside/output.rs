//! Collects what a workload has said, and finds the cause of its failure in that.

use cluster_core::{
    instance::{Exit, Outcome},
    ledger::{LastWords, WorkloadSpec},
    limits::{LAST_LINES_MAX, clip},
    text::{
        Text,
        catalogue::{records, rehearsals},
    },
};
use holdfast_guard::logs::From;
use holdfast_logs::{Line, secrets, without_colors};
use holdfast_process::Kill;
use holdfast_workload::supervisor::Supervisor;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    process::Command,
};

/// Of each source.
const READ_BYTES: u64 = 16 << 10;
const LINE_BYTES: usize = 400;
/// An earlier error probably isn't the cause.
const SEARCHED_LINES: usize = 25;
/// Guards and the clients of containers begin their own lines with this.
const OWN_PREFIX: &str = "holdfast: ";
const LOG_DIRECTORY: &str = "/var/log";
const LOG_DEPTH: usize = 2;

/// The sizes of the log files. Many services write their errors only there.
pub struct LogFiles(BTreeMap<PathBuf, u64>);

impl LogFiles {
    pub fn measure() -> Self {
        let mut sizes = BTreeMap::new();
        measure(Path::new(LOG_DIRECTORY), LOG_DEPTH, &mut sizes);
        Self(sizes)
    }

    /// Checks cause lines in access logs, so only errors are taken.
    fn new_errors(&self) -> Vec<String> {
        let added = |(path, size): (PathBuf, u64)| {
            let from = self.0.get(&path).copied().unwrap_or_default().max(size.saturating_sub(READ_BYTES));
            let (mut file, mut bytes) = (File::open(path).ok()?, Vec::new());
            file.seek(SeekFrom::Start(from))
                .and_then(|_| file.take(READ_BYTES).read_to_end(&mut bytes))
                .ok()?;
            (!bytes.contains(&0)).then(|| lines_of(&bytes))
        };
        Self::measure().0.into_iter().filter_map(added).flatten().filter(|line| is_error(line)).collect()
    }
}

fn measure(directory: &Path, depth: usize, sizes: &mut BTreeMap<PathBuf, u64>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(about) if about.is_file() => drop(sizes.insert(entry.path(), about.len())),
            Ok(about) if about.is_dir() && depth > 1 => measure(&entry.path(), depth - 1, sizes),
            _ => {}
        }
    }
}

/// Without what looks like a secret.
#[derive(Debug, Default)]
pub struct Output {
    of_service: Vec<String>,
    /// What systemd, or the client of a container, has said about the failure.
    of_manager: Vec<String>,
}

impl Output {
    pub async fn read(supervisor: &Supervisor, spec: &WorkloadSpec, logs: &LogFiles) -> Self {
        let chunk = supervisor.logs(&spec.name, 0, None, From::Tail(READ_BYTES), READ_BYTES as usize).await;
        let printed = lines_of(&chunk.map(|chunk| chunk.bytes).unwrap_or_default());
        let mut output = match spec.driver.unit() {
            Some(unit) => {
                let mut of_service = journal(&["--unit", unit]).await;
                // A hook has failed before the unit was started.
                if of_service.is_empty() {
                    return Self::of_guard(printed);
                }
                // An error about another unit may be about one that it requires.
                let mut of_manager = journal(&["_PID=1"]).await;
                of_manager.retain(|line| of_service.contains(line) || is_error(line));
                of_service.retain(|line| !of_manager.contains(line));
                Self { of_service, of_manager }
            }
            None => Self::of_guard(printed),
        };
        output.of_service.extend(logs.new_errors());
        output
    }

    /// The client of a project repeats the output of the service that has failed, and then says why it gives up.
    fn of_guard(mut lines: Vec<String>) -> Self {
        let is_own = |line: &String| line.starts_with(OWN_PREFIX);
        let end = lines.iter().rposition(|line| !is_own(line)).map_or(0, |last| last + 1);
        let own = lines.split_off(end);
        let start = lines.iter().rposition(is_own).map_or(0, |before| before + 1);
        let of_manager = own.last().map(|line| line[OWN_PREFIX.len()..].to_owned());
        Self { of_service: lines.split_off(start), of_manager: of_manager.into_iter().collect() }
    }

    pub fn all_lines(&self) -> impl Iterator<Item = &String> {
        self.of_service.iter().chain(&self.of_manager)
    }

    pub fn last_lines(&self) -> Vec<String> {
        let lines = if self.of_service.is_empty() { &self.of_manager } else { &self.of_service };
        last(lines, LAST_LINES_MAX).to_vec()
    }

    /// Adds an error of the service to the description of a failure.
    pub fn explain(&self, why: Text) -> Text {
        match telling_error(&self.of_service) {
            Some(line) => rehearsals::HAS_SAID.with(&[&why, &quoted(line)]),
            None => why,
        }
    }

    pub fn cause_of_exit(&self, outcome: &Outcome) -> Text {
        let exit = match outcome {
            Outcome::StartFailed(why) | Outcome::Unhealthy { why, .. } => return self.explain(why.clone()),
            Outcome::Ran { exit: Exit::Code(code), .. } => rehearsals::EXITED.with(&[code]),
            Outcome::Ran { exit: Exit::Signal(signal), .. } => records::KILLED.with(&[signal]),
        };
        // Without an error, the service's last line may tell.
        let words =
            LastWords { lines: self.of_service.iter().map(|line| Text::literal(line)).collect(), clue: None };
        let of_service =
            telling_error(&self.of_service).map(String::as_str).or(words.telling_line().map(Text::as_str));
        match (of_service, self.of_manager.as_slice()) {
            (Some(line), [of_client]) => rehearsals::HAS_SAID.with(&[&quoted(of_client), &quoted(line)]),
            (Some(line), _) => quoted(line),
            (None, lines) => {
                lines.iter().find(|line| is_error(line)).or(lines.last()).map_or(exit, |line| quoted(line))
            }
        }
    }
}

async fn journal(selection: &[&str]) -> Vec<String> {
    let mut command = Command::new("journalctl");
    command.args(["--quiet", "--output=cat", "--lines=200"]).args(selection);
    lines_of(
        &holdfast_process::output(command, Kill::Process).await.map(|ran| ran.stdout).unwrap_or_default(),
    )
}

fn lines_of(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines.map(|line| clip(&secrets::mask(&without_colors(line)), LINE_BYTES)).collect()
}

fn last(lines: &[String], most: usize) -> &[String] {
    &lines[lines.len().saturating_sub(most)..]
}

/// The client of a Compose project begins each line with the name of its service.
fn without_service(line: &str) -> &str {
    line.split_once(" | ").filter(|(service, _)| !service.contains(' ')).map_or(line, |(_, rest)| rest)
}

/// The heading and the frames of a stack trace name no cause.
fn is_error(line: &str) -> bool {
    let line = without_service(line);
    !line.starts_with([' ', '\t']) && !line.ends_with(':') && Line::parse(line).reports_failure()
}

/// Of the errors that a program logs with a level, the later ones usually follow from the first. Other lines may be from the
/// commands of a script, which went on after all but the last.
fn telling_error(lines: &[String]) -> Option<&String> {
    let errors = || last(lines, SEARCHED_LINES).iter().filter(|line| is_error(line));
    errors().find(|line| Line::parse(without_service(line)).level.is_some()).or_else(|| errors().next_back())
}

/// As a clause, without the time and the level.
fn quoted(line: &str) -> Text {
    let line = without_service(line);
    Text::literal(Line::parse(line).without_header(line).trim().trim_end_matches('.'))
}

/// Whether the line has this path, or one below it.
pub fn names(line: &str, path: &str) -> bool {
    let continues_name =
        |rest: &str| rest.starts_with(|next: char| next.is_alphanumeric() || matches!(next, '-' | '_'));
    line.match_indices(path).any(|(at, _)| !continues_name(&line[at + path.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::instance::Cause;

    fn cause(printed: &str) -> String {
        let exited = Outcome::Ran { exit: Exit::Code(7), cause: Cause::Exited };
        Output::of_guard(lines_of(printed.as_bytes())).cause_of_exit(&exited).into()
    }

    #[test]
    fn the_first_error_is_the_cause_of_an_exit() {
        let of_database = "2027-01-04 14:02:11 0 [Note] InnoDB: Buffer pool(s) load completed\n\
            2027-01-04 14:02:11 0 [ERROR] mariadbd: unknown variable 'innodb_bufer_pool_size=4G'\n\
            2027-01-04 14:02:11 0 [ERROR] Aborting\n";
        assert_eq!(cause(of_database), "mariadbd: unknown variable 'innodb_bufer_pool_size=4G'");
        let of_script = "Traceback (most recent call last):\n  File \"a.py\", line 1\n    raise Error\nKeyError: 'port'\n";
        assert_eq!(cause(of_script), "KeyError: 'port'");
        assert_eq!(cause("nc: can't connect\ncat: can't open 'key'\n"), "cat: can't open 'key'");
        assert_eq!(cause(""), "it has exited with code 7");
    }

    #[test]
    fn of_a_project_only_the_service_that_has_failed_is_quoted() {
        let printed = "web | error: no database yet\nholdfast: the last output of service db:\ndb | no licence\n\
            holdfast: service db has exited\n";
        assert_eq!(cause(printed), "service db has exited; its output has: no licence");
    }

    #[test]
    fn a_path_is_named_only_as_a_whole() {
        assert!(names("open /mnt/nas/keys/a.pem: no such file", "/mnt/nas"));
        assert!(names("can't connect to /var/run/redis.sock", "/run/redis.sock"));
        assert!(!names("open /mnt/nas2: no such file", "/mnt/nas"));
    }
}
