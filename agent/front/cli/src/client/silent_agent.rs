//! Says why the agent of this host doesn't answer, where starting it wouldn't help.

use super::error::ClientError;
use crate::{session::is_own, text::clean};
use holdfast_common::start_note::{self, Note};
use holdfast_config::Context;
use std::{net::SocketAddr, path::Path};

const START_FAILED: &str = "its start has failed";
const WRONG_SETTINGS: &str = "correct its settings, and start it";

/// `own_file`: the agent's file, if the command is for the agent of this host.
pub fn explain(error: ClientError, own_file: Option<&Path>) -> ClientError {
    let ClientError::NoAnswer { address, .. } = &error else { return error };
    let is_here = own_file.is_some()
        || address.starts_with("localhost:")
        || address.parse::<SocketAddr>().is_ok_and(is_own);
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).filter(|_| is_here);
    let cause = match port.and_then(start_note::ask).map(|answer| answer.note) {
        Some(Note::Waits(why)) => return ClientError::Waits(clean(&why).into_owned()),
        Some(Note::Failed(why)) => Some(format!("{START_FAILED}: {}", clean(&why))),
        Some(Note::Runs) => None,
        None => own_file.and_then(cause_in),
    };
    match cause {
        Some(cause) => ClientError::NoAnswer { address: address.clone(), cause, advises_start: false },
        None => error,
    }
}

/// Why the agent with this file has ended for good.
fn cause_in(file: &Path) -> Option<String> {
    let context = Context { host_name: "host".into(), ..Context::default() };
    let config = match holdfast_config::load_text(file, &holdfast_config::read(file).ok()?, &context) {
        Ok(config) => config,
        // That may be due to this user's rights.
        Err(error) if error.may_pass() => return None,
        Err(error) => return Some(format!("{WRONG_SETTINGS}: {error}")),
    };
    let host: serde_json::Value =
        serde_json::from_slice(&std::fs::read(config.data_dir.join("host.json")).ok()?).ok()?;
    host.get("original").map(|_| {
        format!(
            "{START_FAILED}: this host has a copy of another one's data_dir; run `holdfast join HOST --token TOKEN --name NAME`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_with_wrong_settings_is_not_just_to_be_started() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let said = |settings: &str| {
            std::fs::write(&file, settings).unwrap();
            let silent = ClientError::no_answer("127.0.0.1:1", "refused");
            explain(silent, Some(file.path())).to_string()
        };
        assert!(said("").contains("start it with"));
        let text = said("join.seeds = ['http://a']");
        assert!(text.contains("is a URL") && !text.contains("start it with"), "{text}");
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("host.json"), r#"{"original": {}}"#).unwrap();
        assert!(said(&format!("data_dir = {:?}", dir.path())).contains("a copy of another"));
    }
}
