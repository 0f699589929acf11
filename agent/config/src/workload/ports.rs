//! Parses the `ports` of a workload: `http = 8080`, or `dns = "53/udp"`.

use super::{is_name, not_a_name};
use crate::{
    document::{FileError, Section},
    mistakes::Mistakes,
};
use cluster_core::{ledger::PortProtocol, limits::PORTS_MAX};
use std::collections::BTreeMap;

const PROTOCOLS: [PortProtocol; 3] = [PortProtocol::Tcp, PortProtocol::Udp, PortProtocol::TcpAndUdp];

#[derive(Default)]
pub(super) struct Ports {
    /// Port 0 is assigned when an instance is placed.
    pub numbers: BTreeMap<String, u16>,
    /// Leaves out TCP, which is the default.
    pub protocols: BTreeMap<String, PortProtocol>,
}

pub(super) fn ports(section: &Section<'_>, mistakes: &mut Mistakes) -> Ports {
    let mut ports = Ports::default();
    let Some(table) = mistakes.or_default(section.section("ports")) else { return ports };
    let names = table.names();
    if names.len() > PORTS_MAX {
        let what = format!("there are {} of them; at most {PORTS_MAX} are allowed", names.len());
        mistakes.add(section.bad("ports", what));
        return ports;
    }
    for name in names {
        if !is_name(name) {
            mistakes.add(table.bad(name, not_a_name(name)));
        }
        let Some((number, protocol)) = mistakes.value(port(&table, name)) else { continue };
        if let Some((other, _)) = ports.numbers.iter().find(|(_, taken)| number != 0 && **taken == number) {
            let advice = if ports.protocols.get(other).copied().unwrap_or_default() == protocol {
                "choose another one".to_owned()
            } else {
                format!("for both protocols, write one port as \"{number}/tcp+udp\"")
            };
            mistakes.add(table.bad(name, format!("{number} is also the port of {other}; {advice}")));
        }
        ports.numbers.insert(name.to_owned(), number);
        if protocol != PortProtocol::Tcp {
            ports.protocols.insert(name.to_owned(), protocol);
        }
    }
    ports
}

fn port(table: &Section<'_>, name: &str) -> Result<(u16, PortProtocol), FileError> {
    if !table.is_text(name) {
        let number = table.number_in(name, 0..=65_535)?.unwrap_or_default();
        return Ok((u16::try_from(number).expect("within the range"), PortProtocol::Tcp));
    }
    let advice = "write a number from 0 to 65535 without quotes, or a text like \"53/udp\" or \"53/tcp+udp\"";
    with_protocol(&table.text(name)?.unwrap_or_default()).ok_or_else(|| table.bad(name, advice))
}

pub(super) fn with_protocol(text: &str) -> Option<(u16, PortProtocol)> {
    let (number, word) = text.split_once('/')?;
    Some((number.parse().ok()?, PROTOCOLS.into_iter().find(|protocol| protocol.word() == word)?))
}
