//! Reads the labels of this host's images, without taking their locks.

use crate::{
    error::{Context as _, Error, if_exists},
    image::{self, Image, Label},
};
use cluster_core::{
    ledger::{FoundImage, ImageContent, ImageRank},
    lineage::Brief,
    volume::Content,
};
use std::{
    collections::BTreeMap,
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The inode, the length and the time of the last change.
type Version = (u64, u64, i64, i64);

/// Remembers the images that no server uses, because checking one reads several megabytes.
#[derive(Default)]
pub struct Images(BTreeMap<PathBuf, (Version, u64, ImageContent)>);

impl Images {
    pub fn list(&mut self, directory: &Path, brief: &Brief) -> Result<Vec<FoundImage>, Error> {
        let mut earlier = std::mem::take(&mut self.0);
        let mut found = Vec::new();
        for entry in if_exists(fs::read_dir(directory)).at("list", directory)?.into_iter().flatten() {
            let path = entry.at("list", directory)?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let Some((service, suffix)) = name.rsplit_once(".img") else { continue };
            let is_kept = suffix.starts_with(".kept-");
            if !(is_kept || suffix.is_empty()) {
                continue;
            }
            let Some(about) = if_exists(fs::metadata(&path)).at("read", &path)? else { continue };
            let (system, content) = if !is_kept && brief.served.contains(service) {
                (Label::of(&path).map_or(0, |label| label.system), None)
            } else {
                let version = (about.ino(), about.len(), about.ctime(), about.ctime_nsec());
                let known =
                    earlier.remove(&path).filter(|(known, system, _)| *known == version && *system != 0);
                let (system, content) =
                    known.map_or_else(|| examine(&path, &about), |(_, system, content)| (system, content));
                self.0.insert(path.clone(), (version, system, content));
                (system, Some(content))
            };
            found.push(FoundImage {
                file: path.display().to_string(),
                service: service.to_owned(),
                is_kept,
                system,
                content,
            });
        }
        found.sort_by(|one, other| one.file.cmp(&other.file));
        Ok(found)
    }
}

/// Returns the id of the volume, or zero if the image is unusable.
fn examine(path: &Path, about: &Metadata) -> (u64, ImageContent) {
    let bytes = about.len().saturating_sub(image::DATA_OFFSET);
    let unusable =
        ImageContent { generation: None, rank: ImageRank::HadIoError, bytes, modified_s: about.mtime() };
    let Ok(Image { label, .. }) = Image::inspect(path) else { return (0, unusable) };
    let generation = match label.header.content {
        Content::Consistent(generation) => Some(generation),
        Content::Inconsistent => None,
    };
    (label.system, ImageContent { generation, rank: label.rank(), ..unusable })
}
