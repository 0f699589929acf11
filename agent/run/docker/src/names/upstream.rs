//! The name servers that a container would have without Holdfast.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

const RESOLV_CONF: &str = "/etc/resolv.conf";
/// The address of systemd-resolved, and the file in which it lists the servers that it asks.
const STUB: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 53);
const BEHIND_STUB: &str = "/run/systemd/resolve/resolv.conf";
const DOCKER_SETTINGS: &str = "/etc/docker/daemon.json";
const PODMAN_SETTINGS: &str = "/etc/containers/containers.conf";
/// The C library asks only so many.
const SERVERS_MAX: usize = 3;

#[derive(Clone, Copy)]
pub enum Network {
    /// The container would ask the servers itself, so the engine leaves out those on the host's loopback interface.
    Default,
    /// Docker would forward the questions from the host, where it reaches every server.
    UserDefined,
}

pub enum Upstream {
    /// Those of the host, as they are at each question.
    Host(Network),
    /// Those in the engine's settings.
    Fixed(Vec<SocketAddr>),
}

impl Upstream {
    /// `None` if they aren't known, or if the host's network uses the cluster's domain itself.
    pub fn of_engine(is_podman: bool, network: Network, arguments: &str, domain: &str) -> Option<Self> {
        if searches_in(&read(RESOLV_CONF), domain) {
            return None;
        }
        if is_podman {
            let has_own =
                read(PODMAN_SETTINGS).lines().any(|line| line.trim_start().starts_with("dns_servers"));
            return (!has_own).then_some(Self::Host(network));
        }
        let servers = of_docker(arguments, read);
        Some(if servers.is_empty() { Self::Host(network) } else { Self::Fixed(servers) })
    }

    pub fn servers(&self) -> Vec<SocketAddr> {
        let mut servers = match self {
            Self::Host(Network::Default) => of_default_network(read),
            Self::Host(Network::UserDefined) => of_host(&read(RESOLV_CONF)),
            Self::Fixed(servers) => servers.clone(),
        };
        servers.truncate(SERVERS_MAX);
        servers
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn server(ip: &str) -> Option<SocketAddr> {
    Some(SocketAddr::new(ip.parse::<IpAddr>().ok()?, super::PORT))
}

/// The values of a keyword in `resolv.conf`.
fn values<'a>(file: &'a str, keyword: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = file.lines().map(str::split_whitespace);
    lines.filter_map(move |mut words| (words.next() == Some(keyword)).then_some(words)).flatten()
}

fn searches_in(file: &str, domain: &str) -> bool {
    values(file, "search").chain(values(file, "domain")).any(|searched| super::relay::is_in(searched, domain))
}

fn of_host(file: &str) -> Vec<SocketAddr> {
    let servers: Vec<SocketAddr> = values(file, "nameserver").filter_map(server).collect();
    if servers.is_empty() { vec![(Ipv4Addr::LOCALHOST, super::PORT).into()] } else { servers }
}

/// A local resolver answers from the host's `/etc/hosts`, whose loopback addresses mean something else in a container.
/// It is asked only if there is no other server. The engine would then send the site's names to public servers.
fn of_default_network(read: impl Fn(&str) -> String) -> Vec<SocketAddr> {
    let listed = of_host(&read(RESOLV_CONF));
    let has_only_stub = listed.iter().all(|server| server.ip() == STUB);
    let mut remote = if has_only_stub { of_host(&read(BEHIND_STUB)) } else { listed.clone() };
    remote.retain(|server| !server.ip().is_loopback());
    if remote.is_empty() { listed } else { remote }
}

/// `arguments`: those of dockerd, each followed by NUL.
fn of_docker(arguments: &str, read: impl Fn(&str) -> String) -> Vec<SocketAddr> {
    let words: Vec<&str> = arguments.split(['\0', '=']).collect();
    let values =
        |flag: &'static str| words.windows(2).filter(move |pair| pair[0] == flag).map(|pair| pair[1]);
    let file = read(values("--config-file").next().unwrap_or(DOCKER_SETTINGS));
    let settings: serde_json::Value = serde_json::from_str(&file).unwrap_or_default();
    let in_file = settings["dns"].as_array().into_iter().flatten().filter_map(serde_json::Value::as_str);
    values("--dns").chain(in_file).filter_map(server).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_read_from_the_flags_and_the_file_of_docker_and_from_the_host() {
        let at = |ip| server(ip).unwrap();
        let file =
            |path: &str| if path == "/d.json" { r#"{"dns": ["10.0.0.3"]}"#.into() } else { String::new() };
        assert_eq!(of_docker("dockerd\0--dns\x0010.0.0.1\0--dns=::2\0", file), [at("10.0.0.1"), at("::2")]);
        assert_eq!(of_docker("dockerd\0--config-file=/d.json\0", file), [at("10.0.0.3")]);
        assert_eq!(of_docker("", file), []);
        assert_eq!(of_host("# nameserver 10.0.0.1\nnameserver 127.0.0.53\nsearch a\n"), [at("127.0.0.53")]);
        assert!(searches_in("search a.example ec2.internal.", "ec2.internal"));
        assert!(!searches_in("search ec2.internal", "shop.internal"));
        assert_eq!(of_host(""), [at("127.0.0.1")]);
    }

    #[test]
    fn the_default_network_asks_a_local_resolver_only_if_there_is_no_other() {
        for (host, behind_stub, asked) in [
            ("nameserver 127.0.0.53", "nameserver 10.0.0.1", "10.0.0.1"),
            ("nameserver 127.0.0.53", "", "127.0.0.53"),
            ("nameserver 127.0.0.1\nnameserver ::1\nnameserver 10.0.0.2", "", "10.0.0.2"),
            ("nameserver 127.0.0.53\nnameserver 10.0.0.2", "nameserver 10.0.0.1", "10.0.0.2"),
            ("nameserver 127.0.0.1", "nameserver 10.0.0.1", "127.0.0.1"),
        ] {
            let read = |path: &str| if path == RESOLV_CONF { host.into() } else { behind_stub.into() };
            assert_eq!(of_default_network(read), [server(asked).unwrap()], "{host}");
        }
    }
}
