//! The address with which an agent starts: from its data directory, its seeds and the host's addresses.

use super::own_address::{AddressChoice, Network};
use holdfast_certificates::credentials::Credentials;
use holdfast_common::{StorageError, addresses::host_of, files};
use std::{
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    path::Path,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// Exists while the announced address is on trial. Its only line is the address before.
const EARLIER_FILE: &str = "earlier-address";
/// The start doesn't wait longer for DNS. The running agent chooses again once the names are resolved.
const RESOLVED_WITHIN: Duration = Duration::from_secs(1);
const NAMES_MAX: usize = 8;

/// `None` if a new agent's host has no address.
pub fn choose(
    listens: SocketAddr,
    seeds: &[String],
    data_dir: &Path,
    names: &[String],
) -> Option<AddressChoice> {
    let floating: Vec<IpAddr> =
        names.iter().filter_map(|name| name.trim_matches(['[', ']']).parse().ok()).collect();
    let mut network = Network::read(listens, &[]);
    let (last, earlier) = (certified(data_dir, &floating, &network), load_earlier(data_dir));
    if earlier.is_some() || last.is_none_or(|last| !network.candidates().contains(&last)) {
        network = Network::read(listens, &resolve(seeds));
    }
    AddressChoice::new(&network, last, earlier, floating)
}

/// The address of a cluster that is all on this host, by its seeds. The host's own name doesn't count, which
/// `/etc/hosts` often has at `127.0.1.1`. An agent that has announced another address keeps choosing.
pub fn loopback(seeds: &[String], data_dir: &Path) -> Option<IpAddr> {
    let loopback = |seed: &String| match host_of(seed)? {
        "localhost" => Some([127, 0, 0, 1].into()),
        host => host.parse().ok().filter(IpAddr::is_loopback),
    };
    let first = *seeds.iter().map(loopback).collect::<Option<Vec<_>>>()?.first()?;
    let credentials = Credentials::load(data_dir).ok().flatten();
    credentials.iter().flat_map(Credentials::addresses).all(|address| address.is_loopback()).then_some(first)
}

/// The address that the agent announced last. Its certificate has that one, and those of `listen.names`.
fn certified(data_dir: &Path, floating: &[IpAddr], network: &Network) -> Option<IpAddr> {
    // The start of the agent reports a certificate that can't be read.
    let mut addresses = Credentials::load(data_dir).ok()??.addresses();
    addresses.retain(|address| !address.is_loopback());
    if addresses.iter().any(|address| !floating.contains(address)) {
        addresses.retain(|address| !floating.contains(address));
        return addresses.iter().copied().min_by_key(|address| !network.has(*address));
    }
    // `listen.names` lists it, too.
    addresses.retain(|address| network.has(*address));
    addresses.first().copied().filter(|_| addresses.len() == 1)
}

fn resolve(seeds: &[String]) -> Vec<SocketAddr> {
    let mut found: Vec<SocketAddr> = seeds.iter().filter_map(|seed| seed.parse().ok()).collect();
    let (sender, answers) = mpsc::channel();
    for name in seeds.iter().filter(|seed| seed.parse::<SocketAddr>().is_err()).take(NAMES_MAX) {
        let (name, sender) = (name.clone(), sender.clone());
        // A lookup can't be cancelled. Without a thread, the name is left out.
        let _detached = thread::Builder::new().spawn(move || _ = sender.send(name.to_socket_addrs()));
    }
    drop(sender);
    let until = Instant::now() + RESOLVED_WITHIN;
    while let Ok(answer) = answers.recv_timeout(until.saturating_duration_since(Instant::now())) {
        found.extend(answer.into_iter().flatten());
    }
    found
}

/// A damaged file counts as none.
fn load_earlier(data_dir: &Path) -> Option<IpAddr> {
    std::fs::read_to_string(data_dir.join(EARLIER_FILE)).ok()?.trim().parse().ok()
}

/// Stores `AddressChoice::earlier` for the next start. Returns once it is on the disk.
pub fn save_earlier(data_dir: &Path, earlier: Option<IpAddr>) -> Result<(), StorageError> {
    let path = data_dir.join(EARLIER_FILE);
    match earlier {
        Some(earlier) => files::replace(&path, &[format!("{earlier}\n").as_bytes()]),
        None if path.exists() => files::remove(&path),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_address_is_one_line() {
        let directory = tempfile::tempdir().unwrap();
        let (dir, earlier) = (directory.path(), Some([10, 0, 0, 5].into()));
        save_earlier(dir, earlier).unwrap();
        assert_eq!(std::fs::read_to_string(dir.join("earlier-address")).unwrap(), "10.0.0.5\n");
        assert_eq!(load_earlier(dir), earlier);
        save_earlier(dir, None).unwrap();
        assert_eq!(load_earlier(dir), None);
    }

    #[test]
    fn only_seeds_that_are_all_on_loopback_keep_an_agent_there() {
        let of = |seeds: &[&str]| {
            let seeds: Vec<String> = seeds.iter().map(|seed| (*seed).to_owned()).collect();
            loopback(&seeds, Path::new("/nonexistent"))
        };
        assert_eq!(of(&["localhost:7400", "[::1]:7500"]), Some([127, 0, 0, 1].into()));
        assert_eq!([of(&[]), of(&["127.0.0.1:7400", "10.0.0.1:7400"]), of(&["web-1:7400"])], [None; 3]);
    }
}
