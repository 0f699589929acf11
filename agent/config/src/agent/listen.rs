//! `[listen]`: the addresses of the agent.

use super::{AddressChoice, ConfigError, PORT, Reader, Value, first_address};
use crate::names::{check_address, check_announced, is_link_local, or_port, surplus};
use holdfast_common::listening;
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
};

const DNS_PORT: u16 = 7453;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// Default: `127.0.0.1:7400`.
    pub grpc: SocketAddr,
    /// Where others reach it, `HOST:PORT`. Default: `grpc`.
    pub advertise: String,
    /// Set if the agent chooses `advertise`, which is then only the address at its start.
    pub choice: Option<AddressChoice>,
    /// Default: `127.0.0.1:7401`.
    pub http: SocketAddr,
    /// `None`: the agent answers no DNS.
    pub dns: Option<DnsListen>,
    /// Whether other hosts may post alerts to `http`, which has no authentication. Default: no.
    pub alerts: bool,
    /// Whether other hosts may read metrics and health checks without TLS. Default: no. Only for certificates of
    /// Holdfast's own authority; with others, `http` also speaks plain text.
    pub plain_http: bool,
    /// Further names and addresses of this host, or of a load balancer in front of it, for its certificate.
    pub names: Vec<String>,
}

/// Where the agent answers DNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DnsListen {
    /// `None`: the host's address, whichever that is.
    pub ip: Option<IpAddr>,
    pub port: u16,
}

impl DnsListen {
    /// The address on loopback, which programs of this host ask.
    #[must_use]
    pub fn local(self) -> SocketAddr {
        SocketAddr::new(self.ip.filter(IpAddr::is_loopback).unwrap_or(Ipv4Addr::LOCALHOST.into()), self.port)
    }
}

/// `is_managed`: other hosts need certificates of Holdfast's authority, so the agent listens to them unless the file says
/// otherwise.
pub fn listen(
    read: &Reader<'_>,
    may_leave_loopback: bool,
    is_managed: bool,
    seeds: &[String],
    data_dir: &Path,
) -> Result<Listen, ConfigError> {
    let may_leave_loopback = may_leave_loopback || is_managed;
    let names = names(read)?;
    let anywhere = listening::everywhere(PORT).to_string();
    let grpc = socket(read, "listen.grpc", if is_managed { &anywhere } else { "127.0.0.1:7400" })?;
    let http = socket(read, "listen.http", "127.0.0.1:7401")?;
    for (key, address) in [("listen.grpc", grpc), ("listen.http", http)] {
        if !address.ip().is_loopback() && !may_leave_loopback {
            // `data_dir` may be on a disk that isn't mounted yet.
            return Err(ConfigError::NoCertificate { origin: read.origin(key), address });
        }
    }
    if grpc == http {
        return Err(read.refuse("listen.http", format!("{http} is also listen.grpc; choose another port")));
    }
    let mut choice = None;
    let advertise = match advertised(read, grpc.port())? {
        Some(address) if address.starts_with("0.0.0.0:") || address.starts_with("[::]:") => {
            let what = format!("other hosts can't reach {address}; give this host's own address");
            return Err(read.refuse("listen.advertise", what));
        }
        Some(address) => address,
        None if grpc.ip().is_unspecified() && is_managed => {
            let loopback = first_address::loopback(seeds, data_dir);
            if loopback.is_none() {
                choice = first_address::choose(grpc, seeds, data_dir, &names);
            }
            let Some(address) = loopback.or(choice.as_ref().map(AddressChoice::current)) else {
                let what = "this host has no address; connect it to its network, or set listen.advertise";
                return Err(read.unready("listen.grpc", what.to_owned()));
            };
            SocketAddr::new(address, grpc.port()).to_string()
        }
        None if grpc.ip().is_unspecified() => {
            let what = format!(
                "{grpc} stands for all addresses of this host; set listen.advertise to the one that others reach"
            );
            return Err(read.refuse("listen.grpc", what));
        }
        None => grpc.to_string(),
    };
    let (alerts, plain_http) = (read.boolean("listen.alerts"), read.boolean("listen.plain_http"));
    Ok(Listen { grpc, advertise, choice, http, dns: dns(read)?, alerts, plain_http, names })
}

fn dns(read: &Reader<'_>) -> Result<Option<DnsListen>, ConfigError> {
    const KEY: &str = "listen.dns";
    match read.text(KEY) {
        None | Some("true") => Ok(Some(DnsListen { ip: None, port: DNS_PORT })),
        Some("off" | "false") => Ok(None),
        Some(text) if !text.contains(['.', ':']) => match text.parse() {
            Ok(port @ 1..) => Ok(Some(DnsListen { ip: None, port })),
            _ => Err(read.refuse(KEY, format!("\"{text}\" is no port; write a port, IP:PORT or \"off\""))),
        },
        Some(_) => {
            let address = socket(read, KEY, &format!("127.0.0.1:{DNS_PORT}"))?;
            Ok(Some(DnsListen { ip: Some(address.ip()), port: address.port() }))
        }
    }
}

/// `listen.advertise`, if it is set. Without a port it gets `port`.
fn advertised(read: &Reader<'_>, port: u16) -> Result<Option<String>, ConfigError> {
    let written = read.checked("listen.advertise", |address| check_announced(&or_port(address, port)))?;
    Ok(written.map(|address| or_port(&address, port)))
}

/// IPv6 addresses are returned without brackets, as certificates have them.
fn names(read: &Reader<'_>) -> Result<Vec<String>, ConfigError> {
    let Some(Value::List(names)) = read.value("listen.names") else { return Ok(Vec::new()) };
    let checked = |name: &String| {
        let address = or_port(name, PORT);
        if address == *name || check_address(&address).is_err() {
            let what = format!("\"{}\" is no name or address of a host", name.escape_debug());
            let hint = if name.contains('%') { "; leave out the zone" } else { "" };
            return Err(read.refuse("listen.names", what + hint));
        }
        Ok(name.trim_matches(['[', ']']).to_owned())
    };
    names.iter().map(checked).collect()
}

/// An address without a port gets that of `default`.
fn socket(read: &Reader<'_>, key: &'static str, default: &str) -> Result<SocketAddr, ConfigError> {
    let text = read.text(key).unwrap_or(default);
    let address = or_port(text, default.parse::<SocketAddr>().map_or(PORT, |default| default.port()));
    match address.parse::<SocketAddr>() {
        parsed
            if is_link_local(&address) && !matches!(parsed, Ok(SocketAddr::V6(at)) if at.scope_id() != 0) =>
        {
            let what = format!("{text} is link-local; listen on another address, or on all with \"::\"");
            Err(read.refuse(key, what))
        }
        Ok(address) if address.port() == 0 => {
            Err(read.refuse(key, format!("{text} has port 0; give the port that clients connect to")))
        }
        Ok(address) => Ok(address),
        Err(_) => {
            let fault = surplus(text).map_or_else(|| "isn't IP:PORT".to_owned(), |fault| fault.to_string());
            Err(read.refuse(key, format!("\"{text}\" {fault}; write one like {default}")))
        }
    }
}
