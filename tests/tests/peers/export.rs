//! Sends records to log systems: to real ones, and to stand-ins for Logstash and for Elasticsearch with an API key.

use super::{check, cluster_with};
use holdfast_tests::{
    lab::{FOUNDED_WITHIN, Lab, LabError, Plan, free_ports, wait::wait_until},
    peers::{
        export::{Journal, Receiver},
        http,
    },
};
use libtest_mimic::Failed;
use std::{
    collections::BTreeMap,
    fs::File,
    io::Write as _,
    net::TcpListener,
    time::{Duration, Instant},
};

const ARRIVES_WITHIN: Duration = Duration::from_secs(30);
/// The positions of exports are written to the ledger once a second, and later on a busy machine.
const POSITIONS_WRITTEN_WITHIN: Duration = Duration::from_secs(5);
/// Writes a line with a secret, and one with a time and a level.
const TALKER: &str = "[workload.talker]\nkind = \"singleton\"\nexec.command = [\"/bin/sh\", \"-c\", \"echo 'order 17 \
                      password=hunter2 主机'; echo '2026-01-02T03:04:05Z ERROR no stock'; exec sleep 1000\"]\n";

/// Adds exports to the file of a host. Must be called before its agent starts.
pub fn add_exports(lab: &Lab, host: usize, text: &str) -> Result<(), LabError> {
    let file = File::options().append(true).open(lab.hosts[host].config());
    file.and_then(|mut file| file.write_all(text.as_bytes())).map_err(LabError::io("add exports"))
}

/// Waits until a receiver has each of these texts.
fn until_it_has(
    name: &str,
    texts: &[&str],
    has: impl Fn() -> Result<String, LabError>,
) -> Result<(), LabError> {
    wait_until(&format!("{name} to have {texts:?}"), ARRIVES_WITHIN, || {
        let all = has().map_err(|error| error.to_string())?;
        match texts.iter().find(|text| !all.contains(**text)) {
            Some(missing) => {
                Err(format!("{missing} is missing in: {}", all.chars().take(2_000).collect::<String>()))
            }
            None => Ok(()),
        }
    })
}

pub fn real_receivers() -> Result<(), Failed> {
    let (fluentd, syslog) = (Receiver::fluentd()?, Receiver::syslog_ng()?);
    let (collector, journal) = (Receiver::rotel()?, Journal::start()?);
    let exports = format!(
        "[export.fluentd]\ntype = \"fluentd\"\naddress = \"127.0.0.1:{}\"\nshared_key = \"shared\"\nuser = \"ann\"\n\
         password = \"secret\"\ntag = \"shop.holdfast\"\n[export.syslog]\ntype = \"syslog\"\naddress = \
         \"127.0.0.1:{}\"\n[export.otlp]\ntype = \"otlp\"\nurl = \"http://127.0.0.1:{}\"\n[export.journal]\ntype = \
         \"journald\"\nsocket = {:?}\n",
        fluentd.port,
        syslog.port,
        collector.port,
        journal.socket()
    );
    let lab = cluster_with(&exports)?;
    for name in ["fluentd", "syslog", "otlp", "journal"] {
        let config = lab.hosts[0].config();
        lab.ask(0, &["export", "test", name, "--config", &config.to_string_lossy()])?;
    }
    lab.apply(0, "talker.toml", TALKER)?;
    let crasher =
        "[workload.crasher]\nkind = \"singleton\"\nexec.command = [\"/bin/sh\", \"-c\", \"exit 3\"]\n";
    lab.apply(0, "crasher.toml", crasher)?;
    let alert = r#"[{"labels": {"alertname": "TooHot", "severity": "critical", "node": "n1", "rack": "a"}}]"#;
    http::post_json(&lab.hosts[0].http, "/api/v2/alerts", alert).map_err(LabError::io("post an alert"))?;
    let masked = "order 17 password=*** 主机";
    let texts =
        ["Test of the export", "instance-started", "failure-opened", "alert-firing", masked, "no stock"];
    until_it_has("fluentd", &texts, || Ok(fluentd.text()))?;
    until_it_has("syslog-ng", &texts, || Ok(syslog.text()))?;
    until_it_has("the collector", &texts, || Ok(collector.text()))?;
    until_it_has("the journal", &[masked], || {
        let entries = journal.entries("EVENT_DATASET=holdfast.output")?;
        Ok(entries.iter().map(|entry| entry["MESSAGE"].to_string()).collect())
    })?;

    let records = fluentd.records();
    let late = records.iter().find(|record| record["message"].to_string().contains("no stock"));
    let late = late.ok_or("the second line is missing")?;
    check(late["tag"] == "shop.holdfast" && late["service"]["name"] == "talker", || format!("{late}"))?;
    check(late["@timestamp"] == "2026-01-02T03:04:05.000Z" && late["log"]["level"] == "error", || {
        format!("{late}")
    })?;
    let of = |action: &str| {
        let found = records.iter().find(|record| record["event"]["action"] == action);
        found.cloned().unwrap_or_default()
    };
    let (failure, alert) = (of("failure-opened"), of("alert-firing"));
    check(
        failure["service"]["node"]["name"] == "crasher/0" && failure["error"]["message"].is_string(),
        || format!("{failure}"),
    )?;
    check(alert["event"]["kind"] == "alert" && alert["rule"]["name"] == "TooHot", || format!("{alert}"))?;
    check(alert["log"]["level"] == "critical" && alert["labels"]["rack"] == "a", || format!("{alert}"))?;
    let started =
        syslog.records().into_iter().find(|record| record["MESSAGE"] == "started talker on n1, generation 1");
    let started = started.ok_or("the event is missing")?;
    check(started["MSGID"] == "instance-started" && started["PROGRAM"] == "talker", || format!("{started}"))?;
    wait_until("the journal to have the start of talker once", ARRIVES_WITHIN, || {
        let starts = journal.entries("EVENT_ACTION=instance-started").map_err(|error| error.to_string())?;
        let of_talker = starts.iter().filter(|entry| entry["SERVICE_NAME"] == "talker").count();
        if of_talker == 1 { Ok(()) } else { Err(format!("{starts:?}")) }
    })?;
    Ok(())
}

