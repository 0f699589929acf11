//! The commands `holdfast alert silence`, `unsilence` and `silences`.
//!
//! The leader decides which alerts a silence matches.

use crate::{
    action::IfExists,
    client::ClientError,
    error::CliError,
    session::{Session, pages},
    table::{Cell, Table},
    text::{RenderContext, Tone, absolute, ago, count, millis, or_dash, span, word},
};
use cluster_core::{
    alerting::Matching,
    ledger::{self, RejectionReason},
};
use holdfast_config::{
    alerting::matchers::{self, check_silence},
    duration::milliseconds,
};
use holdfast_proto::v1::{
    AddSilenceRequest, AddSilenceResponse, EndSilenceRequest, ListSilencesRequest, MatchOp, Matcher,
    PlanAction, Silence, SilenceState,
};
use prost_types::Timestamp;

/// The number of matched alerts that are listed. The others are only counted.
const NAMED: usize = 10;
/// A start that is at most this long ago counts as now, because sending the command takes time.
const PAST_MS: i64 = 60_000;

/// The start and end of a silence, as given on the command line.
#[derive(Clone, Copy, Debug, Default)]
pub struct When<'a> {
    pub from: Option<&'a str>,
    pub until: Option<&'a str>,
    pub length: Option<&'a str>,
}

pub async fn add(
    session: &Session,
    matchers: &[String],
    when: When<'_>,
    comment: Option<String>,
) -> Result<(), CliError> {
    let request = request(matchers, when, comment, session.view.now_ms)?;
    let answer = session.connect().await?.add_silence(request).await?;
    session.changed(&answer, PlanAction::Create, |answer| added(answer, session.view))
}

pub async fn end(session: &Session, id: String, if_exists: IfExists) -> Result<(), CliError> {
    let ended = session.connect().await?.end_silence(EndSilenceRequest { id: id.clone() }).await;
    let is_over = matches!(&ended, Err(ClientError::Refused { word: Some(word), .. }) if word == RejectionReason::Ended.as_str());
    let answer = match ended.map_err(CliError::from) {
        Err(error) if if_exists.excuses(&error) || (if_exists.if_exists && is_over) => {
            return session.absent("active silence", &id);
        }
        ended => ended?,
    };
    session.changed(&answer.silence.unwrap_or_default(), PlanAction::Delete, |silence| {
        format!(
            "Silence {} has ended: alerts that it suppressed are sent from now on.\n",
            or_dash(&silence.id)
        )
    })
}

pub async fn list(session: &Session) -> Result<(), CliError> {
    let client = session.connect().await?;
    let silences = pages(|page_token| {
        let client = client.clone();
        async move {
            let answer = client.list_silences(ListSilencesRequest { page_size: 0, page_token }).await?;
            Ok((answer.silences, answer.next_page_token))
        }
    })
    .await?;
    session.answer_list("silences", &silences, |silences| listed(silences, session.view))
}

fn request(
    texts: &[String],
    when: When<'_>,
    comment: Option<String>,
    now_ms: i64,
) -> Result<AddSilenceRequest, CliError> {
    let usage = |what: String| CliError::Usage(what);
    let mut matchers = Vec::new();
    for (i, text) in texts.iter().enumerate() {
        matchers.extend(matchers::parse_argument(text, i == 0).map_err(|why| usage(why.to_string()))?);
    }
    if matchers.is_empty() {
        let what = "a silence needs at least one matcher, such as alert=NodeDead";
        return Err(usage(what.to_owned()));
    }
    check(&matchers)?;
    let start_ms = when.from.map(|text| parse_time("--from", text, now_ms)).transpose()?;
    if let (Some(text), Some(start_ms)) = (when.from, start_ms)
        && start_ms < now_ms - PAST_MS
    {
        let what = format!("--from: {text} is in the past; leave it out for a silence that starts now");
        return Err(usage(what));
    }
    let starts_at = start_ms.filter(|start_ms| *start_ms > now_ms);
    let (for_ms, ends_at) = match (when.length, when.until) {
        (Some(length), _) => (milliseconds(length).map_err(|why| usage(format!("--for: {why}")))?, None),
        (None, Some(text)) => {
            let end_ms = parse_time("--until", text, now_ms)?;
            if end_ms <= starts_at.unwrap_or(now_ms) {
                let before = if starts_at.is_some() { "before the silence starts" } else { "in the past" };
                return Err(usage(format!("--until: {text} is {before}; give a later time")));
            }
            (0, Some(end_ms))
        }
        (None, None) => {
            let what = "a silence needs an end; say for how long, such as --for 2h, at most 30d";
            return Err(usage(what.to_owned()));
        }
    };
    let timestamp = |ms: i64| Timestamp {
        seconds: ms.div_euclid(1_000),
        nanos: i32::try_from(ms.rem_euclid(1_000)).unwrap_or(0) * 1_000_000,
    };
    Ok(AddSilenceRequest {
        matchers: matchers.into_iter().map(to_wire).collect(),
        for_ms,
        comment: comment.unwrap_or_default(),
        request_id: crate::client::request_ids::next(),
        starts_at: starts_at.map(timestamp),
        ends_at: ends_at.map(timestamp),
    })
}

