//! The part of log-5.bin with each kind of order and result of a rehearsal.

use cluster_core::{
    ids::NodeId,
    ledger::{Body, RehearsalChange, RehearsalReport, RehearsalRun},
    time::WallTime,
};
use holdfast_config::workload::{message::from_wire, parse};

const WORKLOAD: &str = r#"
[workload.mail]
exec.command = ["/bin/true"]
data = { path = "/srv/mail", copies = 2, backup.to = "/mnt/backup" }
rehearse.every = "1d"
"#;

/// `first` is the index of the first of these entries. `volume` has a standby on the only node.
pub fn bodies(first: u64, volume: &str) -> Vec<Body> {
    let node = NodeId(1);
    let specs = parse("mail.toml", WORKLOAD).unwrap().iter().map(|spec| from_wire(spec).unwrap()).collect();
    let change = |name: &str, change| Body::RehearsalChanged { name: name.to_owned(), change };
    let ordered = || change(volume, RehearsalChange::Ordered { on: Some(node), snapshot: None });
    let reported = |name, order, report| change(name, RehearsalChange::Reported { order, node, report });
    let run = |contacts: &[&str]| {
        RehearsalReport::Ran(RehearsalRun {
            healthy: [("cache".to_owned(), 300)].into(),
            failed: [(volume.to_owned(), "it has exited".into())].into(),
            lines: vec!["unknown option".into()],
            took_ms: 400,
            data_at: Some(WallTime(5)),
            contacts: contacts.iter().map(|contact| (*contact).to_owned()).collect(),
        })
    };
    vec![
        Body::WorkloadsApplied { specs, if_version: None },
        change("mail", RehearsalChange::Ordered { on: None, snapshot: Some("0a1b2c3d".to_owned()) }),
        reported("mail", first + 1, RehearsalReport::Refused("it uses a device".into())),
        change(volume, RehearsalChange::Due { hosts: vec![node] }),
        reported(volume, first + 3, run(&[])),
        ordered(),
        reported(volume, first + 5, run(&["mail.example"])),
        ordered(),
        reported(volume, first + 7, RehearsalReport::NotTried("too little memory".into())),
        ordered(),
        change(volume, RehearsalChange::Skipped { order: first + 9, node, reason: "it is down".into() }),
        change(volume, RehearsalChange::Forgotten { on: Some(node) }),
    ]
}
