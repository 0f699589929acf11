//! What a host remembers about volumes. The file lies beside the images, so it outlives the ledger and moves with them.

use crate::error::{Context as _, Error, if_exists};
use cluster_core::{ledger::Lineage, lineage::Brief};
use holdfast_common::files;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
};

/// The number is the version of the format.
pub const FILE: &str = "lineage-1.json";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Records {
    /// By the id of the volume.
    pub lineages: BTreeMap<u64, Lineage>,
    /// For each path, the last change of a file there when the host first saw the path's newest volume. Only this host's
    /// file times are compared with it, so the clocks of other hosts don't matter.
    pub baselines_ns: BTreeMap<String, i64>,
}

impl Records {
    pub fn read(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let Some(text) = if_exists(fs::read(&path)).at("read", &path)? else { return Ok(Self::default()) };
        serde_json::from_slice(&text).map_err(|_| Error::DamagedRecords(path))
    }

    pub fn write(&self, directory: &Path) -> Result<(), Error> {
        let text = serde_json::to_vec_pretty(self).expect("texts and numbers become JSON");
        let written =
            files::create_dir(directory).and_then(|()| files::replace(&directory.join(FILE), &[&text]));
        written.map_err(io::Error::other).to("record the volumes of this host")
    }

    /// Takes over what the ledger knows about the volumes that matter here.
    pub fn update(
        &mut self,
        brief: &Brief,
        with_image: &BTreeSet<u64>,
        last_change_ns: impl Fn(&str) -> i64,
    ) {
        for (system, lineage) in &brief.lineages {
            match self.lineages.get(system) {
                Some(own) if own.is_newer_than(lineage) => continue,
                Some(_) => {}
                None if !brief.relevant.contains(system) && !with_image.contains(system) => continue,
                // After its end, the files may be newer than the volume.
                None if lineage.end.is_some() => {}
                None => drop(self.baselines_ns.insert(lineage.path.clone(), last_change_ns(&lineage.path))),
            }
            self.lineages.insert(*system, lineage.clone());
        }
    }

    /// Removes the ended volumes that the ledger has forgotten, and of which nothing is left here.
    pub fn forget_ended(&mut self, brief: &Brief, is_gone: impl Fn(&Lineage) -> bool) {
        self.lineages.retain(|system, lineage| {
            lineage.end.is_none() || brief.lineages.contains_key(system) || !is_gone(lineage)
        });
        let paths: BTreeSet<&String> = self.lineages.values().map(|lineage| &lineage.path).collect();
        self.baselines_ns.retain(|path, _| paths.contains(path));
    }
}
