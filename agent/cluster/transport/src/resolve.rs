//! Turns `HOST:PORT` into socket addresses.
//!
//! A lookup can't be cancelled, and hangs for many seconds if DNS is silent. So it runs in a thread of its own, one for
//! each name. While DNS gives no answer, the last known addresses of a name stay in use.

use crate::{connect_error::ConnectError, connector::BadAddress, second_addresses};
use holdfast_common::limits::CONNECT_TIMEOUT;
use std::{
    collections::BTreeMap,
    ffi::{CStr, CString},
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6, ToSocketAddrs as _},
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

/// The names that are remembered. One more replaces the one that has been unused for longest.
const NAMES_MAX: usize = 4_096;
/// The lookups that may be under way at the same time.
const LOOKUPS_MAX: usize = 128;
/// The C library asks only so many of the servers in `/etc/resolv.conf`.
const SERVERS_MAX: usize = 3;

static SYSTEM: LazyLock<Arc<Resolver>> = LazyLock::new(|| Resolver::new(Box::new(ask_system)));

/// The addresses of `HOST:PORT`, at least one. Takes `CONNECT_TIMEOUT` at most, and no time for an IP address.
///
/// Each call starts a lookup, or waits for the one that is under way.
pub async fn resolve(address: &str) -> Result<Vec<SocketAddr>, ConnectError> {
    resolve_within(address, CONNECT_TIMEOUT).await.map(|resolved| resolved.addresses)
}

/// As [`resolve`], with another time limit. A known name waits only for the first quarter of it.
pub async fn resolve_within(address: &str, limit: Duration) -> Result<Resolved, ConnectError> {
    SYSTEM.resolve(address, limit).await
}

#[derive(Debug, PartialEq, Eq)]
pub struct Resolved {
    pub addresses: Vec<SocketAddr>,
    /// Whether DNS gave no answer in time, so that these are the last known addresses.
    pub is_stale: bool,
}

/// One of the addresses of `NAME:PORT`, written as `NAME:PORT (IP)`. Certificates are still checked against the name.
#[must_use]
pub fn pin(address: &str, ip: IpAddr) -> String {
    format!("{address} ({ip})")
}

/// The opposite of [`pin`]. Any other address is returned as it is.
#[must_use]
pub fn unpin(address: &str) -> (&str, Option<IpAddr>) {
    let pinned = address.strip_suffix(')').and_then(|rest| rest.split_once(" ("));
    pinned.and_then(|(name, ip)| Some((name, Some(ip.parse().ok()?)))).unwrap_or((address, None))
}

/// The parts of `HOST:PORT`.
#[derive(Debug, PartialEq, Eq)]
pub struct Parts<'a> {
    /// Without brackets and zone.
    pub host: &'a str,
    /// The interface of an IPv6 address, by name or number.
    pub zone: Option<&'a str>,
    pub port: u16,
}

impl<'a> Parts<'a> {
    /// `None` if the port is missing, or an IPv6 address has no brackets.
    #[must_use]
    pub fn of(address: &'a str) -> Option<Self> {
        let (host, port) = unpin(address).0.rsplit_once(':')?;
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']')?,
            None if host.contains(':') => return None,
            None => host,
        };
        let (host, zone) = host.split_once('%').map_or((host, None), |(host, zone)| (host, Some(zone)));
        Some(Self { host, zone, port: port.parse().ok()? })
    }
}

/// The servers that this host asks for names, as a list for people.
#[must_use]
pub fn name_servers() -> String {
    servers_in(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
}

fn servers_in(file: &str) -> String {
    let servers = file.lines().filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next());
    let servers: Vec<&str> = servers.take(SERVERS_MAX).collect();
    // The default of the C library.
    if servers.is_empty() { "127.0.0.1".to_owned() } else { servers.join(", ") }
}

fn with_zone(ip: Ipv6Addr, zone: Option<&str>, port: u16) -> Result<SocketAddr, ConnectError> {
    let index = match zone {
        Some(zone) => interface_index(zone).ok_or_else(|| ConnectError::UnknownZone(zone.to_owned()))?,
        None if ip.is_unicast_link_local() => return Err(ConnectError::NoZone),
        None => 0,
    };
    Ok(SocketAddrV6::new(ip, port, 0, index).into())
}

/// The index of the interface that has this name or number.
fn interface_index(zone: &str) -> Option<u32> {
    let name = CString::new(zone).ok()?;
    // SAFETY: `name` ends with a zero byte.
    let named = unsafe { libc::if_nametoindex(name.as_ptr()) };
    if named != 0 {
        return Some(named);
    }
    let (index, mut name) = (zone.parse().ok()?, [0; libc::IF_NAMESIZE]);
    // SAFETY: `name` has room for the longest name of an interface.
    let found = unsafe { libc::if_indextoname(index, name.as_mut_ptr()) };
    (!found.is_null()).then_some(index)
}

/// The result of one lookup.
#[derive(Clone, Debug)]
enum Answer {
    Found(Vec<SocketAddr>),
    /// The name doesn't exist, or has no address.
    Unknown(String),
    /// No server answered, or each answered with an error.
    NoServer,
    /// The lookup failed on this host.
    Failed(String),
}

