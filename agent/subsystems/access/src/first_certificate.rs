//! The certificate with which this agent starts: from the files of `[tls]`, from Holdfast's own authority, or none.

use crate::signer::{NODE_CERTIFICATE_LASTS, Signer};
use cluster_core::{
    text::{Text, ToText, catalogue::general},
    time::span,
};
use holdfast_certificates::{
    authority::{self, Authority, AuthorityError, Order},
    credentials::{Credentials, DIR, is_enrolled, tls_files},
    holder::{Holder, Subject},
    token::Token,
};
use holdfast_common::{
    StorageError, TlsFiles,
    addresses::host_of,
    clock,
    limits::CONNECT_TIMEOUT,
    start_note::{self, Note},
};
use holdfast_config::AgentConfig;
use holdfast_node::{contacts, node_file::StoredIdentity};
use holdfast_peer::{
    calls::PeerError,
    enrolment::{EnrolRequest, Signed, enrol},
    seeds::expand,
};
use holdfast_transport::{
    client::Peers,
    connect_error::ConnectError,
    tls::{Tls, TlsError},
};
use std::{
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

const ADVICE: &str = "it needs a new token (`holdfast token create --role node` on another host, then \
                      `holdfast join HOST --token TOKEN` on this one)";
const TIMEOUT: Duration = Duration::from_secs(10);
const TRY_AGAIN: Duration = Duration::from_millis(500);
/// How long a member with a certificate waits for an answer to a new token.
const MEMBER_WAITS: Duration = Duration::from_secs(10);
const WARN_EVERY: Duration = Duration::from_secs(10);

/// Why this node has no certificate. Each message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    /// It is missing or has ended, and no other agent gives a new one.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster has refused the token, or the name of this node.
    #[error("this host can't join: {0}")]
    Refused(Text),
    /// The other founders would refuse this node.
    #[error(
        "tls.cert doesn't name node {0}, so a new cluster couldn't tell this host from other holders of a certificate: \
         use a certificate whose common name or subjectAltName is {0}. If each certificate of tls.ca may do everything, \
         set tls.trust_all = true"
    )]
    Unnamed(String),
}

/// Loads or gets the certificate. Waits until an agent of the cluster answers, if a new node has a token.
pub async fn load(
    config: &AgentConfig,
    identity: &StoredIdentity,
    signer: &Signer,
) -> Result<Option<Tls>, CertificateError> {
    if let Some(files) = &config.tls {
        if config.join.token.is_some() {
            tracing::warn!("the token isn't used, as [tls] names a certificate");
        }
        return load_external(config, files, Some(identity)).map(Some);
    }
    let data_dir = &config.data_dir;
    let known = Credentials::load(data_dir)?;
    let token = new_token(config, known.as_ref());
    let can_go_on =
        identity.cluster_id.is_some() && (known.as_ref().is_some_and(is_valid) || signer.present().is_some());
    let note_wait = |causes: &Text| {
        start_note::set(Note::Waits(format!(
            "it waits for an agent of cluster {}: {causes}. It goes on once that answers; to name another host of the \
             cluster, run `holdfast join HOST --token TOKEN`",
            identity.cluster
        )));
    };
    let credentials = match (known, token, signer.present()) {
        (Some(known), None, _) if is_valid(&known) => known,
        (known, Some(token), authority) => match join(config, identity, token, can_go_on, &note_wait).await {
            Ok(credentials) => credentials,
            Err(error) if identity.cluster_id.is_none() => return Err(error),
            // A token that was copied here by mistake must not stop a member.
            Err(error) => match (known.filter(is_valid), authority) {
                (None, None) => return Err(error),
                (Some(known), _) => {
                    tracing::warn!("{error}; the agent goes on with the certificate that it has");
                    known
                }
                (None, Some(authority)) => make(config, identity, &authority)?,
            },
        },
        // The whole cluster may have been off for so long that no other node has a valid one.
        (_, None, Some(authority)) => make(config, identity, &authority)?,
        (Some(known), None, None) => {
            return Err(CertificateError::Unavailable(unusable(&known, &identity.name)));
        }
        (None, None, None) if is_enrolled(data_dir, config.insecure) => return Err(missing(config)),
        (None, None, None) => {
            if !config.insecure && config.join.seeds.iter().any(|seed| !is_loopback(seed)) {
                tracing::warn!(
                    "this agent has no certificate: to join a cluster that has an authority, run `holdfast join HOST --token TOKEN`"
                );
            }
            return Ok(None);
        }
    };
    start_note::set(Note::Runs);
    credentials.save(data_dir)?;
    Ok(Some(Tls::load_managed(&tls_files(data_dir))?))
}

