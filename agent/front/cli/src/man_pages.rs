//! `holdfast man-pages DIRECTORY` writes a manual page for each command. Packages contain these pages.

use super::{args::Cli, error::CliError};
use clap::{Command, CommandFactory as _};
use clap_mangen::{
    Man,
    roff::{Roff, bold, roman},
};
use holdfast_common::StorageError;
use std::{fs, io, path::Path};

/// Neither the help nor completions have this command.
pub const COMMAND: &str = "man-pages";

/// Further sections of the page `holdfast(1)`: a title, and pairs of a term and its explanation.
const SECTIONS: &[(&str, &[(&str, &str)])] = &[
    (
        "EXIT STATUS",
        &[
            ("0", "Success. For status: the cluster is healthy."),
            ("1", "The command failed. For status: the cluster is degraded."),
            ("2", "For status: the state is critical, or there is no leader."),
            ("3", "No agent answers."),
            ("64", "The arguments are wrong."),
        ],
    ),
    (
        "ENVIRONMENT",
        &[
            ("HOLDFAST_ADDR, HOLDFAST_CA, HOLDFAST_CERT, HOLDFAST_KEY, HOLDFAST_TOKEN", "As the flags."),
            (
                "HOLDFAST_LISTEN_GRPC, HOLDFAST_JOIN_SEEDS, …",
                "Settings of the agent. The name is that in the file, in capital letters and with \"_\" for \".\".",
            ),
        ],
    ),
    (
        "FILES",
        &[
            ("/etc/holdfast/agent.toml", "The agent's settings. It runs without the file, too."),
            ("/var/lib/holdfast", "The node's identity, its certificate, and its copy of the ledger."),
            ("/run/holdfast/7400.sock", "The socket for users of this host."),
            ("/usr/share/doc/holdfast", "The manual, and examples for all files."),
        ],
    ),
];

/// Makes `directory` if it doesn't exist.
pub fn run(directory: &Path) -> Result<(), CliError> {
    let failed = |path: &Path, error| CliError::other(StorageError::io("write", path, error));
    fs::create_dir_all(directory).map_err(|error| failed(directory, error))?;
    for (name, page) in pages().map_err(|error| failed(directory, error))? {
        let path = directory.join(name);
        fs::write(&path, page).map_err(|error| failed(&path, error))?;
    }
    Ok(())
}

/// The file name and the text of each page.
fn pages() -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut root = Cli::command();
    root.build();
    let mut pages = Vec::new();
    let mut commands = vec![&root];
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands().filter(|command| !command.is_hide_set()));
        pages.push(page(command)?);
    }
    Ok(pages)
}

fn page(command: &Command) -> io::Result<(String, Vec<u8>)> {
    let is_main = command.get_name() == "holdfast";
    // The main page explains the flags of all commands.
    let own_flags = command
        .clone()
        .mut_args(|flag| if !is_main && flag.is_global_set() { flag.hide(true) } else { flag });
    let man = Man::new(own_flags)
        // An empty date would be left out, and the program's name would take its place.
        .date(" ")
        .source(format!("holdfast {}", env!("CARGO_PKG_VERSION")))
        .manual("Holdfast");
    let mut text = Vec::new();
    man.render_title(&mut text)?;
    man.render_name_section(&mut text)?;
    man.render_synopsis_section(&mut text)?;
    man.render_description_section(&mut text)?;
    man.render_options_section(&mut text)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut text)?;
    }
    let mut more = Roff::new();
    if is_main {
        for (title, entries) in SECTIONS {
            more.control("SH", [*title]);
            for (term, explanation) in *entries {
                more.control("TP", []);
                more.text([bold(*term)]);
                more.text([roman(*explanation)]);
            }
        }
    } else {
        more.control("SH", ["SEE ALSO"]);
        more.text([bold("holdfast"), roman("(1), also for the flags of all commands")]);
    }
    more.to_writer(&mut text)?;
    Ok((man.get_filename(), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_page() {
        let dir = tempfile::tempdir().unwrap();
        run(&dir.path().join("man1")).unwrap();
        let read = |name: &str| fs::read_to_string(dir.path().join("man1").join(name)).unwrap();
        let main = read("holdfast.1");
        assert!(main.contains("holdfast\\-node(1)") && main.contains("/var/lib/holdfast"), "{main}");
        let apply = read("holdfast-workload-apply.1");
        assert!(apply.contains("\\-\\-dry\\-run") && !apply.contains("\\-\\-addr\\fR"), "{apply}");
    }
}
