//! `holdfast alert import`: translates an Alertmanager's configuration into an alerting file.
//!
//! `holdfast_config::alertmanager` does the translation.

use crate::{
    error::CliError,
    session::{Session, print},
    text::{clean, count},
};
use holdfast_config::alertmanager::{Note, Secrets, translate};
use serde::Serialize;
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

/// The first bytes of a translation. A file that starts with them may be overwritten.
const HEADING: &[u8] = b"# Translated from ";
const OWNER_ONLY: u32 = 0o600;

#[derive(Serialize)]
struct Answer<'a> {
    /// The alerting file. `None` if it was written with `--out`.
    text: Option<&'a str>,
    notes: Vec<ShownNote<'a>>,
}

#[derive(Serialize)]
struct ShownNote<'a> {
    place: String,
    what: &'a str,
    fix: &'a str,
}

/// Secrets are written only to a file that others can't read.
pub fn run(session: &Session, file: &Path, out: Option<&Path>) -> Result<u8, CliError> {
    let text = holdfast_config::read(file)?;
    let shown = file.display().to_string();
    let absolute = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    let directory = absolute.parent().unwrap_or(Path::new("/"));
    let secrets = if out.is_some() { Secrets::Written } else { Secrets::LeftOut };
    let translation = translate(&shown, directory, &text, secrets)?;
    if holdfast_config::alerting::is_empty(&shown, &translation.text) {
        eprintln!(
            "Warning: no receiver of {shown} became a channel, so `holdfast alert apply` refuses the result"
        );
    }
    if let Some(out) = out {
        let failed = |error: io::Error| {
            CliError::of_new_file(
                &error,
                format!("{}: {error}; choose another file with --out", out.display()),
            )
        };
        write_private(out, translation.text.as_bytes()).map_err(failed)?;
    }
    let place = |note: &Note| format!("{shown}:{}", note.line);
    if session.json() {
        let shown_note = |note| ShownNote { place: place(note), what: &note.what, fix: &note.fix };
        let notes = translation.notes.iter().map(shown_note).collect();
        let text = out.is_none().then_some(translation.text.as_str());
        let json =
            serde_json::to_string_pretty(&Answer { text, notes }).expect("strings can always be serialized");
        print(&format!("{json}\n"))?;
        return Ok(0);
    }
    for note in &translation.notes {
        eprintln!("{}: {}; {}", clean(&place(note)), clean(&note.what), clean(&note.fix));
    }
    if !translation.notes.is_empty() {
        let notes = u64::try_from(translation.notes.len()).unwrap_or(u64::MAX);
        eprintln!("{} to look at.", count(notes, "difference"));
    }
    match out {
        Some(out) => {
            let out = out.display();
            print(&format!(
                "Wrote {out}. Next: holdfast alert check {out}, then holdfast alert apply {out}\n"
            ))?;
        }
        None => print(&translation.text)?,
    }
    Ok(0)
}

/// Writes a new file with the right mode and renames it to `path`, so that others can never read its content.
fn write_private(path: &Path, text: &[u8]) -> io::Result<()> {
    match File::open(path) {
        Ok(old) => {
            let mut start = Vec::new();
            if !old.metadata()?.is_file() {
                return Err(io::Error::other("it isn't a regular file"));
            }
            old.take(HEADING.len() as u64).read_to_end(&mut start)?;
            if !start.is_empty() && start != HEADING {
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, "it has other content"));
            }
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let name = path.file_name().ok_or_else(|| io::Error::other("the path has no file name"))?;
    let new = path.with_file_name(format!(".{}.{}", name.to_string_lossy(), rand::random::<u32>()));
    let write = || {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(OWNER_ONLY).open(&new)?;
        file.write_all(text)?;
        file.sync_all()?;
        fs::rename(&new, path)
    };
    write().inspect_err(|_| drop(fs::remove_file(&new)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::ClientArgs;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn secrets_go_to_a_file_that_others_cant_read() {
        let directory = tempfile::tempdir().unwrap();
        let (from, to) = (directory.path().join("alertmanager.yml"), directory.path().join("alerts.toml"));
        let yaml = "route: {receiver: a}\nreceivers: [{name: a, slack_configs: [{api_url: 'https://x.test/s3cret'}]}]";
        fs::write(&from, yaml).unwrap();
        let session = Session::new(ClientArgs::default());
        // The second run overwrites the first translation.
        for _ in 0..2 {
            assert_eq!(run(&session, &from, Some(&to)).unwrap(), 0);
        }
        assert_eq!(fs::metadata(&to).unwrap().permissions().mode() & 0o777, OWNER_ONLY);
        assert!(fs::read_to_string(&to).unwrap().contains("s3cret"));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2, "nothing else is left");

        fs::write(&to, "[channel.mine]").unwrap();
        for taken in [to.as_path(), directory.path(), Path::new("/dev/null")] {
            let error = run(&session, &from, Some(taken)).unwrap_err();
            assert!(error.to_string().ends_with("choose another file with --out"), "{error}");
        }
        assert_eq!(fs::read_to_string(&to).unwrap(), "[channel.mine]");
    }
}