/// Each event once, whichever agent leads. The receivers are stand-ins.
pub fn next_leader_continues() -> Result<(), Failed> {
    let mut lab = Lab::new(Plan::on_loopback(3))?;
    let files = lab.authority.issue(&["127.0.0.1"])?;
    let beats = Receiver::stand_in_with_tls("beats", &files)?;
    let (bulk, lines) = (Receiver::stand_in("bulk")?, Receiver::stand_in("lines")?);
    let exports = format!(
        "[export.search]\ntype = \"elasticsearch\"\nurl = \"http://127.0.0.1:{}\"\napi_key = \"c2VjcmV0\"\n\
         [export.beats]\ntype = \"logstash\"\naddress = \"127.0.0.1:{}\"\ntls = \"implicit\"\nca = {:?}\n[export.lines]\ntype = \"logstash\"\nprotocol \
         = \"json_lines\"\naddress = \"127.0.0.1:{}\"\nrecords = [\"output\"]\n",
        bulk.port, beats.port, files.ca, lines.port
    );
    for host in 0..3 {
        add_exports(&lab, host, &exports)?;
    }
    lab.found()?;
    lab.apply(0, "talker.toml", TALKER)?;
    for (name, receiver) in [("Logstash", &beats), ("Elasticsearch", &bulk)] {
        until_it_has(name, &["instance-started", "no stock", "password=***"], || Ok(receiver.text()))?;
    }
    until_it_has("the TCP input", &["no stock"], || Ok(lines.text()))?;
    check(!lines.text().contains("instance-started"), || "an event came to the export of output".to_owned())?;

    let leader = lab.leader(0)?;
    let survivor = (leader + 1) % 3;
    until_quiet(&[&beats, &bulk])?;
    lab.hosts[leader].kill();
    lab.until(survivor, "another leader", FOUNDED_WITHIN, |status| {
        status.consistent && status.leader.as_deref().is_some_and(|name| name != lab.hosts[leader].name)
    })?;
    // Fails if it runs on the lost host, which can't confirm the stop. The order is an event nevertheless.
    let _unconfirmed = lab.ask(survivor, &["workload", "stop", "talker", "--no-wait"]);
    for (name, receiver) in [("Logstash", &beats), ("Elasticsearch", &bulk)] {
        until_it_has(name, &["\"operator-action\"", "talker was stopped"], || Ok(receiver.text()))?;
        let mut times: BTreeMap<u64, usize> = BTreeMap::new();
        for record in receiver.records() {
            if let Some(number) = record["event"]["sequence"].as_u64() {
                *times.entry(number).or_default() += 1;
            }
        }
        let (first, last) = (times.keys().next().copied(), times.keys().next_back().copied());
        let count = last.zip(first).map_or(0, |(last, first)| last - first + 1);
        check(times.len() as u64 == count && times.values().all(|times| *times == 1), || {
            format!("{name} should have each event once: {times:?}")
        })?;
    }
    Ok(())
}

