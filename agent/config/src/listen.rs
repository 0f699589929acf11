//! `[listen]`: the addresses of the agent.

use super::{
    ConfigError, PORT, Reader, Value,
    own_address::{self, Candidates},
};
use crate::names::check_address;
use std::{net::SocketAddr, path::Path};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// Default: `127.0.0.1:7400`.
    pub grpc: SocketAddr,
    /// Where others reach it, `HOST:PORT`. Default: `grpc`.
    pub advertise: String,
    /// Default: `127.0.0.1:7401`.
    pub http: SocketAddr,
    /// Whether other hosts may post alerts to `http`, which has no authentication. Default: no.
    pub alerts: bool,
    /// Whether other hosts may read metrics and health checks without TLS. Default: no. Only for certificates of
    /// Holdfast's own authority; with others, `http` also speaks plain text.
    pub plain_http: bool,
    /// Further names and addresses of this host, or of a load balancer in front of it, for its certificate.
    pub names: Vec<String>,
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
    let candidates = if is_managed { Candidates::find(data_dir, &names) } else { Candidates::default() };
    let own = if is_managed { candidates.choose(|| own_address::routed(seeds)) } else { None };
    let anywhere = if own.is_some_and(|own| own.is_ipv6()) { "[::]" } else { "0.0.0.0" };
    let anywhere = format!("{anywhere}:{PORT}");
    let grpc = socket(read, "listen.grpc", if is_managed { &anywhere } else { "127.0.0.1:7400" })?;
    let http = socket(read, "listen.http", "127.0.0.1:7401")?;
    for (key, address) in [("listen.grpc", grpc), ("listen.http", http)] {
        if !address.ip().is_loopback() && !may_leave_loopback {
            let what = format!(
                "{address} can be reached from other hosts, and there is no [tls]: run `holdfast ca init` on the first host \
                 of a new cluster, join an existing one with --token, or set tls.ca, tls.cert and tls.key; insecure = true \
                 does without"
            );
            // `data_dir` may be on a disk that isn't mounted yet.
            return Err(read.unready(key, what));
        }
    }
    if grpc == http {
        return Err(read.refuse("listen.http", format!("{http} is also listen.grpc; choose another port")));
    }
    let advertise = match read.checked("listen.advertise", check_address)? {
        Some(address) if address.starts_with("0.0.0.0:") || address.starts_with("[::]:") => {
            let what = format!("other hosts can't reach {address}; give this host's own address");
            return Err(read.refuse("listen.advertise", what));
        }
        Some(address) => address,
        None if grpc.ip().is_unspecified() && is_managed => match own {
            Some(address) => SocketAddr::new(address, grpc.port()).to_string(),
            None => return Err(read.unready("listen.grpc", candidates.explain())),
        },
        None if grpc.ip().is_unspecified() => {
            let what = format!(
                "{grpc} stands for all addresses of this host; set listen.advertise to the one that others reach"
            );
            return Err(read.refuse("listen.grpc", what));
        }
        None => grpc.to_string(),
    };
    let (alerts, plain_http) = (read.boolean("listen.alerts"), read.boolean("listen.plain_http"));
    Ok(Listen { grpc, advertise, http, alerts, plain_http, names })
}

fn names(read: &Reader<'_>) -> Result<Vec<String>, ConfigError> {
    let names = match read.value("listen.names") {
        Some(Value::List(names)) => names.clone(),
        _ => Vec::new(),
    };
    for name in &names {
        check_address(&format!("{name}:{PORT}")).map_err(|_| {
            read.refuse(
                "listen.names",
                format!("\"{}\" is no name or address of a host", name.escape_debug()),
            )
        })?;
    }
    Ok(names)
}

fn socket(read: &Reader<'_>, key: &'static str, default: &str) -> Result<SocketAddr, ConfigError> {
    let text = read.text(key).unwrap_or(default);
    match text.parse::<SocketAddr>() {
        Ok(address) if address.port() == 0 => {
            Err(read.refuse(key, format!("{text} has port 0; give the port that clients connect to")))
        }
        Ok(address) => Ok(address),
        Err(_) => Err(read.refuse(key, format!("\"{text}\" isn't IP:PORT; write one like {default}"))),
    }
}
