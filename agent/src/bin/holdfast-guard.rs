//! The `holdfast-guard` binary: the processes that lock their whole program in memory. To stay small, it uses no other
//! crate than `holdfast_guard`. `holdfast` has the same commands.

use holdfast_guard::{address, guard, keeper, program};
use std::{ffi::OsString, path::Path, process::ExitCode};

const EXIT_USAGE: u8 = 64;

fn main() -> ExitCode {
    let mut words = std::env::args_os().skip(1);
    let command = words.next().unwrap_or_default();
    let arguments: Vec<OsString> = words.collect();
    let path = arguments.first().map_or(Path::new(""), Path::new);
    match command.to_str().unwrap_or_default() {
        "guard" => guard::main(path),
        "keeper" => keeper::main(&arguments),
        address::protocol::COMMAND => address::main(path),
        "--version" => {
            println!("{}", program::VERSION);
            ExitCode::SUCCESS
        }
        _ => {
            eprintln!("{}: only the agent starts this program; see `holdfast --help`", program::NAME);
            ExitCode::from(EXIT_USAGE)
        }
    }
}