/// Fails where `load` would, but writes nothing and asks no other agent whether it accepts a token. `has_authority`: this
/// node has the authority's key.
pub fn check(
    config: &AgentConfig,
    identity: Option<&StoredIdentity>,
    has_authority: bool,
) -> Result<(), CertificateError> {
    if let Some(files) = &config.tls {
        return load_external(config, files, identity).map(drop);
    }
    let known = Credentials::load(&config.data_dir)?;
    let token = new_token(config, known.as_ref());
    match (known, token) {
        (Some(known), _) if is_valid(&known) => drop(Tls::load_managed(&tls_files(&config.data_dir))?),
        _ if has_authority => {}
        (_, Some(token)) => return pinned_authority(config, token).map(drop),
        (Some(known), None) => return Err(CertificateError::Unavailable(unusable(&known, &config.name))),
        (None, None) if is_enrolled(&config.data_dir, config.insecure) => return Err(missing(config)),
        (None, None) => {}
    }
    Ok(())
}

/// `identity` is `None` before the first start.
fn load_external(
    config: &AgentConfig,
    files: &TlsFiles,
    identity: Option<&StoredIdentity>,
) -> Result<Tls, CertificateError> {
    let tls = Tls::load(files)?;
    let may_found = config.join.expect.is_some() && identity.is_none_or(|known| known.cluster_id.is_none());
    if may_found && config.enforces_roles() && !tls.has_name(&config.name) {
        return Err(CertificateError::Unnamed(config.name.clone()));
    }
    Ok(tls)
}

fn is_valid(known: &Credentials) -> bool {
    let now = clock::wall();
    known.validity().is_some_and(|(from, to)| from <= now && now < to)
}

/// The token to join with. A token that this node has used already stays in its configuration.
fn new_token<'c>(config: &'c AgentConfig, known: Option<&Credentials>) -> Option<&'c Token> {
    let token = config.join.token.as_ref();
    token.filter(|token| known.is_none_or(|known| known.token != token.id || !is_valid(known)))
}

fn missing(config: &AgentConfig) -> CertificateError {
    let (name, dir) = (&config.name, config.data_dir.join(DIR));
    CertificateError::Unavailable(format!(
        "the certificate of {name} is missing in {}: {ADVICE}",
        dir.display()
    ))
}

fn is_loopback(seed: &str) -> bool {
    seed.parse::<SocketAddr>().is_ok_and(|seed| seed.ip().is_loopback()) || seed.starts_with("localhost:")
}

/// Makes this node's certificate with the authority's key, which voters have.
fn make(
    config: &AgentConfig,
    identity: &StoredIdentity,
    authority: &Authority,
) -> Result<Credentials, CertificateError> {
    let (key, public_key) = authority::new_key()?;
    let (name, subject) = (identity.name.clone(), Subject::Node(identity.node));
    let holder = Holder { name, subject, issued_at: clock::wall(), renews: true };
    let order = Order {
        holder,
        public_key,
        hosts: hosts(config, &config.listen.advertise),
        lasts: NODE_CERTIFICATE_LASTS,
    };
    let certificate = authority.sign(&order)? + &authority.certificate;
    let authorities = authority.certificate.clone();
    Ok(credentials(&key, Signed { certificate, authorities }, ""))
}

/// Why a certificate doesn't count now.
fn unusable(known: &Credentials, name: &str) -> String {
    let now = clock::wall();
    match known.validity() {
        Some((_, to)) if to <= now => format!(
            "the certificate of {name} expired {} ago, because its agent didn't run for long, or the clock of this host is \
             wrong: {ADVICE}",
            span(now.since_ms(to))
        ),
        Some((from, _)) => format!(
            "the certificate of {name} counts only in {}: correct the clock of this host, or, if a clock was ahead when it \
             was made, {ADVICE}",
            span(from.since_ms(now))
        ),
        None => format!("the certificate of {name} can't be read: {ADVICE}"),
    }
}

/// The files for other programs with this agent's certificate.
#[must_use]
pub fn credentials(key: &str, signed: Signed, token: &str) -> Credentials {
    let node = format!("{key}{}", signed.certificate);
    Credentials { node, authorities: signed.authorities, token: token.to_owned() }
}

/// The names and addresses at which others reach this agent, which announces `HOST:PORT` in `announced`.
#[must_use]
pub fn hosts(config: &AgentConfig, announced: &str) -> Vec<String> {
    let mut hosts = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    hosts.extend(host_of(announced).map(str::to_owned));
    let listens = config.listen.grpc.ip();
    if !listens.is_unspecified() {
        hosts.push(listens.to_string());
    }
    hosts.push(config.name.clone());
    hosts.extend(config.listen.names.iter().cloned());
    // Names of nodes may have characters that names of hosts can't have.
    let is_host = |host: &String| {
        host.parse::<IpAddr>().is_ok()
            || !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
    };
    hosts.retain(is_host);
    hosts.sort();
    hosts.dedup();
    hosts
}

