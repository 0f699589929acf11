//! The agent's configuration: `/etc/holdfast/agent.toml`, then `HOLDFAST_*` variables, then flags.
//!
//! All values are checked here, before anything starts. A wrong value is an error, never replaced by a default.

use super::{
    AGENT_FILE,
    document::{self, Document},
    duration::milliseconds,
    export,
    fencing::{self, Fencing},
    layers::{self, ConfigError, FlagValue, Setting, Value},
    names::{check_name, check_node_name, check_seed, or_port},
};
use cluster_core::{
    ledger::{AccessRole, Role, Settings},
    timing::Timing,
};
use holdfast_certificates::{credentials::is_enrolled, token::Token};
use holdfast_common::{TlsFiles, private::secret_directory, text_file};
use holdfast_export::Export;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

mod first_address;
mod listen;
mod own_address;
mod reader;
mod token;
mod web;

pub use first_address::save_earlier;
pub use listen::{DnsListen, Listen};
pub use own_address::{AddressChoice, Network};
use reader::Reader;
pub use web::Web;

/// The usual port of agents.
pub const PORT: u16 = 7400;
/// The maximum number of labels. Every agent keeps the labels of all nodes.
const LABELS: usize = 64;
/// The maximum number of seeds. One that can be reached is enough.
const SEEDS: usize = 256;
/// With a shorter timeout, a node would lose its workloads whenever its agent is upgraded. A longer one is surely a
/// mistake.
const AGENT_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 10_000..=86_400_000;
/// The maximum number of log files that are followed.
const LOG_FILES: usize = 64;
/// The maximum of `join.expect`.
const MOST_EXPECTED: i64 = 10_000;

/// The complete and checked configuration of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentConfig {
    /// Default: that of the node's data, and otherwise the host's name.
    pub name: String,
    /// Whether `name` was set.
    pub names_node: bool,
    /// The cluster's name. Agents of different clusters never join each other. Default: that of the token or of the
    /// node's data, and otherwise `default`.
    pub cluster: String,
    /// Whether `cluster` was set, or comes from the token.
    pub names_cluster: bool,
    /// Always absolute. Default: `/var/lib/holdfast`, or with `--dev` a temporary directory that is removed at the end.
    pub data_dir: PathBuf,
    /// Default: none (empty).
    pub zone: String,
    pub role: Role,
    pub labels: BTreeMap<String, String>,
    /// Default: `lan`, or `local` with `--dev`. It applies only if this agent founds the cluster; afterwards the
    /// ledger's value counts.
    pub profile: Timing,
    /// How long an agent may be gone or frozen on a live host before its workloads move. Default: a minute. It applies
    /// like `profile`.
    pub agent_timeout_ms: u64,
    /// Whether workloads are moved off a node that reports that it is sick. Default: no. It applies like `profile`.
    pub drain_when_sick: bool,
    pub insecure: bool,
    pub listen: Listen,
    pub join: Join,
    pub tls: Option<TlsFiles>,
    /// Whether each certificate of `tls.ca` may do everything in a cluster that this agent founds. Default: no.
    pub trusts_all: bool,
    /// What local users may do without a certificate, if they are neither root nor in the group `holdfast`.
    pub local_access: LocalAccess,
    /// An absolute path: the file with the passphrase that encrypts the authority's key on this host. Default: none.
    pub passphrase_file: Option<PathBuf>,
    /// The file with `join.token`, if it has one of its own.
    pub token_file: Option<PathBuf>,
    /// The file from which these settings were read.
    pub file: Option<PathBuf>,
    pub logs: Logs,
    pub last_resort: LastResort,
    pub fencing: Fencing,
    /// The dashboard.
    pub web: Web,
    /// Where events, failures, alerts and output are sent. Default: nowhere.
    pub exports: Vec<Export>,
    /// `--dev`: a cluster of one node, whose workloads end with it.
    pub dev: bool,
    /// `--dev` without a `data_dir`: nothing is kept after the process has ended.
    pub in_memory: bool,
    /// A sentence for each setting that has no effect.
    pub unused: Vec<String>,
    /// Keys that were set but apply only when the cluster is founded.
    pub proposed: Vec<&'static str>,
}

