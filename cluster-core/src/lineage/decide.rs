//! Decides with which data a service starts. It never starts on older or empty data while newer data may exist, unless an
//! operator has accepted that.

use super::question::{Host, Presence, Question};
use crate::{
    ids::NodeId,
    ledger::{DataSource, FoundDirectory, FoundImage, ImageContent, Lineage, Loss, VolumeEnd},
};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Start(DataSource),
    Wait(Wait),
    /// An operator must choose one of the candidates.
    Ask(Doubt, Vec<Candidate>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// These hosts are present, and haven't answered yet.
    Answers(Vec<String>),
    /// These hosts are absent, and the ledger, `from` or a record names them.
    Hosts(Vec<String>),
    Unreadable {
        host: String,
        problem: String,
    },
    /// A restored ledger has the volume, but no host has an image of it.
    Images,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// Several candidates were written to.
    WrittenTwice,
    /// No candidate is known to be the newest.
    NewestMissing,
    /// There are only directories without a record, and they differ. `from` can decide.
    Directories,
}

/// Data with which the service could start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub host: String,
    /// That of an image, or of the directory.
    pub path: String,
    pub bytes: u64,
    /// `None` for an empty directory.
    pub modified_s: Option<i64>,
    pub source: DataSource,
}

/// A volume that had the service's data.
struct EarlierVolume<'q, 'l> {
    system: u64,
    record: Option<&'q Lineage>,
    /// On present and absent hosts.
    images: Vec<(&'q Host<'l>, &'l FoundImage)>,
}

/// An image that could be promoted now.
struct Usable<'q, 'l> {
    host: &'q Host<'l>,
    file: &'l str,
    content: ImageContent,
}

impl<'q, 'l> EarlierVolume<'q, 'l> {
    fn is_outdated(&self) -> bool {
        self.record.is_some_and(Lineage::is_outdated)
    }

    fn is_available(&self) -> bool {
        self.images.iter().any(|(host, _)| host.presence == Presence::Answered)
    }

    /// The best one comes first.
    fn usable(&self) -> Vec<Usable<'q, 'l>> {
        let usable = |&(host, image): &(&'q Host<'l>, &'l FoundImage)| {
            let content = image.content.filter(|content| content.generation.is_some())?;
            (host.presence == Presence::Answered).then_some(Usable { host, file: &image.file, content })
        };
        let mut found: Vec<_> = self.images.iter().filter_map(usable).collect();
        // A copy that was retired within the last generation has that generation, too.
        let was_copy = |host: &Host<'_>| self.record.is_some_and(|record| record.hosts.contains(host.name));
        found.sort_by_key(|Usable { host, content, .. }| {
            core::cmp::Reverse((content.generation, content.rank, was_copy(host), content.modified_s))
        });
        found
    }

    fn candidate(&self, image: &Usable<'_, '_>, loss: Loss) -> Candidate {
        let newest =
            self.record.map(|record| record.generation).max(image.content.generation).unwrap_or_default();
        Candidate {
            host: image.host.name.to_owned(),
            path: image.file.to_owned(),
            bytes: image.content.bytes,
            modified_s: Some(image.content.modified_s),
            source: DataSource::Image { node: image.host.id, system: self.system, newest, loss },
        }
    }
}

impl<'l> Question<'l> {
    #[must_use]
    pub fn decide(&self) -> Decision {
        let searching = self.hosts.iter().filter(|host| host.presence == Presence::Searching);
        let searching: Vec<String> = searching.map(|host| host.name.to_owned()).collect();
        if !searching.is_empty() {
            return Decision::Wait(Wait::Answers(searching));
        }
        let volumes = self.earlier_volumes();
        if let Some(wait) = self.wait_for_hosts(&volumes).filter(|_| !self.accepts_loss) {
            return Decision::Wait(wait);
        }
        let (outdated, current): (Vec<_>, Vec<_>) =
            volumes.iter().filter(|volume| volume.is_available()).partition(|volume| volume.is_outdated());
        let directories = self.directories();
        let written: Vec<_> = directories.iter().copied().filter(|(_, found)| found.new_files > 0).collect();
        match current.as_slice() {
            [only] if written.is_empty() => self.continue_with(only),
            [] => self.without_current_images(&volumes, &outdated, &written),
            _ => self.ask(Doubt::WrittenTwice, &current, &written),
        }
    }