fn failed(why: impl std::fmt::Display) -> CertificateError {
    CertificateError::Unavailable(format!("this host can't join: {why}"))
}

/// The id of the authority that the token names. Fails if a join with these settings can't work.
fn pinned_authority<'t>(config: &AgentConfig, token: &'t Token) -> Result<&'t str, CertificateError> {
    let Some(authority) = &token.authority else {
        return Err(failed(format!("cluster {} has no authority of its own", token.cluster)));
    };
    if seeds(config).is_empty() {
        let what = "--join HOST is missing: a token needs it, or join.seeds, to find an agent of the cluster; \
                    `holdfast join HOST --token TOKEN` sets all that is needed";
        return Err(CertificateError::Unavailable(what.into()));
    }
    Ok(authority)
}

/// The agents to ask. A host that has been a member needs no seeds: it remembers other members.
fn seeds(config: &AgentConfig) -> Vec<String> {
    match config.join.seeds.is_empty() {
        true => contacts::load(&config.data_dir).into_iter().collect(),
        false => config.join.seeds.clone(),
    }
}

/// Gets a certificate for the token. `waits` gets the causes after each round in which no agent has answered.
///
/// `can_go_on`: the node can start without the token. Then it doesn't wait for long, as the other agents may wait for it.
pub async fn join(
    config: &AgentConfig,
    identity: &StoredIdentity,
    token: &Token,
    can_go_on: bool,
    waits: &(dyn Fn(&Text) + Sync),
) -> Result<Credentials, CertificateError> {
    let (authority, seeds, begun) = (pinned_authority(config, token)?, seeds(config), Instant::now());
    let (key, public_key) = authority::new_key()?;
    let request = EnrolRequest {
        cluster_name: identity.cluster.clone(),
        token: token.to_text(),
        node: identity.node,
        name: identity.name.clone(),
        hosts: hosts(config, &config.listen.advertise),
        public_key,
        hops: 0,
        database: String::new(),
    };
    let peers = Peers::new(Some(Tls::pinned(authority)));
    let mut warned: Option<Instant> = None;
    loop {
        let mut causes: Vec<Text> = Vec::new();
        let others = expand(&seeds, config.listen.grpc).await.to_ask;
        if others.is_empty() {
            causes.push(format!("only this host is behind {}", seeds.join(", ")).into());
        }
        // A member must not wait for ever, even if there is no agent to ask.
        let unused = || {
            let id = &token.id;
            CertificateError::Unavailable(format!(
                "token {id} isn't used, as no other agent of the cluster answers"
            ))
        };
        if can_go_on && others.is_empty() {
            return Err(unused());
        }
        for seed in &others {
            if can_go_on && begun.elapsed() >= MEMBER_WAITS {
                return Err(unused());
            }
            let channel =
                peers.channel(seed).map_err(|error| CertificateError::Unavailable(error.to_string()))?;
            match enrol(channel, &request, None, TIMEOUT + CONNECT_TIMEOUT).await {
                Ok(signed) => {
                    // The next start may have no seeds, and the agent saves other addresses only after a while.
                    contacts::save(&config.data_dir, seeds.iter().cloned().collect())?;
                    tracing::info!(
                        cluster = token.cluster,
                        "the cluster has made a certificate for this node"
                    );
                    return Ok(credentials(&key, signed, &token.id));
                }
                Err(PeerError::Refused(why) | PeerError::Taken(why)) => {
                    return Err(CertificateError::Refused(why));
                }
                Err(PeerError::Unreachable(why) | PeerError::Busy(why)) => {
                    let cause = peers.reachability().cause(seed);
                    if cause == Some(ConnectError::UnknownAuthority) {
                        let cluster = &token.cluster;
                        return Err(failed(format!(
                            "the token is for cluster {cluster}, and the agent at {seed} belongs to another one, or its \
                             authority was replaced since; create a new token"
                        )));
                    }
                    if cause == Some(ConnectError::PlainText) {
                        causes.push(format!(
                            "{seed} has no certificates, so it is no agent of that cluster, or that isn't its gRPC port \
                             (usually 7400)"
                        ).into());
                        continue;
                    }
                    causes.push(general::DETAIL.with(&[seed, &cause.map_or(why, |cause| cause.to_text())]));
                }
            }
        }
        waits(&general::STATEMENTS.join(&causes));
        if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            warned = Some(Instant::now());
            tracing::warn!("waiting for an agent of cluster {}: {}", token.cluster, causes.join("; "));
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}
