//! Asks installed programs for their version, and caches the answers. Starting a program such as `postgres` takes as
//! much CPU time as an idle agent uses in a second.

use crate::{children, stamp::Stamp};
use std::{
    collections::BTreeMap,
    env, fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// The answer of an unchanged file can change, too: it may be a wrapper script, or lose a library.
const VALID_FOR: Duration = Duration::from_mins(10);

static ANSWERS: Mutex<BTreeMap<PathBuf, Answer>> = Mutex::new(BTreeMap::new());

struct Answer {
    file: Stamp,
    asked_at: Instant,
    text: String,
}

fn stamp_of_executable(path: &Path) -> Option<Stamp> {
    let file = fs::metadata(path).ok().filter(|file| file.is_file() && file.mode() & 0o111 != 0)?;
    Some(Stamp::of(&file))
}

fn stamp_of_program(program: &Path) -> Option<Stamp> {
    if program.components().count() > 1 {
        return stamp_of_executable(program);
    }
    env::split_paths(&env::var_os("PATH")?).find_map(|dir| stamp_of_executable(&dir.join(program)))
}

/// What `program` prints when it gets `argument`, its option for the version. A name without a directory is searched in
/// `PATH`. Failures aren't cached. Blocks on the disk.
///
/// # Errors
/// The program can't be started.
pub fn ask(program: &Path, argument: &str) -> io::Result<String> {
    let answers = || ANSWERS.lock().unwrap_or_else(PoisonError::into_inner);
    let file = stamp_of_program(program);
    answers().retain(|_, answer| answer.asked_at.elapsed() < VALID_FOR);
    if let Some(answer) = answers().get(program).filter(|answer| Some(answer.file) == file) {
        return Ok(answer.text.clone());
    }
    let output = children::output(Command::new(program).arg(argument))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if let Some(file) = file.filter(|_| output.status.success()) {
        answers().insert(program.to_owned(), Answer { file, asked_at: Instant::now(), text: text.clone() });
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_program_runs_again_only_after_a_failure_or_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let (program, input) = (dir.path().join("cat"), dir.path().join("input"));
        let answer = || ask(&program, input.to_str().unwrap());
        symlink("/bin/cat", &program).unwrap();
        assert_eq!(answer().unwrap(), "");
        for content in ["first", "second"] {
            fs::write(&input, content).unwrap();
            assert_eq!(answer().unwrap(), "first");
        }
        fs::remove_file(&program).unwrap();
        assert_eq!(answer().unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(children::output(Command::new("cp").arg("/bin/cat").arg(&program)).unwrap().status.success());
        assert_eq!(answer().unwrap(), "second");
    }
}
