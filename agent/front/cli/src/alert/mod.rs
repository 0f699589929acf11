//! The commands `holdfast alert …`. The modules `check`, `import`, `preview` and `silence` implement some of them.

mod check;
mod import;
mod preview;
mod silence;

use super::{
    action::{IfExists, with_note},
    client::CliClient,
    error::{CliError, failure},
    input_files,
    session::{Session, pages},
    table::{Cell, Table},
    text::{NOTHING, RenderContext, Tone, ago, clean, count, or_dash, word},
};
use clap::Subcommand;
use holdfast_config::alerting;
use holdfast_notify::wording::subject;
use holdfast_proto::v1::{
    Alert, AlertStatus, ApplyAlertingRequest, ApplyAlertingResponse, ListAlertsRequest, Notification,
    NotificationState, PlanAction, PlanAlertingRequest, TestChannelRequest,
};
use silence::When;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum AlertCommand {
    /// Alerts and their notifications: those that fire, the most severe first, and then the newest
    List,
    /// Replace the whole alerting configuration with the file
    Apply {
        /// The file, or - for standard input
        #[arg(value_name = "FILE", required_unless_present = "empty")]
        file: Option<PathBuf>,
        /// Only show which parts would change
        #[arg(long)]
        dry_run: bool,
        /// Accept a file that configures nothing, or no file: this removes every channel, route and rule
        #[arg(long)]
        empty: bool,
    },
    /// Check an alerting file for mistakes: exits 1 if there are any. If an agent answers, also warn of rules that
    /// can't fire
    Check {
        /// The file, or - for standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Translate the configuration of a Prometheus Alertmanager into an alerting file
    Import {
        /// Its alertmanager.yml
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Write the result to this file, with the secrets of FILE, readable by you alone (default: standard output,
        /// without secrets)
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Send a test through one channel
    Test { channel: String },
    /// Show the messages that a channel would get
    Preview {
        channel: String,
        /// For the alerts of this failure (default: a sample)
        #[arg(long, value_name = "ID")]
        failure: Option<u64>,
    },
    /// Send no notifications of matching alerts for a while
    Silence {
        /// Like NodeDead, severity!=critical or '{node=~"web-.*"}'; an alert must match all
        #[arg(value_name = "MATCHER")]
        matchers: Vec<String>,
        /// How long: 30m, 2h, at most 30d
        #[arg(long = "for", value_name = "DURATION")]
        length: Option<String>,
        /// When it starts (default: now): 2h, from now, or a time like 2026-01-31T20:00:00Z
        #[arg(long, value_name = "TIME")]
        from: Option<String>,
        /// When it ends, instead of --for: written like --from
        #[arg(long, value_name = "TIME", conflicts_with = "length")]
        until: Option<String>,
        /// A comment, such as the reason
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
    },
    /// End a silence now
    Unsilence {
        #[arg(value_name = "ID")]
        id: String,
        #[command(flatten)]
        if_exists: IfExists,
    },
    /// Silences, newest first
    Silences,
}

pub async fn run(session: &Session, command: AlertCommand) -> Result<u8, CliError> {
    match command {
        AlertCommand::List => {
            let alerts = fetch_all(&session.connect().await?).await?;
            session.answer_list("alerts", &alerts, |alerts| list(alerts, session.view))?;
        }
        AlertCommand::Apply { file, dry_run, empty } => {
            apply(session, file.as_deref(), dry_run, empty).await?
        }
        AlertCommand::Check { file } => return check::run(session, &file).await,
        AlertCommand::Preview { channel, failure } => preview::run(session, channel, failure).await?,
        AlertCommand::Import { file, out } => return import::run(session, &file, out.as_deref()),
        AlertCommand::Silence { matchers, length, from, until, comment } => {
            let when = When { from: from.as_deref(), until: until.as_deref(), length: length.as_deref() };
            silence::add(session, &matchers, when, comment).await?;
        }
        AlertCommand::Unsilence { id, if_exists } => silence::end(session, id, if_exists).await?,
        AlertCommand::Silences => silence::list(session).await?,
        AlertCommand::Test { channel } => {
            let request = TestChannelRequest { channel: channel.clone() };
            let answer = session.connect().await?.test_channel(request).await?;
            if answer.delivered || session.json() {
                session.answer(&answer, |a| {
                    format!(
                        "{} accepted the test from {}: {}\n",
                        or_dash(&channel),
                        or_dash(&a.by),
                        or_dash(&a.detail)
                    )
                })?;
            }
            if !answer.delivered {
                return Err(failure!(
                    NotDone,
                    "{channel} didn't accept the test from {}: {}",
                    or_dash(&answer.by),
                    or_dash(&answer.detail)
                ));
            }
        }
    }
    Ok(0)
}

async fn apply(session: &Session, file: Option<&Path>, dry_run: bool, empty: bool) -> Result<(), CliError> {
    let mut request = match file {
        Some(file) => read_configuration(file, empty)?,
        None => alerting::parse("", "")?,
    };
    let client = session.connect().await?;
    let answer = if dry_run {
        let request = PlanAlertingRequest { configuration: Some(request) };
        client.plan_alerting(request).await?.result.unwrap_or_default()
    } else {
        request.request_id = super::client::request_ids::next();
        client.apply_alerting(request).await?
    };
    session.answer(&answer, |answer| apply_summary(answer) + &apply_changes(answer, dry_run))
}

/// An empty file is refused: the program that should write it may have failed, and all alerting would end.
fn read_configuration(file: &Path, may_be_empty: bool) -> Result<ApplyAlertingRequest, CliError> {
    let (name, text) = (input_files::name(file), input_files::read(file)?);
    if !may_be_empty && alerting::is_empty(&name, &text) {
        return Err(CliError::InvalidFiles(format!(
            "{name} configures nothing, so nothing was applied; to remove every channel, route and rule, run \
             `holdfast alert apply --empty`"
        )));
    }
    let request = alerting::parse(&name, &text)?;
    for found in alerting::findings::missing_secret_files(&name, &text) {
        eprintln!("Warning: {}", clean(&format!("{}: {}; {}", found.place, found.what, found.fix)));
    }
    Ok(request)
}

fn apply_changes(answer: &ApplyAlertingResponse, dry_run: bool) -> String {
    let mut out = String::new();
    for change in &answer.changes {
        let done = match change.action() {
            PlanAction::Create => "created",
            PlanAction::Delete => "deleted",
            _ => "updated",
        };
        out.push_str(&format!(
            "  {} {}{done}\n",
            or_dash(&change.part),
            if dry_run { "would be " } else { "" }
        ));
    }
    let out = with_note(out, answer.action());
    if dry_run { out + "Nothing was changed: this is a dry run.\n" } else { out }
}

fn apply_summary(answer: &ApplyAlertingResponse) -> String {
    let names: Vec<String> = answer.channels.iter().map(|c| or_dash(c)).collect();
    let channels = count(u64::try_from(names.len()).unwrap_or(u64::MAX), "channel");
    let mut out = match names.is_empty() {
        true => "No channel is configured".to_owned(),
        false => format!("{channels} ({})", names.join(", ")),
    };
    out.push_str(&format!(", {}.\n", count(answer.routes, "route")));
    if answer.routes == 0 {
        out.push_str("Without a route nothing is sent: add [[route]] with channels = [\"NAME\"].\n");
    }
    out
}

/// Says which instance a posted alert is about, though its own summary doesn't.
fn summary(alert: &Alert) -> String {
    let labels = alert.labels.clone().into_iter().collect();
    subject::summary_with_labels(&alert.dedup_key, &labels, &alert.summary)
}

/// The summary of each alert. Where two would be equal, the labels that differ follow.
fn distinct_summaries(alerts: &[Alert]) -> Vec<String> {
    let mut summaries: Vec<String> = alerts.iter().map(summary).collect();
    let mut alike: BTreeMap<(&str, String), Vec<usize>> = BTreeMap::new();
    for (at, alert) in alerts.iter().enumerate() {
        alike.entry((&alert.alert, summaries[at].clone())).or_default().push(at);
    }
    for group in alike.values() {
        for at in group {
            let labels = alerts[*at].labels.iter();
            let differing = labels.filter(|(name, value)| {
                group.iter().any(|other| alerts[*other].labels.get(*name) != Some(*value))
            });
            let mut differing: Vec<String> =
                differing.map(|(name, value)| format!("{name}={value}")).collect();
            differing.sort_unstable();
            if !differing.is_empty() {
                summaries[*at] = format!("{}; {}", summaries[*at], differing.join(", "));
            }
        }
    }
    summaries
}

fn list(alerts: &[Alert], view: RenderContext) -> String {
    if alerts.is_empty() {
        return "No alert so far.\n".into();
    }
    let mut worst_first = alerts.to_vec();
    worst_first.sort_by_key(|alert| {
        std::cmp::Reverse((alert.status() == AlertStatus::Firing).then_some(alert.severity))
    });
    let mut out = table(&worst_first, view).render(0, view.color);
    for line in alerts.iter().flat_map(notification_problems) {
        out.push_str(&format!("{line}\n"));
    }
    out
}

pub async fn fetch_all(client: &CliClient) -> Result<Vec<Alert>, CliError> {
    pages(|page_token| async move {
        let answer = client.list_alerts(ListAlertsRequest { page_size: 0, page_token }).await?;
        Ok((answer.alerts, answer.next_page_token))
    })
    .await
}

pub fn table(alerts: &[Alert], view: RenderContext) -> Table {
    let mut table = Table::new(&["ALERT", "STATUS", "SEVERITY", "BEGAN", "ENDED", "SENT", "SUMMARY"]);
    for (alert, summary) in alerts.iter().zip(distinct_summaries(alerts)) {
        let firing = alert.status() == AlertStatus::Firing;
        table.row([
            or_dash(&alert.alert).into(),
            Cell::toned(
                word(alert.status().as_str_name(), "ALERT_STATUS"),
                if firing { Tone::Bad } else { Tone::Good },
            ),
            word(alert.severity().as_str_name(), "SEVERITY").into(),
            ago(alert.starts_at.as_ref(), view).into(),
            ago(alert.ends_at.as_ref(), view).into(),
            delivery_summary(alert).into(),
            or_dash(&summary).into(),
        ]);
    }
    table
}

/// The newest notification through each channel: `oncall` if it was sent, otherwise with its state, such as
/// `oncall failed`.
fn delivery_summary(alert: &Alert) -> String {
    // A channel has a notification for each phase of the alert. The newest one counts.
    let mut newest: Vec<&Notification> = Vec::new();
    for notification in &alert.notifications {
        newest.retain(|n| n.channel != notification.channel);
        newest.push(notification);
    }
    if newest.is_empty() {
        return NOTHING.into();
    }
    let states = newest.iter().map(|n| match n.state() {
        NotificationState::Sent => or_dash(&n.channel),
        state => format!("{} {}", or_dash(&n.channel), word(state.as_str_name(), "NOTIFICATION_STATE")),
    });
    states.collect::<Vec<_>>().join(", ")
}

/// A sentence for each notification that wasn't delivered exactly once to all recipients.
fn notification_problems(alert: &Alert) -> impl Iterator<Item = String> + '_ {
    alert.notifications.iter().filter_map(|n| {
        let what = format!("{} {}", or_dash(&alert.alert), word(n.status().as_str_name(), "ALERT_STATUS"));
        let reason = n.reason.as_deref().filter(|r| !r.is_empty()).map(|r| format!(": {}", or_dash(r)));
        let reason = reason.unwrap_or_default();
        match n.state() {
            NotificationState::Failed => Some(format!(
                "{what} was not sent through {} after {}{reason}",
                or_dash(&n.channel),
                count(n.attempts, "attempt")
            )),
            NotificationState::Pending if n.attempts > 0 && !reason.is_empty() => Some(format!(
                "{what} is being retried through {} after {}{reason}",
                or_dash(&n.channel),
                count(n.attempts, "attempt")
            )),
            NotificationState::Suppressed => {
                Some(format!("{what} was suppressed for {}{reason}", or_dash(&n.channel)))
            }
            // Some recipients refused it.
            NotificationState::Sent if !n.maybe_repeated && !reason.is_empty() => {
                Some(format!("{what} was sent through {}{reason}", or_dash(&n.channel)))
            }
            _ if n.maybe_repeated => {
                Some(format!("{what} may have reached {} twice{reason}", or_dash(&n.channel)))
            }
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost_types::Timestamp;

    const VIEW: RenderContext = RenderContext { now_ms: 60_000, color: false };

    #[test]
    fn a_file_that_configures_nothing_needs_the_flag() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.toml");
        for text in [
            "",
            "\u{feff}",
            " \r\n",
            "# [channel.a]",
            "[channel]",
            "timezone = \"UTC\"",
            "[[route]]\nchannels = []",
        ] {
            std::fs::write(&file, text).unwrap();
            assert!(read_configuration(&file, false).unwrap_err().to_string().contains("--empty"), "{text}");
            read_configuration(&file, true).unwrap();
        }
        std::fs::write(&file, "[channel.a]\ntype = \"console\"").unwrap();
        read_configuration(&file, false).unwrap();
    }

    #[test]
    fn equal_summaries_get_the_labels_that_differ() {
        let alert = |node: &str| Alert {
            summary: "too hot".into(),
            labels: [("node".to_owned(), node.to_owned()), ("zone".to_owned(), "a".to_owned())].into(),
            ..Alert::default()
        };
        assert_eq!(distinct_summaries(&[alert("n1"), alert("n2")]), ["too hot; node=n1", "too hot; node=n2"]);
        assert_eq!(distinct_summaries(&[alert("n1")]), ["too hot"]);
    }

    #[test]
    fn failed_notifications_are_listed_with_their_reason() {
        let alert = Alert {
            alert: "NodeDead".into(),
            severity: holdfast_proto::v1::Severity::Critical.into(),
            status: AlertStatus::Firing.into(),
            summary: "n4: counter moved to n1".into(),
            starts_at: Some(Timestamp { seconds: 48, nanos: 0 }),
            notifications: vec![
                Notification {
                    channel: "oncall".into(),
                    status: AlertStatus::Firing.into(),
                    state: NotificationState::Failed.into(),
                    attempts: 3,
                    reason: Some("it answered 503".into()),
                    ..Notification::default()
                },
                Notification {
                    channel: "team".into(),
                    status: AlertStatus::Firing.into(),
                    state: NotificationState::Pending.into(),
                    attempts: 1,
                    reason: Some("no answer".into()),
                    ..Notification::default()
                },
                Notification {
                    channel: "new".into(),
                    state: NotificationState::Pending.into(),
                    ..Notification::default()
                },
                Notification {
                    channel: "screen".into(),
                    status: AlertStatus::Firing.into(),
                    state: NotificationState::Sent.into(),
                    ..Notification::default()
                },
            ],
            ..Alert::default()
        };
        assert_eq!(
            list(&[alert], VIEW),
            "\
ALERT     STATUS  SEVERITY  BEGAN     ENDED  SENT                                              SUMMARY
NodeDead  firing  critical  12 s ago  -      oncall failed, team pending, new pending, screen  n4: counter moved to n1
NodeDead firing was not sent through oncall after 3 attempts: it answered 503
NodeDead firing is being retried through team after 1 attempt: no answer
"
        );
        assert_eq!(list(&[], VIEW), "No alert so far.\n");
    }

    #[test]
    fn refused_recipients_of_a_sent_notification_are_named() {
        let notification = Notification {
            channel: "mail".into(),
            status: AlertStatus::Firing.into(),
            state: NotificationState::Sent.into(),
            reason: Some("1 of 2 recipients accepted; not b@example.org: 550 no such user".into()),
            ..Notification::default()
        };
        let alert = Alert { alert: "NodeDead".into(), notifications: vec![notification], ..Alert::default() };
        let problems: Vec<String> = notification_problems(&alert).collect();
        let expected = "NodeDead firing was sent through mail: 1 of 2 recipients accepted; not b@example.org: 550 no such user";
        assert_eq!(problems, [expected]);
    }

    #[test]
    fn apply_warns_of_channels_without_a_route() {
        let answer =
            ApplyAlertingResponse { channels: vec!["oncall".into()], routes: 0, ..Default::default() };
        assert!(apply_summary(&answer).contains("nothing is sent"));
        let answer =
            ApplyAlertingResponse { channels: vec!["a".into(), "b".into()], routes: 1, ..Default::default() };
        assert_eq!(apply_summary(&answer), "2 channels (a, b), 1 route.\n");
    }
}
