//! Where `holdfast secret set` gets its value from.

use crate::error::{CliError, Reason, failure};
use cluster_core::{any_error::Context as _, limits::SECRET_BYTES, text::catalogue::secrets};
use rand::distr::{Alphanumeric, SampleString as _};
use ratatui::crossterm::terminal;
use std::io::{self, BufRead as _, IsTerminal as _, Read as _};

/// 190 bits, and nothing that a shell, SQL or a URL needs quoted.
const GENERATED_CHARS: usize = 32;
const CONTROL_C: char = '\x03';
const CONTROL_D: char = '\x04';
const CONTROL_U: char = '\x15';

pub fn generate() -> Vec<u8> {
    Alphanumeric.sample_string(&mut rand::rng(), GENERATED_CHARS).into_bytes()
}

/// Reads standard input byte for byte, or one hidden line at a terminal.
pub fn read(name: &str) -> Result<Vec<u8>, CliError> {
    let value = if io::stdin().is_terminal() { prompt(name) } else { read_all() };
    let value = value.context("nothing was set")?;
    // An empty line is what `echo "$UNSET"` writes.
    if value.trim_ascii().is_empty() {
        return Err(failure!(
            BadInput,
            "nothing was set, because the value is empty; --generate makes a random one"
        ));
    }
    if value.len() > SECRET_BYTES {
        return Err(CliError::Failed(
            Reason::BadInput,
            secrets::INVALID_SIZE.with(&[&(SECRET_BYTES >> 10)]).into(),
        ));
    }
    Ok(value)
}

fn read_all() -> io::Result<Vec<u8>> {
    let mut value = Vec::new();
    io::stdin().take(SECRET_BYTES as u64 + 1).read_to_end(&mut value)?;
    Ok(value)
}

/// In raw mode Ctrl-C is a character, so the terminal gets its echo back in any case.
fn prompt(name: &str) -> io::Result<Vec<u8>> {
    terminal::enable_raw_mode()?;
    eprint!("Value of {name} (not shown): ");
    let typed = read_keys();
    terminal::disable_raw_mode()?;
    eprintln!();
    line_of(&String::from_utf8(typed?).map_err(io::Error::other)?).map(String::into_bytes)
}

/// Takes all that was pasted, so that no further line of it reaches the shell.
fn read_keys() -> io::Result<Vec<u8>> {
    let mut input = io::stdin().lock();
    let mut typed = Vec::new();
    loop {
        let keys = input.fill_buf()?.to_vec();
        input.consume(keys.len());
        typed.extend_from_slice(&keys);
        if keys.is_empty()
            || keys.iter().any(|key| ['\r', '\n', CONTROL_C, CONTROL_D].contains(&char::from(*key)))
        {
            return Ok(typed);
        }
    }
}

fn line_of(typed: &str) -> io::Result<String> {
    let mut line = String::new();
    for key in typed.trim_end_matches(['\r', '\n', CONTROL_D]).chars() {
        match key {
            CONTROL_C => return Err(io::Error::other("it was interrupted")),
            '\r' | '\n' => {
                return Err(io::Error::other(
                    "the prompt takes one line; use holdfast secret set NAME < FILE",
                ));
            }
            '\x08' | '\x7f' => drop(line.pop()),
            CONTROL_U => line.clear(),
            _ => line.push(key),
        }
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_value_can_be_corrected_and_a_pasted_certificate_is_refused() {
        assert_eq!(line_of("wrong\x15pasä\x7fs \r").unwrap(), "pass ");
        assert!(line_of("pass\x03").is_err());
        assert!(line_of("-----BEGIN\rMIIB\r").is_err());
    }
}
