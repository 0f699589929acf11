//! Mistakes that the text of a command shows. Most come from writing it as for a shell, though no shell reads it.

use cluster_core::text::{Text, catalogue::starts};
use std::path::Path;

/// Stands for arguments that a message doesn't show.
const LEFT_OUT: &str = "…";
/// The most bytes of a word that a message repeats, and the most words.
const SHOWN_BYTES: usize = 300;
const SHOWN_WORDS: usize = 40;

/// Commands of a shell that are no programs.
const BUILTINS: [&str; 12] =
    ["cd", "source", ".", "export", "exec", "eval", "set", "unset", "ulimit", "umask", "for", "while"];
/// `;` is missing, because `find` needs it as an argument.
const OPERATORS: [&str; 11] = ["|", "||", "&&", "&", ">", ">>", "<", "2>", "2>>", "&>", "2>&1"];
const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];
/// Signs that word processors and input methods write for `-`.
const DASHES: [char; 6] = ['\u{2010}', '\u{2011}', '\u{2013}', '\u{2014}', '\u{2212}', '\u{ff0d}'];

/// The first mistake in a command. It may run nevertheless: any text can be a file's name or an argument.
#[must_use]
pub fn mistake(command: &[String]) -> Option<String> {
    let program = command.first()?;
    let is_there = program.starts_with('/') && Path::new(program).exists();
    program_mistake(command).filter(|_| !is_there).map(String::from).or_else(|| argument_mistake(command))
}

/// Why the first word is probably no program's name.
fn program_mistake(command: &[String]) -> Option<Text> {
    mistake_in_program(command.first()?, command)
}

/// As [`program_mistake`], for readers who may not see arguments, which may have credentials.
pub(crate) fn program_mistake_without_arguments(command: &[String]) -> Option<Text> {
    let program = command.first()?;
    let start = program.trim_start();
    let end = start.find(|c: char| c.is_whitespace() || c == '=');
    let name = match end.map(|end| start.split_at(end)) {
        Some((variable, rest)) if rest.starts_with('=') => format!("{variable}={LEFT_OUT}"),
        Some((first, rest)) if !rest.trim().is_empty() => format!("{first} {LEFT_OUT}"),
        _ => program.clone(),
    };
    let arguments = (command.len() > 1 && name == *program).then(|| LEFT_OUT.to_owned());
    mistake_in_program(program, &Vec::from_iter([name].into_iter().chain(arguments)))
}

/// `command` is what the message shows.
fn mistake_in_program(program: &str, command: &[String]) -> Option<Text> {
    let (shown_program, arguments) = command.split_first()?;
    let name = shown(shown_program);
    let words: Vec<&str> = program.split_whitespace().collect();
    let first = *words.first()?;
    if is_windows_path(program) {
        return Some(starts::WINDOWS_PATH.with(&[&name]));
    }
    let is_assignment = first.split_once('=').is_some_and(|(name, _)| is_variable(name));
    if is_assignment || BUILTINS.contains(&first) || program.contains(['|', '&', ';', '<', '>', '`']) {
        return Some(starts::NEEDS_SHELL.with(&[&name, &in_shell(command)]));
    }
    if program.contains('$') || words.iter().any(|word| word.starts_with('~')) {
        let list = in_shell(command);
        return Some(starts::UNEXPANDED.with(&[&name, &list]));
    }
    if words == [program] {
        return None;
    }
    // A path may have spaces, as in "/opt/My App/run".
    let is_path = words.len() > 1
        && first.contains('/')
        && words.last().is_some_and(|last| last.contains('/'))
        && !words[1..].iter().any(|word| word.starts_with(['-', '/', '.']))
        && !Path::new(first).is_file();
    if is_path {
        return None;
    }
    let list = if program.contains(['"', '\'', '*', '\\']) {
        in_shell(command)
    } else {
        list(shown_program.split_whitespace().chain(arguments.iter().map(String::as_str)))
    };
    Some(starts::NOT_A_LIST.with(&[&name, &list]))
}

/// The first argument that the program probably gets in another form than was meant.
#[must_use]
pub fn argument_mistake(command: &[String]) -> Option<String> {
    // A script and its own arguments follow.
    let mut plain = command.iter().enumerate().skip(1).take_while(|(_, word)| !takes_script(word));
    plain.find_map(|(at, word)| {
        let name = shown(word);
        if is_operator(word) {
            let list = in_shell(command);
            Some(format!("the program gets \"{name}\" as an argument, since no shell is used: write {list}"))
        } else if is_expanded(word) {
            let list = in_shell(command);
            Some(format!("only a shell replaces ~ and variables in \"{name}\": write the value, or {list}"))
        } else if word.starts_with(DASHES)
            && word.trim_start_matches(DASHES).starts_with(|c: char| c.is_ascii_alphabetic())
        {
            Some(format!("\"{name}\" begins with a typographic dash: write \"-\" or \"--\" in its place"))
        } else {
            let (option, value) = word.split_once(' ')?;
            let is_option = option.starts_with("--") && option.len() > 2 && !option.contains('=');
            let (before, after) = (command[..at].iter(), command[at + 1..].iter());
            let words =
                before.map(String::as_str).chain([option, value.trim()]).chain(after.map(String::as_str));
            is_option.then(|| format!("the program gets \"{name}\" as one argument: write {}", list(words)))
        }
    })
}

