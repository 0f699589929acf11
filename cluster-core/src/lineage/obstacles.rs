//! Says why a volume doesn't start, and names the command for each way out.

use super::{Candidate, Decision, Doubt, Wait};
use crate::{
    text::{
        Text,
        catalogue::{general, volumes},
    },
    time::{WallTime, date_and_time},
};

/// `holdfast data list` shows further ones.
const CANDIDATES_NAMED: usize = 4;
const HOSTS_NAMED: usize = 8;

impl Decision {
    /// `None` if the service can start.
    #[must_use]
    pub fn obstacle(&self, service: &str, path: &str) -> Option<Text> {
        let names = |hosts: &[String]| Text::names(&hosts[..hosts.len().min(HOSTS_NAMED)]);
        Some(match self {
            Self::Start(_) => return None,
            Self::Wait(Wait::Answers(hosts)) => {
                volumes::AWAITS_REPORTS.with(&[&service, &names(hosts), &path])
            }
            Self::Wait(Wait::Hosts(hosts)) => volumes::AWAITS_HOSTS.with(&[&service, &names(hosts)]),
            Self::Wait(Wait::Unreadable { host, problem }) => {
                volumes::HOST_UNREADABLE.with(&[&service, host, problem])
            }
            Self::Wait(Wait::Images) => volumes::IMAGES_MISSING.with(&[&service]),
            Self::Ask(Doubt::Directories, candidates) => {
                let hosts: Vec<String> = candidates.iter().map(|candidate| candidate.host.clone()).collect();
                let choices = choices(service, candidates);
                volumes::DIRECTORIES_DIFFER.with(&[&service, &names(&hosts), &path, &choices])
            }
            Self::Ask(Doubt::WrittenTwice, candidates) => {
                volumes::WRITTEN_TWICE.with(&[&service, &choices(service, candidates)])
            }
            Self::Ask(Doubt::NewestMissing, candidates) => {
                volumes::NEWEST_MISSING.with(&[&service, &choices(service, candidates)])
            }
        })
    }
}

fn choices(service: &str, candidates: &[Candidate]) -> Text {
    let choice = |Candidate { host, path, bytes, modified_s, source: _ }: &Candidate| {
        let command =
            format!("holdfast data choose {service} {} {} --accept-loss", quoted(host), quoted(path));
        let Some(seconds) = modified_s else { return volumes::EMPTY_CHOICE.with(&[&command]) };
        let written = date_and_time(WallTime(u64::try_from(*seconds).unwrap_or(0).saturating_mul(1_000)));
        volumes::CHOICE.with(&[path, host, &size(*bytes), &written, &command])
    };
    general::STATEMENTS.join(&candidates.iter().take(CANDIDATES_NAMED).map(choice).collect::<Vec<_>>())
}

/// As one word for a shell.
fn quoted(word: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "/._-".contains(character);
    if word.chars().all(is_plain) { word.to_owned() } else { format!("'{}'", word.replace('\'', "'\\''")) }
}

fn size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let (shift, unit) = units.into_iter().find(|(shift, _)| bytes >> shift >= 10).unwrap_or((0, "B"));
    format!("{} {unit}", bytes >> shift)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::DataSource;

    #[test]
    fn a_path_stays_one_word_of_the_command() {
        let candidate = Candidate {
            host: "n1".to_owned(),
            path: "/srv/it's $HOME".to_owned(),
            bytes: 64 << 20,
            modified_s: Some(60),
            source: DataSource::Empty,
        };
        let text = choices("db", &[candidate]).to_string();
        assert!(text.contains("(64 MiB, last written 1970-01-01 00:01"), "{text}");
        assert!(text.ends_with(r"`holdfast data choose db n1 '/srv/it'\''s $HOME' --accept-loss`"), "{text}");
    }
}
