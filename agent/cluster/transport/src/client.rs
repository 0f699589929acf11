//! gRPC channels to other agents: one persistent connection each, opened at first use, with TLS if configured.

use super::{
    connector::{BadAddress, Connector},
    path_watch::PathWatch,
    reachability::Reachability,
    resolve::Parts,
};
use crate::tls::Tls;
use holdfast_common::limits::{
    CONNECTION_WINDOW_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, PEER_CHANNELS, STREAM_WINDOW_BYTES,
};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard},
};
use tokio::runtime::Handle;
use tonic::transport::{Endpoint, Uri};

pub use tonic::transport::Channel;

/// The agent's channels to other agents, by address. A channel reconnects by itself, and then resolves the name again.
pub struct Peers {
    tls: Option<Tls>,
    cache: Mutex<ChannelCache>,
    reachability: Arc<Reachability>,
    paths: Arc<PathWatch>,
    /// Serves the connections. `None`: the runtime that opens them.
    runtime: Option<Handle>,
    /// The header `user-agent` of all requests.
    user_agent: Option<String>,
}

#[derive(Default)]
struct ChannelCache {
    channels: BTreeMap<String, CachedChannel>,
    /// Counts uses, to find the channel that has been unused for longest.
    uses: u64,
}

struct CachedChannel {
    channel: Channel,
    id: ChannelId,
    used: u64,
}

/// Identifies a channel. Ids aren't reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelId(pub u64);

impl Peers {
    #[must_use]
    pub fn new(tls: Option<Tls>) -> Self {
        let reachability = Arc::<Reachability>::default();
        let paths = PathWatch::new(reachability.clone());
        Self { tls, cache: Mutex::default(), reachability, paths, runtime: None, user_agent: None }
    }

    /// Sends this text as `user-agent` in each request.
    #[must_use]
    pub fn introduced_as(self, user_agent: String) -> Self {
        Self { user_agent: Some(user_agent), ..self }
    }

    /// Connections of their own to the same agents, which this runtime serves.
    #[must_use]
    pub fn on(&self, runtime: Handle) -> Self {
        let (reachability, paths) = (self.reachability.clone(), self.paths.clone());
        let (tls, user_agent) = (self.tls.clone(), self.user_agent.clone());
        Self { tls, cache: Mutex::default(), reachability, paths, runtime: Some(runtime), user_agent }
    }

    #[must_use]
    pub const fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Why connections to other agents fail.
    #[must_use]
    pub const fn reachability(&self) -> &Arc<Reachability> {
        &self.reachability
    }

    fn cache(&self) -> MutexGuard<'_, ChannelCache> {
        self.cache.lock().expect("no thread panics while it holds this lock")
    }

    /// The channel to `HOST:PORT`. It connects in the background at first use.
    pub fn channel(&self, address: &str) -> Result<Channel, BadAddress> {
        self.channel_with_id(address).map(|(channel, _)| channel)
    }

    /// As [`Peers::channel`], with the channel's id. The owner of a long-lived stream uses it to detect that the
    /// channel was replaced.
    pub fn channel_with_id(&self, address: &str) -> Result<(Channel, ChannelId), BadAddress> {
        let mut cache = self.cache();
        cache.uses += 1;
        let used = cache.uses;
        if let Some(cached) = cache.channels.get_mut(address) {
            cached.used = used;
            return Ok((cached.channel.clone(), cached.id));
        }
        if cache.channels.len() >= PEER_CHANNELS {
            // A removed channel stays open for as long as it is used.
            let oldest = cache.channels.iter().min_by_key(|(_, cached)| cached.used).map(|(a, _)| a.clone());
            oldest.map(|oldest| cache.channels.remove(&oldest));
        }
        let connector = Connector::new(address, self.tls.as_ref(), self.reachability.clone())?;
        let connector = connector.watched_by(self.paths.clone());
        let _served_there = self.runtime.as_ref().map(Handle::enter);
        let connect = tower::service_fn(move |_: Uri| connector.clone().connect());
        let mut endpoint = endpoint(address, self.tls.as_ref())?;
        if let Some(user_agent) = &self.user_agent {
            let bad = |error: tonic::transport::Error| BadAddress {
                address: address.to_owned(),
                cause: error.to_string(),
            };
            endpoint = endpoint.user_agent(user_agent).map_err(bad)?;
        }
        let channel = endpoint.connect_with_connector_lazy(connect);
        let id = ChannelId(used);
        cache.channels.insert(address.to_owned(), CachedChannel { channel: channel.clone(), id, used });
        Ok((channel, id))
    }

    /// Finds out in the background whether large packets reach the agent at this address, unless that was done before.
    pub fn measure_path_once(&self, address: &str) {
        let is_local = address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
        if !is_local && let Ok(connector) = Connector::new(address, self.tls(), self.reachability.clone()) {
            self.paths.measure_once(&connector);
        }
    }

    /// The id of the current channel to this address, if there is one.
    #[must_use]
    pub fn current_id(&self, address: &str) -> Option<ChannelId> {
        self.cache().channels.get(address).map(|cached| cached.id)
    }

    /// As [`Peers::forget`], but only if the channel hasn't been replaced already.
    pub fn forget_if_current(&self, address: &str, id: ChannelId) {
        let mut cache = self.cache();
        if cache.channels.get(address).is_some_and(|cached| cached.id == id) {
            cache.channels.remove(address);
        }
    }

    /// Drops the channel, so that the next use opens a new connection. For a connection that is stuck, or an address
    /// that has moved.
    pub fn forget(&self, address: &str) {
        self.cache().channels.remove(address);
    }
}

/// Settings of all connections to agents. [`Connector`] adds TLS.
pub fn endpoint(address: &str, tls: Option<&Tls>) -> Result<Endpoint, BadAddress> {
    let bad = |cause: String| BadAddress { address: address.to_owned(), cause };
    // A zone means something only on this host.
    let Parts { host, port, .. } = Parts::of(address).ok_or_else(|| BadAddress::of(address))?;
    let authority = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let endpoint = Endpoint::from_shared(format!("http://{authority}"))
        .map_err(|e| bad(e.to_string()))?
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    match tls {
        None => Ok(endpoint),
        Some(_) => {
            Ok(endpoint.origin(format!("https://{authority}").parse().map_err(|e| bad(format!("{e}")))?))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn least_recently_used_channel_is_evicted() {
        let peers = Peers::new(None);
        let address = |n: usize| format!("127.0.0.1:{}", 10_000 + n);
        for n in 0..PEER_CHANNELS {
            peers.channel(&address(n)).unwrap();
        }
        peers.channel(&address(0)).unwrap();
        peers.channel(&address(PEER_CHANNELS)).unwrap();
        let cache = peers.cache();
        assert_eq!(cache.channels.len(), PEER_CHANNELS);
        assert!(cache.channels.contains_key(&address(0)) && !cache.channels.contains_key(&address(1)));
    }

    #[tokio::test]
    async fn stale_id_removes_no_newer_channel() {
        let (peers, address) = (Peers::new(None), "127.0.0.1:10000");
        let (_, first) = peers.channel_with_id(address).unwrap();
        peers.forget(address);
        let (_, second) = peers.channel_with_id(address).unwrap();
        peers.forget_if_current(address, first);
        assert_eq!(peers.current_id(address), Some(second));
        peers.forget_if_current(address, second);
        assert_eq!(peers.current_id(address), None);
    }
}
