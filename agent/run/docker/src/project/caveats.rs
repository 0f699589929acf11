//! What an operator must know after a give-back, because some service may otherwise run on outdated files.

use super::{mount_users::MountUsers, unused_sources::directory_of};
use crate::error::Error;
use bollard::Docker;
use cluster_core::ledger::FoundDirectory;
use holdfast_compose::project::{Project, Source};
use holdfast_mirror::marks;
use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
};

pub enum Caveat {
    /// A source of an earlier version whose newest files stay in the workload's data.
    LeftBehind(String),
    /// The copy of a file that a service has written, and that Compose reads.
    WrittenDefinition(PathBuf),
    WrittenOriginal(PathBuf),
    /// The files of the give-back name another source than those that were applied.
    OtherDestination {
        original: Source,
        destination: PathBuf,
    },
    Reader {
        container: String,
        destination: PathBuf,
    },
    /// It was set aside at the adoption.
    OldContainer(String),
}

impl Caveat {
    /// Whether the newest files of a source are only in the workload's data.
    #[must_use]
    pub const fn leaves_data(&self) -> bool {
        matches!(self, Self::LeftBehind(_))
    }

    /// `sources` has the directories in `data` by their destinations, which mustn't have been replaced yet.
    pub(super) async fn of_destinations(
        docker: &Docker,
        project: &Project,
        data: &Path,
        sources: &BTreeMap<PathBuf, PathBuf>,
        others: &MountUsers,
    ) -> Result<Vec<Self>, Error> {
        let mut found = Vec::new();
        for (destination, live) in sources {
            found.extend(was_written(destination).then(|| Self::WrittenOriginal(destination.clone())));
            let reader = |container| Self::Reader { container, destination: destination.clone() };
            found.extend(others.readers_of(destination).into_iter().map(reader));
            let Some((_, original)) = project.sources.iter().find(|(path, _)| data.join(path) == *live)
            else {
                continue;
            };
            let directory = directory_of(docker, original).await?;
            if directory
                .is_some_and(|directory| directory != *destination && marks::copied_to(&directory).is_some())
            {
                found.push(Self::OtherDestination {
                    original: original.clone(),
                    destination: destination.clone(),
                });
            }
        }
        Ok(found)
    }
}

fn was_written(original: &Path) -> bool {
    let mut found = FoundDirectory::default();
    marks::copied_to(original).is_some() && marks::survey(original, &mut found).is_ok() && found.new_files > 0
}

impl fmt::Display for Caveat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeftBehind(source) => write!(
                f,
                "{source} isn't given back as a whole, because no service mounts it. Its newest files are only in the \
                 workload's data; copy them from there before you delete the workload, or keep its images"
            ),
            Self::WrittenDefinition(copy) => write!(
                f,
                "a service has written a file that Compose reads. That file stays as it is on this host, and the service's \
                 version is {}",
                copy.display()
            ),
            Self::WrittenOriginal(original) => write!(
                f,
                "{} had files that were written after it was copied in. The workload never had them, so they are only among \
                 the kept files",
                original.display()
            ),
            Self::OtherDestination { original, destination } => write!(
                f,
                "the data of {original} is now in {}, as these Compose files say. {original} stays outdated, so don't start \
                 the project with files that mount it",
                destination.display()
            ),
            Self::Reader { container, destination } => {
                write!(
                    f,
                    "the container {container} still reads the earlier files of {}; restart it",
                    destination.display()
                )
            }
            Self::OldContainer(name) => write!(
                f,
                "the container {name} is of a service that these files don't run, and has no network; remove it before you \
                 add that service again"
            ),
        }
    }
}
