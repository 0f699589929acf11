//! One alert goes to many channels at once. Most of their providers have faults: they hang, are busy, fail, close the
//! connection, or have a bad certificate.
//!
//! The healthy provider must get all messages in time. A provider that recovers must get them then, under the same id.
//! The others must be reported as failing, and must get them once they are repaired. No message may be lost or taken
//! twice.

use super::{SETTLES, THREE_HERE, in_lab};
use crate::lab::{
    Lab, LabError,
    certificates::{Authority, Files},
    provider::{Provider, Response},
    receiver::{Received, SECRET},
    report::{Report, Run},
    wait::wait_until,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    iter::{empty, repeat, repeat_n},
    time::{Duration, SystemTime},
};

/// The time limit for messages to the healthy provider, whatever the others do. A hanging one holds each
/// attempt for 5 s.
const IN_TIME: Duration = Duration::from_millis(4_500);
/// The time limit for the next attempt at a repaired provider. The wait between attempts grows to a minute.
const TRIED_AGAIN: Duration = Duration::from_secs(75);
/// The `Retry-After` of the busy provider.
const RETRY_AFTER_S: u64 = 3;
const HEALTHY: &str = "healthy";
/// Providers that recover by themselves.
const PASSING: [&str; 3] = ["busy", "erring", "closing"];
/// Providers that must be repaired, each with a part of the reason that operators see until then.
const BROKEN: [(&str, &str); 4] = [
    ("stranger", "UnknownIssuer"),
    ("misnamed", "not valid for name"),
    ("expired", "expired"),
    ("hanging", "no answer from"),
];

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_lab(THREE_HERE, |lab| {
            let done = one_alert(lab)?;
            report.add(done);
            Ok(())
        })?;
    }
    Ok(())
}

fn one_alert(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("one alert for eight channels");
    let set = ProviderSet::build(lab)?;
    lab.apply_alerts(0, &set.alerting())?;
    let began = SystemTime::now();
    apply_workload(lab, "/bin/false")?;

    set.until_taken(HEALTHY, "CrashLoop", "firing")?;
    for channel in PASSING {
        let message = set.until_taken(channel, "CrashLoop", "firing")?;
        run.took(channel, message.at.duration_since(began).ok());
    }
    // Channels that fail quickly are repaired first: the longer a channel fails, the longer is the wait before its next
    // attempt.
    for some in [&BROKEN[..3], &BROKEN[3..]] {
        for (channel, why) in some {
            wait_until_reported(lab, &set, channel, why)?;
            let messages = set.taken(channel);
            run.check(messages.is_empty(), || format!("{channel} took what it can't have got: {messages:?}"));
        }
        some.iter().try_for_each(|(channel, _)| set.repair(channel))?;
        for (channel, _) in some {
            let message = set.until_taken_within(TRIED_AGAIN, channel, "CrashLoop", "firing")?;
            run.took(channel, message.at.duration_since(began).ok());
        }
    }

    apply_workload(lab, "/bin/sleep\", \"3600")?;
    for channel in set.providers.keys() {
        set.until_taken_within(TRIED_AGAIN, channel, "CrashLoop", "resolved")?;
    }
    lab.until(0, "the cluster to be healthy again", SETTLES, |s| s.health == "healthy")?;
    wait_until("each provider to have taken the end of each alert", SETTLES, || set.all_ended())?;
    set.check_ids(&mut run);
    set.check_retry_after(&mut run);
    let slowest = set.slowest_at_the_healthy(&mut run);
    run.took(HEALTHY, slowest);
    Ok(run)
}

/// Applies a workload that runs `command`, and isn't restarted if it fails.
fn apply_workload(lab: &Lab, command: &str) -> Result<(), LabError> {
    let text = format!(
        "[workload.checkout]\nexec.command = [\"{command}\"]\nrecovery.restart = {{ attempts = 0 }}\nrecovery.then = []\n"
    );
    lab.apply(0, "trouble.toml", &text)
}

/// Waits until the healthy provider gets an alert about the failing channel, and until `status` and `alert list` name
/// the channel and the reason.
fn wait_until_reported(lab: &Lab, set: &ProviderSet, channel: &str, why: &str) -> Result<(), LabError> {
    wait_until(&format!("{HEALTHY} to get an alert that {channel} fails"), SETTLES, || {
        let about = |message: &Received| {
            message.text("alert") == "ChannelFailing" && message.label("channel") == channel
        };
        let all = set.taken(HEALTHY);
        let message =
            all.iter().find(|message| about(message)).ok_or_else(|| format!("{} messages", all.len()))?;
        if message.text("summary").contains(why) { Ok(()) } else { Err(message.body.to_string()) }
    })?;
    for command in [["status"].as_slice(), &["alert", "list"]] {
        wait_until(&format!("{command:?} to show that {channel} fails: {why}"), SETTLES, || {
            let said = lab.cli(0, command).map_err(|e| e.to_string())?;
            let is_told = said.stdout.lines().any(|line| line.contains(channel) && line.contains(why));
            if is_told { Ok(()) } else { Err(format!("{said:?}")) }
        })?;
    }
    Ok(())
}

/// The alert, the channel that it is about, and its phase.
fn what(message: &Received) -> (String, String, String) {
    let about = if message.text("alert") == "ChannelFailing" { message.label("channel") } else { "" };
    (message.text("alert").to_owned(), about.to_owned(), message.text("status").to_owned())
}

/// The providers by channel.
struct ProviderSet {
    providers: BTreeMap<&'static str, Provider>,
    /// A valid certificate.
    good: Files,
}

