//! Why a project can't be read or started.

use cluster_core::text::{
    Text, ToText,
    catalogue::{compose, files, relations},
};
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum Error {
    NoProgram,
    /// `command` is the word after `docker compose`.
    Program {
        command: String,
        why: String,
    },
    File(#[from] holdfast_mirror::Error),
    /// `what` is a file or a secret.
    Format {
        what: String,
        why: String,
    },
    ShellVariables(Vec<String>),
    HostPathMissing(String),
    HostPathNotCopied(String),
    LenderGivenBack {
        lender: String,
        node: String,
    },
    FormerLoan {
        source_name: String,
        lender: String,
    },
    LoanMoved {
        source_name: String,
        lender: String,
    },
    LoanMissing {
        path: String,
        lender: String,
    },
    DataElsewhere {
        source_name: String,
        node: String,
        workload: String,
    },
    SourceMissing(String),
    SourceRenamed(String),
    ImportHasRival {
        source_name: String,
        is_update: bool,
    },
    NewerDataMissing(String),
    /// With its path in the data.
    CopyIncomplete(String),
    /// With its node.
    GiveBackBegun(String),
    MountExchanged {
        service: String,
        target: String,
        /// The former one, unless that was an anonymous volume.
        source_name: Option<String>,
    },
    TargetFilled {
        source_name: String,
        target: PathBuf,
    },
    GivenBack {
        node: String,
        workload: String,
    },
    AdoptionFailed(String),
}

impl ToText for Error {
    fn to_text(&self) -> Text {
        match self {
            Self::NoProgram => compose::NO_PROGRAM.text(),
            Self::Program { command, why } => compose::PROGRAM_FAILED.with(&[command, why]),
            Self::File(error) => error.to_string().into(),
            Self::Format { what, why } => compose::UNREADABLE.with(&[what, why]),
            Self::ShellVariables(names) => compose::SHELL_VARIABLES.with(&[&Text::names(names)]),
            Self::HostPathMissing(path) => compose::HOST_PATH_MISSING.with(&[path]),
            Self::LenderGivenBack { lender, node } => relations::LENDER_GIVEN_BACK.with(&[lender, node]),
            Self::FormerLoan { source_name, lender } => relations::FORMER_LOAN.with(&[source_name, lender]),
            Self::LoanMoved { source_name, lender } => relations::LOAN_MOVED.with(&[source_name, lender]),
            Self::LoanMissing { path, lender } => relations::LOAN_MISSING.with(&[path, lender]),
            Self::HostPathNotCopied(path) => files::HOST_PATH_NOT_COPIED.with(&[path]),
            Self::DataElsewhere { source_name, node, workload } => {
                compose::DATA_ELSEWHERE.with(&[source_name, node, workload])
            }
            Self::SourceMissing(source) => compose::SOURCE_MISSING.with(&[source]),
            Self::MountExchanged { service, target, source_name } => {
                let former = source_name.clone().map_or_else(|| compose::ANONYMOUS_VOLUME.text(), Text::from);
                compose::MOUNT_EXCHANGED.with(&[service, target, &former])
            }
            Self::SourceRenamed(source) => compose::SOURCE_RENAMED.with(&[source]),
            Self::ImportHasRival { source_name, is_update: true } => {
                relations::RIVAL_IN_UPDATE.with(&[source_name])
            }
            Self::ImportHasRival { source_name, .. } => relations::RIVAL_AT_FIRST_START.with(&[source_name]),
            Self::NewerDataMissing(source) => relations::NEWER_DATA_MISSING.with(&[source]),
            Self::CopyIncomplete(path) => relations::COPY_INCOMPLETE.with(&[path]),
            Self::GiveBackBegun(node) => relations::GIVE_BACK_BEGUN.with(&[node]),
            Self::TargetFilled { source_name, target } => {
                compose::TARGET_FILLED.with(&[source_name, &target.display()])
            }
            Self::GivenBack { node, workload } => compose::GIVEN_BACK.with(&[node, workload]),
            Self::AdoptionFailed(why) => compose::ADOPTION_FAILED.with(&[why]),
        }
    }
}
