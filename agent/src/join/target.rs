//! The cluster that this host is to join: whether the host is one of its nodes already, and otherwise a new node that it
//! accepts. Writes only to the directory of the new node.

use super::{directory::Staging, failed, refused, settings::Settings};
use cluster_core::{
    ids::{Incarnation, SessionId},
    text::{
        Text,
        catalogue::{rejections, requests},
    },
};
use holdfast_access::first_certificate;
use holdfast_certificates::{credentials::tls_files, token::Token};
use holdfast_cli::{CliError, Reason};
use holdfast_common::limits::CONNECT_TIMEOUT;
use holdfast_config::{AgentConfig, join_settings::JoinSettings};
use holdfast_node::{
    contacts,
    data_dir::DataDir,
    host_file::HostRecord,
    node_file::{NodeFile, StoredIdentity},
};
use holdfast_peer::{
    calls::{AgentDescription, DiscoveryMessage},
    describe::{Undescribed, describe},
    dial::try_agent,
    seeds::expand,
};
use holdfast_transport::{client::Peers, connect_error::ConnectError, resolve::unpin, tls::Tls};
use std::{
    net::SocketAddr,
    sync::{Mutex, PoisonError},
    time::Duration,
};

/// An agent that was started a moment ago needs some seconds until it makes certificates.
const ENROLLED_WITHIN: Duration = Duration::from_secs(15);

/// As which node the cluster accepts this host.
pub struct Admission {
    pub name: String,
    pub cluster: String,
    /// A new node is prepared.
    pub is_new: bool,
    /// A new certificate is prepared for the node that this host is.
    pub has_certificate: bool,
    /// The cluster was recovered without that node.
    pub is_left_behind: bool,
}

pub struct Target<'a> {
    settings: &'a Settings,
    wanted: &'a JoinSettings,
    staging: &'a Staging,
    config: AgentConfig,
    /// The node that this host is, if it belongs to a cluster and is no copy.
    stored: Option<StoredIdentity>,
}

impl<'a> Target<'a> {
    pub fn new(
        settings: &'a Settings,
        wanted: &'a JoinSettings,
        staging: &'a Staging,
    ) -> Result<Self, CliError> {
        settings.check_writable()?;
        let (config, dir) = (settings.load(wanted, None)?, staging.data_dir());
        let is_copy = HostRecord::load(dir).is_some_and(|record| record.original.is_some());
        // A damaged identity is put aside, too.
        let stored = NodeFile::new(dir).load().ok().flatten();
        let stored =
            stored.filter(|stored| !is_copy && (stored.cluster_id.is_some() || tls_files(dir).cert.exists()));
        Ok(Self { settings, wanted, staging, config, stored })
    }

    /// The name of the node that this host is, if the settings would give a new one another name.
    pub fn former_name(&self) -> Option<String> {
        let name = self.stored.as_ref().map(|stored| stored.name.clone());
        name.filter(|name| !self.config.names_node && *name != self.config.name)
    }

    /// `None`: this host is no node of the cluster.
    pub async fn recognise(&self) -> Result<Option<Admission>, CliError> {
        let (config, token) = (&self.config, self.settings.token.as_ref());
        let may_be_member = |stored: &&StoredIdentity| {
            (!config.names_node || config.name == stored.name)
                && token.is_none_or(|token| token.cluster == stored.cluster)
        };
        let Some(stored) = self.stored.as_ref().filter(may_be_member) else { return Ok(None) };
        let own = match &config.tls {
            Some(files) => Some(Tls::load(files).map_err(failed)?),
            None => Tls::load_managed(&tls_files(&config.data_dir)).ok(),
        };
        let (mut peers, mut has_certificate) = (Peers::new(own), false);
        if token.is_some() && peers.tls().is_none() && contacts::load(&config.data_dir).is_empty() {
            return Ok(None);
        }
        let mut answer = self.ask(&peers, stored, false).await?;
        // Its certificate may have ended, or the authority was replaced while the host was off.
        if let (Err(_), Some(token)) = (&answer, token)
            && !contacts::load(&config.data_dir).is_empty()
        {
            let staged = self.settings.load(self.wanted, Some(&self.staging.empty_node()?))?;
            let staged = AgentConfig { name: stored.name.clone(), ..staged };
            holdfast_common::files::create_dir(&staged.data_dir).map_err(failed)?;
            (peers, has_certificate) = (Peers::new(Some(enrol(&staged, stored, token).await?)), true);
            answer = self.ask(&peers, stored, false).await?;
        }
        let Ok((_, theirs)) = answer else { return Ok(None) };
        if theirs.cluster_name != stored.cluster {
            return Ok(None);
        }
        let mut is_left_behind = false;
        if stored.cluster_id.is_some() && theirs.cluster != stored.cluster_id {
            let answer = self.ask(&peers, stored, true).await?;
            let Some(notice) = answer.ok().and_then(|(_, theirs)| theirs.replaced) else { return Ok(None) };
            is_left_behind = notice.left_behind;
        }
        let (name, cluster) = (stored.name.clone(), stored.cluster.clone());
        Ok(Some(Admission { name, cluster, is_new: false, has_certificate, is_left_behind }))
    }

