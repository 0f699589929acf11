//! Finds out why a container has exited. A server also exits after `docker stop`, or when its engine shuts down.

use crate::check::ask;
use bollard::{Docker, errors::Error as EngineError, models::EventMessage, query_parameters::EventsOptions};
use futures::TryStreamExt as _;
use jiff::Timestamp;
use std::{collections::HashMap, time::Duration};
use tokio::time::sleep;

/// The engine records the event of an exit a moment after the container's state.
const EVENT_WITHIN: Duration = Duration::from_millis(300);
/// `docker kill` sends these to make a service reload its files or reopen its logs.
const RELOAD_SIGNALS: [i32; 3] = [libc::SIGHUP, libc::SIGUSR1, libc::SIGUSR2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Itself,
    /// `docker stop` or `docker kill`.
    Request,
    /// The engine has no record of the exit, because it was restarted.
    Unknown,
}

pub async fn cause(docker: &Docker, id: String) -> Result<Cause, EngineError> {
    let actions = ["start", "kill", "die"].map(str::to_owned).to_vec();
    let filters = HashMap::from([("container".to_owned(), vec![id]), ("event".to_owned(), actions)]);
    for wait in [Duration::ZERO, EVENT_WITHIN] {
        sleep(wait).await;
        let now = Timestamp::now();
        let until = format!("{}.{:09}", now.as_second(), now.subsec_nanosecond());
        let options =
            EventsOptions { since: Some("1".to_owned()), until: Some(until), filters: Some(filters.clone()) };
        let events: Vec<_> = ask(docker.events(Some(options)).try_collect()).await?;
        if let Some(cause) = of_last_exit(&events) {
            return Ok(cause);
        }
    }
    Ok(Cause::Unknown)
}

/// The container may have been started again since, by `docker restart`.
fn of_last_exit(events: &[EventMessage]) -> Option<Cause> {
    let is = |event: &EventMessage, action: &str| event.action.as_deref() == Some(action);
    let exit = events.iter().rposition(|event| is(event, "die"))?;
    let start = events[..exit].iter().rposition(|event| is(event, "start")).unwrap_or_default();
    let mut of_run =
        events[start..].iter().skip_while(|event| is(event, "start")).take_while(|event| !is(event, "start"));
    let is_stop = |event: &EventMessage| {
        let signal =
            event.actor.as_ref().and_then(|actor| actor.attributes.as_ref()?.get("signal")?.parse().ok());
        is(event, "kill") && signal.is_none_or(|signal| !RELOAD_SIGNALS.contains(&signal))
    };
    if of_run.any(is_stop) {
        return Some(Cause::Request);
    }
    // After a start, the event of the present exit is still to come.
    (!events[exit..].iter().any(|event| is(event, "start"))).then_some(Cause::Itself)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn only_a_stop_signal_of_the_last_run_is_a_request() {
        for (actions, expected) in [
            ("start die", Some(Cause::Itself)),
            ("start kill:15 die", Some(Cause::Request)),
            ("start die kill:9", Some(Cause::Request)),
            ("start kill:1 die", Some(Cause::Itself)),
            ("start kill:15 die start die", Some(Cause::Itself)),
            ("start kill:15 die start", Some(Cause::Request)),
            ("start die start", None),
            ("", None),
        ] {
            let event = |word: &str| {
                let (action, signal) = word.split_once(':').unwrap_or((word, ""));
                from_value(json!({ "Action": action, "Actor": { "Attributes": { "signal": signal } } }))
                    .unwrap()
            };
            let events: Vec<EventMessage> = actions.split_whitespace().map(event).collect();
            assert_eq!(of_last_exit(&events), expected, "{actions}");
        }
    }
}