/// Waits until the receivers have got no record for `POSITIONS_WRITTEN_WITHIN`. The next leader may repeat newer events.
fn until_quiet(receivers: &[&Receiver]) -> Result<(), LabError> {
    let count = || receivers.iter().map(|receiver| receiver.records().len()).sum::<usize>();
    let mut known = count();
    let mut changed_at = Instant::now();
    wait_until("a pause in the exported records", ARRIVES_WITHIN, || {
        let now = count();
        if now != known {
            known = now;
            changed_at = Instant::now();
        }
        let quiet_for = changed_at.elapsed();
        if quiet_for >= POSITIONS_WRITTEN_WITHIN {
            Ok(())
        } else {
            Err(format!("the last record came {quiet_for:?} ago"))
        }
    })
}

/// Waits until a receiver has a record with this text. How fast records arrive depends on the machine, so only a
/// pause of `ARRIVES_WITHIN` fails.
fn until_it_gets(receiver: &Receiver, text: &str) -> Result<(), LabError> {
    let mut searched: usize = 0;
    loop {
        let received = wait_until(&format!("more records, until one has {text:?}"), ARRIVES_WITHIN, || {
            if receiver.bytes() > searched as u64 {
                Ok(receiver.text())
            } else {
                Err(format!("still {searched} bytes"))
            }
        })?;
        // The last search may have ended within the text.
        if received[received.floor_char_boundary(searched.saturating_sub(text.len()))..].contains(text) {
            return Ok(());
        }
        searched = searched.max(received.len());
    }
}

/// A receiver that hangs, one that is closed, and one that refuses records hold up neither each other nor the agent,
/// and what is lost is counted.
pub fn bad_receivers_hold_up_nothing() -> Result<(), Failed> {
    let hanging = TcpListener::bind("127.0.0.1:0")?;
    let (closed, good) = (free_ports(1)?[0], Receiver::stand_in("bulk")?);
    // If `patient` held up the good receiver, the pause would be longer than `ARRIVES_WITHIN`.
    let exports = format!(
        "[export.patient]\ntype = \"fluentd\"\naddress = \"{0}\"\ntimeout = \"60s\"\n\
         [export.hanging]\ntype = \"fluentd\"\naddress = \"{0}\"\ntimeout = \"2s\"\n[export.closed]\ntype = \
         \"syslog\"\naddress = \"127.0.0.1:{closed}\"\n[export.good]\ntype = \"elasticsearch\"\nurl = \
         \"http://127.0.0.1:{1}\"\napi_key = \"c2VjcmV0\"\n",
        hanging.local_addr()?,
        good.port
    );
    let lab = cluster_with(&exports)?;
    // More than the 8 MiB that are kept of the output of an instance.
    let flood = "[workload.flood]\nkind = \"singleton\"\nexec.command = [\"/bin/sh\", \"-c\", \"echo unmappable; for i in 1 \
                 2 3; do yes $(printf %020000d 0) | head -c 4000000; echo; sleep 1; done; echo the end; exec sleep 1000\"]\n";
    lab.apply(0, "flood.toml", flood)?;
    until_it_gets(&good, "the end")?;
    until_it_has("the good receiver", &["instance-started"], || Ok(good.text()))?;
    let number = |text: &str, export: &str, name: &str| -> f64 {
        let is_it = |line: &&str| line.starts_with(name) && line.contains(&format!("export=\"{export}\""));
        let value = |line: &str| line.rsplit(' ').next()?.parse::<f64>().ok();
        text.lines().filter(is_it).filter_map(value).sum()
    };
    let metrics = wait_until("the losses to be counted", ARRIVES_WITHIN, || {
        let port =
            lab.hosts[0].http.rsplit(':').next().and_then(|port| port.parse().ok()).unwrap_or_default();
        let text = http::get(port, "/metrics").map_err(|error| error.to_string())?;
        let lost = |export| number(&text, export, "holdfast_export_lost_bytes_total");
        let (hanging, closed) = (lost("hanging"), lost("closed"));
        if hanging > 1e6 && closed > 1e6 {
            Ok(text)
        } else {
            Err(format!("{hanging} and {closed} bytes are lost"))
        }
    })?;
    let of = |export, name| number(&metrics, export, name);
    check(of("good", "holdfast_export_records_lost_total") == 1.0, || "one record was refused".to_owned())?;
    check(
        of("good", "holdfast_export_failing") == 0.0 && of("hanging", "holdfast_export_failing") > 0.0,
        || metrics.clone(),
    )?;
    check(of("hanging", "holdfast_export_waiting_records") > 0.0, || "the events should wait".to_owned())?;
    let said = wait_until("the status to name both receivers", ARRIVES_WITHIN, || {
        let status = lab.status(0)?;
        let reasons = status.reasons.join("\n");
        let names = |export: &str| reasons.contains(&format!("The export {export} of n1 could send nothing"));
        if names("hanging") && names("closed") { Ok(status) } else { Err(reasons) }
    })?;
    check(said.health == "healthy", || format!("{said:?}"))?;
    Ok(())
}