    /// Prepares a new node, and makes sure that it and the cluster can reach each other.
    pub async fn admit(&self) -> Result<Admission, CliError> {
        let mut config = self.settings.load(self.wanted, Some(&self.staging.empty_node()?))?;
        config.name = self.former_name().unwrap_or(config.name);
        config.names_node = true;
        let dir = DataDir::open(&mut config).map_err(failed)?;
        let tls = match (&self.settings.token, &config.tls) {
            (Some(token), _) => {
                check_own_address(&config)?;
                Some(enrol(&config, &dir.identity, token).await?)
            }
            (None, Some(files)) => Some(Tls::load(files).map_err(failed)?),
            (None, None) => None,
        };
        let peers = Peers::new(tls);
        let (seed, theirs) =
            self.ask(&peers, &dir.identity, false).await?.map_err(|why| refused(Reason::NotDone, why))?;
        check_own_address(&config)?;
        check_announced(&peers, &seed, &theirs).await?;
        if self.settings.token.is_none()
            && theirs.members.iter().chain([&theirs.sender]).any(|other| other.name == config.name)
        {
            return Err(name_taken(&format!("another host of the cluster is named {}", config.name)));
        }
        let (name, cluster) = (config.name, theirs.cluster_name);
        Ok(Admission { name, cluster, is_new: true, has_certificate: false, is_left_behind: false })
    }

    /// The first seed that answers, with its answer, or why none does. `as_member`: the question names the node's
    /// cluster, and the answer says whether that was recovered.
    async fn ask(
        &self,
        peers: &Peers,
        node: &StoredIdentity,
        as_member: bool,
    ) -> Result<Result<(String, DiscoveryMessage), String>, CliError> {
        let mut mine = question(&self.config, node);
        if as_member {
            (mine.cluster_name, mine.cluster) = (node.cluster.clone(), node.cluster_id);
        }
        let (seeds, mut causes) = (other_hosts(&self.config).await?, Vec::new());
        for seed in seeds {
            let host = unpin(&seed).0;
            causes.push(match describe(peers, &seed, &mine).await {
                Ok(answer) => return Ok(Ok((seed, answer))),
                Err(Undescribed::Unreached(ConnectError::TlsExpected | ConnectError::Closed)) => format!(
                    "the cluster at {host} lets hosts in by a token: run `holdfast token create --role node` there, and add \
                     --token TOKEN here"
                ),
                Err(cause) => format!("{host}: {cause}"),
            });
        }
        Ok(Err(format!("{}; nothing was changed", causes.join("; "))))
    }
}

async fn other_hosts(config: &AgentConfig) -> Result<Vec<String>, CliError> {
    let listens = holdfast_common::listening::everywhere(config.listen.grpc.port());
    let is_one_of_several =
        config.listen.grpc.ip().is_loopback() && config.join.seeds.iter().all(|seed| is_loopback(seed));
    let others =
        expand(&config.join.seeds, if is_one_of_several { config.listen.grpc } else { listens }).await.to_ask;
    if others.is_empty() {
        let seeds = config.join.seeds.join(", ");
        return Err(refused(
            Reason::WrongHost,
            format!(
                "{seeds} is this host itself; run this on the host that is to join, and name one of the cluster"
            ),
        ));
    }
    Ok(others)
}

fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

