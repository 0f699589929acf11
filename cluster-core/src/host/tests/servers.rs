//! The address of a database during a switch. A client that reaches it must never find a standby.

use super::*;
use crate::{
    database::{Database, duty::STAYS_DOWN},
    ids::Generation,
    ledger::{
        AddressSpec, DATABASE_PORT, DataMark, DatabaseSpec, Leading, RoleChange, ServerReport, ServerState,
        Storage,
    },
};
use core::net::{IpAddr, Ipv4Addr};

const IP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 100));

impl Rig {
    /// The server with index 0 is that of this host.
    fn server_says(&mut self, index: u32, data: Option<Generation>, state: ServerState) {
        let data = data.map(|generation| DataMark { system: 7, generation });
        let report = Box::new(ServerReport { state, data, ..ServerReport::default() });
        match index {
            0 => self.step(Event::Server(self.launched[0], report)),
            _ => self.reports.push(self.script.instance_report("db", index, Report::Server(report))),
        }
        self.commit();
    }

    fn promote(&mut self, index: u32, after: Generation) -> Generation {
        let placed = self.script.placement("db", index);
        let change = RoleChange::Promoted { after, node: placed.node, instance: placed.instance };
        self.script.ok(Body::RoleChanged { name: "db".to_owned(), change });
        let generation = Database::named(&self.script.ledger, "db").unwrap().generation();
        self.server_says(
            index,
            Some(generation),
            ServerState::Leads { generation, leading: Leading::default() },
        );
        generation
    }

    fn holder_has_address(&mut self, is_held: bool) {
        let status = AddressStatus { ip: IP, is_held, hardware: None, problem: None, arrival: None };
        self.step(Event::Observed(Observed::Addresses([("db".to_owned(), vec![status])].into())));
        self.wait(0);
        self.commit();
    }
}

/// The primary on this host has just stopped, and still has the address.
fn stepped_down() -> (Rig, Generation) {
    let mut spec = replicas("db", 2);
    spec.storage = Storage::of_postgresql(DatabaseSpec {
        version: 15,
        path: "/srv/db".to_owned(),
        ..DatabaseSpec::default()
    });
    spec.exec.command.clear();
    spec.ports.insert(DATABASE_PORT.to_owned(), 5432);
    spec.addresses.push(AddressSpec::new(IP));
    let mut rig = Rig::placed(spec);
    rig.script.place("db", 1, "n2");
    rig.script.report_running("db", 1);
    rig.start();
    for index in [0, 1] {
        rig.server_says(index, None, ServerState::Holds { after: Generation(0), position: 0 });
    }
    let generation = rig.promote(0, Generation(0));
    rig.holder_has_address(true);
    rig.server_says(0, Some(generation), ServerState::SteppedDown { generation, stopped_at: Some(5) });
    (rig, generation)
}

#[test]
fn a_former_primary_follows_only_once_its_address_has_left() {
    let (mut rig, generation) = stepped_down();
    rig.server_says(1, Some(generation), ServerState::Holds { after: generation, position: 6 });
    rig.promote(1, generation);
    assert_eq!(rig.orders[&rig.launched[0]].duty, Duty::Wait);
    rig.holder_has_address(false);
    assert!(matches!(rig.orders[&rig.launched[0]].duty, Duty::Follow(_)));
}

#[test]
fn a_former_primary_gives_up_its_address_before_it_starts_by_itself() {
    let (mut rig, _) = stepped_down();
    assert_eq!(rig.addresses.len(), 1, "clients are refused, and try again at once");
    rig.wait(u64::try_from(STAYS_DOWN.as_millis()).unwrap() - 250);
    assert!(rig.addresses.is_empty());
}
