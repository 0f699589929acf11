//! `holdfast workload logs`: prints the output of an instance, and says on standard error what it leaves out.

use crate::{
    client::CliClient,
    error::CliError,
    json,
    session::{Session, print_bytes},
    text::{or_dash, since},
};
use clap::Args;
use futures::StreamExt as _;
use holdfast_common::size::size;
use holdfast_logs::Reader;
use holdfast_proto::v1::{LogEnd, LogSelection, LogStart, StreamLogsRequest, StreamLogsResponse};

#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct LogsArgs {
    pub workload: String,
    /// Only this service of a Compose project
    pub service: Option<String>,
    /// Keep printing new output, until a `once` job has ended or the workload is deleted
    #[arg(short, long)]
    pub follow: bool,
    /// Print the newest N lines; without it, those in the newest 64 KiB
    #[arg(short = 'n', long, visible_alias = "tail", value_name = "N")]
    pub lines: Option<u64>,
    /// Print what was written since then: a duration like 10m, or a time like 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Print all output that is kept
    #[arg(long, conflicts_with_all = ["lines", "since"])]
    pub all: bool,
    /// The index of the instance; the lowest one if it isn't given
    #[arg(long)]
    pub index: Option<u32>,
    /// Print what the instance wrote on this node, such as before it moved
    #[arg(long)]
    pub node: Option<String>,
    /// Print lines of UTF-8 without colours, and only the last step of progress bars
    #[arg(long, conflicts_with = "json")]
    pub plain: bool,
}

pub async fn print(session: &Session, client: &CliClient, args: LogsArgs) -> Result<(), CliError> {
    let selection = LogSelection {
        lines: args.lines,
        since: args.since.as_deref().map(|text| since(text, session.view.now_ms)).transpose()?,
        all: args.all,
        node: args.node.clone().unwrap_or_default(),
        lowest_index: args.index.is_none(),
        service: args.service.clone().unwrap_or_default(),
        ..LogSelection::default()
    };
    let request = StreamLogsRequest {
        name: args.workload.clone(),
        index: args.index.unwrap_or_default(),
        tail_bytes: 0,
        follow: args.follow,
        selection: Some(selection),
    };
    let mut stream = client.stream_logs(request).await?;
    let mut plain = args.plain.then(Reader::verbatim);
    let mut progress = Progress::new(args);
    let mut is_in_line = false;
    while let Some(message) = stream.next().await {
        let mut message = message?;
        let notes = progress.accept(&message);
        // What follows a gap or a move doesn't continue the line.
        if is_in_line && !notes.is_empty() && message.end() == LogEnd::Unspecified {
            print_bytes(b"\n")?;
            is_in_line = false;
        }
        if let Some(reader) = &mut plain {
            if !notes.is_empty() {
                print_rest(reader)?;
            }
            let mut lines = Vec::new();
            reader.read(&message.chunk, &mut lines);
            message.chunk = with_ends(lines).into();
        }
        for note in notes {
            eprintln!("{note}");
        }
        match message.chunk.last() {
            None => {}
            Some(_) if session.json() => print_bytes(format!("{}\n", json::line(&message)).as_bytes())?,
            Some(last) => {
                is_in_line = *last != b'\n';
                print_bytes(&message.chunk)?;
            }
        }
    }
    plain.as_mut().map_or(Ok(()), print_rest)?;
    for note in progress.finish() {
        eprintln!("{note}");
    }
    Ok(())
}

/// Prints the line that has no end yet.
fn print_rest(reader: &mut Reader) -> Result<(), CliError> {
    let mut lines = Vec::new();
    reader.finish(&mut lines);
    print_bytes(with_ends(lines).as_bytes())
}

fn with_ends(lines: Vec<String>) -> String {
    lines.into_iter().map(|line| line + "\n").collect()
}

/// What the stream has had so far.
struct Progress {
    args: LogsArgs,
    /// The node of the last message.
    node: Option<String>,
    index: u32,
    /// Whether the instance has any output, even if none is selected.
    has_output: bool,
    /// Notes that follow the output, where a terminal still shows them.
    last_notes: Vec<String>,
}

impl Progress {
    fn new(args: LogsArgs) -> Self {
        let index = args.index.unwrap_or_default();
        Self { args, node: None, index, has_output: false, last_notes: Vec::new() }
    }

    /// Returns the lines for standard error that precede the chunk.
    fn accept(&mut self, message: &StreamLogsResponse) -> Vec<String> {
        let (name, node) = (or_dash(&self.args.workload), or_dash(&message.node));
        let ended = match message.end() {
            LogEnd::Unspecified => None,
            LogEnd::Completed => Some(format!("{name} has completed")),
            LogEnd::Failed => Some(format!("{name} has failed; see `holdfast workload show {name}`")),
            LogEnd::Removed => Some(format!("instance {} of {name} doesn't exist any more", self.index)),
            LogEnd::Moved => Some(format!("{name} doesn't run on {node} now; leave out --node to follow it")),
        };
        if let Some(ended) = ended {
            self.last_notes.push(ended);
            return Vec::new();
        }
        let before = self.node.replace(message.node.clone());
        let (is_first, has_moved) = (before.is_none(), before.is_some_and(|before| before != message.node));
        let mut notes = match &message.start {
            Some(start) if is_first => self.left_out(start, &node),
            Some(start) if has_moved && start.begins_early => {
                vec![format!(
                    "{node} has no exact times for this output, so it may begin with an earlier run"
                )]
            }
            _ => Vec::new(),
        };
        if is_first && !self.args.follow {
            self.last_notes.append(&mut notes);
        }
        if message.skipped_bytes > 0 {
            let skipped = size(message.skipped_bytes);
            notes.push(format!(
                "{skipped} of output are missing here: {node} dropped them before they were read"
            ));
        }
        let mut lines: Vec<String> = notes.iter().map(|note| format!("holdfast: {note}")).collect();
        if has_moved && self.has_output {
            lines.insert(0, format!("-- {name} now runs on {node} --"));
        }
        self.has_output |= !message.chunk.is_empty();
        lines
    }

