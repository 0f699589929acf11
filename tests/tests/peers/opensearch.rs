//! Exports to a real OpenSearch, which stops taking records and is restarted.

use super::{check, cluster_with};
use holdfast_tests::{
    lab::{LabError, wait::wait_until},
    peers::opensearch::OpenSearch,
};
use libtest_mimic::Failed;
use serde_json::Value;
use std::time::Duration;

const INDEX: &str = "logs-holdfast-default";
const LINES: usize = 1_200;
/// The pauses of an export grow up to a minute.
const ARRIVES_WITHIN: Duration = Duration::from_secs(150);

pub fn gets_each_line_once() -> Result<(), Failed> {
    let mut server = OpenSearch::start()?;
    let url = format!("http://127.0.0.1:{}", server.port);
    let lab = cluster_with(&format!("[export.search]\ntype = \"elasticsearch\"\nurl = \"{url}\"\n"))?;
    let blocked = lab.hosts[0].directory.join("blocked");
    let script = format!(
        "seq -f 'line %g' 1 100; until [ -e {} ]; do sleep 0.1; done; seq -f 'line %g' 101 {LINES}; exec sleep 1000",
        blocked.display()
    );
    lab.apply(
        0,
        "count.toml",
        &format!("[workload.count]\nexec.command = [\"/bin/sh\", \"-c\", {script:?}]\n"),
    )?;
    until_it_has(&server, 100)?;

    server.block_writes(INDEX, true)?;
    std::fs::write(blocked, "")?;
    wait_until("the export to be refused", ARRIVES_WITHIN, || {
        let log = std::fs::read_to_string(lab.hosts[0].log()).unwrap_or_default();
        if log.contains("it takes no records: 429") { Ok(()) } else { Err(log) }
    })?;
    server.block_writes(INDEX, false)?;
    server.restart()?;

    let documents = until_it_has(&server, LINES)?;
    check(numbers(&documents).into_iter().eq(1..=LINES), || format!("{:?}", numbers(&documents)))?;
    let starts =
        documents.iter().filter(|document| document["event"]["action"] == "instance-started").count();
    check(starts == 1, || format!("the start is there {starts} times"))?;
    Ok(())
}

fn until_it_has(server: &OpenSearch, lines: usize) -> Result<Vec<Value>, LabError> {
    wait_until(&format!("OpenSearch to have {lines} lines"), ARRIVES_WITHIN, || {
        let documents = server.documents(INDEX)?;
        match numbers(&documents).len() {
            found if found < lines => Err(format!("it has {found}")),
            _ => Ok(documents),
        }
    })
}

/// The numbers of the lines, sorted.
fn numbers(documents: &[Value]) -> Vec<usize> {
    let number = |document: &Value| document["message"].as_str()?.strip_prefix("line ")?.parse().ok();
    let mut numbers: Vec<usize> = documents.iter().filter_map(number).collect();
    numbers.sort_unstable();
    numbers
}