/// Parses a time in RFC 3339, or a duration from now. Returns milliseconds since 1970.
fn parse_time(flag: &str, text: &str, now_ms: i64) -> Result<i64, CliError> {
    let from_now = milliseconds(text).ok().and_then(|ms| now_ms.checked_add(i64::try_from(ms).ok()?));
    let time = || text.parse::<jiff::Timestamp>().ok().map(jiff::Timestamp::as_millisecond);
    from_now.or_else(time).ok_or_else(|| {
        let text = text.escape_debug();
        CliError::Usage(format!(
            "{flag}: \"{text}\" isn't a time; write one like 2h, from now, or 2026-01-31T20:00:00+08:00"
        ))
    })
}

/// Rejects the same matchers as the leader, so that a mistake is a usage error and needs no agent.
fn check(matchers: &[ledger::Matcher]) -> Result<(), CliError> {
    let matching =
        Matching::of(matchers).map_err(|why| CliError::Usage(format!("{why}; write one like \"web-.*\"")))?;
    check_silence(matchers, &matching).map_err(|why| CliError::Usage(why.to_string()))
}

fn to_wire(matcher: ledger::Matcher) -> Matcher {
    let op = match matcher.op {
        ledger::MatchOp::Equal => MatchOp::Equal,
        ledger::MatchOp::NotEqual => MatchOp::NotEqual,
        ledger::MatchOp::Matches => MatchOp::Matches,
        ledger::MatchOp::MatchesNot => MatchOp::MatchesNot,
    };
    Matcher { label: matcher.label, op: op.into(), value: matcher.value }
}

fn matcher_text(matcher: &Matcher) -> String {
    let op = match matcher.op() {
        MatchOp::Equal => "=",
        MatchOp::NotEqual => "!=",
        MatchOp::Matches => "=~",
        MatchOp::MatchesNot => "!~",
        MatchOp::Unspecified => "?",
    };
    format!("{}{op}{}", or_dash(&matcher.label), crate::text::clean(&matcher.value))
}

fn added(answer: &AddSilenceResponse, view: RenderContext) -> String {
    let silence = answer.silence.clone().unwrap_or_default();
    let until = silence.ends_at.as_ref().map(absolute).unwrap_or_default();
    let is_pending = silence.state() == SilenceState::Pending;
    let length = match &silence.starts_at {
        Some(start) if is_pending => {
            time_left(silence.ends_at.as_ref(), RenderContext { now_ms: millis(start), ..view })
        }
        _ => time_left(silence.ends_at.as_ref(), view),
    };
    let alerts = &answer.alerts;
    let matched = usize::try_from(answer.alerts_matched).unwrap_or(usize::MAX);
    let what = match matched {
        0 => "it matches no firing alert".to_owned(),
        n => format!("it matches {} now", count(u64::try_from(n).unwrap_or(u64::MAX), "alert")),
    };
    let from = match &silence.starts_at {
        Some(start) if is_pending => format!(" from {}", absolute(start)),
        _ => String::new(),
    };
    let mut out = format!("Silence {}{from} until {until} ({length}); {what}.\n", or_dash(&silence.id));
    if matched == 0 && !is_pending {
        let matchers: Vec<String> = silence.matchers.iter().map(matcher_text).collect();
        out.push_str(&format!(
            "No firing alert has {}. If one should, compare its labels: holdfast alert list --json\n",
            matchers.join(" and ")
        ));
    }
    for alert in alerts.iter().take(NAMED) {
        out.push_str(&format!("  {}: {}\n", or_dash(&alert.alert), or_dash(&alert.summary)));
    }
    if matched > NAMED {
        out.push_str(&format!("  and {} more\n", matched - NAMED.min(alerts.len())));
    }
    out
}

