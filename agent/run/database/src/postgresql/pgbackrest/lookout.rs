//! How a server watches the repository while it doesn't write to it.

use super::{Repository, catalogue::Catalogue};
use crate::{
    postgresql::{error::Result, host::Host, work::Work},
    protocol::Message,
};
use cluster_core::ledger::{ArchiveContent, ArchiveReport};
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Each has the `to` of the repository.
#[derive(Clone, PartialEq, Eq)]
enum Question {
    /// Which backups could give the database its data?
    Content(String),
    /// Does this host see the backups of the primary?
    Sharing(String),
}

#[derive(Default)]
pub struct Lookout {
    question: Option<Question>,
    work: Work<Result<Option<ArchiveContent>>>,
    pub report: ArchiveReport,
}

impl Lookout {
    pub fn step(&mut self, host: &Host, message: &Message) {
        let orders = &message.orders.archive;
        let question = match &message.orders.spec.archive {
            Some(archive) if orders.looks_for_backups => Some(Question::Content(archive.to.clone())),
            Some(archive) if orders.had_backups => Some(Question::Sharing(archive.to.clone())),
            _ => None,
        };
        if self.question != question {
            *self = Self { question: question.clone(), ..Self::default() };
        }
        match self.work.result() {
            Some(Ok(content)) => self.report = ArchiveReport { content, ..ArchiveReport::default() },
            Some(Err(error)) => {
                self.report = ArchiveReport { problem: error.to_string(), ..ArchiveReport::default() }
            }
            None => {}
        }
        let is_due = self.work.is_due(LOOK_EVERY) && message.archive.is_some();
        if let Some(question) = question.filter(|_| is_due)
            && let Some(repository) = Repository::own(host, message)
        {
            self.work.start(move |runner| match question {
                Question::Content(to) => {
                    let content = Catalogue::read(&repository?, None, &runner)?.content(to, &[]);
                    // This host may be the only one that lacks the shared directory.
                    Ok(Some(content).filter(|content| content.newest.is_some()))
                }
                Question::Sharing(_) => repository?.check_shared(&runner).map(|()| None),
            });
        }
    }
}