fn ask_system(name: &str) -> Answer {
    // The standard library keeps only the text of the C library's error code.
    let is = |error: &io::Error, code| {
        // SAFETY: the result is a static string that ends with a zero byte.
        let text = unsafe { CStr::from_ptr(libc::gai_strerror(code)) };
        error.to_string().ends_with(&*text.to_string_lossy())
    };
    match (name, 0).to_socket_addrs().map(Vec::from_iter) {
        Ok(found) if found.is_empty() => Answer::Unknown("it has no address".into()),
        Ok(found) => Answer::Found(found),
        Err(error) if is(&error, libc::EAI_AGAIN) || is(&error, libc::EAI_FAIL) => Answer::NoServer,
        Err(error) if error.raw_os_error().is_some() => Answer::Failed(error.to_string()),
        Err(error) => Answer::Unknown(error.to_string()),
    }
}

#[derive(Clone)]
struct Lookup {
    began: Instant,
    answer: watch::Receiver<Option<Answer>>,
}

struct Name {
    lookup: Option<Lookup>,
    /// The last answer that DNS gave: `Found` or `Unknown`.
    known: Option<Answer>,
    /// Whether the log says that the last known addresses are used.
    has_warned: bool,
    used: Instant,
}

type Ask = Box<dyn Fn(&str) -> Answer + Send + Sync>;

struct Resolver {
    ask: Ask,
    names: Mutex<BTreeMap<String, Name>>,
}

impl Resolver {
    fn new(ask: Ask) -> Arc<Self> {
        Arc::new(Self { ask, names: Mutex::default() })
    }

