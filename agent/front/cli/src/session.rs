//! The context of a command: the agent that it connects to, its certificate, and how it prints answers.

use super::{
    access::{ca::DEFAULT_DATA_DIR, cert},
    args::ClientArgs,
    client::silent_agent,
    error::CliError,
    text::RenderContext,
};
use crate::{
    client::{CONNECT_LIMIT, CliClient, ClientError},
    json,
};
use cluster_core::any_error::format_err;
use holdfast_certificates::{credentials::tls_files, token::Token};
use holdfast_common::{TlsFiles, local_socket};
use holdfast_config::{LocalAgent, with_port};
use holdfast_proto::ErrorReason;
use holdfast_transport::{connector, resolve::resolve_within, tls::Tls};
use serde::Serialize;
use std::{
    future::Future,
    io::Write as _,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

const DEFAULT_ADDRESS: &str = "127.0.0.1:7400";
/// The maximum number of pages of one list. An agent that sends more repeats itself.
const PAGES: usize = 10_000;

static HAS_PRINTED: AtomicBool = AtomicBool::new(false);

/// The context of one command. It connects only on request, so that mistakes in files are reported without an agent.
pub struct Session {
    args: ClientArgs,
    pub view: RenderContext,
    /// The configuration of the local agent.
    agent_file: PathBuf,
}

impl Session {
    pub fn new(args: ClientArgs) -> Self {
        Self { args, view: RenderContext::of_this_terminal(), agent_file: holdfast_config::AGENT_FILE.into() }
    }

    /// The same command for the agent with this configuration.
    pub fn for_agent(&self, file: &Path) -> Self {
        Self { args: self.args.clone(), view: self.view, agent_file: file.to_owned() }
    }

    /// A session for each agent that `--addr` or `HOLDFAST_ADDR` names, separated by commas. One session if none does.
    pub fn for_each_address(&self) -> Vec<Self> {
        let named = self.args.addr.clone().or_else(|| variable("HOLDFAST_ADDR")).unwrap_or_default();
        let addresses = named.split(',').map(str::trim).filter(|address| !address.is_empty());
        let session = |address: Option<&str>| Self {
            args: ClientArgs { addr: address.map(str::to_owned), ..self.args.clone() },
            view: self.view,
            agent_file: self.agent_file.clone(),
        };
        let all: Vec<Self> = addresses.map(|address| session(Some(address))).collect();
        if all.is_empty() { vec![session(None)] } else { all }
    }

    pub fn json(&self) -> bool {
        self.args.json
    }

    /// Whether the command connects to the agent of this host, because no other one is named.
    pub fn asks_local_agent(&self) -> bool {
        self.args.addr.is_none() && std::env::var_os("HOLDFAST_ADDR").is_none_or(|address| address.is_empty())
    }

    pub async fn connect(&self) -> Result<CliClient, CliError> {
        let target = self.target()?;
        let token = target.token.as_deref();
        if let Some(socket) = &target.socket
            && let Ok(client) = CliClient::connect_locally(socket, token).await
        {
            return Ok(client);
        }
        if let Some(socket) = socket_instead(&target).await
            && let Ok(client) = CliClient::connect_locally(&socket, token).await
        {
            return Ok(client);
        }
        let tls = match &target.tls {
            Trust::Nothing => None,
            Trust::Files(files) => Some(Tls::load(files).map_err(CliError::other)?),
            Trust::Authorities(ca) => Some(Tls::trusting(ca).map_err(CliError::other)?),
            Trust::Pinned(authority) => Some(Tls::pinned(authority)),
        };
        let client = CliClient::connect(&target.address, tls.as_ref(), token).await;
        let own_file = self.asks_local_agent().then_some(self.agent_file.as_path());
        let client = client.map_err(|error| silent_agent::explain(error, own_file))?;
        if let Some(files) = self.own_certificate()?.filter(|files| cert::is_old(files, client.certificate()))
        {
            // The present one still counts for a while, and the next command tries again.
            if let Err(error) = cert::renew(&client, &files).await {
                eprintln!("holdfast: the certificate in {} can't be renewed: {error}", files.cert.display());
            }
        }
        Ok(client)
    }

    /// Names `HOLDFAST_TOKEN` in an error that its token may have caused.
    pub fn explain(&self, error: CliError) -> CliError {
        let may_be_cause = match &error {
            CliError::Client(ClientError::Tls { .. }) => true,
            CliError::Client(error) => error.reason().is_some_and(ErrorReason::may_be_of_token),
            _ => false,
        };
        let is_from_variable = self.args.token.is_none() && token_text(&self.args, variable).is_some();
        if may_be_cause && is_from_variable { CliError::TokenVariable(Box::new(error)) } else { error }
    }

    fn target(&self) -> Result<Target, CliError> {
        target(&self.args, variable, &self.agent_file)
    }

    /// The certificate that flags or variables name.
    pub fn own_certificate(&self) -> Result<Option<TlsFiles>, CliError> {
        Ok(match named_trust(&self.args, variable)? {
            Some(Trust::Files(files)) => Some(files),
            _ => None,
        })
    }

    /// Prints an answer: the object itself as JSON, or what `text` makes of it.
    pub fn answer<M: json::Public>(
        &self,
        message: &M,
        text: impl FnOnce(&M) -> String,
    ) -> Result<(), CliError> {
        if self.json() { print(&format!("{}\n", json::object(message))) } else { print(&text(message)) }
    }

    /// Like `answer`, for a list. In JSON, `name` is the list's key.
    pub fn answer_list<M: json::Public>(
        &self,
        name: &str,
        items: &[M],
        text: impl FnOnce(&[M]) -> String,
    ) -> Result<(), CliError> {
        if self.json() { print(&format!("{}\n", json::list(name, items))) } else { print(&text(items)) }
    }

    /// Prints a report that was made here, as JSON or as text.
    pub fn report<R: Serialize>(&self, report: &R, text: impl FnOnce(&R) -> String) -> Result<(), CliError> {
        if !self.json() {
            return print(&text(report));
        }
        let json = serde_json::to_string(report).map_err(CliError::other)?;
        print(&format!("{json}\n"))
    }

    /// Prints `sentence`, or an empty JSON object, for a command whose answer has no content.
    pub fn done(&self, sentence: &str) -> Result<(), CliError> {
        if self.json() { print("{}\n") } else { print(&format!("{sentence}\n")) }
    }
}

/// Writes to standard output and flushes it, so that each line of a followed stream appears at once.
pub fn print(text: &str) -> Result<(), CliError> {
    print_bytes(text.as_bytes())
}

pub fn print_bytes(bytes: &[u8]) -> Result<(), CliError> {
    HAS_PRINTED.fetch_or(!bytes.is_empty(), Ordering::Relaxed);
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)?;
    Ok(out.flush()?)
}

