//! Parses `[fencing]` in the agent's file: how hosts of dead nodes are switched off.

use super::{
    alerting::secret,
    document::{FileError, Section},
    duration::milliseconds,
    names::check_node_name,
};
use cluster_core::ledger::SecretRef;
use std::{collections::BTreeMap, time::Duration};

pub(super) const KEYS: [&str; 7] =
    ["agent", "command", "options", "nodes", "timeout", "leave_off", "required"];
const TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUTS_MS: std::ops::RangeInclusive<u64> = 1_000..=600_000;
/// What Holdfast sets itself, so it can't be an option.
const RESERVED: [&str; 3] = ["action", "option", "nodename"];

pub type Options = BTreeMap<String, SecretRef>;

/// Default: hosts aren't switched off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fencing {
    pub device: Option<Device>,
    /// Whether this host must be off before its singletons start elsewhere. Its lease isn't enough then. Default: no.
    pub required: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    pub program: Program,
    /// The nodes that can be switched off, each with its own options. Empty: all nodes.
    pub nodes: BTreeMap<String, Options>,
    /// For each run of the program. Default: a minute.
    pub timeout: Duration,
    /// Whether hosts stay off. Default: no, they are switched on again.
    pub leave_off: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Program {
    /// A program of the fence-agents kind, with the options for all nodes.
    Agent { path: String, options: Options },
    /// A program and its arguments. It ends with exit code 0 once the host is off.
    Command(Vec<String>),
}

pub(super) fn fencing(root: &Section<'_>) -> Result<Fencing, FileError> {
    let Some(section) = root.section("fencing")? else { return Ok(Fencing::default()) };
    section.only(&KEYS, &[])?;
    let required = section.boolean("required")?.unwrap_or(false);
    let program = match (section.text("agent")?, section.texts("command")?) {
        (Some(_), Some(_)) => {
            return Err(section.bad("command", "there is an agent already; keep one of them"));
        }
        (Some(path), None) if path.is_empty() || path.contains(char::is_whitespace) => {
            return Err(section.bad("agent", "give a program's name or path, like \"fence_ipmilan\""));
        }
        (Some(path), None) => Program::Agent { path, options: options(&section, "options")? },
        (None, Some(command)) => {
            if command.first().is_none_or(String::is_empty) {
                let what = "the program is missing; write one like [\"/usr/local/bin/power-off\"]";
                return Err(section.bad("command", what));
            }
            if section.has("options") || section.has("leave_off") {
                let key = if section.has("options") { "options" } else { "leave_off" };
                return Err(section.bad(key, "only an agent has it, and a command is given"));
            }
            Program::Command(command)
        }
        (None, None) => {
            let other = KEYS.into_iter().find(|key| *key != "required" && section.has(key));
            if let Some(key) = other {
                return Err(section.bad(key, "it has no effect without fencing.agent or fencing.command"));
            }
            return Ok(Fencing { device: None, required });
        }
    };
    let device = Device {
        nodes: nodes(&section, &program)?,
        program,
        timeout: timeout(&section)?,
        leave_off: section.boolean("leave_off")?.unwrap_or(false),
    };
    Ok(Fencing { device: Some(device), required })
}

fn timeout(section: &Section<'_>) -> Result<Duration, FileError> {
    let Some(text) = section.text("timeout")? else { return Ok(TIMEOUT) };
    let ms = milliseconds(&text).map_err(|why| section.bad("timeout", why))?;
    if !TIMEOUTS_MS.contains(&ms) {
        return Err(section.bad("timeout", format!("\"{text}\" is out of range; give 1s to 10m")));
    }
    Ok(Duration::from_millis(ms))
}

fn nodes(section: &Section<'_>, program: &Program) -> Result<BTreeMap<String, Options>, FileError> {
    let Some(table) = section.section("nodes")? else { return Ok(BTreeMap::new()) };
    let mut nodes = BTreeMap::new();
    for name in table.names() {
        check_node_name(name).map_err(|why| table.bad(name, why))?;
        let options = options(&table, name)?;
        if matches!(program, Program::Command(_)) && !options.is_empty() {
            let what = "a command has no options; it learns the node from HOLDFAST_FENCE_NODE";
            return Err(table.bad(name, what));
        }
        nodes.insert(name.to_owned(), options);
    }
    if nodes.is_empty() {
        return Err(section.bad("nodes", "no node is named; name some, or take the table out for all nodes"));
    }
    Ok(nodes)
}

