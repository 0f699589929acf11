//! Parses the `address` of a workload: one address, a table with its settings, or a list of either.

use super::{cloud::cloud, command, time};
use crate::{
    document::{FileError, Item, Section},
    mistakes::Mistakes,
};
use cluster_core::{
    any_error::{AnyError, bail, format_err},
    ledger::{AddressSpec, DEFAULT_MOVE_TIMEOUT_MS, Hook},
    limits::ADDRESSES_MAX,
};
use std::net::IpAddr;

const KEYS: [&str; 14] = [
    "ip",
    "interface",
    "command",
    "timeout",
    "port",
    "probe",
    "cloud",
    "route_tables",
    "region",
    "access_key_id",
    "access_key_secret",
    "token",
    "url",
    "metadata_url",
];
const SHAPE: &str = "an address in quotes, like \"10.0.0.100\", a table with ip = \"…\", or a list of these";

pub(crate) fn addresses(workload: &Section<'_>, mistakes: &mut Mistakes) -> Vec<AddressSpec> {
    let items = mistakes.or_default(workload.items("address", SHAPE));
    if items.len() > ADDRESSES_MAX {
        mistakes
            .add(workload.bad("address", format!("a workload may have {ADDRESSES_MAX} addresses at most")));
        return Vec::new();
    }
    let mut found: Vec<AddressSpec> = Vec::new();
    for item in items {
        let address = match item {
            Item::Text(text) => mistakes
                .value(parse_ip(text).map_err(|why| workload.bad("address", why)))
                .map(AddressSpec::new),
            Item::Table(table) => with_settings(&table, mistakes),
        };
        let Some(address) = address else { continue };
        if found.iter().any(|other| other.ip == address.ip) {
            mistakes.add(workload.bad("address", format!("{} is there twice; take one out", address.ip)));
        }
        found.push(address);
    }
    found
}

fn with_settings(table: &Section<'_>, mistakes: &mut Mistakes) -> Option<AddressSpec> {
    mistakes.only(table, &KEYS);
    let interface = mistakes.or_default(interface(table));
    let timeout_ms =
        mistakes.or_default(time(table, "timeout", 10..=86_400_000)).unwrap_or(DEFAULT_MOVE_TIMEOUT_MS);
    let is_called =
        ["command", "cloud"].iter().any(|key| table.has(key) || table.may_be_misspelled(key, &KEYS));
    if table.has("timeout") && !is_called {
        mistakes.add(table.bad("timeout", "it belongs to a command or a cloud; take it out"));
    }
    let command = table.has("command").then(|| Hook { command: command(table, &KEYS, mistakes), timeout_ms });
    let port = mistakes.or_default(table.number_in("port", 1..=65_535)).and_then(|port| port.try_into().ok());
    let probe = mistakes.or_default(table.boolean("probe"));
    let cloud = mistakes.or_default(cloud(table, timeout_ms));
    let Some(text) = mistakes.value(table.text("ip"))? else {
        mistakes.required(table, "ip", &KEYS, table.wrong("has no address; add ip = \"10.0.0.100\""));
        return None;
    };
    let ip = mistakes.value(parse_ip(&text).map_err(|why| table.bad("ip", why)))?;
    let address = AddressSpec { ip, interface, command, port, probe, cloud };
    if let Err(mistake) = address.check_cloud() {
        mistakes.add(table.bad(mistake.key, mistake.advice));
    }
    Some(address)
}

fn interface(table: &Section<'_>) -> Result<Option<String>, FileError> {
    match table.text("interface")? {
        Some(name) if !AddressSpec::is_interface_name(&name) => {
            let what =
                format!("\"{}\" isn't the name of an interface; `ip link` lists them", name.escape_debug());
            Err(table.bad("interface", what))
        }
        name => Ok(name),
    }
}

