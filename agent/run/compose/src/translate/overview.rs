//! Collects how each source is treated, and says that in one line for each treatment.

use super::Translator;
use crate::listing;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Treatment {
    Replicated,
    WritableFile,
    InVersion,
    OfSystem,
    Ignored,
    // The others are warnings.
    ReadFromHost,
    NetworkPath,
    NetworkVolume,
    OtherVolume,
    /// An absolute path of a project without `as_compose`.
    NotReplicated,
}

impl Treatment {
    fn is_warning(self) -> bool {
        self > Self::Ignored
    }

    /// What follows one source, and several.
    const fn wording(self) -> [&'static str; 2] {
        match self {
            Self::Replicated => ["is replicated", "are replicated"],
            Self::WritableFile => [
                "is replicated, and is replaced if you edit it and apply again",
                "are replicated, and are replaced if you edit them and apply again",
            ],
            Self::InVersion => [
                "is a part of the version; apply again after you edit it",
                "are parts of the version; apply again after you edit them",
            ],
            Self::OfSystem => ["belongs to the host, and doesn't move", "belong to the host, and don't move"],
            Self::Ignored => [
                "is in data.ignore, so each host has its own content",
                "are in data.ignore, so each host has its own content",
            ],
            Self::ReadFromHost => [
                "is only read, so it isn't replicated; a host without it can't take over",
                "are only read, so they aren't replicated; a host without them can't take over",
            ],
            Self::NetworkPath => [
                "is on a network file system, so it isn't replicated; mount it on each host",
                "are on network file systems, so they aren't replicated; mount them on each host",
            ],
            Self::NetworkVolume => [
                "is on a network file system, so it isn't replicated; each host must reach its server",
                "are on network file systems, so they aren't replicated; each host must reach their servers",
            ],
            Self::OtherVolume => [
                "has a driver or device of its own, so it isn't replicated; create it on each host",
                "have drivers or devices of their own, so they aren't replicated; create them on each host",
            ],
            Self::NotReplicated => [
                "stays on its host, and a host without it can't take over; --as-compose replicates it if it is writable",
                "stay on their host, and a host without them can't take over; --as-compose replicates the writable ones",
            ],
        }
    }
}

impl Translator<'_> {
    /// `source` is spelled as in the Compose file.
    pub(super) fn list(&mut self, treatment: Treatment, source: String) {
        let sources = self.treatments.entry(treatment).or_default();
        if !sources.contains(&source) {
            sources.push(source);
        }
    }

    pub(super) fn describe_treatments(&mut self) {
        for (treatment, sources) in std::mem::take(&mut self.treatments) {
            let [one, several] = treatment.wording();
            let wording = listing::choose(sources.len(), one, several);
            if treatment.is_warning() {
                self.warn(format!("{} {wording}", listing::all(&sources)));
            } else {
                self.result.overview.push(self.mask.text(&format!("{} {wording}", listing::first(&sources))));
            }
        }
    }
}
