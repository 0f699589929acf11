//! Compares Holdfast's requests to paging systems with those that Alertmanager makes for the same alert.
//!
//! Alertmanager's requests are the reference, because the systems themselves are only available as services. Fields
//! that only Holdfast sends aren't compared.

use super::{check, cluster};
use holdfast_tests::{
    lab::{LabError, receiver::Receiver, wait::wait_until},
    peers::{alertmanager::Alertmanager, trouble},
};
use libtest_mimic::Failed;
use serde_json::Value;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(20);

/// A paging system: the path of its requests, and the fields that Holdfast's request must have if Alertmanager's has
/// them. `equal` fields must have the same value, `alike` fields a value of the same type.
struct System {
    path: &'static str,
    equal: &'static [&'static str],
    alike: &'static [&'static str],
    /// The field that identifies the alert, both firing and resolved. Slack has none.
    identity: Option<&'static str>,
}

const SYSTEMS: [System; 4] = [
    System {
        path: "/v2/enqueue",
        equal: &["/routing_key", "/event_action", "/payload/severity"],
        alike: &["/dedup_key", "/client", "/payload/summary", "/payload/source", "/payload/custom_details"],
        identity: Some("/dedup_key"),
    },
    System {
        path: "/v2/alerts",
        equal: &["/priority", "/responders", "/tags"],
        alike: &["/alias", "/message", "/description", "/details", "/source"],
        identity: Some("/alias"),
    },
    System {
        path: "/alert/key/sre",
        equal: &["/message_type"],
        alike: &["/entity_id", "/entity_display_name", "/state_message", "/monitoring_tool"],
        identity: Some("/entity_id"),
    },
    System {
        path: "/slack",
        equal: &["/attachments/0/color"],
        alike: &["/attachments/0/title", "/attachments/0/text", "/attachments/0/fallback"],
        identity: None,
    },
];

pub fn requests_match() -> Result<(), Failed> {
    let recorder = Receiver::start(([127, 0, 0, 1], 0).into(), None)?;
    let theirs = Alertmanager::start(recorder.address)?;
    let lab = cluster(&channels(&format!("http://{}/ours", recorder.address), theirs.port))?;
    trouble::begin(&lab)?;
    wait_for_requests(&recorder, 1)?;
    trouble::end(&lab)?;
    wait_for_requests(&recorder, 2)?;
    for system in &SYSTEMS {
        let (ours, theirs) =
            (requests_to(&recorder, "ours", system), requests_to(&recorder, "theirs", system));
        let difference = find_difference(system, &ours, &theirs);
        check(difference.is_none(), || {
            let difference = difference.unwrap_or_default();
            format!("{}: {difference}\nours: {ours:#?}\ntheirs: {theirs:#?}", system.path)
        })?;
    }
    Ok(())
}

/// The alerting configuration: a channel for each system, and one for the Alertmanager, which sends to the same
/// systems.
fn channels(ours: &str, alertmanager: u16) -> String {
    format!(
        r#"
[channel.alertmanager]
type = "alertmanager"
url = "http://127.0.0.1:{alertmanager}"
[channel.pagerduty]
type = "pagerduty"
routing_key = "00000000000000000000000000000000"
url = "{ours}/v2/enqueue"
[channel.opsgenie]
type = "opsgenie"
api_key = "key"
responders = ["sre"]
tags = ["holdfast"]
url = "{ours}"
[channel.victorops]
type = "victorops"
api_key = "key"
routing_key = "sre"
url = "{ours}/alert"
[channel.slack]
type = "slack"
url = "{ours}/slack"
[[route]]
channels = ["alertmanager", "pagerduty", "opsgenie", "victorops", "slack"]
"#
    )
}

/// A request. In its path, the alert's identity is replaced by `ID`.
#[derive(Debug)]
struct Request {
    path: String,
    identity: String,
    body: Value,
}

/// The requests that `who`, `ours` or `theirs`, sent to this system: for the firing alert and for its end.
fn requests_to(recorder: &Receiver, who: &str, system: &System) -> Vec<Request> {
    let start = format!("/{who}{}", system.path);
    let requests: Vec<_> = recorder.all().into_iter().filter(|r| r.path.starts_with(&start)).collect();
    let name = |body: &Value| Some(body.pointer(system.identity?)?.as_str()?.to_owned());
    let first = requests.first().and_then(|request| name(&request.body)).unwrap_or_default();
    let sent = requests.into_iter().map(|request| {
        let identity = name(&request.body).unwrap_or_else(|| first.clone());
        let rest = &request.path[start.len()..];
        let path = if identity.is_empty() { rest.to_owned() } else { rest.replace(&identity, "ID") };
        Request { path, identity, body: request.body }
    });
    sent.collect()
}

fn wait_for_requests(recorder: &Receiver, count: usize) -> Result<(), LabError> {
    wait_until(&format!("{count} requests to each system"), WITHIN, || {
        for (who, system) in ["ours", "theirs"].iter().flat_map(|who| SYSTEMS.iter().map(move |s| (who, s))) {
            let sent = requests_to(recorder, who, system);
            if sent.len() != count {
                return Err(format!("{} to {} of {who}: {sent:?}", sent.len(), system.path));
            }
        }
        Ok(())
    })
}

/// The first difference to Alertmanager's requests, or a field that those lack.
fn find_difference(system: &System, ours: &[Request], theirs: &[Request]) -> Option<String> {
    let mut fields = system.equal.iter().chain(system.alike);
    if let Some(field) = fields.find(|field| theirs[0].body.pointer(field).is_none()) {
        return Some(format!("Alertmanager itself has no {field}"));
    }
    if ours.iter().any(|sent| sent.identity != ours[0].identity) {
        return Some("the end is of another alert".to_owned());
    }
    ours.iter().zip(theirs).find_map(|(ours, theirs)| difference(system, ours, theirs))
}

fn difference(system: &System, ours: &Request, theirs: &Request) -> Option<String> {
    if ours.path != theirs.path {
        return Some("the paths".to_owned());
    }
    if system.identity.is_some() && (ours.identity.len(), theirs.identity.len()) != (64, 64) {
        return Some("the identities of the alert: both should have 64 digits".to_owned());
    }
    let asked = |fields: &'static [&'static str]| {
        fields
            .iter()
            .filter_map(|field| Some((*field, ours.body.pointer(field), theirs.body.pointer(field)?)))
    };
    let unequal = asked(system.equal).find(|(_, ours, theirs)| *ours != Some(*theirs));
    let unlike = asked(system.alike)
        .find(|(_, ours, theirs)| ours.map(std::mem::discriminant) != Some(std::mem::discriminant(*theirs)));
    unequal.or(unlike).map(|(field, ..)| field.to_owned())
}