impl ProviderSet {
    fn build(lab: &Lab) -> Result<Self, LabError> {
        let here = "127.0.0.1";
        let good = lab.authority.issue(&["provider", here])?;
        let stranger = Authority::named("a stranger", &lab.directory().join("stranger"))?.issue(&[here])?;
        let misnamed = lab.authority.issue(&["elsewhere.example"])?;
        let expired = lab.authority.issue_expired(&[here])?;
        let providers = BTreeMap::from([
            (HEALTHY, Provider::start(empty(), None)?),
            ("busy", Provider::start([Response::Busy(RETRY_AFTER_S)].into_iter(), None)?),
            ("erring", Provider::start(repeat_n(Response::Error, 2), None)?),
            ("closing", Provider::start([Response::Closed, Response::HalfAnAnswer].into_iter(), None)?),
            ("hanging", Provider::start(repeat(Response::Silence), None)?),
            ("stranger", Provider::start(empty(), Some(&stranger))?),
            ("misnamed", Provider::start(empty(), Some(&misnamed))?),
            ("expired", Provider::start(empty(), Some(&expired))?),
        ]);
        Ok(Self { providers, good })
    }

    /// The alerting configuration: all channels, and one route to them.
    fn alerting(&self) -> String {
        let channel = |(name, provider): (&&str, &Provider)| {
            let address = provider.address;
            let (scheme, ca) = match provider.wants_tls() {
                true => ("https", format!("ca = {:?}\n", self.good.ca)),
                false => ("http", String::new()),
            };
            format!(
                "[channel.{name}]\ntype = \"webhook\"\nurl = \"{scheme}://{address}/hook\"\nsecret = \"{SECRET}\"\n{ca}"
            )
        };
        let channels: String = self.providers.iter().map(channel).collect();
        let names: Vec<&&str> = self.providers.keys().collect();
        format!("{channels}[[route]]\nchannels = {names:?}\n")
    }

    fn repair(&self, channel: &str) -> Result<(), LabError> {
        let provider = &self.providers[channel];
        provider.repair(provider.wants_tls().then_some(&self.good))
    }

    fn taken(&self, channel: &str) -> Vec<Received> {
        self.providers[channel].taken()
    }

    fn until_taken(&self, channel: &str, alert: &str, status: &str) -> Result<Received, LabError> {
        self.until_taken_within(SETTLES, channel, alert, status)
    }

    fn until_taken_within(
        &self,
        limit: Duration,
        channel: &str,
        alert: &str,
        status: &str,
    ) -> Result<Received, LabError> {
        wait_until(&format!("{channel} to take that {alert} is {status}"), limit, || {
            let all = self.providers[channel].attempts();
            let is_it =
                |message: &Received| message.text("alert") == alert && message.text("status") == status;
            let taken = self.taken(channel).into_iter().find(is_it);
            taken.ok_or_else(|| format!("{} attempts: {all:?}", all.len()))
        })
    }

    /// Checks that each provider took the end of every alert that it knows, and no end of an alert that it can't know.
    fn all_ended(&self) -> Result<(), String> {
        for (channel, provider) in &self.providers {
            let taken: BTreeSet<_> = provider.taken().iter().map(what).collect();
            let heard: BTreeSet<_> =
                provider.attempts().iter().map(|attempt| what(&attempt.request)).collect();
            let with = |all: &BTreeSet<(String, String, String)>, status| -> BTreeSet<(String, String)> {
                let of_it = all.iter().filter(|(.., s)| s == status);
                of_it.map(|(alert, about, _)| (alert.clone(), about.clone())).collect()
            };
            let ended = with(&taken, "resolved");
            if !with(&taken, "firing").is_subset(&ended) {
                return Err(format!("{channel}: an end is missing: {taken:?}"));
            }
            if !ended.is_subset(&with(&heard, "firing")) {
                return Err(format!("{channel}: an end without a beginning: {taken:?}"));
            }
        }
        Ok(())
    }

    /// Checks that each message was taken once, and that all its attempts had one id.
    fn check_ids(&self, run: &mut Run) {
        for (channel, provider) in &self.providers {
            let mut ids: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
            for attempt in provider.attempts() {
                ids.entry(what(&attempt.request)).or_default().insert(attempt.request.webhook_id);
            }
            run.check(ids.values().all(|ids| ids.len() == 1), || format!("{channel}: other ids: {ids:?}"));
            let taken: Vec<_> = provider.taken().iter().map(what).collect();
            let once: BTreeSet<_> = taken.iter().cloned().collect();
            run.check(once.len() == taken.len(), || format!("{channel}: taken twice: {taken:?}"));
            run.check(provider.taken().iter().all(|message| message.signed), || {
                format!("{channel}: unsigned")
            });
        }
    }

    fn check_retry_after(&self, run: &mut Run) {
        let attempts = self.providers["busy"].attempts();
        let asked = Duration::from_secs(RETRY_AFTER_S);
        let waited = attempts[1].request.at.duration_since(attempts[0].request.at);
        run.check(waited.as_ref().is_ok_and(|waited| *waited >= asked), || {
            format!("busy for {asked:?}, asked again after {waited:?}")
        });
    }

    /// The longest delay at the healthy provider, from the start or end of an alert to its message.
    fn slowest_at_the_healthy(&self, run: &mut Run) -> Option<Duration> {
        let all = self.taken(HEALTHY);
        let late = |message: &Received| {
            let from = if message.text("status") == "firing" { "starts_at" } else { "ends_at" };
            let at: jiff::Timestamp = message.text(from).parse().ok()?;
            message.at.duration_since(at.try_into().ok()?).ok()
        };
        let slowest = all.iter().filter_map(late).max();
        run.check(slowest.is_some(), || format!("{HEALTHY} got no message"));
        run.check_time_limit(slowest.is_none_or(|slowest| slowest < IN_TIME), || {
            format!("{HEALTHY} waited for {slowest:?}")
        });
        slowest
    }
}