/// Options of a fence agent. Numbers, `true` and `false` may be written without quotes.
fn options(parent: &Section<'_>, key: &str) -> Result<Options, FileError> {
    let Some(table) = parent.section(key)? else { return Ok(Options::new()) };
    let mut options = Options::new();
    for name in table.names() {
        if RESERVED.contains(&name) {
            return Err(table.bad(name, "Holdfast sets it itself; take it out"));
        }
        if name.is_empty() || name.starts_with('-') || name.contains(['=', '\n', '#', ' ']) {
            return Err(
                table.bad(name, "write an option as in the agent's list, like \"ip\" or \"username\"")
            );
        }
        let value = match (table.number(name), table.boolean(name)) {
            (Ok(Some(number)), _) => SecretRef::Inline(number.to_string()),
            (_, Ok(Some(switch))) => SecretRef::Inline(u8::from(switch).to_string()),
            _ => match secret(&table, name)? {
                Some(SecretRef::Inline(text)) if text.contains(char::is_control) => {
                    return Err(table.bad(name, "it has a line end or another control character"));
                }
                Some(value) => value,
                None => continue,
            },
        };
        options.insert(name.to_owned(), value);
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::{super::document::Document, *};

    fn parsed(text: &str) -> Result<Fencing, String> {
        let document = Document::parse("a.toml", text).unwrap();
        fencing(&document.root()).map_err(|error| error.to_string())
    }

    #[test]
    fn an_agent_has_options_for_all_nodes_and_for_each() {
        let text = "[fencing]\nagent = \"fence_ipmilan\"\ntimeout = \"20s\"\n\
                    options = { lanplus = true, ipport = 623, password = { file = \"/etc/pw\" } }\n\
                    [fencing.nodes]\nweb-1 = { ip = \"10.0.0.1\" }\nweb-2 = {}\n";
        let device = parsed(text).unwrap().device.unwrap();
        let inline = |text: &str| SecretRef::Inline(text.to_owned());
        let Program::Agent { options, .. } = &device.program else { panic!("{device:?}") };
        assert_eq!(options["lanplus"], inline("1"));
        assert_eq!(options["ipport"], inline("623"));
        assert_eq!(options["password"], SecretRef::File("/etc/pw".to_owned()));
        assert_eq!(device.nodes["web-1"]["ip"], inline("10.0.0.1"));
        assert_eq!((device.nodes.len(), device.timeout), (2, Duration::from_secs(20)));
    }

    #[test]
    fn a_host_may_only_say_that_it_must_be_off() {
        assert_eq!(parsed("[fencing]\nrequired = true"), Ok(Fencing { device: None, required: true }));
        assert_eq!(parsed("name = \"a\""), Ok(Fencing::default()));
    }

    #[test]
    fn mistakes_name_the_line_and_the_way_out() {
        for (text, expected) in [
            ("agent = \"f\"\ncommand = [\"g\"]", "a.toml:3: fencing.command: there is an agent already"),
            ("timeout = \"20s\"", "a.toml:2: fencing.timeout: it has no effect without fencing.agent"),
            ("command = []", "a.toml:2: fencing.command: the program is missing"),
            ("command = [\"g\"]\nleave_off = true", "a.toml:3: fencing.leave_off: only an agent has it"),
            (
                "agent = \"f\"\noptions = { action = \"off\" }",
                "a.toml:3: fencing.options.action: Holdfast sets it",
            ),
            ("agent = \"f\"\ntimeout = \"1h\"", "a.toml:3: fencing.timeout: \"1h\" is out of range"),
            ("agent = \"f\"\noptions = { ip = [] }", "a.toml:3: fencing.options.ip: write a text in quotes"),
            ("agnet = \"f\"", "a.toml:2: unknown key fencing.agnet; did you mean fencing.agent?"),
            (
                "command = [\"g\"]\nnodes = { a = { ip = \"1\" } }",
                "a.toml:3: fencing.nodes.a: a command has no",
            ),
        ] {
            let error = parsed(&format!("[fencing]\n{text}")).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