/// Whether the command has written to standard output.
pub fn has_printed() -> bool {
    HAS_PRINTED.load(Ordering::Relaxed)
}

/// Fetches all pages of a list. `fetch` takes a page's token, and returns the page's items and the next token.
pub async fn pages<T, F: Future<Output = Result<(Vec<T>, String), ClientError>>>(
    mut fetch: impl FnMut(String) -> F,
) -> Result<Vec<T>, CliError> {
    let mut all = Vec::new();
    let mut token = String::new();
    for _ in 0..PAGES {
        let (items, next) = fetch(token.clone()).await?;
        all.extend(items);
        if next.is_empty() {
            return Ok(all);
        }
        if next == token {
            break;
        }
        token = next;
    }
    Err(CliError::Other(format_err!("the agent's list doesn't end; use another agent with --addr")))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

#[derive(Debug, PartialEq, Eq)]
struct Target {
    /// The socket of this host's agent. It is tried first.
    socket: Option<PathBuf>,
    address: String,
    tls: Trust,
    token: Option<String>,
}

/// How this command recognizes the agent, and shows its own certificate.
#[derive(Debug, PartialEq, Eq)]
enum Trust {
    /// Without TLS.
    Nothing,
    Files(TlsFiles),
    /// The file with the authorities. The command shows no certificate.
    Authorities(PathBuf),
    /// The id of the authority that a token names.
    Pinned(String),
}

/// Finds the agent and certificates in flags, variables, the file of this host's agent, or defaults, in this order.
fn target(
    args: &ClientArgs,
    variable: impl Fn(&str) -> Option<String>,
    local_file: &Path,
) -> Result<Target, CliError> {
    let address = args.addr.clone().or_else(|| variable("HOLDFAST_ADDR")).map(|address| with_port(&address));
    let token = token_text(args, &variable);
    let named = named_trust(args, &variable)?;
    if let Some(path) = address.as_deref().and_then(|address| address.strip_prefix("unix:")) {
        if args.addr.is_none() && has_certificate_flag(args) {
            let what = "HOLDFAST_ADDR names a Unix socket, where --cert has no effect; add --addr HOST";
            return Err(CliError::Usage(what.into()));
        }
        let (socket, address) = (Some(path.into()), format!("unix:{path}"));
        return Ok(Target { socket, address, tls: Trust::Nothing, token });
    }
    let local = match (&address, &named) {
        (Some(_), Some(_)) => LocalAgent::default(),
        // If the address is given, a mistake in the local agent's file is ignored: the command may be for another
        // agent.
        (Some(_), None) => holdfast_config::local_agent(local_file).unwrap_or_default().unwrap_or_default(),
        (None, _) => holdfast_config::local_agent(local_file)?.unwrap_or_default(),
    };
    let is_named = named.is_some();
    let tls = named.unwrap_or_else(|| local_trust(&local));
    let is_local = address.is_none() && !is_named;
    let address = address.unwrap_or_else(|| local_address(&local, tls != Trust::Nothing));
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).filter(|_| is_local);
    Ok(Target { socket: port.map(local_socket::path), address, tls, token })
}