    /// The data at this path of a host, for an operator's choice. Without a path, the host's best image.
    #[must_use]
    pub fn find(&self, node: NodeId, path: Option<&str>) -> Option<DataSource> {
        let host = self.hosts.iter().find(|host| host.id == node && host.presence == Presence::Answered)?;
        if path == Some(self.path) {
            return Some(self.candidate(host).source);
        }
        let mut volumes = self.earlier_volumes();
        volumes.sort_by_key(EarlierVolume::is_outdated);
        volumes.iter().find_map(|volume| {
            let is_meant =
                |image: &Usable<'_, '_>| image.host.id == node && path.is_none_or(|path| path == image.file);
            Some(volume.candidate(&volume.usable().into_iter().find(is_meant)?, Loss::Accepted).source)
        })
    }

    /// The hosts that have, or may have, images with newer data than any directory.
    #[must_use]
    pub fn hosts_with_current_images(&self) -> Vec<String> {
        let mut hosts = BTreeSet::new();
        for volume in self.earlier_volumes().iter().filter(|volume| !volume.is_outdated()) {
            hosts.extend(volume.images.iter().map(|(host, _)| host.name.to_owned()));
            // The volume may have ended before these hosts have reported its images.
            let is_unreported = |name: &&String| {
                self.host(name)
                    .is_some_and(|host| host.inventory.is_none_or(|found| !found.knows(Some(volume.system))))
            };
            let recent = volume.record.filter(|record| record.end == Some(VolumeEnd::Deleted));
            hosts.extend(recent.into_iter().flat_map(|record| &record.hosts).filter(is_unreported).cloned());
        }
        hosts.into_iter().collect()
    }

    fn earlier_volumes(&self) -> Vec<EarlierVolume<'_, 'l>> {
        let images = || self.hosts.iter().flat_map(|host| host.images().map(move |image| (host, image)));
        let is_unrecorded =
            |system: &u64| !self.records.contains_key(system) && !self.in_use.contains(system);
        let by_name =
            images().filter(|(_, image)| image.service == self.service).map(|(_, image)| image.system);
        let recorded = self.lineages().map(|lineage| lineage.system);
        let systems: BTreeSet<u64> =
            recorded.chain(by_name.filter(is_unrecorded)).chain(self.expected).collect();
        let volume = |system: u64| {
            // An image with an unreadable label belongs to a service only by its name.
            let is_own =
                |image: &FoundImage| image.system == system && (system != 0 || image.service == self.service);
            let images = images().filter(|(_, image)| is_own(image)).collect();
            EarlierVolume { system, record: self.records.get(&system), images }
        };
        systems.into_iter().map(volume).collect()
    }

    /// The host to which a volume has given this path back, unless other data has succeeded that directory.
    fn home(&self) -> Option<&String> {
        self.lineages().filter(|lineage| lineage.path == self.path).find_map(|lineage| match &lineage.end {
            Some(VolumeEnd::GivenBack { host }) => Some(host),
            _ => None,
        })
    }

    /// Whether this host's directory could have the service's data.
    fn considers(&self, host: &Host<'_>) -> bool {
        let had_copy =
            self.lineages().any(|lineage| lineage.path == self.path && lineage.hosts.contains(host.name));
        host.is_allowed || host.runs_unit || had_copy || self.from == Some(host.name)
    }

    /// Those that aren't empty, on the hosts that have answered.
    fn directories(&self) -> Vec<(&Host<'l>, &'l FoundDirectory)> {
        let hosts = self.hosts.iter().filter(|host| host.presence == Presence::Answered);
        let found = hosts.filter_map(|host| Some((host, host.directory(self.path)?)));
        found.filter(|(host, found)| found.summary.entries > 0 && self.considers(host)).collect()
    }

