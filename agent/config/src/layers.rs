//! The three layers of the agent's settings (file, `HOLDFAST_*` variables, flags), and the origin of each value.
//!
//! The module `agent` interprets the values.

use super::{
    document::{self, Document, FileError, Section},
    headers::{self, Header},
};
use cluster_core::any_error::{AnyError, format_err};
use holdfast_common::nearest::{distance, nearest};
use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
};

/// The type of a setting's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Text,
    /// A text, or in the file `{ file = "PATH" }`.
    Secret,
    /// A text, or in the file a number or `false`.
    Port,
    Number,
    Switch,
    List,
    Pairs,
}

/// Every key of the agent's file, by its path.
const KEYS: &[(&str, Shape)] = &[
    ("name", Shape::Text),
    ("cluster", Shape::Text),
    ("data_dir", Shape::Text),
    ("zone", Shape::Text),
    ("role", Shape::Text),
    ("labels", Shape::Pairs),
    ("profile", Shape::Text),
    ("agent_timeout", Shape::Text),
    ("drain_when_sick", Shape::Switch),
    ("insecure", Shape::Switch),
    ("listen.grpc", Shape::Text),
    ("listen.advertise", Shape::Text),
    ("listen.http", Shape::Text),
    ("listen.dns", Shape::Port),
    ("listen.alerts", Shape::Switch),
    ("join.seeds", Shape::List),
    ("listen.plain_http", Shape::Switch),
    ("listen.names", Shape::List),
    ("join.expect", Shape::Number),
    ("join.token", Shape::Secret),
    ("access.local", Shape::Text),
    ("access.passphrase_file", Shape::Text),
    ("web.public", Shape::Switch),
    ("web.url", Shape::Text),
    ("web.cert", Shape::Text),
    ("web.key", Shape::Text),
    ("tls.ca", Shape::Text),
    ("tls.cert", Shape::Text),
    ("tls.key", Shape::Text),
    ("tls.trust_all", Shape::Switch),
    ("logs.files", Shape::List),
    ("logs.rules", Shape::Text),
    ("last_resort.command", Shape::List),
    ("last_resort.file", Shape::Text),
];
const TABLES: &[&str] = &["listen", "join", "access", "web", "tls", "logs", "last_resort"];

/// Variables that begin with `HOLDFAST_` but aren't settings of the agent.
const OTHER_VARIABLES: &[&str] = &[
    "HOLDFAST_ADDR",
    "HOLDFAST_CA",
    "HOLDFAST_CERT",
    "HOLDFAST_KEY",
    "HOLDFAST_TOKEN",
    "HOLDFAST_LOG",
    "HOLDFAST_SET_UP_RESOLVED",
    "HOLDFAST_WAIT_FOR_SETTINGS",
    "HOLDFAST_WORKLOAD",
    "HOLDFAST_INSTANCE",
    "HOLDFAST_INDEX",
    "HOLDFAST_NODE",
    "HOLDFAST_GENERATION",
];

/// The maximum edit distance between an unknown variable and a setting at which the variable counts as misspelt.
const MISSPELT_DISTANCE: usize = 2;

/// Where a value was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingSource {
    File {
        file: PathBuf,
        line: usize,
        key: String,
    },
    Variable(String),
    Flag(&'static str),
    /// Nowhere: the value is the default.
    Default(&'static str),
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { file, line, key } => write!(f, "{}:{line}: {key}", file.display()),
            Self::Variable(name) => f.write_str(name),
            Self::Flag(name) => f.write_str(name),
            Self::Default(key) => write!(f, "{key} (not set anywhere)"),
        }
    }
}

/// An error in the agent's configuration. It is one sentence that says what to change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{origin}: {what}")]
    Value { origin: SettingSource, what: String },
    /// The setting may be right, but this host isn't ready for it.
    #[error("{origin}: {what}")]
    Host { origin: SettingSource, what: String },
    #[error(
        "{origin}: {address} can be reached from other hosts, and there is no [tls]: run `holdfast ca init` on the first \
         host of a new cluster, join an existing one with `holdfast join`, or set tls.ca, tls.cert and tls.key; \
         insecure = true does without"
    )]
    NoCertificate { origin: SettingSource, address: std::net::SocketAddr },
}

impl ConfigError {
    /// Whether the mistake is in a flag, and so a usage error.
    #[must_use]
    pub fn is_usage(&self) -> bool {
        matches!(self, Self::Value { origin: SettingSource::Flag(_), .. })
    }