fn listed(silences: &[Silence], view: RenderContext) -> String {
    if silences.is_empty() {
        return "No silence.\n".into();
    }
    let mut table = Table::new(&["ID", "STATE", "MATCHES", "BY", "ENDS", "COMMENT"]);
    for silence in silences {
        let matchers: Vec<String> = silence.matchers.iter().map(matcher_text).collect();
        let (tone, ends) = match silence.state() {
            SilenceState::Ended => (Tone::Plain, ago(silence.ends_at.as_ref(), view)),
            SilenceState::Pending => {
                let (starts, ends) =
                    (time_left(silence.starts_at.as_ref(), view), time_left(silence.ends_at.as_ref(), view));
                (Tone::Plain, format!("in {ends}, starts in {starts}"))
            }
            _ => (Tone::Warn, format!("in {}", time_left(silence.ends_at.as_ref(), view))),
        };
        table.row([
            or_dash(&silence.id).into(),
            Cell::toned(word(silence.state().as_str_name(), "SILENCE_STATE"), tone),
            matchers.join(" ").into(),
            or_dash(&silence.author).into(),
            ends.into(),
            or_dash(&silence.comment).into(),
        ]);
    }
    table.render(0, view.color)
}

/// The time left until `until`, rounded up to seconds: the clocks of hosts differ by more than milliseconds.
fn time_left(until: Option<&Timestamp>, view: RenderContext) -> String {
    let ms = until.map_or(0, |until| millis(until).saturating_sub(view.now_ms));
    let ms = u64::try_from(ms).unwrap_or(0);
    span(ms.div_ceil(1_000) * 1_000).replace(".00", "")
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::Alert;

    const VIEW: RenderContext = RenderContext { now_ms: 60_000, color: false };

    fn silence(state: SilenceState, ends_s: i64) -> Silence {
        Silence {
            id: "42".into(),
            state: state.into(),
            matchers: matchers::parse_argument("{alert=NodeDead, node=~\"n.*\"}", true)
                .unwrap()
                .into_iter()
                .map(to_wire)
                .collect(),
            starts_at: Some(Timestamp { seconds: 50, nanos: 0 }),
            ends_at: Some(Timestamp { seconds: ends_s, nanos: 0 }),
            author: "anna".into(),
            comment: "new switches".into(),
        }
    }

    #[test]
    fn matchers_are_parsed_in_every_syntax() {
        for (text, label, op, value) in [
            ("NodeDead", "alert", ledger::MatchOp::Equal, "NodeDead"),
            ("alert=NodeDead", "alert", ledger::MatchOp::Equal, "NodeDead"),
            ("alert＝NodeDead", "alert", ledger::MatchOp::Equal, "NodeDead"),
            ("node=~\"n.*\"", "node", ledger::MatchOp::Matches, "n.*"),
            ("severity!=info", "severity", ledger::MatchOp::NotEqual, "info"),
            ("zone !~ a|b", "zone", ledger::MatchOp::MatchesNot, "a|b"),
            ("zone=", "zone", ledger::MatchOp::Equal, ""),
            ("a==b", "a", ledger::MatchOp::Equal, "=b"),
        ] {
            let expected = ledger::Matcher { label: label.into(), op, value: value.into() };
            assert_eq!(matchers::parse_argument(text, true).unwrap(), [expected], "{text}");
        }
        assert_eq!(matchers::parse_argument("a=b,c=d", false).unwrap().len(), 2);
        for wrong in ["=x", " =x", "a!b", "alertname=\"Full", "a='b'", "Node Dead"] {
            let message = matchers::parse_argument(wrong, true).unwrap_err().to_string();
            assert!(message.contains("isn't a matcher"), "{message}");
        }
    }

    #[test]
    fn a_silence_needs_matchers_and_an_end() {
        let request = |texts: &[String], length, comment| {
            request(texts, When { length, ..When::default() }, comment, 0)
        };
        let some = ["alert=NodeDead".to_owned()];
        let asked = request(&some, Some("2h"), Some("c".into())).unwrap();
        assert_eq!((asked.for_ms, asked.comment.as_str(), asked.matchers.len()), (7_200_000, "c", 1));
        assert_eq!(asked.request_id.len(), 16);
        for (matchers, length, part) in [
            (&[][..], Some("2h"), "at least one matcher"),
            (&some, None, "--for 2h"),
            (&some, Some("soon"), "--for: \"soon\" isn't a duration"),
            (&["{}".to_owned()], Some("2h"), "at least one matcher"),
            (&["x".to_owned(), "y".to_owned()], Some("2h"), "isn't a matcher"),
            (
                &["node=".to_owned()],
                Some("2h"),
                "node=\"\" would also match a label that is empty or missing",
            ),
            (
                &["v=~.*".to_owned(), "x!=y".to_owned()],
                Some("2h"),
                "or alertname=~\".+\" if it is all of them",
            ),
            (&["node=~\"n(\"".to_owned()], Some("2h"), "unclosed group"),
        ] {
            let message = request(matchers, length, None).unwrap_err();
            assert_eq!(message.exit_code(), 64);
            assert!(message.to_string().contains(part), "{message}");
        }
    }

    #[test]
    fn a_silence_can_start_later_and_end_at_a_time() {
        let now_ms = 1_769_860_800_000;
        let ask = |from, until, length| {
            let request = request(&["NodeDead".to_owned()], When { from, until, length }, None, now_ms)?;
            let seconds = |time: Option<Timestamp>| time.map(|time| time.seconds - now_ms / 1_000);
            Ok::<_, CliError>((seconds(request.starts_at), seconds(request.ends_at), request.for_ms))
        };
        assert_eq!(ask(Some("2h"), None, Some("1h")).unwrap(), (Some(7_200), None, 3_600_000));
        let tomorrow = "2026-02-01T20:00:00+08:00";
        assert_eq!(ask(Some("1h"), Some(tomorrow), None).unwrap(), (Some(3_600), Some(86_400), 0));
        assert_eq!(ask(Some("2026-01-31T12:00:00Z"), None, Some("1h")).unwrap(), (None, None, 3_600_000));
        for (from, until, part) in [
            (Some("yesterday"), Some("2h"), "--from: \"yesterday\" isn't a time"),
            (Some("2026-01-30T12:00:00Z"), Some("2h"), "--from: 2026-01-30T12:00:00Z is in the past"),
            (Some("2h"), Some("1h"), "--until: 1h is before the silence starts"),
            (None, Some("2026-01-30T12:00:00Z"), "is in the past"),
        ] {
            let message = ask(from, until, None).unwrap_err();
            assert_eq!(message.exit_code(), 64);
            assert!(message.to_string().contains(part), "{message}");
        }
    }

    #[test]
    fn matched_alerts_are_listed_up_to_a_limit() {
        let answer = AddSilenceResponse {
            silence: Some(silence(SilenceState::Active, 7_260)),
            alerts: vec![
                Alert { alert: "NodeDead".into(), summary: "n4 is dead".into(), ..Alert::default() };
                NAMED + 2
            ],
            alerts_matched: 12,
        };
        let message = added(&answer, VIEW);
        let first = "Silence 42 until 1970-01-01 02:01:00.000 UTC (2 h); it matches 12 alerts now.";
        assert_eq!(message.lines().next(), Some(first));
        assert_eq!(message.lines().nth(1), Some("  NodeDead: n4 is dead"));
        assert_eq!((message.lines().count(), message.lines().last()), (12, Some("  and 2 more")));
        let nothing = AddSilenceResponse { alerts: Vec::new(), alerts_matched: 0, ..answer };
        assert!(added(&nothing, VIEW).contains("; it matches no firing alert.\nNo firing alert has alert="));
        let later = AddSilenceResponse { silence: Some(silence(SilenceState::Pending, 7_260)), ..nothing };
        let message = added(&later, VIEW);
        assert!(
            message.starts_with("Silence 42 from 1970-01-01 00:00:50.000 UTC until 1970-01-01 02:01:00"),
            "{message}"
        );
    }

    #[test]
    fn silences_are_listed_with_their_ends() {
        assert_eq!(
            listed(&[silence(SilenceState::Active, 7_260), silence(SilenceState::Ended, 48)], VIEW),
            "\
ID  STATE   MATCHES                   BY    ENDS      COMMENT
42  active  alert=NodeDead node=~n.*  anna  in 2 h    new switches
42  ended   alert=NodeDead node=~n.*  anna  12 s ago  new switches
"
        );
        let mut pending = silence(SilenceState::Pending, 7_260);
        pending.starts_at = Some(Timestamp { seconds: 3_660, nanos: 0 });
        let message = listed(&[pending], VIEW);
        assert!(message.contains("42  pending  ") && message.contains("in 2 h, starts in 1 h"), "{message}");
        assert_eq!(listed(&[], VIEW), "No silence.\n");
    }
}
