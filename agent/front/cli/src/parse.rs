//! Parses the command line. Each error is one sentence.

use super::{
    args::{Cli, Command},
    error::CliError,
    failure::ACKNOWLEDGED,
};
use clap::{
    CommandFactory as _, FromArgMatches as _,
    error::{ContextKind, ContextValue, ErrorKind},
};
use holdfast_common::nearest::nearest;
use std::ffi::OsString;

/// The result of parsing the command line.
pub enum Parsed {
    Command(Box<Cli>),
    /// Help or version that was asked for. It goes to standard output.
    Stdout(String),
    /// Help because a subcommand is missing. It goes to standard error, as a usage error.
    Stderr(String),
}

pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Parsed, CliError> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let matches = super::help::command().try_get_matches_from(&arguments);
    let cli = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(e) => {
            return match e.kind() {
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
                    Ok(Parsed::Stdout(e.render().to_string()))
                }
                ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
                    Ok(Parsed::Stderr(e.render().to_string()))
                }
                ErrorKind::InvalidSubcommand => Err(unknown(&arguments, &e)),
                _ => Err(CliError::Usage(sentence(&e.render().to_string()))),
            };
        }
    };
    let joins = matches!(cli.command, Command::Join(_));
    let takes_token = joins || matches!(cli.command, Command::Agent(_));
    let given = cli.client.token.as_ref().map(|_| "--token").filter(|_| !takes_token);
    if !matches!(cli.command, Command::Client(_))
        && let Some(flag) = cli.client.given().filter(|flag| !joins || *flag != "--json").or(given)
    {
        let what = format!("{flag} is only for commands that connect to an agent; leave it out");
        return Err(CliError::Usage(what));
    }
    Ok(Parsed::Command(Box::new(cli)))
}

/// The first word of the command, also of a wrong one.
pub fn command(arguments: &[OsString]) -> Option<String> {
    let matches = Cli::command().ignore_errors(true).try_get_matches_from(arguments).ok()?;
    matches.subcommand_name().map(str::to_owned)
}

/// The error for a command that is misspelt.
fn unknown(arguments: &[OsString], error: &clap::Error) -> CliError {
    let word = match error.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(word)) => word.as_str(),
        _ => "",
    };
    // The nouns in front of the word.
    let (mut command, mut prefix) = (Cli::command(), "holdfast".to_owned());
    for noun in arguments.iter().map(|argument| argument.to_string_lossy()).take_while(|noun| noun != word) {
        if let Some(found) = command.find_subcommand(&*noun).cloned() {
            (command, prefix) = (found, format!("{prefix} {noun}"));
        }
    }
    let word = word.escape_debug().to_string();
    if prefix == "holdfast alert" && word == "ack" {
        return CliError::Usage(format!("`holdfast alert ack` isn't a command: {ACKNOWLEDGED}"));
    }
    let known: Vec<String> = command.get_subcommands().map(|c| c.get_name().to_owned()).collect();
    CliError::Usage(match nearest(&word, known.iter().map(String::as_str)) {
        Some(near) => format!("`{prefix} {word}` isn't a command; did you mean `{prefix} {near}`?"),
        None => format!("`{prefix} {word}` isn't a command; see `{prefix} --help`"),
    })
}

