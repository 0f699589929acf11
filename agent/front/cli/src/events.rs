//! The command `holdfast events`.

use super::{
    error::CliError,
    session::{Session, print},
    text::{NOTHING, RenderContext, Tone, clean, or_dash, since, word},
};
use crate::{client::ClientError, json};
use clap::Args;
use cluster_core::text::repeats::{Repeated, fold_events, likeness};
use futures::StreamExt as _;
use holdfast_proto::v1::{Event, WatchEventsRequest};
use std::time::Duration;

/// The width of the longest event type. It aligns the lines of a stream.
const EVENT_TYPE_WIDTH: usize = "failure_recovered".len();

/// How often the command reconnects after a followed stream breaks, before it gives up. A new event resets the count.
const FOLLOW_ATTEMPTS: u32 = 30;

const FOLLOW_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct EventsArgs {
    /// Keep printing new events
    #[arg(short, long)]
    pub follow: bool,
    /// Only events since then: 1h, 30d, or a time
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// The audit trail instead: changes that people and programs asked for
    #[arg(long)]
    pub audit: bool,
    /// Each event on its own line. Otherwise repeated ones are told once, with their number
    #[arg(long)]
    pub all: bool,
}

pub async fn run(session: &Session, args: EventsArgs) -> Result<u8, CliError> {
    let from = args.since.map(|text| since(&text, session.view.now_ms)).transpose()?;
    let mut request =
        WatchEventsRequest { after_index: 0, since: from, follow: args.follow, audit: args.audit };
    if !(args.follow || args.audit || args.all || session.json()) {
        return print_folded(session, request).await.map(|()| 0);
    }
    let mut attempts = 0;
    loop {
        let seen = request.after_index;
        match print_events(session, &mut request).await {
            Err(CliError::Client(ClientError::NoAnswer { address, cause, .. }))
                if args.follow && request.after_index > 0 && attempts < FOLLOW_ATTEMPTS =>
            {
                attempts = if request.after_index > seen { 1 } else { attempts + 1 };
                if attempts == 1 {
                    eprintln!("holdfast: {} doesn't answer ({cause}); trying again", clean(&address));
                }
                tokio::time::sleep(FOLLOW_PAUSE).await;
            }
            outcome => return outcome.map(|()| 0),
        }
    }
}

/// Prints events until the stream ends. Stores the highest index in `request`, so that the next stream continues there.
async fn print_events(session: &Session, request: &mut WatchEventsRequest) -> Result<(), CliError> {
    let client = session.connect().await?;
    let mut stream = std::pin::pin!(client.watch_events(*request).await?);
    while let Some(answer) = stream.next().await {
        let Some(event) = answer?.event else { continue };
        print(&if session.json() {
            format!("{}\n", json::line(&event))
        } else {
            event_line(&event, session.view)
        })?;
        request.after_index = request.after_index.max(event.index);
    }
    Ok(())
}

async fn print_folded(session: &Session, request: WatchEventsRequest) -> Result<(), CliError> {
    let client = session.connect().await?;
    let (mut stream, mut events) = (std::pin::pin!(client.watch_events(request).await?), Vec::new());
    while let Some(answer) = stream.next().await {
        events.extend(answer?.event);
    }
    print(&folded_lines(&events, session.view))
}

/// A repeated event stands where it happened last, so that the last lines tell how things are now.
fn folded_lines(events: &[Event], view: RenderContext) -> String {
    let time_ms = |event: &Event| event.time.as_ref().map_or(0, holdfast_proto::milliseconds);
    let folded = fold_events(events.iter().rev(), |e| (e.r#type, &e.subject, likeness(&e.summary)), time_ms);
    let line = |Repeated { first: newest, last: oldest, count }: Repeated<'_, Event>| match count {
        1 => event_line(newest, view),
        _ => format!("{} ({count} times since {})\n", event_line(newest, view).trim_end(), time(oldest)),
    };
    folded.into_iter().rev().map(line).collect()
}

fn time(event: &Event) -> String {
    event.time.as_ref().and_then(|t| json::time(t.seconds, t.nanos)).unwrap_or_else(|| NOTHING.into())
}

fn event_line(event: &Event, view: RenderContext) -> String {
    let kind = word(event.r#type().as_str_name(), "EVENT_TYPE");
    let kind = Tone::Heading.paint(&format!("{kind:<EVENT_TYPE_WIDTH$}"), view.color);
    // The summary of an alert begins with its name.
    let summary = event.summary.strip_prefix(&format!("{}: ", event.subject)).unwrap_or(&event.summary);
    format!("{}  {kind}  {}: {}\n", time(event), or_dash(&event.subject), or_dash(summary))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::EventType;
    use prost_types::Timestamp;

    const VIEW: RenderContext = RenderContext { now_ms: 0, color: false };

    #[test]
    fn a_crash_loop_is_told_once() {
        let event = |seconds, kind: EventType, summary: String| Event {
            time: Some(Timestamp { seconds, nanos: 0 }),
            r#type: kind.into(),
            subject: "db".into(),
            summary,
            ..Event::default()
        };
        let exit = |at| event(at, EventType::InstanceExited, format!("code 3: 00:00:{at:02} no licence"));
        let mut events: Vec<Event> = (1..50).map(exit).collect();
        events.insert(1, event(1, EventType::FailureOpened, "db failed".into()));
        assert_eq!(
            folded_lines(&events, VIEW),
            "1970-01-01T00:00:01.000Z  failure_opened     db: db failed\n1970-01-01T00:00:49.000Z  instance_exited    db: code 3: \
             00:00:49 no licence (49 times since 1970-01-01T00:00:01.000Z)\n"
        );
    }

    #[test]
    fn an_event_is_a_line_with_columns() {
        let event = Event {
            index: 7,
            time: Some(Timestamp { seconds: 1, nanos: 500_000_000 }),
            r#type: EventType::NodeDead.into(),
            subject: "n4".into(),
            summary: "declared dead\nby n1".into(),
            ..Event::default()
        };
        assert_eq!(
            event_line(&event, VIEW),
            "1970-01-01T00:00:01.500Z  node_dead          n4: declared dead\u{fffd}by n1\n"
        );
    }
}