impl AgentConfig {
    /// Whether a cluster that this agent founds refuses certificates of `tls.ca` that have no role.
    #[must_use]
    pub fn enforces_roles(&self) -> bool {
        self.tls.is_some() && !self.trusts_all && !self.listen.grpc.ip().is_loopback()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// `HOST:PORT` each.
    pub seeds: Vec<String>,
    /// How many agents found the cluster. `None`: the agent only joins, and never founds. Default: 1 without seeds,
    /// `None` with seeds.
    pub expect: Option<u32>,
    /// Whether `expect` was set.
    pub names_expect: bool,
    /// With it, a new node gets its certificate from the cluster.
    pub token: Option<Token>,
}

/// What is read beside the output of workloads, to find causes of failures. Default: nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Logs {
    /// Absolute paths of log files on this host.
    pub files: Vec<PathBuf>,
    /// An absolute path: rules for messages, beside the built-in ones.
    pub rules: Option<PathBuf>,
}

/// How a host that is cut off reports it, besides on its console. Default: not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastResort {
    /// A program and its arguments. It gets the report as JSON on standard input.
    pub command: Vec<String>,
    /// An absolute path. Each report is appended as a line of JSON.
    pub file: Option<String>,
}

impl LastResort {
    #[must_use]
    pub const fn is_set(&self) -> bool {
        !self.command.is_empty() || self.file.is_some()
    }
}

/// The inputs of the configuration besides the file.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// `--config`; without it the default file is read, if there is one.
    pub file: Option<PathBuf>,
    pub dev: bool,
    pub flags: Vec<FlagValue>,
    pub variables: Vec<(String, String)>,
    pub host_name: String,
}

/// Reads the configuration of this process's agent.
pub fn load(file: Option<PathBuf>, dev: bool, flags: Vec<FlagValue>) -> Result<AgentConfig, ConfigError> {
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let host_name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    load_from(&Context { file, dev, flags, variables, host_name })
}

/// Like `load`, with given inputs instead of the process's environment.
pub fn load_from(context: &Context) -> Result<AgentConfig, ConfigError> {
    let file = match &context.file {
        Some(file) => Some(file.clone()),
        None => Some(PathBuf::from(AGENT_FILE)).filter(|f| !context.dev && f.exists()),
    };
    match file {
        Some(file) => load_text(&file, &document::read(&file)?, context),
        None => merge(layers::Settings::new(), Fencing::default(), context),
    }
}

/// Like `load_from`, with the text of the file at `file`.
pub fn load_text(file: &Path, text: &str, context: &Context) -> Result<AgentConfig, ConfigError> {
    let document = Document::parse(&file.display().to_string(), text)?;
    let settings = layers::from_document(file, &document)?;
    let exports = export::exports(&document.root())?;
    Ok(AgentConfig {
        exports,
        file: Some(file.to_owned()),
        ..merge(settings, fencing::fencing(&document.root())?, context)?
    })
}

/// Adds the other layers to the settings of the file.
fn merge(
    mut settings: layers::Settings,
    fencing: Fencing,
    context: &Context,
) -> Result<AgentConfig, ConfigError> {
    settings.extend(layers::from_variables(context.variables.iter().cloned())?);
    settings.extend(layers::from_flags(&context.flags)?);
    // Client commands read the token from this variable. A new host can, too.
    if settings.contains_key("join.seeds")
        && !settings.contains_key("join.token")
        && !settings.contains_key("tls.cert")
    {
        let alias =
            context.variables.iter().find(|(name, value)| name == "HOLDFAST_TOKEN" && !value.is_empty());
        let alias = alias.map(|(_, token)| ("HOLDFAST_JOIN_TOKEN".to_owned(), token.clone()));
        settings.extend(layers::from_variables(alias)?);
    }
    build(&Reader(&settings), fencing, context)
}

/// Reads how hosts are switched off from an agent's file.
pub fn fencing_in(file: &Path) -> Result<Fencing, ConfigError> {
    let text = document::read(file)?;
    let document = Document::parse(&file.display().to_string(), &text)?;
    Ok(fencing::fencing(&document.root())?)
}

pub const DEFAULT_DATA_DIR: &str = "/var/lib/holdfast";

