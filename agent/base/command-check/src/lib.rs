//! Finds the mistake in a command of a user's file, or in the file of its program. Runs nothing.
//!
//! The kernel reports most of these mistakes as "No such file or directory".

pub mod command;
pub mod file;

use cluster_core::text::{Text, catalogue::starts};
use holdfast_common::{service::hardening, user::User};
use rustix::io::Errno;
use std::{
    io,
    path::{Path, PathBuf},
};

/// Why `command` couldn't be started in `dir`. `path` is its `PATH`. `None` if there is nothing to add to `error`.
///
/// The text has none of the arguments, as it is sent in alerts.
#[must_use]
pub fn explain(command: &[String], dir: &Path, path: &str, error: &io::Error) -> Option<Text> {
    explain_as(None, command, dir, path, error)
}

/// As [`explain`], for a command of this user. `None` is the caller's user.
#[must_use]
pub fn explain_as(
    user: Option<&User>,
    command: &[String],
    dir: &Path,
    path: &str,
    error: &io::Error,
) -> Option<Text> {
    mistake(command, dir, path, error).or_else(|| denial(user, command.first()?, dir, path, error))
}

/// The mode or the security policy that denies a program which is correct in itself.
fn denial(user: Option<&User>, program: &str, dir: &Path, path: &str, error: &io::Error) -> Option<Text> {
    let by_mode = || {
        let user = user.cloned().or_else(User::current)?;
        let file = if program.contains('/') { dir.join(program) } else { find(program, dir, path)? };
        let interpreter = file::interpreter(&file).map(|name| dir.join(name));
        [file].iter().chain(&interpreter).find_map(|file| hardening::closed_mode(file, &user))
    };
    let closed = (Errno::from_io_error(error)? == Errno::ACCESS).then(by_mode).flatten();
    closed.or_else(|| {
        Some(starts::CANNOT_EXECUTE.with(&[&command::shown(program), &hardening::policy(error)?]))
    })
}

fn mistake(command: &[String], dir: &Path, path: &str, error: &io::Error) -> Option<Text> {
    let program = command.first()?;
    let errno = Errno::from_io_error(error)?;
    if ![Errno::NOENT, Errno::NOTDIR, Errno::ACCESS, Errno::NOEXEC, Errno::NAMETOOLONG].contains(&errno) {
        return None;
    }
    match find(program, dir, path) {
        Some(found) => file::fault(&found, dir).map(|fault| fault.text),
        None if errno == Errno::ACCESS => None,
        None => explain_missing(command, dir),
    }
}

/// As [`explain`], for a command that has the directory and the `PATH` of this process.
#[must_use]
pub fn explain_here(command: &[String], error: &io::Error) -> Option<Text> {
    let dir = std::env::current_dir().unwrap_or_else(|_| "/".into());
    explain(command, &dir, &std::env::var("PATH").unwrap_or_default(), error)
}

/// The mistake in a command whose program wasn't found. `None` if the program may just not be installed.
#[must_use]
pub fn explain_missing(command: &[String], dir: &Path) -> Option<Text> {
    let program = command.first()?;
    command::program_mistake_without_arguments(command).or_else(|| {
        let (name, place) = (command::shown(program), dir.display());
        if program.starts_with('/') {
            None
        } else if program.contains('/') {
            Some(starts::RELATIVE_PATH.with(&[&name, &place]))
        } else {
            dir.join(program).is_file().then(|| starts::NOT_SEARCHED.with(&[&name]))
        }
    })
}

fn find(program: &str, dir: &Path, path: &str) -> Option<PathBuf> {
    if program.contains('/') {
        return Some(dir.join(program).components().collect::<PathBuf>()).filter(|file| file.exists());
    }
    let dirs = path.split(':').filter(|entry| !entry.is_empty());
    dirs.map(|entry| dir.join(entry).join(program)).find(|file| file.is_file())
}

#[cfg(test)]
mod tests;
