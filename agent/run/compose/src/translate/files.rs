//! Reads the files that become a part of the version: small binds, and the project's `secrets` and `configs`.

use super::{Translator, items, text};
use crate::{
    checksum,
    project::{Content, File, Mount, MountKind, Service},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use cluster_core::{
    ledger::{FileSource, is_secret_name},
    limits::{FILE_BYTES, FILES_BYTES, FILES_MAX},
};
use serde_json::Value;
use std::{
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

const PERMISSIONS: u32 = 0o777;
const READABLE_BY_ALL: u32 = 0o004;
/// That of a secret or a config without a file.
const DEFAULT_MODE: u32 = 0o444;

/// The files in the project's secret that count towards the limits of a workload's files.
#[derive(Default)]
pub(super) struct InlineFiles {
    files: usize,
    bytes: usize,
}

/// A file or a directory that was read.
struct Found {
    source: PathBuf,
    /// Its key in `Project::files`.
    path: String,
    about: Metadata,
    content: Vec<u8>,
}

impl Translator<'_> {
    /// Returns false unless the source is a small text. A database in one file must never be replaced by an edit.
    pub(super) fn add_writable_file(&mut self, source: &Path, path: &str) -> bool {
        let Some(found) = read_one(source, path, fs::metadata(source).ok()) else { return false };
        let is_text = found.about.is_file() && !found.content.contains(&0);
        if is_text {
            let (user, group) = (found.about.uid(), found.about.gid());
            let file = File { user, group, ..self.file_of(found, false) };
            self.result.project.files.insert(path.to_owned(), file);
        }
        is_text
    }

    /// Returns false unless the source is a small file, or a directory that has only a few of them.
    pub(super) fn add_read_only_files(&mut self, source: &Path, path: &str) -> bool {
        let Some(tree) = read_tree(source, path).filter(|tree| tree.iter().any(|one| one.about.is_file()))
        else {
            return false;
        };
        if !self.has_room_for(tree.len(), tree.iter().map(|one| one.content.len()).sum())
            && tree[0].about.is_dir()
        {
            return false;
        }
        for found in tree {
            let (path, file) = (found.path.clone(), self.file_of(found, false));
            self.result.project.files.insert(path, file);
        }
        true
    }

    /// Whether the workload may have these further files. The project itself is a file, too.
    fn has_room_for(&self, files: usize, bytes: usize) -> bool {
        self.result.installed.len() + self.inline.files + files < FILES_MAX
            && self.result.installed.values().filter_map(FileSource::content).map(<[u8]>::len).sum::<usize>()
                + self.inline.bytes
                + bytes
                <= FILES_BYTES
    }

    /// The owner of a file that everyone can read is left out, so that the version doesn't depend on who applies it.
    fn file_of(&mut self, Found { source, path, about, content }: Found, is_secret: bool) -> File {
        let is_confidential = is_secret
            || self.config.env_files.contains(&source)
            || *self.mask.bytes(&content) != *content
            || String::from_utf8_lossy(&content).contains("PRIVATE KEY");
        let content = if about.is_dir() {
            Content::Directory
        } else if is_confidential || !self.has_room_for(1, content.len()) {
            Content::Inline(BASE64_STANDARD.encode(&content))
        } else if self.options.as_compose {
            // Any file may have a password.
            self.inline.files += 1;
            self.inline.bytes += content.len();
            Content::Inline(BASE64_STANDARD.encode(&content))
        } else {
            // The secret of a project with the rules of 0.3 is too small for its files.
            self.result.installed.insert(path, FileSource::Content(content.as_slice().into()));
            Content::Installed(checksum(&content))
        };
        let (user, group) =
            if about.mode() & READABLE_BY_ALL == 0 { (about.uid(), about.gid()) } else { (0, 0) };
        File { content, mode: about.mode() & PERMISSIONS, user, group }
    }

    pub(super) fn secrets_and_configs(&mut self, name: &str, written: &Value, service: &mut Service) {
        for (section, directory) in [("secrets", "/run/secrets"), ("configs", "/")] {
            for reference in items(&written[section]) {
                let key = text(&reference["source"]);
                let target = Path::new(directory).join(reference["target"].as_str().unwrap_or(key));
                // Each service may ask for another owner.
                let path = format!("{section}/{name}/{key}");
                let Some(mut file) = self.secret_or_config(section, key, &path) else { continue };
                self.apply_access(section, reference, &path, &mut file);
                self.result.project.files.insert(path.clone(), file);
                let mount = Mount {
                    kind: MountKind::ReadOnlyFiles,
                    path,
                    subpath: None,
                    read_only: true,
                    selinux: None,
                };
                service.mounts.insert(target.display().to_string(), mount);
            }
        }
    }

    /// Compose mounts a `file` as it is, and ignores `uid`, `gid` and `mode`. An adopted service may depend on that.
    fn apply_access(&mut self, section: &str, reference: &Value, path: &str, file: &mut File) {
        if ["uid", "gid", "mode"].iter().all(|key| reference[*key].is_null()) {
            return;
        }
        let key = text(&reference["source"]);
        let is_from_file = self.config.resolved[section][key]["file"].is_string();
        if is_from_file && (self.options.is_adoption || self.options.ignored_access.contains(path)) {
            self.warn(format!(
                "{section}.{key}: `uid`, `gid` and `mode` are ignored, as in Compose; remove them, and use chown and chmod"
            ));
            self.result.project.ignored_access.insert(path.to_owned());
            return;
        }
        file.mode = mode(&reference["mode"]).unwrap_or(file.mode) & PERMISSIONS;
        file.user = text(&reference["uid"]).parse().unwrap_or(file.user);
        file.group = text(&reference["gid"]).parse().unwrap_or(file.group);
    }

    fn secret_or_config(&mut self, section: &str, key: &str, path: &str) -> Option<File> {
        let declared = &self.config.resolved[section][key];
        let file = |content| Some(File { content, mode: DEFAULT_MODE, user: 0, group: 0 });
        let inline = |value: &str| file(Content::Inline(BASE64_STANDARD.encode(value)));
        let refusal = if declared["external"] == true {
            let name = declared["name"].as_str().unwrap_or(key);
            if is_secret_name(name) {
                self.note(format!(
                    "{section}.{key} is the cluster's secret {name}: `holdfast secret set {name}`"
                ));
                self.result.installed.insert(path.to_owned(), FileSource::Secret(name.to_owned()));
                return file(Content::Secret(name.to_owned()));
            }
            format!("{name} can't be the name of a secret of the cluster; give it another `name`")
        } else if let Some(variable) = declared["environment"].as_str() {
            if let Some(value) = self.config.variables.get(variable) {
                return inline(value);
            }
            format!("the variable {variable} isn't set; put it into .env")
        } else if let Some(source) = declared["file"].as_str() {
            let found = read_one(Path::new(source), path, fs::metadata(source).ok());
            if let Some(found) = found.filter(|found| found.about.is_file()) {
                return Some(self.file_of(found, section == "secrets"));
            }
            format!("{source} must be a readable file of at most {} KiB", FILE_BYTES >> 10)
        } else {
            return inline(text(&declared["content"]));
        };
        self.refuse(format!("{section}.{key}: {refusal}"));
        None
    }
}

/// Newer versions of Compose print octal digits, and older ones a number.
fn mode(value: &Value) -> Option<u32> {
    match value.as_str() {
        Some(digits) => u32::from_str_radix(digits, 8).ok(),
        None => u32::try_from(value.as_u64()?).ok(),
    }
}

/// `None` unless it is a directory or a small regular file.
fn read_one(source: &Path, path: &str, about: Option<Metadata>) -> Option<Found> {
    let about =
        about.filter(|about| about.is_dir() || (about.is_file() && about.len() <= FILE_BYTES as u64))?;
    let content = if about.is_dir() { Vec::new() } else { fs::read(source).ok()? };
    Some(Found { source: source.to_owned(), path: path.to_owned(), about, content })
}

/// `None` as soon as the tree has too many entries, or one that `read_one` refuses.
fn read_tree(source: &Path, path: &str) -> Option<Vec<Found>> {
    let mut tree = vec![read_one(source, path, fs::metadata(source).ok())?];
    let mut next = 0;
    while let Some(found) = tree.get(next) {
        next += 1;
        if !found.about.is_dir() {
            continue;
        }
        let directory = found.path.clone();
        for entry in fs::read_dir(&found.source).ok()? {
            let entry = entry.ok().filter(|_| tree.len() < FILES_MAX)?;
            let name =
                entry.file_name().into_string().ok().filter(|name| !name.contains(char::is_control))?;
            tree.push(read_one(&entry.path(), &format!("{directory}/{name}"), entry.metadata().ok())?);
        }
    }
    Some(tree)
}