    fn wait_for_hosts(&self, volumes: &[EarlierVolume<'_, 'l>]) -> Option<Wait> {
        let mut named: BTreeSet<&str> =
            self.from.into_iter().chain(self.home().map(String::as_str)).collect();
        for volume in volumes.iter().filter(|volume| !volume.is_outdated() && !self.has_last_primary(volume))
        {
            named.extend(volume.record.into_iter().flat_map(|record| &record.hosts).map(String::as_str));
            named.extend(volume.images.iter().map(|(host, _)| host.name));
        }
        if volumes.iter().all(|volume| volume.record.is_none()) {
            named.extend(
                self.hosts.iter().filter(|host| Some(host.id) == self.former_primary).map(|host| host.name),
            );
        }
        // With `from` and without earlier volumes, no other directory matters.
        let searches_all = self.from.is_none() || !volumes.is_empty();
        let had_new_files =
            |host: &&Host<'l>| host.directory(self.path).is_some_and(|found| found.new_files > 0);
        let with_files =
            self.hosts.iter().filter(had_new_files).filter(|host| searches_all && self.considers(host));
        named.extend(with_files.map(|host| host.name));

        let is_absent = |name: &&&str| self.host(name).is_none_or(|host| host.presence == Presence::Absent);
        let absent: Vec<String> = named.iter().filter(is_absent).map(|name| (*name).to_owned()).collect();
        if !absent.is_empty() {
            return Some(Wait::Hosts(absent));
        }
        let matters = |host: &&Host<'l>| {
            host.presence == Presence::Answered
                && (named.contains(host.name) || (searches_all && host.is_allowed && host.can_keep_copy))
        };
        self.hosts.iter().filter(matters).find_map(|host| {
            Some(Wait::Unreadable { host: host.name.to_owned(), problem: host.problem(self.path)?.clone() })
        })
    }