/// Lets this process read `{ secret = … }` as the agent with this file does, if both have the same user.
pub fn use_secrets_of(file: &Path) -> Result<(), ConfigError> {
    let text = document::read(file)?;
    let data_dir = Document::parse(&file.display().to_string(), &text)?.root().text("data_dir")?;
    secret_directory::find(Path::new(data_dir.as_deref().unwrap_or(DEFAULT_DATA_DIR)));
    Ok(())
}

/// Reads where records are sent from an agent's file.
pub fn exports_in(file: &Path) -> Result<Vec<Export>, ConfigError> {
    let text = document::read(file)?;
    let document = Document::parse(&file.display().to_string(), &text)?;
    Ok(export::exports(&document.root())?)
}

fn build(read: &Reader<'_>, fencing: Fencing, context: &Context) -> Result<AgentConfig, ConfigError> {
    let insecure = read.boolean("insecure");
    let tls = tls(read)?;
    let data_dir = data_dir(read, context.dev)?;
    let join = join(read, context.dev, &data_dir)?;
    let cluster = read.checked("cluster", check_name)?;
    if let (Some(cluster), Some(token)) = (&cluster, &join.token)
        && *cluster != token.cluster
    {
        let what = format!(
            "the token is for cluster {}, not for {cluster}; leave out one of the two",
            token.cluster
        );
        return Err(read.refuse("join.token", what));
    }
    let cluster = cluster.or_else(|| join.token.as_ref().map(|token| token.cluster.clone()));
    // Without a file of its own, an agent gets or makes its certificate when it starts.
    let is_managed = tls.is_none() && !insecure && (join.token.is_some() || is_enrolled(&data_dir, insecure));
    let config = AgentConfig {
        name: name(read, context)?,
        names_node: read.value("name").is_some(),
        names_cluster: cluster.is_some(),
        cluster: cluster.unwrap_or_else(|| "default".into()),
        zone: read.checked("zone", check_name)?.unwrap_or_default(),
        role: role(read)?,
        labels: labels(read)?,
        profile: profile(read, context.dev)?,
        agent_timeout_ms: agent_timeout(read)?,
        drain_when_sick: read.boolean("drain_when_sick"),
        insecure,
        listen: listen::listen(
            read,
            insecure || tls.is_some(),
            is_managed && !context.dev,
            &join.seeds,
            &data_dir,
        )?,
        join,
        tls,
        trusts_all: read.boolean("tls.trust_all"),
        local_access: local_access(read)?,
        passphrase_file: passphrase_file(read)?,
        token_file: token::file(read).cloned(),
        file: None,
        data_dir,
        logs: logs(read)?,
        last_resort: last_resort(read)?,
        web: web::web(read)?,
        fencing,
        exports: Vec::new(),
        dev: context.dev,
        in_memory: context.dev && read.value("data_dir").is_none(),
        unused: unused(read, context.dev),
        proposed: ["profile", "agent_timeout", "drain_when_sick"]
            .into_iter()
            .filter(|k| read.value(k).is_some())
            .collect(),
    };
    Ok(config)
}

fn name(read: &Reader<'_>, context: &Context) -> Result<String, ConfigError> {
    if let Some(name) = read.checked("name", check_node_name)? {
        return Ok(name);
    }
    match check_node_name(&context.host_name) {
        Ok(()) => Ok(context.host_name.clone()),
        Err(why) => {
            Err(read.refuse("name", format!("the host's own name can't be used: {why}; or set name")))
        }
    }
}

fn data_dir(read: &Reader<'_>, dev: bool) -> Result<PathBuf, ConfigError> {
    match read.text("data_dir") {
        Some(dir) if Path::new(dir).is_absolute() => Ok(dir.into()),
        Some(dir) => {
            Err(read.refuse("data_dir", format!("\"{dir}\" is relative; give a path that begins with \"/\"")))
        }
        None if dev => Ok(std::env::temp_dir().join(format!("holdfast-dev-{}", std::process::id()))),
        None => Ok(DEFAULT_DATA_DIR.into()),
    }
}

