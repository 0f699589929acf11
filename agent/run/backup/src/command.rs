//! The hidden subcommand `holdfast data`.

use crate::{
    DataError, Restored, Settings, Snapshot,
    backup::backup_with,
    change_password, finish_interrupted, keep, keep_volume, last_backup, list, output,
    restic::cleaner::{self, Cleaner},
    restore_if_needed, restore_once, save_left,
    snapshot::for_people,
    state,
};
use cluster_core::text::ToText;
use holdfast_common::mounts::volume::OpenView;
use serde::Deserialize;
use std::{env, process::ExitCode};

/// Holds the settings as JSON.
pub const VARIABLE: &str = "HOLDFAST_DATA";

/// The settings, and what to do with them.
#[derive(Deserialize)]
struct Request {
    #[serde(flatten)]
    settings: Settings,
    /// For `restore`: another snapshot than the newest one.
    #[serde(default)]
    snapshot: Option<String>,
    /// For `list`, `backup` and `last-backup`: whether the last line of the output is the result as JSON. It is `null` if
    /// there is nothing to save.
    #[serde(default)]
    json: bool,
}

/// Runs `restore-if-needed`, `keep`, `backup`, `finish`, `last-backup`, `list`, `restore`, `save-left`, `state` or
/// `change-password`. Errors go to stderr.
pub fn main(command: &str, open_view: OpenView) -> ExitCode {
    match run(command, open_view) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            holdfast_common::child_error::print_ids(&error.to_text());
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: &str, open_view: OpenView) -> Result<(), DataError> {
    let text = env::var(VARIABLE)
        .map_err(|_| DataError::Settings(format!("the variable {VARIABLE} isn't set, or isn't text")))?;
    let request: Request =
        serde_json::from_str(&text).map_err(|error| DataError::Settings(format!("{VARIABLE}: {error}")))?;
    let settings = &request.settings;
    let _cleaner = matches!(command, "backup" | "last-backup" | "save-left").then(Cleaner::start);
    match command {
        cleaner::COMMAND => cleaner::run(settings)?,
        "restore-if-needed" => {
            if restore_if_needed(settings)? == Restored::Current {
                output::print(&format!("{} has the newest data", settings.path));
            }
        }
        "finish" => finish_interrupted(settings)?,
        "keep" => keep(settings)?,
        "keep-volume" => keep_volume(settings)?,
        "restore" => drop(restore_once(settings, request.snapshot.as_deref())?),
        "last-backup" => {
            let snapshot = last_backup(settings)?;
            if request.json {
                print_json(&snapshot)?;
            }
        }
        "save-left" => print_json(&save_left(settings)?)?,
        "change-password" => print_json(&change_password(settings)?)?,
        "state" => print_json(&state(settings)?)?,
        "backup" => {
            let snapshot = backup_with(settings, open_view)?;
            if request.json {
                print_json(&snapshot)?;
            }
        }
        "list" => {
            let all = list(settings)?;
            if request.json { print_json(&all)? } else { print_table(&all) }
        }
        _ => {
            let known = "restore-if-needed, keep, backup, finish, last-backup, list, restore, save-left, state and change-password";
            return Err(DataError::Settings(format!("{command:?} isn't one of the commands {known}")));
        }
    }
    Ok(())
}

fn print_json(value: &impl serde::Serialize) -> Result<(), DataError> {
    let text = serde_json::to_string(value).map_err(|error| DataError::Settings(error.to_string()))?;
    output::print(&text);
    Ok(())
}

fn print_table(snapshots: &[Snapshot]) {
    if snapshots.is_empty() {
        return output::print("no snapshots yet");
    }
    let row = |id: &str, time: &str, size: &str, verified: &str, generation: &str, node: &str| {
        output::print(&format!("{id:<8}  {time:<20}  {size:>12}  {verified:<8}  {generation:>10}  {node}"));
    };
    row("ID", "TIME", "SIZE", "VERIFIED", "GENERATION", "NODE");
    for snapshot in snapshots {
        row(
            snapshot.short_id(),
            &for_people(snapshot.time),
            &snapshot.size.map_or_else(|| "-".to_owned(), output::size),
            if snapshot.verified { "yes" } else { "no" },
            &snapshot.generation.to_string(),
            &snapshot.node,
        );
    }
}
