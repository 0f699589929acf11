//! Silences of `AlertService`: adds, ends and lists them. Checks a silence before it is written to the ledger.

use crate::{
    errors::{self, invalid},
    request::{
        call::Call,
        leader::{Api, alert_service},
        page,
        read::Reading,
    },
    view::{ApiView, timestamp, wall_time},
};
use cluster_core::{
    alerting::{BadExpression, Matching},
    ledger::{Body, MatchOp, Matcher, Reply, Silence},
    limits::{MATCHERS_MAX, SILENCE_LISTED_MS},
    text::catalogue::requests,
    time::WallTime,
};
use holdfast_common::clock;
use holdfast_config::alerting::matchers::check_silence;
use holdfast_proto::v1;
use tonic::{Code, Request, Response, Status};

/// Maximum length of a silence. Use a route or a maintenance for longer times.
const LONGEST_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
/// A silence that starts later than this is refused, as it is probably a mistake.
const STARTS_WITHIN_MS: u64 = 366 * 24 * 60 * 60 * 1_000;

pub async fn add(
    api: &Api,
    request: Request<v1::AddSilenceRequest>,
) -> Result<Response<v1::AddSilenceResponse>, Status> {
    let handle = async |call: Call, message: v1::AddSilenceRequest| {
        // The ledger's clock may be ahead of this host's, as an earlier leader's was. A silence that started before it
        // would end too soon.
        let now = || api.with_view(|view| view.ledger.clock).max(clock::wall());
        let added = || Ok(Body::SilenceAdded { silence: from_wire(message.clone(), now())? });
        let Reply::Silence(id) = api.write(&call, added).await? else {
            return Err(errors::reused_request_id());
        };
        api.with_view(|view| {
            let silence = view.ledger.silences.get(&id).ok_or_else(|| not_found(&id.to_string()))?;
            let matching = Matching::of(&silence.matchers).map_err(bad_expression)?;
            let firing = view.ledger.alerts.iter().rev().filter(|(_, alert)| alert.ends_at.is_none());
            let matched: Vec<_> = firing.filter(|(_, alert)| matching.takes(alert)).collect();
            Ok(v1::AddSilenceResponse {
                silence: Some(to_wire(view, id, silence)),
                alerts_matched: u32::try_from(matched.len()).unwrap_or(u32::MAX),
                alerts: page::fitting(matched.into_iter().map(|(id, alert)| view.alert(*id, alert))),
            })
        })
    };
    let forward = |channel, request| async move { alert_service(channel).add_silence(request).await };
    api.change(request, forward, handle).await
}

pub async fn end(
    api: &Api,
    request: Request<v1::EndSilenceRequest>,
) -> Result<Response<v1::EndSilenceResponse>, Status> {
    let handle = async |call: Call, message: v1::EndSilenceRequest| {
        let id = message.id.parse().map_err(|_| not_found(&message.id))?;
        let ended = || {
            let is_known = api.with_view(|view| view.ledger.silences.contains_key(&id));
            if is_known { Ok(Body::SilenceEnded { id }) } else { Err(not_found(&message.id)) }
        };
        api.write(&call, ended).await?;
        let silence = api.with_view(|view| Some(to_wire(view, id, view.ledger.silences.get(&id)?)));
        Ok(v1::EndSilenceResponse { silence })
    };
    let forward = |channel, request| async move { alert_service(channel).end_silence(request).await };
    api.change(request, forward, handle).await
}

pub async fn list(
    api: &Api,
    request: Request<v1::ListSilencesRequest>,
) -> Result<Response<v1::ListSilencesResponse>, Status> {
    let answer = |reading: &Reading<'_>, _: &Call, message: v1::ListSilencesRequest| {
        reading.view(|view| {
            let silences = &view.ledger.silences;
            let listed = |s: &Silence| s.ends_at.0.saturating_add(SILENCE_LISTED_MS) > view.now.0;
            let ids = silences.iter().filter(|(_, s)| listed(s)).map(|(id, _)| *id).collect();
            let key = |id: &u64| page::newest_first(*id);
            let show = |id: &u64| to_wire(view, *id, &silences[id]);
            let page = page::paginate(ids, key, message.page_size, &message.page_token, show)?;
            Ok(v1::ListSilencesResponse { silences: page.items, next_page_token: page.next })
        })
    };
    api.read(request, answer).await
}

