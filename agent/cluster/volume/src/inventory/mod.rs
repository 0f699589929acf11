//! Lists the images and data directories of this host (`docs/internals/adr/0026-lineage.md`). It changes none of them.
//!
//! `records` is what the host remembers, and `images`, `directories` and `originals` read what is there now.
//! Everything here blocks.

mod directories;
mod images;
mod originals;
mod records;
#[cfg(test)]
mod tests;

pub use originals::originals_file;

use crate::error::Error;
use cluster_core::{
    ledger::{FoundDirectory, Inventory},
    limits::{INVENTORY_MAX, SENTENCE_BYTES, clip},
    lineage::{Brief, Search},
};
use holdfast_common::mounts;
use images::Images;
use records::Records;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Instant,
};

/// The pause after reading a directory, as a multiple of the time that it took. The first one applies while a volume has
/// the path, or searches for its data.
const PAUSE_PER_TIME_IN_USE: u32 = 50;
const PAUSE_PER_TIME: u32 = 1_000;

pub struct Surveyor {
    /// The directory with the images and the records.
    directory: PathBuf,
    images: Images,
    /// Set while the file can't be written.
    unsaved: Option<Records>,
    /// By path.
    readings: BTreeMap<String, Reading>,
}

struct Reading {
    found: Vec<FoundDirectory>,
    occasion: Occasion,
    valid_until: Instant,
}

/// A path is read again at once when this changes.
#[derive(PartialEq, Eq)]
struct Occasion {
    baseline_ns: i64,
    searches: BTreeSet<u64>,
    is_in_use: bool,
}

impl Surveyor {
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, images: Images::default(), unsaved: None, readings: BTreeMap::new() }
    }

    /// What can't be read is reported as a problem, and never as missing.
    pub fn survey(&mut self, brief: &Brief) -> Inventory {
        let searches = brief.searches.iter().map(|(service, search)| (service.clone(), search.id)).collect();
        let mut inventory = Inventory { searches, ..Inventory::default() };
        let result = self.fill(brief, &mut inventory).and_then(|()| limit(&mut inventory));
        inventory.problem = result.err().map(|error| clip(&error.to_string(), SENTENCE_BYTES));
        inventory
    }

    fn fill(&mut self, brief: &Brief, inventory: &mut Inventory) -> Result<(), Error> {
        if let Some(point) = mounts::missing(&mounts::resolve(&self.directory)) {
            return Err(Error::NotMounted(point));
        }
        inventory.images = self.images.list(&self.directory, brief)?;
        let saved = Records::read(&self.directory)?;
        let mut records = self.unsaved.take().unwrap_or_else(|| saved.clone());
        let with_image: BTreeSet<u64> = inventory.images.iter().map(|image| image.system).collect();
        records.update(brief, &with_image, directories::last_change_ns);
        // The baselines must not wait for a long reading.
        let saved = self.save(saved, &records);

        let searched = brief.searches.values().map(|search| &search.path);
        let recorded =
            records.lineages.values().flat_map(|lineage| lineage.also.iter().chain([&lineage.path]));
        let paths: BTreeSet<&String> = recorded.chain(searched).collect();
        self.readings.retain(|path, _| paths.contains(path));
        for path in paths {
            inventory.directories.extend_from_slice(self.read(path, brief, &records));
        }
        let filled: BTreeSet<&str> = inventory.directories.iter().map(|found| found.path.as_str()).collect();
        records.forget_ended(brief, |lineage| {
            !with_image.contains(&lineage.system) && !filled.contains(lineage.path.as_str())
        });
        self.save(saved, &records);

        inventory.baselines = records.lineages.keys().copied().collect();
        inventory.lineages = records.lineages.into_values().collect();
        inventory
            .lineages
            .retain(|own| brief.lineages.get(&own.system).is_none_or(|known| own.is_newer_than(known)));
        Ok(())
    }

    /// Returns what the file has now.
    fn save(&mut self, saved: Records, records: &Records) -> Records {
        let is_saved = saved == *records || records.write(&self.directory).is_ok();
        self.unsaved = (!is_saved).then(|| records.clone());
        if is_saved { records.clone() } else { saved }
    }

    fn read(&mut self, path: &str, brief: &Brief, records: &Records) -> &[FoundDirectory] {
        let is_here = |search: &&Search| search.path == path;
        let occasion = Occasion {
            baseline_ns: records.baselines_ns.get(path).copied().unwrap_or(0),
            searches: brief.searches.values().filter(is_here).map(|search| search.id).collect(),
            is_in_use: brief.lineages.values().any(|lineage| {
                lineage.end.is_none()
                    && (lineage.path == path || lineage.also.iter().any(|also| also == path))
            }),
        };
        let began = Instant::now();
        if self.readings.get(path).is_none_or(|last| last.occasion != occasion || last.valid_until <= began) {
            let mut found = directories::list(path, occasion.baseline_ns);
            let earlier = self.readings.remove(path).map(|last| last.found).unwrap_or_default();
            let of_path = records.lineages.values().filter(|lineage| lineage.path == path);
            for service in of_path.map(|lineage| &lineage.service).collect::<BTreeSet<_>>() {
                found.extend(originals::list(&self.directory, service, path, &earlier));
            }
            let is_watched = occasion.is_in_use || !occasion.searches.is_empty();
            let pause = began.elapsed() * if is_watched { PAUSE_PER_TIME_IN_USE } else { PAUSE_PER_TIME };
            self.readings.insert(path.to_owned(), Reading { found, occasion, valid_until: began + pause });
        }
        &self.readings[path].found
    }
}

fn limit(inventory: &mut Inventory) -> Result<(), Error> {
    let Inventory { baselines, lineages, images, directories, .. } = inventory;
    if [baselines.len(), images.len(), directories.len()].iter().all(|count| *count <= INVENTORY_MAX) {
        return Ok(());
    }
    *baselines = baselines.iter().copied().take(INVENTORY_MAX).collect();
    lineages.truncate(INVENTORY_MAX);
    images.truncate(INVENTORY_MAX);
    directories.truncate(INVENTORY_MAX);
    Err(Error::TooMuchData)
}