    fn names(&self) -> MutexGuard<'_, BTreeMap<String, Name>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn resolve(self: &Arc<Self>, address: &str, limit: Duration) -> Result<Resolved, ConnectError> {
        let Parts { host, zone, port } =
            Parts::of(address).ok_or_else(|| ConnectError::Other(BadAddress::of(address).cause))?;
        let literal = match unpin(address).1.map_or_else(|| host.parse(), Ok) {
            Ok(IpAddr::V4(ip)) => SocketAddr::from((ip, port)),
            Ok(IpAddr::V6(ip)) => with_zone(ip, zone, port)?,
            Err(_) => return self.resolve_name(host, port, limit).await,
        };
        Ok(Resolved { addresses: vec![second_addresses::reachable(literal)], is_stale: false })
    }

    async fn resolve_name(
        self: &Arc<Self>,
        name: &str,
        port: u16,
        limit: Duration,
    ) -> Result<Resolved, ConnectError> {
        let (lookup, known) = self.start(name);
        let fresh = match lookup {
            Ok(Lookup { began, mut answer }) => {
                let has_addresses = matches!(known, Some(Answer::Found(_)));
                let until = if has_addresses { began + limit / 4 } else { Instant::now() + limit };
                let answered = tokio::time::timeout_at(until, answer.wait_for(Option::is_some)).await;
                answered.ok().and_then(|answer| answer.ok()?.clone()).unwrap_or(Answer::NoServer)
            }
            Err(why) => Answer::Failed(why),
        };
        let (answer, is_stale) = match (fresh, known) {
            (Answer::NoServer | Answer::Failed(_), Some(known @ Answer::Found(_))) => (known, true),
            (fresh, _) => (fresh, false),
        };
        match answer {
            Answer::Found(mut addresses) => {
                for address in &mut addresses {
                    address.set_port(port);
                }
                Ok(Resolved { addresses, is_stale })
            }
            Answer::Unknown(why) | Answer::Failed(why) => Err(ConnectError::Unresolved(why)),
            Answer::NoServer => Err(ConnectError::NoDns { name: name.to_owned(), servers: name_servers() }),
        }
    }

    /// The lookup of the name that is under way, or a new one, and the last answer of DNS.
    fn start(self: &Arc<Self>, name: &str) -> (Result<Lookup, String>, Option<Answer>) {
        let (mut names, now) = (self.names(), Instant::now());
        if names.len() >= NAMES_MAX && !names.contains_key(name) {
            let idle = names.iter().filter(|(_, entry)| entry.lookup.is_none());
            if let Some(oldest) = idle.min_by_key(|(_, entry)| entry.used).map(|(name, _)| name.clone()) {
                names.remove(&oldest);
            }
        }
        let under_way = names.values().filter(|entry| entry.lookup.is_some()).count();
        let new = Name { lookup: None, known: None, has_warned: false, used: now };
        let entry = names.entry(name.to_owned()).or_insert(new);
        entry.used = now;
        let lookup = match &entry.lookup {
            Some(lookup) => Ok(lookup.clone()),
            None if under_way >= LOOKUPS_MAX => Err(format!("{LOOKUPS_MAX} other lookups wait for DNS")),
            None => self.spawn(name.to_owned()).map(|answer| Lookup { began: now, answer }),
        };
        entry.lookup = lookup.as_ref().ok().cloned();
        (lookup, entry.known.clone())
    }

    /// Starts the thread of a lookup. It isn't one of the runtime, which would wait for it at its end.
    fn spawn(self: &Arc<Self>, name: String) -> Result<watch::Receiver<Option<Answer>>, String> {
        let ((sender, receiver), resolver) = (watch::channel(None), self.clone());
        let thread = std::thread::Builder::new().name("holdfast-dns".to_owned());
        let started = thread.spawn(move || {
            let answer = (resolver.ask)(&name);
            resolver.finish(&name, &answer);
            sender.send_replace(Some(answer));
        });
        started.map(|_| receiver).map_err(|error| format!("no thread can be started: {error}"))
    }

    fn finish(&self, name: &str, answer: &Answer) {
        let mut names = self.names();
        let Some(entry) = names.get_mut(name) else { return };
        entry.lookup = None;
        let had_warned = entry.has_warned;
        match answer {
            Answer::Found(_) | Answer::Unknown(_) => {
                (entry.known, entry.has_warned) = (Some(answer.clone()), false);
            }
            Answer::NoServer => entry.has_warned = matches!(entry.known, Some(Answer::Found(_))),
            Answer::Failed(_) => {}
        }
        let has_warned = entry.has_warned;
        drop(names);
        if has_warned && !had_warned {
            let servers = name_servers();
            tracing::warn!("DNS ({servers}) gives no answer for {name}; its last known addresses are used");
        } else if had_warned && !has_warned {
            tracing::info!("DNS answers for {name} again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    const LIMIT: Duration = Duration::from_millis(80);
    const LONG: Duration = Duration::from_secs(40);

    /// A resolver whose lookups each wait for one answer from the sender.
    fn scripted() -> (Arc<Resolver>, mpsc::Sender<Answer>) {
        let (answers, asked) = mpsc::channel();
        let asked = Mutex::new(asked);
        (Resolver::new(Box::new(move |_| asked.lock().unwrap().recv().unwrap_or(Answer::NoServer))), answers)
    }

    fn found(ip: &str) -> Answer {
        Answer::Found(vec![SocketAddr::new(ip.parse().unwrap(), 0)])
    }

    fn resolved(address: &str, is_stale: bool) -> Resolved {
        Resolved { addresses: vec![address.parse().unwrap()], is_stale }
    }

    #[tokio::test]
    async fn silent_dns_is_named_and_takes_one_thread_for_a_name() {
        let (resolver, _answers) = scripted();
        for result in futures::future::join_all((0..50).map(|_| resolver.resolve("db:1", LIMIT))).await {
            assert_eq!(result, Err(ConnectError::NoDns { name: "db".into(), servers: name_servers() }));
        }
        assert_eq!(Arc::strong_count(&resolver), 2, "one thread has the resolver");
    }

    #[tokio::test]
    async fn last_known_addresses_are_used_until_dns_says_otherwise() {
        let (resolver, answers) = scripted();
        for (answer, expected) in [
            (found("10.0.0.1"), Ok(resolved("10.0.0.1:7", false))),
            (Answer::NoServer, Ok(resolved("10.0.0.1:7", true))),
            (Answer::Unknown("gone".into()), Err(ConnectError::Unresolved("gone".into()))),
            (Answer::NoServer, Err(ConnectError::NoDns { name: "db".into(), servers: name_servers() })),
            (found("10.0.0.2"), Ok(resolved("10.0.0.2:7", false))),
        ] {
            answers.send(answer).unwrap();
            assert_eq!(resolver.resolve("db:7", LONG).await, expected);
        }
        assert_eq!(resolver.resolve("db:8", LIMIT).await, Ok(resolved("10.0.0.2:8", true)), "it hangs");
    }

    #[tokio::test]
    async fn ip_addresses_need_no_lookup_and_link_local_ones_need_a_zone() {
        let (resolver, _answers) = scripted();
        for (address, expected) in [
            ("10.0.0.1:7", Ok(resolved("10.0.0.1:7", false))),
            ("[fd00::1]:7", Ok(resolved("[fd00::1]:7", false))),
            ("[fe80::1%lo]:7", Ok(resolved("[fe80::1%1]:7", false))),
            ("[fe80::1%1]:7", Ok(resolved("[fe80::1%1]:7", false))),
            ("[fe80::1]:7", Err(ConnectError::NoZone)),
            ("[fe80::1%nowhere]:7", Err(ConnectError::UnknownZone("nowhere".into()))),
            ("[fe80::1%999999]:7", Err(ConnectError::UnknownZone("999999".into()))),
        ] {
            assert_eq!(resolver.resolve(address, LIMIT).await, expected, "{address}");
        }
    }

    #[test]
    fn servers_are_read_as_the_c_library_does() {
        let file =
            "# nameserver 10.0.0.9\nsearch example\nnameserver 10.0.0.1 # first\nnameserver\tfd00::1\n";
        assert_eq!(servers_in(file), "10.0.0.1, fd00::1");
        assert_eq!(servers_in(""), "127.0.0.1");
    }
}
