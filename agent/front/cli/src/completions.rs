//! The command `holdfast completions`: prints the script with which a shell completes the words of `holdfast`.

use super::{args::Cli, error::CliError, session::print_bytes};
use clap::{Args, Command, CommandFactory as _};
use clap_complete::{Shell, generate};
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, Args, PartialEq, Eq)]
pub struct CompletionsArgs {
    /// The shell that reads the script
    pub shell: Shell,
}

pub fn run(args: CompletionsArgs) -> Result<(), CliError> {
    print_bytes(&script(args.shell))
}

/// Completes the names of nodes and workloads, which the agent knows.
const BASH_NAMES: &str = r#"
_holdfast_with_names() {
    _holdfast "$@"
    local word="${COMP_WORDS[COMP_CWORD]}" before="${COMP_WORDS[COMP_CWORD-1]}" list names
    case "$word $before" in
        -* | *" --ca" | *" --cert" | *" --key" | *" --token" | *" --index" | *" --snapshot") return 0 ;;
        *" --to") [[ ${COMP_WORDS[2]} == migrate ]] || return 0; list=node ;;
        *) case "${COMP_WORDS[1]} ${COMP_WORDS[2]}" in
            "node list" | "workload list" | "workload apply") return 0 ;;
            "node "* | "check node") list=node ;;
            "workload "* | "backup "* | "check workload") list=workload ;;
            *) return 0 ;;
        esac ;;
    esac
    # Another agent may belong to another cluster.
    [[ $COMP_CWORD -ge 3 && " ${COMP_WORDS[*]} " != *" --addr "* ]] || return 0
    names="$(timeout 2 "$1" "$list" list 2>/dev/null | awk 'NR > 1 { print $1 }')"
    [[ -z $names ]] || COMPREPLY=( $(compgen -W "$names" -- "$word") )
}
"#;

fn script(shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    let mut command = Cli::command();
    generate(shell, &mut command, "holdfast", &mut script);
    let script = String::from_utf8(script).expect("scripts are text");
    let script = match shell {
        Shell::Bash => {
            let (functions, registration) = script.rsplit_once("\nif ").expect("the function is registered");
            let registration = registration.replace("-F _holdfast ", "-F _holdfast_with_names ");
            format!("{functions}{BASH_NAMES}\nif {registration}")
        }
        // zsh takes what follows a colon for another part of the argument's description.
        Shell::Zsh => names_with_colons(&command).iter().fold(script, |script, name| {
            script.replace(&format!("]:{name}:"), &format!("]:{}:", name.replace(':', "\\:")))
        }),
        _ => script,
    };
    script.into_bytes()
}

/// The names of values such as `HOST[:PORT]`.
fn names_with_colons(command: &Command) -> BTreeSet<String> {
    let values = command.get_arguments().filter_map(|argument| argument.get_value_names()).flatten();
    let names = values.filter(|name| name.contains(':')).map(|name| name.to_string());
    names.chain(command.get_subcommands().flat_map(names_with_colons)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process;

    /// What bash offers for the last of `words`, which may be incomplete.
    fn bash_offers(words: &[&str]) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("holdfast");
        std::fs::write(&file, script(Shell::Bash)).unwrap();
        // A stand-in for the program, which lists two names.
        let program = dir.path().join("program");
        std::fs::write(&program, "#!/bin/sh\nprintf 'NAME  STATE\\n%s-1  up\\nother  up\\n' \"$1\"\n")
            .unwrap();
        // The shell installs it. A child of another test could inherit an open file of this process, and a
        // program that is open for writing can't be executed.
        let complete = "install -D -m 755 \"${0%/*}/program\" \"${0%/*}/bin/holdfast\" || exit 1
            PATH=${0%/*}/bin:$PATH
            source \"$0\" || exit 1
            COMP_WORDS=(\"$@\") COMP_CWORD=$(($# - 1))
            function=$(complete -p holdfast | sed 's/.* -F \\([^ ]*\\) .*/\\1/')
            \"$function\" holdfast \"${@: -1}\" \"${@: -2:1}\"
            printf '%s\\n' \"${COMPREPLY[@]}\"";
        let output =
            process::Command::new("bash").args(["-c", complete]).arg(&file).args(words).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
    }

    #[test]
    fn descriptions_for_zsh_have_no_colons_in_names() {
        let script = String::from_utf8(script(Shell::Zsh)).unwrap();
        assert!(script.contains("]:HOST[\\:PORT]:_default") && !script.contains("]:HOST[:"), "{script}");
        assert!(!script.contains("]:HOST:PORT"));
    }

    #[test]
    fn bash_completes_commands_and_flags() {
        assert_eq!(bash_offers(&["holdfast", "avail"]), ["availability"]);
        assert_eq!(bash_offers(&["holdfast", "node", "undr"]), ["undrain"]);
        assert_eq!(bash_offers(&["holdfast", "workload", "apply", "--dry"]), ["--dry-run"]);
        assert_eq!(bash_offers(&["holdfast", "completions", "fi"]), ["fish"]);
    }

    #[test]
    fn bash_completes_names() {
        assert_eq!(bash_offers(&["holdfast", "node", "drain", ""]), ["node-1", "other"]);
        assert_eq!(bash_offers(&["holdfast", "workload", "logs", "w"]), ["workload-1"]);
        assert_eq!(bash_offers(&["holdfast", "workload", "migrate", "web", "--to", "o"]), ["other"]);
        assert_eq!(bash_offers(&["holdfast", "workload", "rollback", "web", "--to", "o"]), [""]);
        assert_eq!(bash_offers(&["holdfast", "node", "dr"]), ["drain"]);
        assert_eq!(bash_offers(&["holdfast", "node", "drain", "--no"]), ["--no-wait"]);
    }
}