/// Settings that `--dev` ignores: it may be used with the file of an ordinary agent, but must not join that agent's
/// seeds.
fn unused(read: &Reader<'_>, dev: bool) -> Vec<String> {
    let set = ["join.seeds", "join.expect"].into_iter().filter_map(|key| read.0.get(key));
    let sentence = |setting: &Setting| format!("{}: not used, as --dev is a cluster of one", setting.origin);
    set.filter(|_| dev).map(sentence).collect()
}

fn role(read: &Reader<'_>) -> Result<Role, ConfigError> {
    match read.text("role") {
        None | Some("member") => Ok(Role::Member),
        Some("witness") => Ok(Role::Witness),
        Some(other) => Err(read.not_one_of("role", other, &["member", "witness"])),
    }
}

fn profile(read: &Reader<'_>, dev: bool) -> Result<Timing, ConfigError> {
    let name = read.text("profile").unwrap_or(if dev { "local" } else { "lan" });
    Timing::named(name).ok_or_else(|| read.not_one_of("profile", name, &["local", "lan", "wan"]))
}

fn agent_timeout(read: &Reader<'_>) -> Result<u64, ConfigError> {
    const KEY: &str = "agent_timeout";
    let Some(text) = read.text(KEY) else { return Ok(Settings::default().agent_timeout_ms) };
    let timeout = milliseconds(text).map_err(|why| read.refuse(KEY, why.to_string()))?;
    if !AGENT_TIMEOUT_MS.contains(&timeout) {
        let what = format!(
            "\"{text}\" is out of range; an agent takes some seconds to restart, and AgentDown is sent after ten: give 10s \
             to 1d"
        );
        return Err(read.refuse(KEY, what));
    }
    Ok(timeout)
}

fn labels(read: &Reader<'_>) -> Result<BTreeMap<String, String>, ConfigError> {
    let labels = match read.value("labels") {
        Some(Value::Pairs(labels)) => labels.clone(),
        _ => BTreeMap::new(),
    };
    if labels.len() > LABELS {
        return Err(read.refuse("labels", format!("{} are too many; {LABELS} may be set", labels.len())));
    }
    for key in labels.keys() {
        check_name(key).map_err(|why| read.refuse("labels", why))?;
    }
    Ok(labels)
}