/// The socket of this host's agent, if `HOLDFAST_ADDR` names that agent, which needs a certificate that this command
/// doesn't have. Workloads get such an address.
async fn socket_instead(target: &Target) -> Option<PathBuf> {
    let is_from_variable =
        variable("HOLDFAST_ADDR").is_some_and(|address| with_port(&address) == target.address);
    if target.tls != Trust::Nothing || !is_from_variable {
        return None;
    }
    let socket = local_socket::path(target.address.rsplit_once(':')?.1.parse().ok()?);
    if !socket.exists() {
        return None;
    }
    let found = resolve_within(&target.address, CONNECT_LIMIT).await;
    let is_here = found.ok()?.addresses.into_iter().any(is_own);
    (is_here && connector::expects_tls(&target.address).await).then_some(socket)
}

/// Whether the address is one of this host's. The kernel then sends from the same one. Nothing is sent here.
pub fn is_own(address: SocketAddr) -> bool {
    let any: IpAddr =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source = UdpSocket::bind((any, 0))
        .and_then(|socket| socket.connect(address).and_then(|()| socket.local_addr()));
    address.ip().is_loopback() || source.is_ok_and(|source| source.ip() == address.ip())
}

fn token_text(args: &ClientArgs, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    args.token.clone().or_else(|| variable("HOLDFAST_TOKEN").filter(|_| !has_certificate_flag(args)))
}

fn has_certificate_flag(args: &ClientArgs) -> bool {
    args.cert.is_some() || args.key.is_some()
}