/// Whether the command is a shell whose script ends with `&`.
#[must_use]
pub fn ends_in_background(command: &[String]) -> bool {
    let [shell, option, script] = command else { return false };
    let script = script.trim_end();
    is_shell(shell) && takes_script(option) && script.ends_with('&') && !script.ends_with("\\&")
}

/// What to change so that this command's program stays in the foreground.
#[must_use]
pub fn foreground_advice(command: &[String]) -> Text {
    let arguments = match command.first().map_or("", |program| file_name(program)) {
        "nginx" | "openresty" => r#""-g", "daemon off;""#,
        "redis-server" | "valkey-server" => r#""--daemonize", "no""#,
        "httpd" | "apache2" | "apachectl" | "apache2ctl" => r#""-DFOREGROUND""#,
        "sshd" => r#""-D""#,
        "haproxy" => r#""-db""#,
        "cron" => r#""-f""#,
        "dnsmasq" => r#""--keep-in-foreground""#,
        name if name.starts_with("php-fpm") => r#""--nodaemonize""#,
        "service" | "systemctl" => return starts::USE_UNIT.text(),
        _ => return starts::AVOID_DAEMON.text(),
    };
    starts::ADD_ARGUMENTS.with(&[&arguments])
}

/// Whether a path begins with a drive or a server, or has backslashes for slashes.
#[must_use]
pub fn is_windows_path(path: &str) -> bool {
    matches!(path.as_bytes(), [drive, b':', b'\\' | b'/', ..] if drive.is_ascii_alphabetic())
        || path.contains('\\') && !path.contains(['/', ' '])
}

pub(crate) fn is_shell(program: &str) -> bool {
    SHELLS.contains(&file_name(program))
}

pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// As `-c` and `-ec` of a shell, and `-e` of other interpreters.
fn takes_script(word: &str) -> bool {
    let letters = word.strip_prefix('-').filter(|letters| letters.bytes().all(|b| b.is_ascii_lowercase()));
    letters.is_some_and(|letters| letters == "e" || letters.len() <= 4 && letters.ends_with('c'))
}

fn is_variable(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

fn is_operator(word: &str) -> bool {
    OPERATORS.contains(&word) || [">/", ">>/", "2>/", "&>/"].iter().any(|start| word.starts_with(start))
}

/// Whether a word, or the value of an option, begins with `~/` or a variable.
fn is_expanded(word: &str) -> bool {
    let value = word.split_once('=').filter(|_| word.starts_with('-')).map_or(word, |(_, value)| value);
    let variable = value.strip_prefix('$').map(|name| name.trim_start_matches('{'));
    word.starts_with("~/") || variable.is_some_and(|name| name.starts_with(|c: char| c.is_ascii_uppercase()))
}

/// The command that lets a shell read this one, in the foreground.
fn in_shell(command: &[String]) -> String {
    let quote = |word: &String| {
        let is_plain = |c: char| c.is_alphanumeric() || "-_./:=,+@%~…".contains(c);
        if is_operator(word) || !word.is_empty() && word.chars().all(is_plain) {
            word.clone()
        } else if is_expanded(word) && !word.contains(['"', '`', '\\']) {
            format!("\"{word}\"")
        } else {
            format!("'{}'", word.replace('\'', r"'\''"))
        }
    };
    let words: Vec<String> =
        command.iter().take(1).cloned().chain(command.iter().skip(1).map(quote)).collect();
    let line = words.join(" ");
    let line = line.trim().trim_end_matches(['&', ' ']);
    let line = line.strip_prefix("nohup ").unwrap_or(line);
    let first = line.split(' ').next().unwrap_or_default();
    let is_simple = !line.replace(">&", "").contains(['|', '&', ';', '\n'])
        && !first.contains('=')
        && !BUILTINS.contains(&first);
    // With exec, the program itself gets the stop signal.
    let script = if is_simple { format!("exec {line}") } else { line.to_owned() };
    let needs_bash = line.split([' ', ';']).any(|word| word == "source" || word.starts_with("&>"));
    list([if needs_bash { "/bin/bash" } else { "/bin/sh" }, "-c", &script].into_iter())
}

/// A list of TOML.
fn list<'w>(mut words: impl Iterator<Item = &'w str>) -> String {
    let item = |word| if word == LEFT_OUT { LEFT_OUT.to_owned() } else { format!("\"{}\"", shown(word)) };
    let mut items: Vec<String> = words.by_ref().take(SHOWN_WORDS).map(item).collect();
    items.extend(words.next().map(|_| LEFT_OUT.to_owned()));
    format!("[{}]", items.join(", "))
}

/// A text as it is written between the quotes of TOML, and shortened.
pub(crate) fn shown(text: &str) -> String {
    let kept = &text[..text.floor_char_boundary(SHOWN_BYTES)];
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() || c.is_whitespace() && c != ' ' => format!("\\u{:04X}", u32::from(c)),
        c => c.to_string(),
    };
    kept.chars().map(escape).collect::<String>() + if kept.len() < text.len() { LEFT_OUT } else { "" }
}
