//! The command `holdfast node recording`: the last minutes of a node, also of a dead one.

use crate::{
    error::CliError,
    session::Session,
    table::{Cell, Table},
    text::{RenderContext, Tone, absolute, or_dash},
};
use holdfast_proto::v1::{GetNodeRecordingRequest, GetNodeRecordingResponse, Reading, Sample};
use std::collections::BTreeMap;

/// The metrics in the table. `--json` has all.
const COLUMNS: [(&str, &str); 7] = [
    ("cpu_percent", "CPU"),
    ("memory_percent", "MEMORY"),
    ("disk_percent", "DISK"),
    ("disk_latency_ms", "LATENCY"),
    ("io_pressure_percent", "IO WAIT"),
    ("tcp_retransmits_percent", "RESENT"),
    ("load_percent", "LOAD"),
];
/// The most rows of the table. The newest are shown.
const ROWS: usize = 30;
/// The most lines of output that are shown.
const LINES: usize = 20;

pub async fn run(session: &Session, node: String) -> Result<u8, CliError> {
    let answer = session.connect().await?.get_node_recording(GetNodeRecordingRequest { node }).await?;
    session.answer(&answer, |answer| render(answer, session.view))?;
    Ok(0)
}

fn render(recording: &GetNodeRecordingResponse, view: RenderContext) -> String {
    let node = or_dash(&recording.node);
    let (Some(first), Some(last)) = (recording.samples.first(), recording.samples.last()) else {
        return format!(
            "Nothing is recorded of {node}: its observers have been restarted since, or never heard it.\n"
        );
    };
    let time = |sample: &Sample| sample.at.as_ref().map_or_else(String::new, absolute);
    let mut out = format!(
        "{node}, from {} to {}, recorded by {}\n\n",
        time(first),
        time(last),
        recording.kept_by.join(", ")
    );
    let heading = |text: &str| format!("\n{}\n", Tone::Heading.paint(text, view.color));
    out.push_str(&samples(&recording.samples).render(2, view.color));
    out.push_str(&heading("What it found"));
    if recording.signs.is_empty() {
        out.push_str("  nothing unusual\n");
    }
    for sign in &recording.signs {
        let lasts = if sign.until.is_none() { " (until the end)" } else { "" };
        let at = sign.at.as_ref().map_or_else(String::new, absolute);
        out.push_str(&format!("  {at}  {}{lasts}\n", or_dash(&sign.text)));
    }
    if !recording.logs.is_empty() {
        out.push_str(&heading("Errors and unusual lines of its workloads"));
        let skipped = recording.logs.len().saturating_sub(LINES);
        for log in recording.logs.iter().skip(skipped) {
            let at = log.at.as_ref().map_or_else(String::new, absolute);
            let times = if log.count > 1 { format!(" ({} times)", log.count) } else { String::new() };
            out.push_str(&format!("  {at}  {}: {}{times}\n", or_dash(&log.source), or_dash(&log.template)));
        }
    }
    out
}

/// A row for each time, with the values that applied then.
fn samples(samples: &[Sample]) -> Table {
    let headings: Vec<&str> = std::iter::once("TIME").chain(COLUMNS.iter().map(|(_, name)| *name)).collect();
    let mut table = Table::new(&headings);
    let mut known: BTreeMap<&str, &Reading> = BTreeMap::new();
    let skipped = samples.len().saturating_sub(ROWS);
    for (i, sample) in samples.iter().enumerate() {
        known.extend(sample.readings.iter().map(|reading| (reading.metric.as_str(), reading)));
        if i < skipped {
            continue;
        }
        let value = |(metric, _): &(&str, &str)| {
            let unit = if metric.ends_with("_ms") { "ms" } else { "%" };
            known.get(metric).map_or_else(|| "-".to_owned(), |reading| format!("{:.0} {unit}", reading.value))
        };
        let time = sample.at.as_ref().map_or_else(String::new, absolute);
        let cells: [Cell; COLUMNS.len() + 1] = std::array::from_fn(|i| match i {
            0 => time.as_str().into(),
            i => value(&COLUMNS[i - 1]).into(),
        });
        table.row(cells);
    }
    table
}