    /// Whether the same settings may work later, for example once the network is up or a disk is mounted.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        matches!(
            self,
            Self::Host { .. } | Self::NoCertificate { .. } | Self::File(FileError::Unreadable { .. })
        )
    }
}

/// A flag that was given: the key that it sets, its name, and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlagValue {
    pub key: &'static str,
    pub flag: &'static str,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Text(String),
    /// The path of a file with the text.
    File(PathBuf),
    Number(i64),
    Switch(bool),
    List(Vec<String>),
    Pairs(BTreeMap<String, String>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub value: Value,
    pub origin: SettingSource,
}

/// Settings by key. A later layer overrides earlier ones.
pub type Settings = BTreeMap<&'static str, Setting>;

pub fn from_file(path: &Path) -> Result<Settings, ConfigError> {
    let text = document::read(path)?;
    from_document(path, &Document::parse(&path.display().to_string(), &text)?)
}

/// Reads the settings in the parsed file at `path`.
pub fn from_document(path: &Path, document: &Document<'_>) -> Result<Settings, ConfigError> {
    let root = document.root();
    check_keys(&root)?;
    let mut settings = Settings::new();
    for (path_of_key, shape) in KEYS {
        let (table, key) = path_of_key.rsplit_once('.').unwrap_or(("", path_of_key));
        let inner = if table.is_empty() { None } else { root.section(table)? };
        let section = match (table, &inner) {
            ("", _) => &root,
            (_, Some(section)) => section,
            (_, None) => continue,
        };
        let value = match shape {
            Shape::Secret if section.is_table(key) => secret_file(section, key)?.map(Value::File),
            Shape::Port => match (section.number(key), section.boolean(key)) {
                (Ok(Some(number)), _) => Some(Value::Text(number.to_string())),
                (_, Ok(Some(switch))) => Some(Value::Text(switch.to_string())),
                _ => section.text(key)?.map(Value::Text),
            },
            Shape::Text | Shape::Secret => section.text(key)?.map(Value::Text),
            Shape::Number => section.number(key)?.map(Value::Number),
            Shape::Switch => section.boolean(key)?.map(Value::Switch),
            Shape::List => section.texts(key)?.map(Value::List),
            Shape::Pairs => section.pairs(key)?.map(Value::Pairs),
        };
        if let Some(value) = value {
            let origin = SettingSource::File {
                file: path.into(),
                line: section.line(key),
                key: (*path_of_key).to_owned(),
            };
            settings.insert(path_of_key, Setting { value, origin });
        }
    }
    Ok(settings)
}

/// Refuses unknown keys, and known ones in the wrong table.
fn check_keys(root: &Section<'_>) -> Result<(), FileError> {
    let keys_of = |table: &str| -> Vec<&str> {
        KEYS.iter().filter_map(|(key, _)| key.strip_prefix(table)?.strip_prefix('.')).collect()
    };
    let tables: Vec<_> = TABLES.iter().map(|table| (format!("[{table}]"), keys_of(table))).collect();
    let headers: Vec<_> = tables.iter().map(|(text, keys)| Header { text, keys }).collect();
    let check = |section: &Section<'_>, known: &[&str]| {
        headers::missing(section, known, &headers).map_or_else(|| section.only(known, &[]), Err)
    };
    let keys = KEYS.iter().map(|(k, _)| *k).filter(|k| !k.contains('.'));
    // They have nested tables, so `fencing` and `export` read them.
    let top: Vec<&str> = keys.chain(TABLES.iter().copied()).chain(["fencing", "export"]).collect();
    check(root, &top)?;
    for table in TABLES {
        let Some(section) = root.section(table)? else { continue };
        let known = keys_of(table);
        if let Some(key) = top.iter().find(|key| section.has(key) && !known.contains(key) && !root.has(key)) {
            return Err(section.bad(key, "this key belongs at the top of the file, above the first header"));
        }
        check(&section, &known)?;
    }
    Ok(())
}

fn secret_file(section: &Section<'_>, key: &str) -> Result<Option<PathBuf>, FileError> {
    let Some(table) = section.section(key)? else { return Ok(None) };
    table.only(&["file"], &[])?;
    match table.text("file")?.map(PathBuf::from) {
        Some(path) if path.is_absolute() => Ok(Some(path)),
        _ => Err(section.bad(key, "give an absolute path, like { file = \"/etc/holdfast/token\" }")),
    }
}