    fn left_out(&mut self, start: &LogStart, node: &str) -> Vec<String> {
        let mut notes = Vec::new();
        self.index = start.index;
        self.has_output = start.omitted_bytes > 0 || start.dropped || !start.other_nodes.is_empty();
        if self.args.index.is_none() && start.instances > 1 {
            let (index, count) = (start.index, start.instances);
            notes.push(format!("this is instance {index}, one of {count}; --index N shows another one"));
        }
        if start.omitted_bytes > 0 {
            let omitted = size(start.omitted_bytes);
            notes.push(format!(
                "{omitted} of older output left out; --all, --lines N or --since TIME shows more"
            ));
        }
        if start.dropped {
            notes.push(format!("older output was already dropped: {node} keeps only the newest"));
        }
        if start.begins_early {
            notes.push(format!("{node} has no exact times for this output, so it may begin before --since"));
        }
        if let Some(other) = start.other_nodes.first() {
            let (all, other) = (or_dash(&start.other_nodes.join(", ")), or_dash(other));
            notes.push(format!(
                "this is its output on {node}; it also ran on {all}: --node {other} shows that"
            ));
        }
        notes
    }

    /// Returns the last lines for standard error.
    fn finish(mut self) -> Vec<String> {
        if !self.has_output {
            let (index, name) = (self.index, or_dash(&self.args.workload));
            let when = match &self.args.node {
                Some(node) => format!(" on {}", or_dash(node)),
                None if self.args.follow => String::new(),
                None => " yet".to_owned(),
            };
            self.last_notes.insert(0, format!("instance {index} of {name} has written nothing{when}"));
        }
        self.last_notes.iter().map(|note| format!("holdfast: {note}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args() -> LogsArgs {
        LogsArgs { workload: "web".into(), ..LogsArgs::default() }
    }

    fn message(node: &str, text: &str, start: Option<LogStart>) -> StreamLogsResponse {
        StreamLogsResponse { chunk: text.into(), node: node.into(), start, ..StreamLogsResponse::default() }
    }

    /// Standard output and standard error.
    fn printed(args: LogsArgs, messages: Vec<StreamLogsResponse>) -> (String, String) {
        let (mut progress, mut out, mut notes) = (Progress::new(args), Vec::new(), Vec::new());
        for message in messages {
            notes.extend(progress.accept(&message));
            out.extend(message.chunk);
        }
        notes.extend(progress.finish());
        (String::from_utf8(out).unwrap(), notes.join("\n"))
    }

    #[test]
    fn all_that_is_left_out_is_said() {
        let notes = |text, start| printed(args(), vec![message("n1", text, Some(start))]).1;
        let whole = LogStart { instances: 1, ..LogStart::default() };
        assert_eq!(notes("a\n", whole.clone()), "");
        assert_eq!(notes("", whole.clone()), "holdfast: instance 0 of web has written nothing yet");
        assert_eq!(
            notes("", LogStart { omitted_bytes: 3 << 19, ..whole.clone() }),
            "holdfast: 1.5 MiB of older output left out; --all, --lines N or --since TIME shows more"
        );
        for (start, part) in [
            (LogStart { dropped: true, ..whole.clone() }, "already dropped"),
            (LogStart { begins_early: true, ..whole.clone() }, "before --since"),
            (LogStart { other_nodes: vec!["n2".into()], ..whole.clone() }, "--node n2"),
            (LogStart { index: 1, instances: 3, ..whole }, "instance 1, one of 3; --index"),
        ] {
            assert!(notes("a\n", start).contains(part), "{part}");
        }
    }

    #[test]
    fn a_follower_is_told_of_moves_gaps_and_the_end() {
        let messages = vec![
            message("n1", "", Some(LogStart::default())),
            message("n2", "a\n", Some(LogStart::default())),
            StreamLogsResponse { skipped_bytes: 9, ..message("n2", "b\n", None) },
            message("n3", "c\n", Some(LogStart { omitted_bytes: 5, ..LogStart::default() })),
            StreamLogsResponse { end: LogEnd::Completed.into(), ..message("n3", "", None) },
        ];
        let notes = "holdfast: 9 bytes of output are missing here: n2 dropped them before they were read\n\
                     -- web now runs on n3 --\nholdfast: web has completed";
        let found = printed(LogsArgs { follow: true, ..args() }, messages);
        assert_eq!(found, ("a\nb\nc\n".to_owned(), notes.to_owned()));
    }
}