fn tls(read: &Reader<'_>) -> Result<Option<TlsFiles>, ConfigError> {
    const KEYS: [&str; 3] = ["tls.ca", "tls.cert", "tls.key"];
    let given = KEYS.into_iter().find(|k| read.value(k).is_some());
    let missing = KEYS.into_iter().find(|k| read.value(k).is_none());
    if let (Some(given), Some(missing)) = (given, missing) {
        let what = format!("{missing} is missing; tls.ca, tls.cert and tls.key go together");
        return Err(read.refuse(given, what));
    }
    let [ca, cert, key] = KEYS.map(|key| read.pem_file(key));
    Ok(ca?.zip(cert?).zip(key?).map(|((ca, cert), key)| TlsFiles { ca, cert, key }))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LocalAccess {
    Nothing,
    /// Health, names and figures, which a monitoring plugin needs.
    #[default]
    Monitoring,
    Role(AccessRole),
}

fn local_access(read: &Reader<'_>) -> Result<LocalAccess, ConfigError> {
    const KEY: &str = "access.local";
    match read.text(KEY) {
        None | Some("monitoring") => Ok(LocalAccess::Monitoring),
        Some("none") => Ok(LocalAccess::Nothing),
        Some(name) => AccessRole::named(name).map(LocalAccess::Role).ok_or_else(|| {
            read.not_one_of(KEY, name, &["none", "monitoring", "viewer", "operator", "admin"])
        }),
    }
}

fn passphrase_file(read: &Reader<'_>) -> Result<Option<PathBuf>, ConfigError> {
    const KEY: &str = "access.passphrase_file";
    let path = read.checked(KEY, |file| match file.starts_with('/') {
        true => Ok(()),
        false => Err(format!("\"{file}\" is relative; give a path that begins with \"/\"")),
    })?;
    let path = path.map(PathBuf::from);
    if let Some(path) = &path {
        passphrase_in(path).map_err(|why| read.unready(KEY, why))?;
    }
    Ok(path)
}

/// Why a file gives no passphrase.
#[derive(Debug, thiserror::Error)]
pub enum PassphraseError {
    #[error("{} can't be read: {error}", .file.display())]
    Unreadable { file: PathBuf, error: std::io::Error },
    #[error("{}: {error}", .file.display())]
    Encoding { file: PathBuf, error: text_file::EncodingError },
    #[error("the first line of {} is empty; write the passphrase there", .file.display())]
    Empty { file: PathBuf },
}

/// The first line of the file.
pub fn passphrase_in(file: &Path) -> Result<String, PassphraseError> {
    let bytes =
        std::fs::read(file).map_err(|error| PassphraseError::Unreadable { file: file.into(), error })?;
    let text =
        text_file::decode(bytes).map_err(|error| PassphraseError::Encoding { file: file.into(), error })?;
    let line = text.lines().next().map(str::trim_end).filter(|line| !line.is_empty());
    line.map(str::to_owned).ok_or_else(|| PassphraseError::Empty { file: file.into() })
}

fn join(read: &Reader<'_>, dev: bool, data_dir: &Path) -> Result<Join, ConfigError> {
    if dev {
        return Ok(Join { seeds: Vec::new(), expect: Some(1), names_expect: true, token: None });
    }
    let seeds = match read.value("join.seeds") {
        Some(Value::List(seeds)) => seeds.iter().map(|seed| with_port(seed)).collect(),
        _ => Vec::new(),
    };
    if seeds.len() > SEEDS {
        let what = format!("{} are too many; {SEEDS} may be given, and one is enough", seeds.len());
        return Err(read.refuse("join.seeds", what));
    }
    for seed in &seeds {
        check_seed(seed).map_err(|why| read.refuse("join.seeds", why))?;
    }
    let expect = match read.value("join.expect") {
        Some(Value::Number(n @ 1..=MOST_EXPECTED)) => Some(u32::try_from(*n).expect("at most MOST_EXPECTED")),
        Some(Value::Number(n)) => {
            let what =
                format!("{n} is out of range; say how many agents found the cluster, 1 to {MOST_EXPECTED}");
            return Err(read.refuse("join.expect", what));
        }
        _ if seeds.is_empty() => Some(1),
        _ => None,
    };
    let names_expect = read.value("join.expect").is_some();
    Ok(Join { seeds, expect, names_expect, token: token::token(read, data_dir)? })
}

/// Adds the usual port to a host without one.
#[must_use]
pub fn with_port(seed: &str) -> String {
    or_port(seed, PORT)
}

fn logs(read: &Reader<'_>) -> Result<Logs, ConfigError> {
    let files = match read.value("logs.files") {
        Some(Value::List(files)) => files.clone(),
        _ => Vec::new(),
    };
    if files.len() > LOG_FILES {
        let what = format!("{} are too many; {LOG_FILES} may be given", files.len());
        return Err(read.refuse("logs.files", what));
    }
    let is_absolute = |file: &str| match file.starts_with('/') {
        true => Ok(()),
        false => Err(format!("\"{file}\" is relative; give a path that begins with \"/\"")),
    };
    for file in &files {
        is_absolute(file).map_err(|why| read.refuse("logs.files", why))?;
        if file.contains('*') {
            let what = format!("\"{file}\" is a pattern; name each file");
            return Err(read.refuse("logs.files", what));
        }
    }
    let rules = read.checked("logs.rules", is_absolute)?;
    Ok(Logs { files: files.into_iter().map(PathBuf::from).collect(), rules: rules.map(PathBuf::from) })
}

fn last_resort(read: &Reader<'_>) -> Result<LastResort, ConfigError> {
    let command = match read.value("last_resort.command") {
        Some(Value::List(command)) if command.first().is_none_or(String::is_empty) => {
            let what = "the program is missing; write one like [\"/usr/local/bin/ring\"]".to_owned();
            return Err(read.refuse("last_resort.command", what));
        }
        Some(Value::List(command)) => command.clone(),
        _ => Vec::new(),
    };
    let file = read.checked("last_resort.file", |file| match file.starts_with('/') {
        true => Ok(()),
        false => Err(format!("\"{file}\" is relative; give a path that begins with \"/\"")),
    })?;
    Ok(LastResort { command, file })
}

#[cfg(test)]
mod tests;
