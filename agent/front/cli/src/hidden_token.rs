//! Takes the value of `--token` out of the process list, which every user of a host can read.
//!
//! The process replaces itself by one without the flag, and passes the token in its environment, which only the same user
//! can read. The arguments that are left work for another start, too: a token is needed only once to join.

use super::error::CliError;
use holdfast_certificates::token::{PREFIX, Token};
use std::{
    ffi::{OsStr, OsString},
    fs::File,
    io::{IsTerminal as _, Read as _},
    os::{fd::AsFd as _, unix::process::CommandExt as _},
    process::Command,
};

const FLAG: &str = "--token";
/// The value of the flag that stands for standard input.
const STANDARD_INPUT: &str = "-";
/// Passes the token to the process that replaces this one.
const VARIABLE: &str = "HOLDFAST_VALUE_OF_TOKEN_FLAG";
/// A longer line is no token.
const LINE_BYTES: u64 = 4_096;

/// Returns the arguments to parse, with the token. Doesn't return if the process list has a token.
///
/// # Safety
/// The process must have one thread, as this changes its environment.
pub unsafe fn hide(mut arguments: Vec<OsString>) -> Result<Vec<OsString>, CliError> {
    let taken = take_token(&mut arguments);
    refuse_other_tokens(&mut arguments)?;
    let token = match (std::env::var_os(VARIABLE), taken) {
        (_, Some(token)) if token == STANDARD_INPUT => replace_process(&arguments, read_line()?.into()),
        (_, Some(token)) => replace_process(&arguments, token),
        (Some(passed), None) => {
            // SAFETY: the caller promises that there is no other thread. Child processes must not inherit the token.
            unsafe { std::env::remove_var(VARIABLE) };
            passed
        }
        (None, None) => return Ok(arguments),
    };
    let mut flag = OsString::from(format!("{FLAG}="));
    flag.push(token);
    arguments.insert(arguments.len().min(1), flag);
    Ok(arguments)
}

/// Removes the flag and returns its value. A flag that is wrong or repeated stays, and the parser reports it.
fn take_token(arguments: &mut Vec<OsString>) -> Option<OsString> {
    let words = arguments.iter().map(|word| word.to_str().unwrap_or_default());
    let words: Vec<&str> = words.take_while(|word| *word != "--").collect();
    let mut flags = words.iter().enumerate().filter(|(_, word)| word.split('=').next() == Some(FLAG));
    let (Some((at, flag)), None) = (flags.next(), flags.next()) else { return None };
    let (value, last) = match flag.split_once('=') {
        Some((_, value)) => (value, at),
        None => (*words.get(at + 1)?, at + 1),
    };
    let token = (value == STANDARD_INPUT || value.contains(PREFIX)).then(|| OsString::from(value))?;
    arguments.drain(at..=last);
    Some(token)
}

/// A token in the place of a name would be stored, and shown to every viewer. `token delete` gets its id instead.
fn refuse_other_tokens(arguments: &mut [OsString]) -> Result<(), CliError> {
    let deletes = arguments.windows(2).any(|words| words[0] == "token" && words[1] == "delete");
    for word in arguments {
        match Token::parse(&word.to_string_lossy()) {
            Ok(token) if deletes => *word = token.id.into(),
            Ok(token) => {
                let id = token.id;
                return Err(CliError::Usage(format!(
                    "an argument is token {id}, which is a secret; give it once, after {FLAG}"
                )));
            }
            Err(_) => {}
        }
    }
    Ok(())
}

/// Returns only if the process can't be replaced.
fn replace_process(arguments: &[OsString], token: OsString) -> OsString {
    let name = arguments.first().map_or(OsStr::new("holdfast"), OsString::as_os_str);
    let error = match std::env::current_exe() {
        Ok(program) => {
            Command::new(program).arg0(name).args(arguments.iter().skip(1)).env(VARIABLE, &token).exec()
        }
        Err(error) => error,
    };
    eprintln!(
        "holdfast: {FLAG} can't be taken out of the process list ({error}); use HOLDFAST_TOKEN instead"
    );
    token
}

/// Reads the first line of standard input, and leaves the rest for the command.
fn read_line() -> Result<String, CliError> {
    let failed = |why: &str| CliError::Usage(format!("{FLAG} -: {why}; pass the token as its first line"));
    let unreadable = |error: std::io::Error| failed(&format!("standard input can't be read ({error})"));
    let input = File::from(std::io::stdin().as_fd().try_clone_to_owned().map_err(unreadable)?);
    if input.is_terminal() {
        eprint!("Token: ");
    }
    let (mut input, mut line, mut byte) = (input.take(LINE_BYTES), Vec::new(), [0]);
    while input.read(&mut byte).map_err(unreadable)? == 1 && byte != *b"\n" {
        line.push(byte[0]);
    }
    // This also drops a byte order mark, and the zeros of UTF-16.
    let line: String = line.into_iter().filter(u8::is_ascii_graphic).map(char::from).collect();
    if line.is_empty() { Err(failed("standard input has no token")) } else { Ok(line) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_no_name() {
        let token = Token::generate("shop", None);
        let line = |noun: &str, verb: &str| ["h", noun, verb, &token.to_text()].map(OsString::from);
        let mut delete = line("token", "delete");
        refuse_other_tokens(&mut delete).unwrap();
        assert_eq!(delete[3], *token.id);
        let refused = refuse_other_tokens(&mut line("cert", "revoke")).unwrap_err().to_string();
        assert!(refused.contains(&token.id) && !refused.contains(PREFIX), "{refused}");
    }

    #[test]
    fn the_flag_is_taken_out_wherever_it_stands() {
        let taken = |line: &str| {
            let mut arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            let token = take_token(&mut arguments).map(|token| token.into_string().unwrap());
            (token, arguments.join(OsStr::new(" ")).into_string().unwrap())
        };
        for line in ["h --token hf1_a events -f", "h events --token=hf1_a -f", "h events -f --token hf1_a"] {
            assert_eq!(taken(line), (Some("hf1_a".to_owned()), "h events -f".to_owned()));
        }
        assert_eq!(taken("h agent --token -"), (Some("-".to_owned()), "h agent".to_owned()));
        for line in ["h --token", "h --token --json", "h -- --token hf1_a", "h --token hf1_a --token hf1_b"] {
            assert_eq!(taken(line), (None, line.to_owned()));
        }
    }
}