fn not_found(id: &str) -> Status {
    let id = holdfast_notify::text::cut(id, 40).escape_debug().to_string();
    let text = requests::NO_SILENCE.with(&[&id]);
    errors::status(Code::NotFound, "SILENCE_NOT_FOUND", text)
}

/// The author stays empty here. It is set when the silence is written.
fn from_wire(message: v1::AddSilenceRequest, now: WallTime) -> Result<Silence, Status> {
    let count = message.matchers.len();
    if count == 0 {
        let text = requests::NO_MATCHER.text();
        return Err(invalid("NO_MATCHER", text));
    }
    if count > MATCHERS_MAX {
        let text = requests::TOO_MANY_MATCHERS.with(&[&count, &MATCHERS_MAX]);
        return Err(invalid("TOO_MANY_MATCHERS", text));
    }
    let starts_at = message.starts_at.as_ref().map_or(now, wall_time).max(now);
    if starts_at.since_ms(now) > STARTS_WITHIN_MS {
        let text = requests::SILENCE_TOO_LATE.text();
        return Err(invalid("INVALID_START", text));
    }
    let for_ms = match &message.ends_at {
        Some(end) if wall_time(end) <= starts_at => {
            return Err(invalid("INVALID_LENGTH", requests::SILENCE_REVERSED.text()));
        }
        Some(end) => wall_time(end).since_ms(starts_at),
        None => message.for_ms,
    };
    if !(1..=LONGEST_MS).contains(&for_ms) {
        let text = match for_ms {
            0 => requests::SILENCE_ENDLESS.text(),
            ms => requests::SILENCE_TOO_LONG.with(&[&(ms / 86_400_000)]),
        };
        return Err(invalid("INVALID_LENGTH", text));
    }
    let matchers = message.matchers.into_iter().map(matcher).collect::<Result<Vec<_>, _>>()?;
    let matching = Matching::of(&matchers).map_err(bad_expression)?;
    check_silence(&matchers, &matching).map_err(|why| invalid("MATCHES_EVERYTHING", why.to_string()))?;
    Ok(Silence {
        matchers,
        starts_at,
        ends_at: WallTime(starts_at.0.saturating_add(for_ms)),
        author: String::new(),
        comment: message.comment,
        is_ended: false,
    })
}

fn matcher(matcher: v1::Matcher) -> Result<Matcher, Status> {
    let op = match matcher.op() {
        v1::MatchOp::Equal => MatchOp::Equal,
        v1::MatchOp::NotEqual => MatchOp::NotEqual,
        v1::MatchOp::Matches => MatchOp::Matches,
        v1::MatchOp::MatchesNot => MatchOp::MatchesNot,
        v1::MatchOp::Unspecified => {
            let text = requests::NO_OPERATOR.with(&[&matcher.label]);
            return Err(invalid("INVALID_MATCHER", text));
        }
    };
    Ok(Matcher { label: matcher.label, op, value: matcher.value })
}

pub fn matcher_to_wire(matcher: &Matcher) -> v1::Matcher {
    v1::Matcher {
        label: matcher.label.clone(),
        op: match matcher.op {
            MatchOp::Equal => v1::MatchOp::Equal,
            MatchOp::NotEqual => v1::MatchOp::NotEqual,
            MatchOp::Matches => v1::MatchOp::Matches,
            MatchOp::MatchesNot => v1::MatchOp::MatchesNot,
        }
        .into(),
        value: matcher.value.clone(),
    }
}

pub fn to_wire(view: &ApiView<'_>, id: u64, silence: &Silence) -> v1::Silence {
    v1::Silence {
        id: id.to_string(),
        state: match () {
            () if silence.ends_at <= view.now => v1::SilenceState::Ended,
            () if silence.starts_at > view.now => v1::SilenceState::Pending,
            () => v1::SilenceState::Active,
        }
        .into(),
        matchers: silence.matchers.iter().map(matcher_to_wire).collect(),
        starts_at: Some(timestamp(silence.starts_at)),
        ends_at: Some(timestamp(silence.ends_at)),
        author: silence.author.clone(),
        comment: silence.comment.clone(),
    }
}

fn bad_expression(BadExpression { value, why }: BadExpression) -> Status {
    let shown = holdfast_notify::text::cut(&value, 80).escape_debug().to_string();
    let text = requests::INVALID_EXPRESSION.with(&[&shown, &why]);
    invalid("INVALID_MATCHER", text)
}

#[cfg(test)]
#[path = "silence_tests.rs"]
mod tests;
