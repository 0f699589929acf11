//! Reads the files of `holdfast simulate` and `holdfast drill`, and shows what is predicted for them.

use crate::{
    client::ClientError,
    error::CliError,
    input_files,
    table::{Cell, Table},
    text::{NOTHING, RenderContext, Tone, clean, or_dash, span},
};
use cluster_core::any_error::Context as _;
use holdfast_config::{FileError, scenario};
use holdfast_proto::v1::{Fault, Interruption, SimulateResponse};
use std::path::Path;

/// Instances of which the reasons of all nodes are shown.
const EXPLAINED: usize = 5;

/// Reads the file, or standard input if it is `-`.
pub async fn faults(file: &Path) -> Result<Vec<Fault>, CliError> {
    let path = file.to_owned();
    let text = tokio::task::spawn_blocking(move || input_files::read(&path)).await;
    let text = text.context("the file can't be read")??;
    Ok(scenario::faults(&file.display().to_string(), &text)?)
}

/// The agent names the line of a fault that it refuses. This adds the file.
pub fn with_file(file: &Path, error: ClientError) -> CliError {
    if let ClientError::Refused { fields, .. } = &error
        && let (Some(line), Some(what)) = (fields.get("line"), fields.get("problem"))
        && let Ok(line) = line.parse()
    {
        let (file, what) = (file.display().to_string(), what.to_owned());
        return FileError::At { file, line, what }.into();
    }
    error.into()
}

pub fn forecast(forecast: &SimulateResponse, view: RenderContext) -> String {
    let mut out = voters(forecast);
    let paint = |text: &str, tone: Tone| format!("{}\n", tone.paint(&clean(text), view.color));
    for note in &forecast.notes {
        out.push_str(&paint(note, Tone::Warn));
    }
    if forecast.interruptions.is_empty() {
        out.push_str("No instance would be interrupted.\n");
        return out;
    }
    let mut table = Table::new(&["INSTANCE", "FROM", "TO", "STOPS AFTER", "AWAY FOR"]);
    for one in &forecast.interruptions {
        let away = match one.away_ms {
            Some(ms) => Cell::from(span(ms)),
            None => Cell::toned("until the end", if one.outage { Tone::Bad } else { Tone::Warn }),
        };
        table.row([
            instance(one).into(),
            or_dash(&one.from).into(),
            one.to.clone().unwrap_or_else(|| NOTHING.into()).into(),
            span(one.lost_at_ms).into(),
            away,
        ]);
    }
    out.push('\n');
    out.push_str(&table.render(0, view.color));
    let blocked = forecast.interruptions.iter().filter(|one| one.blocked.is_some());
    for (at, one) in blocked.enumerate() {
        if at == 0 {
            out.push('\n');
        }
        out.push_str(&format!("{}: {}\n", instance(one), clean(one.blocked.as_deref().unwrap_or_default())));
        for node in one.nodes.iter().filter(|_| at < EXPLAINED) {
            out.push_str(&format!("  {}\n", clean(node)));
        }
    }
    if forecast.interruptions.iter().any(|one| one.away_ms.is_some()) {
        out.push_str(&format!("\n{}", estimate(forecast)));
    }
    out
}

fn instance(one: &Interruption) -> String {
    format!("{} {}", or_dash(&one.workload), one.index)
}

fn voters(forecast: &SimulateResponse) -> String {
    let (left, all) = (forecast.voters_left, forecast.voters);
    if !forecast.majority {
        return format!(
            "Only {left} of {all} voters would be left. That is no majority: nothing would move, and all singletons would stop until one is back.\n"
        );
    }
    if left == all {
        return format!("All {all} voters would be left.\n");
    }
    format!("{left} of {all} voters would be left, which is a majority.\n")
}

/// What the times are made of.
fn estimate(forecast: &SimulateResponse) -> String {
    let source = |observed| if observed { "observed in this cluster" } else { "the usual time" };
    let mut out = String::from("The times are estimates:\n");
    if forecast.interruptions.iter().any(|one| !one.planned) {
        out.push_str(&format!(
            "  detection  {} ({})\n  lease      up to {} from the loss; replicas that may run twice don't wait for \
             it\n",
            span(forecast.detection_ms),
            source(forecast.detection_observed),
            span(forecast.lease_ms)
        ));
    }
    let started = forecast.interruptions.iter().filter_map(|one| Some((one.start_ms?, one.start_observed)));
    let (starts, observed): (Vec<u64>, Vec<bool>) = started.unzip();
    let (least, most) = (starts.iter().min().copied(), starts.iter().max().copied());
    if let (Some(least), Some(most)) = (least, most) {
        let times = if least == most { span(most) } else { format!("{} to {}", span(least), span(most)) };
        let source = match (observed.contains(&true), observed.contains(&false)) {
            (true, true) => "partly observed in this cluster",
            (observed, _) => source(observed),
        };
        out.push_str(&format!("  start      {times} ({source})\n"));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const VIEW: RenderContext = RenderContext { now_ms: 0, color: false };

    #[test]
    fn a_forecast_shows_moves_outages_and_what_the_times_are_made_of() {
        let moved = Interruption {
            workload: "web".into(),
            from: "n1".into(),
            to: Some("n2".into()),
            away_ms: Some(2_230),
            start_ms: Some(200),
            start_observed: true,
            ..Default::default()
        };
        let stays = Interruption {
            workload: "db".into(),
            from: "n1".into(),
            blocked: Some("no node can run it: 1 without enough free memory".into()),
            outage: true,
            nodes: vec!["n2: it has 10 MiB of memory free".into()],
            ..Default::default()
        };
        let answer = SimulateResponse {
            voters: 3,
            voters_left: 2,
            majority: true,
            interruptions: vec![moved, stays],
            detection_ms: 1_215,
            lease_ms: 2_000,
            ..Default::default()
        };
        assert_eq!(
            forecast(&answer, VIEW),
            "\
2 of 3 voters would be left, which is a majority.

INSTANCE  FROM  TO  STOPS AFTER  AWAY FOR
web 0     n1    n2  0 ms         2.23 s
db 0      n1    -   0 ms         until the end

db 0: no node can run it: 1 without enough free memory
  n2: it has 10 MiB of memory free

The times are estimates:
  detection  1.21 s (the usual time)
  lease      up to 2 s from the loss; replicas that may run twice don't wait for it
  start      200 ms (observed in this cluster)
"
        );
    }

    #[test]
    fn a_refused_line_is_named_with_its_file() {
        let refused = |message: &str, fields: &[(&str, &str)]| {
            let error = ClientError::Refused {
                code: tonic::Code::InvalidArgument,
                reason: None,
                word: None,
                message: message.into(),
                hint: String::new(),
                fields: fields.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            };
            with_file(Path::new("rack.txt"), error).to_string()
        };
        let fields = [("line", "3"), ("problem", "there is no node \"x\"")];
        assert_eq!(refused("line 3: there is no node \"x\"", &fields), "rack.txt:3: there is no node \"x\"");
        assert_eq!(refused("another drill", &[]), "another drill");
    }
}
