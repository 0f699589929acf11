//! `holdfast agent`, up to the settings with which it starts. It waits while `holdfast join` works, and as a service
//! also until its settings say which cluster it belongs to.

use crate::{Entry, access::ca::cluster_of, args::AgentArgs, error::CliError};
use holdfast_certificates::credentials::{AUTHORITY, DIR, tls_files};
use holdfast_common::{
    StorageError, children,
    lock::DirLock,
    private::JOINING,
    start_note::{self, Note},
};
use holdfast_config::{AGENT_FILE, AgentConfig, ConfigError};
use std::{
    fs::Metadata,
    path::Path,
    process::ExitCode,
    time::{Duration, SystemTime},
};

/// Set by `holdfast.service`.
const WAIT_FOR_SETTINGS: &str = "HOLDFAST_WAIT_FOR_SETTINGS";
const READ_AGAIN: Duration = Duration::from_millis(250);
const UNDECIDED: &str = "this host belongs to no cluster yet. On the first host of a cluster, run `holdfast ca init \
                         --cluster NAME`. On each other one, run `holdfast join HOST --token TOKEN`, with the token that \
                         `holdfast token create --role node` prints on the first";

pub fn run(args: &AgentArgs, token: Option<&str>, entry: Entry) -> Result<ExitCode, CliError> {
    let load = || holdfast_config::load(args.config.clone(), args.dev, args.flags(token.map(str::to_owned)));
    let file = args.config.as_deref().unwrap_or(Path::new(AGENT_FILE));
    let written_before = written_at(file);
    let config = match load() {
        Ok(config) => config,
        Err(error) if error.may_pass() => {
            eprintln!("holdfast: {error}");
            (entry.pause)();
            return Ok(ExitCode::from(CliError::Settings(error).exit_code()));
        }
        Err(error) => return Err(CliError::Settings(error)),
    };
    let config = await_start(config, || written_at(file) == written_before, load);
    if args.config.is_none() && !args.dev && !Path::new(AGENT_FILE).exists() {
        let data_dir = config.data_dir.display();
        eprintln!(
            "holdfast: there is no {AGENT_FILE}, so the usual settings apply; data is kept in {data_dir}"
        );
    }
    Ok((entry.agent)(config))
}

/// `None` for a pipe, which can't be read again.
fn written_at(file: &Path) -> Option<SystemTime> {
    file.metadata().ok().filter(Metadata::is_file)?.modified().ok()
}

/// Reads the settings again and again until the agent may start. `is_first_current`: whether the file is as it was when
/// `first` was read. `holdfast join` may have finished since.
fn await_start(
    first: AgentConfig,
    is_first_current: impl Fn() -> bool,
    load: impl Fn() -> Result<AgentConfig, ConfigError>,
) -> AgentConfig {
    let is_service = std::env::var(WAIT_FOR_SETTINGS).is_ok_and(|value| value == "true");
    let (mut loaded, mut is_settled) = (Ok(first), None);
    loop {
        let why = match loaded {
            Ok(config) => {
                start_note::serve(config.listen.grpc.port());
                if is_joining(&config.data_dir) {
                    Some("it waits until `holdfast join` is done".to_owned())
                } else if is_service && would_found_unasked(&config) {
                    Some(UNDECIDED.to_owned())
                } else if is_settled.unwrap_or_else(&is_first_current) {
                    start_note::set(Note::Runs);
                    return config;
                } else {
                    // The settings may have been read just before the wait ended.
                    None
                }
            }
            Err(error) => Some(format!("its settings can't be used: {error}")),
        };
        is_settled = Some(why.is_none());
        if let Some(why) = why {
            if start_note::set(Note::Waits(why.clone())) {
                eprintln!("holdfast: {why}");
            }
            // `join` restarts the agent with `execve`, so it is still the subreaper of a killed guard's processes. Their
            // PID namespace can't end until they are reaped, and `join` waits for that.
            children::reap_orphans();
            std::thread::sleep(READ_AGAIN);
        }
        loaded = load();
    }
}

fn is_joining(data_dir: &Path) -> bool {
    let dir = data_dir.join(JOINING);
    dir.join("lock").exists() && matches!(DirLock::take(&dir), Err(StorageError::InUse { .. }))
}

/// Whether the agent would found a cluster, although nothing asks for one.
fn would_found_unasked(config: &AgentConfig) -> bool {
    let (dir, join) = (&config.data_dir, &config.join);
    let is_asked = config.tls.is_some() || config.insecure || join.names_expect || !join.seeds.is_empty();
    let files = [dir.join(DIR).join(AUTHORITY), tls_files(dir).cert, dir.join("contacts.json")];
    // A damaged identity is for the agent to report.
    let has_log = std::fs::read_dir(dir.join("raft")).is_ok_and(|mut files| files.next().is_some());
    !is_asked
        && join.token.is_none()
        && !files.iter().any(|file| file.exists())
        && !has_log
        && cluster_of(dir).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_config::Context;

    fn settings(data_dir: &Path, more: &str) -> AgentConfig {
        // `await_start` serves a start note for this port until the process exits, so other tests must use another port.
        let text = format!("name = 'a'\ndata_dir = {data_dir:?}\nlisten.grpc = '127.0.0.1:7'\n{more}");
        holdfast_config::load_text(Path::new("a.toml"), &text, &Context::default()).unwrap()
    }

    fn waits(data_dir: &Path, more: &str) -> bool {
        would_found_unasked(&settings(data_dir, more))
    }

    #[test]
    fn settings_that_were_replaced_during_the_start_are_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let zone = |is_first_current: bool| {
            let first = settings(dir.path(), "zone = 'old'");
            await_start(first, || is_first_current, || Ok(settings(dir.path(), "zone = 'new'"))).zone
        };
        assert_eq!([zone(true), zone(false)], ["old", "new"]);
    }

    #[test]
    fn only_a_host_without_any_word_about_its_cluster_waits() {
        let dir = tempfile::tempdir().unwrap();
        assert!(waits(dir.path(), "") && waits(dir.path(), "cluster = 'shop'\nzone = 'a'"));
        for asked in ["insecure = true", "join.expect = 1", "join.seeds = ['b']"] {
            assert!(!waits(dir.path(), asked), "{asked}");
        }
        let founded = r#"{"cluster": "default", "cluster_id": "0000000000000001"}"#;
        for (file, text) in [("certificate/authority.pem", ""), ("contacts.json", ""), ("node.json", founded)]
        {
            let dir = tempfile::tempdir().unwrap();
            std::fs::create_dir(dir.path().join(DIR)).unwrap();
            assert!(waits(dir.path(), ""), "`ca init` isn't done");
            std::fs::write(dir.path().join(file), text).unwrap();
            assert!(!waits(dir.path(), ""), "{file}");
        }
    }

    #[test]
    fn an_agent_waits_only_while_the_command_runs() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!is_joining(dir.path()) && !dir.path().join(JOINING).exists());
        let held = DirLock::take(&dir.path().join(JOINING)).unwrap();
        assert!(is_joining(dir.path()));
        drop(held);
        assert!(!is_joining(dir.path()));
    }
}
