//! Asks before something that can't be taken back. A person answers at a terminal, and a script on standard input.

use super::{error::CliError, piped_answer, text::clean};
use cluster_core::any_error::format_err;
use std::{
    io::{IsTerminal as _, stderr, stdin},
    os::fd::AsFd as _,
    time::Duration,
};

/// How long a pipe may be silent before it counts as having no answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Whether a person can answer questions: input and messages are on a terminal.
pub fn has_terminal() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Asks a question. At a terminal each line is an answer, otherwise only one that `is_answer` accepts. `None`: there is no
/// answer, and the input is as it was.
pub async fn ask(
    question: &str,
    is_answer: impl Fn(&str) -> bool + Send + 'static,
) -> Result<Option<String>, CliError> {
    let question = question.to_owned();
    let asked = tokio::task::spawn_blocking(move || {
        if has_terminal() {
            eprint!("{question}");
            let mut answer = String::new();
            return stdin().read_line(&mut answer).map(|_| Some(answer.trim().to_owned()));
        }
        let answer = piped_answer::take(stdin().as_fd(), ANSWER_WITHIN, is_answer);
        Ok(answer.inspect(|answer| eprintln!("{question}{}", clean(answer))))
    });
    let unreadable =
        |error: &dyn std::error::Error| CliError::Other(format_err!("no answer could be read: {error}"));
    asked.await.map_err(|error| unreadable(&error))?.map_err(|error| unreadable(&error))
}

/// `None` for a line that is neither yes nor no.
pub fn parse_yes_or_no(line: &str) -> Option<bool> {
    match line.to_lowercase().as_str() {
        "y" | "yes" => Some(true),
        "n" | "no" => Some(false),
        _ => None,
    }
}

/// Asks a question whose usual answer at a terminal is no. `None`: nobody answers.
pub async fn yes_or_no(question: &str) -> Result<Option<bool>, CliError> {
    let answer = ask(&format!("{question} [y/N] "), |line| parse_yes_or_no(line).is_some()).await?;
    Ok(answer.map(|answer| parse_yes_or_no(&answer) == Some(true)))
}

/// Asks for the name of the cluster, so that nobody changes the wrong one. Returns whether it was typed. `None`: nobody
/// answers.
pub async fn is_name_typed(question: &str, cluster: &str) -> Result<Option<bool>, CliError> {
    let name = cluster.to_owned();
    let answer = ask(question, move |line| line == name || parse_yes_or_no(line) == Some(false)).await?;
    Ok(answer.map(|answer| answer == cluster))
}

/// As [`is_name_typed`], and no answer is an error. `danger` says why scripts need `--yes`.
pub async fn type_name(question: &str, cluster: &str, danger: &str) -> Result<bool, CliError> {
    let question = format!("{question} Type the cluster's name ({}) to begin: ", clean(cluster));
    let unasked =
        || CliError::NobodyToAsk(format!("{danger}, and nobody can be asked here; add --yes to begin"));
    is_name_typed(&question, cluster).await?.ok_or_else(unasked)
}