/// Joins the lines of a message of clap into one sentence.
fn sentence(rendered: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    let mut usage = "";
    for line in rendered.lines().map(str::trim).filter(|l| !l.is_empty()) {
        match line.strip_prefix("Usage: ") {
            Some(found) => usage = found,
            None if line.starts_with("For more information") => {}
            None => parts.push(line.trim_start_matches("error: ").trim_start_matches("tip: ")),
        }
    }
    let message = parts.join("; ").replace(":; ", ": ");
    if usage.is_empty() { message } else { format!("{message}; usage: {usage}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        args::{AgentArgs, ClientArgs, DemoArgs},
        commands::ClientCommand,
        node::NodeCommand,
    };

    fn command(line: &str) -> Cli {
        match parse(line.split_whitespace().map(OsString::from)) {
            Ok(Parsed::Command(cli)) => *cli,
            Ok(Parsed::Stdout(text) | Parsed::Stderr(text)) => panic!("{text}"),
            Err(e) => panic!("{e}"),
        }
    }

    fn usage_error(line: &str) -> String {
        match parse(line.split_whitespace().map(OsString::from)) {
            Err(e) => {
                assert_eq!(e.exit_code(), 64);
                let message = e.to_string();
                assert!(!message.contains('\n'), "{message}");
                message
            }
            Ok(_) => panic!("{line} was accepted"),
        }
    }

    #[test]
    fn clap_accepts_the_definition() {
        Cli::command().debug_assert();
    }

    #[test]
    fn client_flags_stand_before_or_after_the_command() {
        for line in ["holdfast --addr a:1 --json status", "holdfast status --json --addr a:1"] {
            let cli = command(line);
            assert_eq!(
                cli.client,
                ClientArgs { addr: Some("a:1".into()), json: true, ..ClientArgs::default() }
            );
        }
    }

    #[test]
    fn acknowledging_an_alert_suggests_a_silence() {
        for line in ["holdfast failure ack DiskFull", "holdfast alert ack DiskFull"] {
            let message = usage_error(line);
            assert!(message.contains("holdfast alert silence NAME --for 2h"), "{message}");
        }
    }

    #[test]
    fn documented_commands_are_accepted() {
        for line in [
            "status",
            "leave",
            "check cluster -c 1 --addr n1,n2 --timeout 5",
            "check node n1 --no-agent CRITICAL",
            "check workload w -w 3: --critical 2:",
            "check failures -t 500ms",
            "doctor --node n2",
            "simulate -",
            "drill rack.txt --for 10m --yes --force",
            "drill --undo",
            "node list",
            "node show n1",
            "node undrain n1",
            "node confirm-off n1 --yes",
            "node remove n1",
            "workload apply a.toml b.toml --dry-run",
            "workload apply a.toml --if-version 7",
            "workload apply dir - --prune --yes --wait",
            "workload delete w --if-exists",
            "alert apply - --dry-run",
            "workload list",
            "workload show w",
            "workload logs w -f --index 2",
            "workload logs w -n 20 --since 10m",
            "workload logs w --tail 0 -f",
            "workload logs w --all --node n2",
            "workload stop w",
            "workload start w",
            "workload delete w",
            "failure list --open --node n1 --workload w --since 24h",
            "failure show 12",
            "failure ack 12",
            "availability --by workload --since 30d",
            "alert list",
            "alert apply a.toml",
            "alert test oncall",
            "alert check a.toml",
            "alert preview oncall",
            "alert preview oncall --failure 12",
            "alert silence alert=NodeDead node=~n.* --for 2h --comment switches",
            "alert silence NodeDead --from 2026-01-31T20:00:00Z --until 2026-02-01T20:00:00Z",
            "alert silence {node=\"n1\"} --from 2h --for 1h",
            "alert silence",
            "alert import alertmanager.yml --out alerts.toml",
            "alert unsilence 42",
            "alert silences",
            "events -f --since 1h",
            "raft status",
            "raft snapshot",
            "raft snapshot save shop.ledger --force --local",
            "raft snapshot show shop.ledger",
            "raft snapshot show --from s3://b/p --id ab12 --cluster shop --password-file /p",
            "raft snapshot restore - --yes",
            "raft snapshot restore shop.ledger --dry-run",
            "raft snapshot restore --from /mnt/backup --cluster shop",
            "raft snapshot restore --cancel",
            "raft snapshot schedule --to /mnt/backup --every 10m --keep 12",
            "raft snapshot schedule --off",
            "raft snapshot list",
        ] {
            command(&format!("holdfast {line} --json"));
        }
        let Command::Client(ClientCommand::Node(node)) = command("holdfast node drain n1 --no-wait").command
        else {
            panic!()
        };
        assert_eq!(
            node,
            NodeCommand::Drain {
                node: "n1".into(),
                accept_loss: false,
                stop_jobs_after: None,
                no_wait: true
            }
        );
        let Command::Demo(demo) = command("holdfast demo --nodes 7 --once").command else { panic!() };
        assert_eq!(demo, DemoArgs { nodes: 7, once: true });
    }

    #[test]
    fn the_agents_flags_become_settings() {
        let Command::Agent(agent) =
            command("holdfast agent --listen 127.0.0.1:1 --join a:1,b:2 --label x=1 --label y=2").command
        else {
            panic!()
        };
        let flags: Vec<_> = agent.flags(None).into_iter().map(|f| (f.key, f.flag, f.text)).collect();
        assert_eq!(
            flags,
            [
                ("listen.grpc", "--listen", "127.0.0.1:1".to_owned()),
                ("join.seeds", "--join", "a:1,b:2".to_owned()),
                ("labels", "--label", "x=1,y=2".to_owned()),
            ]
        );
        assert_eq!(AgentArgs::default().flags(None), []);
    }

    #[test]
    fn usage_errors_are_one_sentence_with_a_suggestion() {
        assert_eq!(
            usage_error("holdfast stats"),
            "`holdfast stats` isn't a command; did you mean `holdfast status`?"
        );
        assert_eq!(
            usage_error("holdfast alert aply x"),
            "`holdfast alert aply` isn't a command; did you mean `holdfast alert apply`?"
        );
        assert!(usage_error("holdfast status --jsn").contains("--json"));
        assert!(usage_error("holdfast failure show x").contains("invalid value 'x'"));
        assert!(usage_error("holdfast workload apply").contains("FILE"));
        assert!(usage_error("holdfast agent --dev --join a:1").contains("cannot be used with"));
        assert_eq!(
            usage_error("holdfast agent --json"),
            "--json is only for commands that connect to an agent; leave it out"
        );
    }

    #[test]
    fn requested_help_goes_to_standard_output() {
        for line in ["holdfast --help", "holdfast --version", "holdfast node --help"] {
            assert!(matches!(parse(line.split_whitespace().map(OsString::from)), Ok(Parsed::Stdout(_))));
        }
        for line in ["holdfast", "holdfast node"] {
            assert!(matches!(parse(line.split_whitespace().map(OsString::from)), Ok(Parsed::Stderr(_))));
        }
    }
}