    /// The best image, if it has led the newest generation that any record or image knows.
    fn leading_image<'q>(&self, volume: &EarlierVolume<'q, 'l>) -> Option<Usable<'q, 'l>> {
        let best = volume.usable().into_iter().next().filter(|best| best.content.has_led())?;
        let served = volume.record.filter(|record| record.primary.is_some()).map(|record| record.generation);
        let of_images = volume.images.iter().filter_map(|(_, image)| image.content?.generation).max();
        (best.content.generation >= served.max(of_images)).then_some(best)
    }

    /// Whether the volume's last primary is known for certain, and is here. No other copy can have more then.
    fn has_last_primary(&self, volume: &EarlierVolume<'_, 'l>) -> bool {
        self.leading_image(volume).is_some_and(|best| match volume.record {
            Some(record) => record.end == Some(VolumeEnd::Deleted) && record.primary.is_some(),
            None => Some(best.host.id) == self.former_primary,
        })
    }

    fn continue_with(&self, volume: &EarlierVolume<'_, 'l>) -> Decision {
        let is_here = |name: &String| self.host(name).is_some_and(|host| host.presence == Presence::Answered);
        let has_image = |name: &String| volume.usable().iter().any(|image| image.host.name == name);
        // A host that has lost its image and its record may have been a later primary.
        let has_all_copies = match volume.record {
            Some(record) if record.end == Some(VolumeEnd::Deleted) => {
                record.hosts.iter().all(|name| is_here(name) && has_image(name))
            }
            Some(record) => record
                .hosts
                .iter()
                .all(|name| is_here(name) && (has_image(name) || self.has_record(name, volume))),
            None => self.expected == Some(volume.system) && volume.usable().len() >= self.copies,
        };
        let proven = self.leading_image(volume).filter(|_| has_all_copies || self.has_last_primary(volume));
        match (proven, volume.usable().first()) {
            (Some(newest), _) => Decision::Start(volume.candidate(&newest, Loss::Nothing).source),
            (None, Some(best)) if self.accepts_loss => {
                Decision::Start(volume.candidate(best, Loss::Accepted).source)
            }
            (None, _) => self.ask(Doubt::NewestMissing, &[volume], &[]),
        }
    }

    /// Whether this host still knows the volume, so that it would have reported a later generation.
    fn has_record(&self, name: &str, volume: &EarlierVolume<'_, 'l>) -> bool {
        let inventory = self.host(name).and_then(|host| host.inventory);
        inventory.is_some_and(|found| found.knows(Some(volume.system)))
    }

    fn without_current_images(
        &self,
        volumes: &[EarlierVolume<'_, 'l>],
        outdated: &[&EarlierVolume<'_, 'l>],
        written: &[(&Host<'l>, &FoundDirectory)],
    ) -> Decision {
        let is_expected =
            |volume: &EarlierVolume<'_, 'l>| Some(volume.system) == self.expected && !volume.is_outdated();
        if volumes.iter().any(is_expected) && !self.accepts_loss {
            return Decision::Wait(Wait::Images);
        }
        let directories = self.directories();
        let home = directories.iter().find(|(host, _)| self.home().is_some_and(|home| home == host.name));
        match home {
            Some((home, _)) if written.iter().all(|(host, _)| host.id == home.id) => {
                Decision::Start(DataSource::Directory { node: home.id, is_proven: true })
            }
            Some(_) => self.ask(Doubt::WrittenTwice, &[], written),
            // What has succeeded these images is gone, or is on a host that the operator has given up.
            None if !outdated.is_empty() && (written.is_empty() || self.home().is_some()) => {
                self.ask(Doubt::NewestMissing, outdated, &directories)
            }
            None => self.among_directories(&directories),
        }
    }

    /// No record tells the directories apart.
    fn among_directories(&self, directories: &[(&Host<'l>, &FoundDirectory)]) -> Decision {
        let adopt =
            |host: &Host<'_>, is_proven| Decision::Start(DataSource::Directory { node: host.id, is_proven });
        if let Some(named) =
            self.from.and_then(|from| self.host(from)).filter(|host| host.presence == Presence::Answered)
        {
            return adopt(named, true);
        }
        let is_counted =
            |host: &&Host<'l>| host.runs_unit && (host.presence == Presence::Answered || !self.accepts_loss);
        let running: Vec<&Host<'l>> = self.hosts.iter().filter(is_counted).collect();
        let ask = |hosts: Vec<&Host<'l>>| {
            Decision::Ask(Doubt::Directories, hosts.into_iter().map(|host| self.candidate(host)).collect())
        };
        let newest =
            directories.iter().max_by_key(|(host, found)| (host.can_keep_copy, found.summary.modified_s));
        match (running.as_slice(), newest) {
            ([only], _) if only.presence == Presence::Answered => adopt(only, true),
            ([only], _) => Decision::Wait(Wait::Hosts(vec![only.name.to_owned()])),
            // A package starts its unit on each host, with data in another directory.
            ([first, ..], None) if running.iter().all(|host| host.presence == Presence::Answered) => {
                adopt(first, true)
            }
            ([_, ..], _) => ask(running),
            ([], None) => Decision::Start(DataSource::Empty),
            ([], Some((host, newest)))
                if directories.iter().all(|(_, other)| other.summary.is_like(&newest.summary)) =>
            {
                adopt(host, false)
            }
            ([], Some(_)) => ask(directories.iter().map(|(host, _)| *host).collect()),
        }
    }

    fn candidate(&self, host: &Host<'_>) -> Candidate {
        let summary =
            host.directory(self.path).map(|found| found.summary).filter(|summary| summary.entries > 0);
        Candidate {
            host: host.name.to_owned(),
            path: self.path.to_owned(),
            bytes: summary.map_or(0, |summary| summary.bytes),
            modified_s: summary.map(|summary| summary.modified_s),
            source: DataSource::Directory { node: host.id, is_proven: summary.is_some() },
        }
    }

    fn ask(
        &self,
        doubt: Doubt,
        volumes: &[&EarlierVolume<'_, 'l>],
        directories: &[(&Host<'l>, &FoundDirectory)],
    ) -> Decision {
        let images = volumes
            .iter()
            .filter_map(|volume| Some(volume.candidate(volume.usable().first()?, Loss::Accepted)));
        let mut candidates: Vec<Candidate> =
            images.chain(directories.iter().map(|(host, _)| self.candidate(host))).collect();
        if directories.is_empty() && (doubt == Doubt::NewestMissing || candidates.is_empty()) {
            let is_able = |host: &&Host<'l>| {
                host.presence == Presence::Answered && host.is_allowed && host.can_keep_copy
            };
            candidates.extend(self.hosts.iter().find(is_able).map(|host| self.candidate(host)));
        }
        Decision::Ask(doubt, candidates)
    }
}