/// A question that has no effect, as it names no cluster.
fn question(config: &AgentConfig, node: &StoredIdentity) -> DiscoveryMessage {
    let sender = AgentDescription {
        node: node.node,
        name: node.name.clone(),
        address: config.listen.advertise.clone(),
        zone: config.zone.clone(),
        role: config.role,
        incarnation: Incarnation(node.incarnation),
        session: SessionId(rand::random()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    DiscoveryMessage::of(sender)
}

/// Gets a certificate, and saves it in the data directory of `config`.
async fn enrol(config: &AgentConfig, node: &StoredIdentity, token: &Token) -> Result<Tls, CliError> {
    other_hosts(config).await?;
    let causes = Mutex::new(requests::NO_ANSWER.text());
    let waits = |now: &Text| now.clone_into(&mut causes.lock().unwrap_or_else(PoisonError::into_inner));
    let enrolled = first_certificate::join(config, node, token, false, &waits);
    let credentials = match tokio::time::timeout(ENROLLED_WITHIN, enrolled).await {
        Ok(Ok(credentials)) => credentials,
        Ok(Err(error)) if matches!(&error, first_certificate::CertificateError::Refused(why) if why.has(rejections::HOST_NAME_TAKEN)) =>
        {
            return Err(name_taken(&error.to_string()));
        }
        Ok(Err(error @ first_certificate::CertificateError::Refused(_))) => {
            return Err(refused(Reason::BadInput, error));
        }
        Ok(Err(error)) => return Err(failed(error)),
        Err(_) => {
            let causes = causes.lock().unwrap_or_else(PoisonError::into_inner);
            if causes.has(requests::NO_LEADER) || causes.has(requests::NO_LEADER_BECAUSE) {
                return Err(refused(
                    Reason::WrongState,
                    format!(
                        "cluster {} has no leader, so it lets no host in, and nothing was changed. `holdfast status` on one of \
                         its hosts says why, and what to do",
                        token.cluster
                    ),
                ));
            }
            return Err(refused(
                Reason::NotDone,
                format!(
                    "no agent of cluster {} lets this host in, so nothing was changed: {causes}",
                    token.cluster
                ),
            ));
        }
    };
    credentials.save(&config.data_dir).map_err(failed)?;
    Tls::load_managed(&tls_files(&config.data_dir)).map_err(failed)
}

fn name_taken(why: &str) -> CliError {
    refused(
        Reason::Exists,
        format!("{why}. For another name, add --name NAME here. A node is removed on a host of the cluster"),
    )
}

/// Fails if other hosts couldn't reach the agent, or it couldn't listen.
fn check_own_address(config: &AgentConfig) -> Result<(), CliError> {
    let (listen, file) = (&config.listen, config.file.clone().unwrap_or_default());
    if let Err(cause) = std::net::UdpSocket::bind((listen.grpc.ip(), 0)) {
        return Err(refused(
            Reason::CannotStart,
            crate::error::AgentError::Listen { key: "listen.grpc", address: listen.grpc.to_string(), cause },
        ));
    }
    let listens_widely = !listen.grpc.ip().is_loopback();
    if listens_widely && !is_loopback(&listen.advertise)
        || config.join.seeds.iter().all(|seed| is_loopback(seed))
    {
        return Ok(());
    }
    if listens_widely {
        return Err(refused(
            Reason::NotSetUp,
            format!(
                "this agent would announce {}, where other hosts can't reach it; set listen.advertise to this host's address in {}",
                listen.advertise,
                file.display()
            ),
        ));
    }
    let fix = match (&config.join.token, &config.tls) {
        (Some(_), _) => "take listen.grpc out of",
        (None, None) if !config.insecure => {
            "for a cluster without certificates, write insecure = true, and listen.grpc with this host's address, in"
        }
        (None, _) => "set listen.grpc to this host's address in",
    };
    Err(refused(
        Reason::NotSetUp,
        format!(
            "this agent would listen on {}, where other hosts can't reach it; {fix} {}",
            listen.grpc,
            file.display()
        ),
    ))
}

/// Fails if the seed announces an address that this host can't reach.
async fn check_announced(peers: &Peers, seed: &str, theirs: &DiscoveryMessage) -> Result<(), CliError> {
    let AgentDescription { node, name, address, .. } = &theirs.sender;
    for (announced, second) in &theirs.second_addresses {
        holdfast_transport::second_addresses::learn(announced, second);
    }
    let Some(cluster) = theirs.cluster.filter(|_| address != seed) else { return Ok(()) };
    let Ok(Some(failure)) = try_agent(address, peers, cluster, *node, CONNECT_TIMEOUT).await else {
        return Ok(());
    };
    Err(refused(
        Reason::NotSetUp,
        format!(
            "{name} answers at {seed}, but announces {address}, which this host can't reach ({}). Set listen.advertise in the \
             agent.toml of {name} to an address that all hosts reach, restart its agent, and run this again",
            failure.cause
        ),
    ))
}
