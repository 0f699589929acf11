//! Tests the exit codes, without an agent.

use super::*;
use crate::{args::ClientArgs, parse};

/// An address at which nothing listens.
const NOBODY: &str = "127.0.0.1:1";

fn args(no_agent: State) -> CheckArgs {
    CheckArgs { what: Subject::Cluster { critical: None }, timeout: Duration::from_secs(8), no_agent }
}

fn session(addresses: &str) -> Session {
    Session::new(ClientArgs { addr: Some(addresses.into()), ..ClientArgs::default() })
}

#[tokio::test]
async fn without_an_agent_the_state_is_unknown_or_the_chosen_one() {
    assert_eq!(run(&session(NOBODY), args(State::Unknown)).await.unwrap(), 3);
    assert_eq!(run(&session(NOBODY), args(State::Critical)).await.unwrap(), 2);
    let several = session(&format!("{NOBODY}, {NOBODY},"));
    assert_eq!(several.for_each_address().len(), 2);
    assert_eq!(run(&several, args(State::Warning)).await.unwrap(), 1);
}

#[tokio::test]
async fn an_agent_that_hangs_is_given_up_in_time() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let args = CheckArgs { timeout: Duration::from_millis(200), ..args(State::Unknown) };
    let started = std::time::Instant::now();
    assert_eq!(run(&session(&address), args).await.unwrap(), 3);
    assert!(started.elapsed() < Duration::from_secs(3));
}

#[test]
fn usage_errors_are_recognized_as_those_of_a_plugin() {
    let words = |line: &str| line.split(' ').map(Into::into).collect::<Vec<std::ffi::OsString>>();
    for line in [
        "holdfast check",
        "holdfast check cluser",
        "holdfast --addr n1 check node",
        "holdfast check failures -w many",
        "holdfast --json check cluster --wrong",
    ] {
        assert_eq!(parse::command(&words(line)).as_deref(), Some(COMMAND), "{line}");
        assert!(!matches!(parse::parse(words(line)), Ok(parse::Parsed::Command(_))), "{line}");
    }
    for line in ["holdfast alert check", "holdfast", "holdfast stats check"] {
        assert_ne!(parse::command(&words(line)).as_deref(), Some(COMMAND), "{line}");
    }
    assert_eq!(fail(&"x"), 3);
}

#[test]
fn a_timeout_is_a_number_of_seconds_or_a_duration() {
    assert_eq!(parse_timeout("10").unwrap(), Duration::from_secs(10));
    assert_eq!(parse_timeout("500ms").unwrap(), Duration::from_millis(500));
    assert!(parse_timeout("soon").unwrap_err().to_string().contains("10s") && parse_timeout("0").is_err());
}
