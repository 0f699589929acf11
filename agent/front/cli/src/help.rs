//! Adds examples to the help of each command.

use super::args::Cli;
use clap::{Command, CommandFactory as _};

/// One command line on each line. A group of commands shows the first example of its members.
const EXAMPLES: &str = include_str!("examples.txt");

/// The definition of all commands, with their examples.
#[must_use]
pub fn command() -> Command {
    with_examples(Cli::command(), "holdfast")
}

fn with_examples(command: Command, name: &str) -> Command {
    let shown = if command.has_subcommands() { 1 } else { usize::MAX };
    let lines: Vec<&str> = examples(name).take(shown).collect();
    let heading = if lines.len() > 1 { "Examples" } else { "Example" };
    let notes = command.get_after_help().map_or_else(String::new, |notes| format!("{notes}\n\n"));
    command.after_help(format!("{notes}{heading}:\n  {}", lines.join("\n  "))).mut_subcommands(|member| {
        let name = format!("{name} {}", member.get_name());
        with_examples(member, &name)
    })
}

/// The examples of the command with this full name, such as `holdfast node drain`.
pub fn examples(name: &str) -> impl Iterator<Item = &'static str> {
    let ends_word = |rest: &str| rest.is_empty() || rest.starts_with(' ');
    EXAMPLES.lines().filter(move |line| line.strip_prefix(name).is_some_and(ends_word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_examples_are_accepted() {
        for line in EXAMPLES.lines() {
            let words = line.split(' ').take_while(|word| *word != "<").map(Into::into);
            if let Err(error) = crate::parse::parse(words) {
                panic!("{line}: {error}");
            }
        }
    }

    #[test]
    fn own_options_come_before_those_of_the_connection() {
        let help = command()
            .try_get_matches_from(["holdfast", "workload", "apply", "--help"])
            .unwrap_err()
            .to_string();
        let parts =
            ["--dry-run", "--yes", "--json", "Connection options:", "--addr <", "--token", "--wait site/"];
        assert!(parts.map(|part| help.find(part).expect(part)).is_sorted(), "{help}");
    }
}