/// Takes what other programs' files have, too: a prefix length, and brackets around IPv6.
fn parse_ip(text: &str) -> Result<IpAddr, AnyError> {
    let trimmed = text.trim();
    let (address, prefix) = trimmed.split_once('/').map_or((trimmed, None), |(ip, bits)| (ip, Some(bits)));
    let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
    let quoted = text.escape_debug();
    let Ok(ip) = bare.parse::<IpAddr>() else {
        return Err(match address.parse::<std::net::SocketAddr>() {
            Ok(with_port) => format_err!("\"{quoted}\" has a port; write \"{}\"", with_port.ip()),
            Err(_) => {
                format_err!(
                    "\"{quoted}\" isn't an IP address; write one like \"10.0.0.100\" or \"fd00::100\""
                )
            }
        });
    };
    let most = if ip.is_ipv4() { 32 } else { 128 };
    if prefix.is_some_and(|bits| !bits.parse::<u8>().is_ok_and(|bits| bits <= most)) {
        bail!("\"{quoted}\" has no valid prefix length; write \"{ip}\"");
    }
    if !AddressSpec::is_unicast(ip) {
        bail!("no host can be reached at {ip}; choose a free address of the hosts' subnet");
    }
    Ok(ip)
}

#[cfg(test)]
mod tests {
    use crate::workload::parse;
    use holdfast_proto::v1;

    fn read(lines: &str) -> Result<v1::WorkloadSpec, String> {
        let text = format!("[workload.web]\nexec.command = [\"a\"]\n{lines}\n");
        parse("w.toml", &text).map(|mut all| all.remove(0)).map_err(|error| error.to_string())
    }

    fn ips(lines: &str) -> Vec<String> {
        read(lines).unwrap().addresses.into_iter().map(|address| address.ip).collect()
    }

    #[test]
    fn an_address_is_a_text_a_table_or_a_list() {
        assert_eq!(ips("address = \"10.0.0.9\""), ["10.0.0.9"]);
        assert_eq!(ips("address = [\"10.0.0.9/24\", \"[FD00:0::9]\"]"), ["10.0.0.9", "fd00::9"]);
        assert_eq!(
            ips("address = [\"10.0.0.9\", { ip = \"10.0.1.9\", port = 7 }]"),
            ["10.0.0.9", "10.0.1.9"]
        );
        assert_eq!(ips("[[workload.web.address]]\nip = \"10.0.0.9\""), ["10.0.0.9"]);
        assert!(ips("address = []").is_empty());

        let spec = read(
            "drain_wait = \"7s\"\naddress = { ip = \"10.0.0.9\", interface = \"lo\", command = [\"move\"] }",
        );
        let (spec, command) = (spec.unwrap(), vec!["move".to_owned()]);
        assert_eq!((spec.drain_wait_ms, spec.addresses[0].interface()), (Some(7_000), "lo"));
        assert_eq!(spec.addresses[0].command, Some(v1::HookSpec { command, timeout_ms: 120_000 }));
    }

    #[test]
    fn a_wrong_address_is_named_with_its_cause() {
        for (lines, expected) in [
            (
                "address = \"db.example.org\"",
                "w.toml:3: workload.web.address: \"db.example.org\" isn't an IP address",
            ),
            ("address = \"10.0.0.9:80\"", "has a port; write \"10.0.0.9\""),
            ("address = \"10.0.0.9/33\"", "has no valid prefix length"),
            ("address = \"127.0.0.2\"", "no host can be reached at 127.0.0.2"),
            ("address = \"fe80::9\"", "no host can be reached at fe80::9"),
            ("address = \"255.255.255.255\"", "no host can be reached at"),
            ("address = [\"fd00::9\", \"fd00:0::9\"]", "fd00::9 is there twice"),
            ("address = 10", "an address in quotes"),
            ("address = { port = 7 }", "has no address"),
            (
                "address = { ip = \"10.0.0.9\", interfce = \"eth0\" }",
                "did you mean workload.web.address.interface",
            ),
            ("address = { ip = \"10.0.0.9\", interface = \"eth0:1\" }", "isn't the name of an interface"),
            ("address = { ip = \"10.0.0.9\", timeout = \"1s\" }", "it belongs to a command"),
            ("address = \"10.0.0.9\"\nkind = \"once\"", "address: a once workload has no clients"),
            ("drain_wait = \"6m\"", "drain_wait: \"6m\" is out of range"),
        ] {
            let error = read(lines).unwrap_err();
            assert!(error.contains(expected), "{lines}: {error}");
        }
    }
}