/// What flags and variables say about TLS. `None`: nothing.
fn named_trust(
    args: &ClientArgs,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Trust>, CliError> {
    let path = |flag: &Option<PathBuf>, name: &str| flag.clone().or_else(|| variable(name).map(Into::into));
    let ca = path(&args.ca, "HOLDFAST_CA");
    // An identity in a flag replaces one in variables, whichever kind each is.
    let files = if args.token.is_some() && !has_certificate_flag(args) {
        (ca, None, None)
    } else {
        (ca, path(&args.cert, "HOLDFAST_CERT"), path(&args.key, "HOLDFAST_KEY"))
    };
    let token = token_text(args, &variable).map(|text| Token::parse(&text)).transpose();
    let source = if args.token.is_some() { "--token" } else { "the variable HOLDFAST_TOKEN" };
    let token = token.map_err(|why| CliError::Usage(format!("{source}: {why}")))?;
    Ok(match (files, token) {
        ((Some(ca), Some(cert), Some(key)), _) => Some(Trust::Files(TlsFiles { ca, cert, key })),
        ((Some(ca), None, None), Some(_)) => Some(Trust::Authorities(ca)),
        ((None, None, None), Some(token)) => Some(token.authority.map_or(Trust::Nothing, Trust::Pinned)),
        ((None, None, None), None) => None,
        _ => {
            let what = "--ca, --cert and --key (or HOLDFAST_CA, HOLDFAST_CERT, HOLDFAST_KEY) go together; give all three";
            return Err(CliError::Usage(what.into()));
        }
    })
}

/// The certificate of this host's agent, if this user can read it.
fn local_trust(local: &LocalAgent) -> Trust {
    if let Some(files) = &local.tls {
        return Trust::Files(files.clone());
    }
    let data_dir = local.data_dir.as_deref().unwrap_or(Path::new(DEFAULT_DATA_DIR));
    let files = tls_files(data_dir);
    if std::fs::File::open(&files.key).is_ok() { Trust::Files(files) } else { Trust::Nothing }
}

/// The address of this host's agent. With TLS it is the advertised address, because certificates name that one.
fn local_address(local: &LocalAgent, tls: bool) -> String {
    let listens = local.grpc.as_ref().and_then(|grpc| grpc.parse::<SocketAddr>().ok());
    match (listens, &local.advertise) {
        (_, Some(advertise)) if tls => advertise.clone(),
        (Some(grpc), None) if grpc.ip().is_unspecified() => format!("127.0.0.1:{}", grpc.port()),
        (Some(grpc), Some(advertise)) if grpc.ip().is_unspecified() => advertise.clone(),
        (Some(grpc), _) => grpc.to_string(),
        (None, Some(advertise)) => advertise.clone(),
        (None, None) => DEFAULT_ADDRESS.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target_of(args: &ClientArgs, variables: &[(&str, &str)], file: &str) -> Result<Target, CliError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.toml");
        std::fs::write(&path, file).unwrap();
        let variable = |name: &str| variables.iter().find(|(n, _)| *n == name).map(|(_, v)| (*v).to_owned());
        target(args, variable, &path)
    }

    #[test]
    fn the_address_comes_from_flag_variable_file_or_default() {
        let none = ClientArgs::default();
        let flag = ClientArgs { addr: Some("f:1".into()), ..none.clone() };
        let variable = [("HOLDFAST_ADDR", "v:1")];
        let file = "listen.grpc = \"10.0.0.1:7500\"";
        assert_eq!(target_of(&flag, &variable, file).unwrap().address, "f:1");
        assert_eq!(target_of(&none, &variable, file).unwrap().address, "v:1");
        assert_eq!(target_of(&none, &[], file).unwrap().address, "10.0.0.1:7500");
        assert_eq!(target_of(&none, &[], "").unwrap().address, "127.0.0.1:7400");
        assert_eq!(
            target_of(&none, &[], "listen.grpc = \"0.0.0.0:7500\"").unwrap().address,
            "127.0.0.1:7500"
        );
        let both = "listen = { grpc = \"0.0.0.0:7500\", advertise = \"web-1:7500\" }";
        assert_eq!(target_of(&none, &[], both).unwrap().address, "web-1:7500");
        let missing = target(&none, |_| None, Path::new("/none/agent.toml")).unwrap();
        assert_eq!((missing.address.as_str(), missing.token), ("127.0.0.1:7400", None));
        assert_eq!(missing.socket, Some("/run/holdfast/7400.sock".into()));
        assert_eq!(target_of(&flag, &variable, file).unwrap().socket, None);
    }

    #[test]
    fn ca_certificate_and_key_must_be_given_together() {
        let file = "listen = { grpc = \"10.0.0.1:7500\", advertise = \"web-1:7500\" }\n\
                    tls = { ca = \"/a\", cert = \"/b\", key = \"/c\" }";
        let local = target_of(&ClientArgs::default(), &[], file).unwrap();
        assert_eq!(local.address, "web-1:7500");
        assert_eq!(
            local.tls,
            Trust::Files(TlsFiles { ca: "/a".into(), cert: "/b".into(), key: "/c".into() })
        );
        let partial = ClientArgs { ca: Some("/x".into()), ..ClientArgs::default() };
        assert_eq!(target_of(&partial, &[], "").unwrap_err().exit_code(), 64);
        let rest = [("HOLDFAST_CERT", "/y"), ("HOLDFAST_KEY", "/z")];
        let whole = target_of(&partial, &rest, "").unwrap().tls;
        assert!(matches!(whole, Trust::Files(files) if files.ca == Path::new("/x")));
        let token = Token::generate("shop", Some("0123456789abcdef0123456789abcdef")).to_text();
        let flag = ClientArgs { token: Some(token), ..ClientArgs::default() };
        let pinned = Trust::Pinned("0123456789abcdef0123456789abcdef".into());
        assert_eq!(target_of(&flag, &[], "").unwrap().tls, pinned);
        let both = ClientArgs { ca: Some("/x".into()), ..flag };
        assert_eq!(target_of(&both, &[], "").unwrap().tls, Trust::Authorities("/x".into()));
    }

    #[test]
    fn a_mistake_in_the_local_file_is_an_error_unless_the_address_is_given() {
        let wrong = "listn = 1";
        assert!(
            target_of(&ClientArgs::default(), &[], wrong)
                .unwrap_err()
                .to_string()
                .contains("did you mean listen")
        );
        let flag = ClientArgs { addr: Some("f:1".into()), ..ClientArgs::default() };
        assert_eq!(target_of(&flag, &[], wrong).unwrap().address, "f:1");
    }

    #[tokio::test]
    async fn all_pages_are_fetched_and_a_repeated_token_is_an_error() {
        let fetch = |token: String| async move {
            Ok(match token.as_str() {
                "" => (vec![1, 2], "b".to_owned()),
                _ => (vec![3], String::new()),
            })
        };
        assert_eq!(pages(fetch).await.unwrap(), [1, 2, 3]);
        let repeating = |_| async { Ok((vec![0], "x".to_owned())) };
        assert!(pages(repeating).await.is_err());
    }

    #[test]
    fn an_identity_in_flags_replaces_one_in_variables() {
        let token = Token::generate("shop", None).to_text();
        let variables = [
            ("HOLDFAST_TOKEN", &*token),
            ("HOLDFAST_CA", "/a"),
            ("HOLDFAST_CERT", "/b"),
            ("HOLDFAST_KEY", "/c"),
        ];
        let cert = ClientArgs { cert: Some("/x".into()), ..ClientArgs::default() };
        assert_eq!(target_of(&cert, &variables, "").unwrap().token, None);
        assert_eq!(target_of(&ClientArgs::default(), &variables, "").unwrap().token.as_ref(), Some(&token));
        let flag = ClientArgs { token: Some(token.clone()), ..ClientArgs::default() };
        assert_eq!(target_of(&flag, &variables, "").unwrap().tls, Trust::Authorities("/a".into()));
        let socket = [&variables[..], &[("HOLDFAST_ADDR", "unix:/s")]].concat();
        assert_eq!(target_of(&cert, &socket, "").unwrap_err().exit_code(), 64);
    }
}