/// Reads the settings in variables. Their names are the keys in upper case: `HOLDFAST_LISTEN_GRPC`.
pub fn from_variables(
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<Settings, ConfigError> {
    let named: Vec<(String, &'static str, Shape)> = KEYS
        .iter()
        .map(|(k, shape)| (format!("HOLDFAST_{}", k.replace('.', "_").to_uppercase()), *k, *shape))
        .collect();
    let mut settings = Settings::new();
    for (name, text) in variables {
        if !name.starts_with("HOLDFAST_") || OTHER_VARIABLES.contains(&name.as_str()) {
            continue;
        }
        let origin = SettingSource::Variable(name.clone());
        if let Some((_, key, shape)) = named.iter().find(|(n, _, _)| *n == name) {
            let value = parse_value(*shape, &text)
                .map_err(|what| ConfigError::Value { origin: origin.clone(), what: what.to_string() })?;
            settings.insert(key, Setting { value, origin });
            continue;
        }
        // Variables of other programs may begin with `HOLDFAST_`, too: container platforms set such ones. Only a name
        // close to a setting's is an error.
        let near = nearest(&name, named.iter().map(|(n, _, _)| n.as_str()));
        if let Some(near) = near.filter(|near| distance(&name, near) <= MISSPELT_DISTANCE) {
            let what = format!("unknown variable; did you mean {near}?");
            return Err(ConfigError::Value { origin, what });
        }
    }
    Ok(settings)
}

pub fn from_flags(flags: &[FlagValue]) -> Result<Settings, ConfigError> {
    let mut settings = Settings::new();
    for FlagValue { key, flag, text } in flags {
        let shape = KEYS.iter().find(|(k, _)| k == key).expect("every flag sets a known key").1;
        let origin = SettingSource::Flag(flag);
        let value = parse_value(shape, text)
            .map_err(|what| ConfigError::Value { origin: origin.clone(), what: what.to_string() })?;
        settings.insert(key, Setting { value, origin });
    }
    Ok(settings)
}

/// Parses a value from a variable or flag. The items of lists and pairs are separated by commas.
fn parse_value(shape: Shape, text: &str) -> Result<Value, AnyError> {
    let items = || text.split(',').map(str::trim).filter(|s| !s.is_empty());
    match shape {
        Shape::Text | Shape::Secret | Shape::Port => Ok(Value::Text(text.to_owned())),
        Shape::Number => match text.parse() {
            Ok(number) => Ok(Value::Number(number)),
            Err(_) => Err(format_err!("\"{text}\" isn't a whole number; write digits alone")),
        },
        Shape::Switch => match text {
            "true" | "1" => Ok(Value::Switch(true)),
            "false" | "0" | "" => Ok(Value::Switch(false)),
            _ => Err(format_err!("\"{text}\" is neither true nor false; write one of them")),
        },
        Shape::List => Ok(Value::List(items().map(str::to_owned).collect())),
        Shape::Pairs => items()
            .map(|item| match item.split_once('=') {
                Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
                _ => Err(format_err!("\"{item}\" isn't a label; write key=value")),
            })
            .collect::<Result<_, _>>()
            .map(Value::Pairs),
    }
}

#[cfg(test)]
mod tests {
    use super::KEYS;
    use crate::{export, fencing};

    const REFERENCE: &str = include_str!("../../../docs/reference/agent.md");

    /// The table row of the reference whose first cell is `name`.
    fn row(name: &str) -> &'static str {
        let start = format!("| `{name}` |");
        let found = REFERENCE.lines().find(|line| line.starts_with(start.as_str()));
        found.unwrap_or_else(|| panic!("docs/reference/agent.md has no row for {name}"))
    }

    #[test]
    fn the_reference_lists_every_key() {
        for (key, _) in KEYS {
            let variable = format!("`HOLDFAST_{}`", key.replace('.', "_").to_uppercase());
            assert!(row(key).contains(variable.as_str()), "docs/reference/agent.md lacks {variable}");
        }
        for key in fencing::KEYS {
            row(&format!("fencing.{key}"));
        }
        for key in export::COMMON {
            row(&format!("export.NAME.{key}"));
        }
        for known in holdfast_export::TYPES {
            for field in known.fields {
                let (name, key) = (known.name, format!("`{}`", field.name));
                assert!(row(name).contains(key.as_str()), "docs/reference/agent.md lacks {key} of {name}");
            }
        }
    }
}
