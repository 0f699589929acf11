//! The name servers that a container would have without Holdfast.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

const RESOLV_CONF: &str = "/etc/resolv.conf";
const DOCKER_SETTINGS: &str = "/etc/docker/daemon.json";
const PODMAN_SETTINGS: &str = "/etc/containers/containers.conf";
/// The C library asks only so many.
const SERVERS_MAX: usize = 3;

pub enum Upstream {
    /// Those of the host, as they are at each question.
    Host,
    /// Those in the engine's settings.
    Fixed(Vec<SocketAddr>),
}

impl Upstream {
    /// `None` if they aren't known, or if the host's network uses the cluster's domain itself.
    pub fn of_engine(is_podman: bool, arguments: &str, domain: &str) -> Option<Self> {
        if searches_in(&read(RESOLV_CONF), domain) {
            return None;
        }
        if is_podman {
            let has_own =
                read(PODMAN_SETTINGS).lines().any(|line| line.trim_start().starts_with("dns_servers"));
            return (!has_own).then_some(Self::Host);
        }
        let servers = of_docker(arguments, read);
        Some(if servers.is_empty() { Self::Host } else { Self::Fixed(servers) })
    }

    pub fn servers(&self) -> Vec<SocketAddr> {
        let mut servers = match self {
            Self::Host => of_host(&read(RESOLV_CONF)),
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
}
