//! Makes the published ports of the services those of the workload.

use super::{Translator, items, text};
use crate::{plain_name, project::Service};
use cluster_core::{ledger::PortProtocol, limits::PORTS_MAX};
use serde_json::Value;
use std::net::IpAddr;

/// Leaves room for a number in the name of a port.
const SERVICE_BYTES: usize = 48;

impl Translator<'_> {
    pub(super) fn ports(&mut self, name: &str, written: &Value, service: &mut Service) {
        // The engine ignores them.
        if written["network_mode"] == "host" {
            return;
        }
        let ports: Vec<Value> = items(&written["ports"]).cloned().collect();
        for (position, port) in ports.iter().enumerate() {
            self.check_host_address(name, port);
            let protocol = if port["protocol"] == "udp" { PortProtocol::Udp } else { PortProtocol::Tcp };
            let published = port["published"]
                .as_u64()
                .map_or_else(|| text(&port["published"]).to_owned(), |n| n.to_string());
            let prefix = plain_name(name, SERVICE_BYTES);
            match published.parse::<u16>() {
                Ok(number @ 1..) if service.replicas > 1 => self.refuse(format!(
                    "service {name}: its replicas run on one host, so they can't share port {number}; use one replica, \
                     or put a proxy before them"
                )),
                Ok(number @ 1..) => self.add_port(format!("{prefix}-{number}"), number, protocol),
                // The engine chooses from a range, and for each of several replicas.
                _ if published.contains('-') || service.replicas != 1 => {}
                _ => {
                    let port_name = format!("{prefix}-to-{}", port["target"]);
                    service.assigned_ports.entry(port_name.clone()).or_default().push(position);
                    self.add_port(port_name, 0, protocol);
                }
            }
        }
        if !ports.is_empty() {
            service.definition.insert("ports".to_owned(), ports.into());
        }
    }

    fn check_host_address(&mut self, name: &str, port: &Value) {
        let Ok(ip) = text(&port["host_ip"]).parse::<IpAddr>() else { return };
        if ip.is_loopback() {
            self.warn(format!(
                "service {name}: a port on {ip} is reachable only on the project's present host; remove {ip} from `ports` \
                 to reach it at the workload's address"
            ));
        } else if !ip.is_unspecified() && !self.options.addresses.contains(&ip) {
            self.refuse(format!(
                "service {name}: other hosts don't have the address {ip}; remove it from `ports`, or write the \
                 workload's --address there"
            ));
        }
    }

    /// The ledger has one port for a number, also if it is used with both protocols.
    fn add_port(&mut self, name: String, number: u16, protocol: PortProtocol) {
        let ports = &mut self.result.ports;
        let same_number = ports.iter().find(|(_, (known, _))| number != 0 && *known == number);
        let name = same_number.map_or(name, |(known, _)| known.clone());
        let (_, known) = ports.entry(name).or_insert((number, protocol));
        if *known != protocol {
            *known = PortProtocol::TcpAndUdp;
        }
    }

    /// Long ranges are published, but the ledger knows only the lowest numbers.
    pub(super) fn limit_ports(&mut self) {
        let mut numbers: Vec<u16> = self.result.ports.values().map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        match numbers.get(PORTS_MAX) {
            None => {}
            Some(0) => self
                .refuse(format!("more than {PORTS_MAX} ports have no number on the host; give them numbers")),
            Some(&first) => {
                self.result.ports.retain(|_, (number, _)| *number < first);
                self.warn(format!(
                    "the ports from {first} on are published, but aren't reserved against other workloads"
                ));
            }
        }
    }
}
