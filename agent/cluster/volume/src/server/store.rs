//! The image of this copy, and the I/O process that has it open.
//!
//! An adoption fills `NAME.img.new`, which becomes `NAME.img` once the ledger has recorded its id. An image that may have
//! data of its own is renamed and kept, and never overwritten.

use super::{io_process::IoProcess, job::Setback};
use crate::{
    error::{Context as _, Error, if_exists},
    host,
    image::{Image, Label},
    settings::{RunDirectory, Settings, UNDO_EXTENSION},
};
use cluster_core::{
    ids::Generation,
    volume::{
        Content, Header,
        role::{Found, OpenImage},
    },
};
use holdfast_common::{files, mounts};
use std::{
    fs, io,
    net::TcpListener,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// How long an I/O process that exits may keep the lock of its image, before that is reported.
const UNLOCKED_WITHIN: Duration = Duration::from_secs(5);

pub struct Store {
    settings: Settings,
    pub run: RunDirectory,
    listener: TcpListener,
    pub process: Option<IoProcess>,
    pub setback: Setback,
    /// The newest image or directory that was renamed.
    pub kept: Option<PathBuf>,
    /// The open image still has its provisional name.
    is_provisional: bool,
    /// A disk that has failed may not have stored that fact.
    has_unrecorded_error: bool,
    closed_at: Instant,
    /// The volume whose image was searched for under other names.
    searched: Option<u64>,
}

impl Store {
    pub fn new(settings: Settings, run: RunDirectory, listener: TcpListener) -> Self {
        Self {
            settings,
            run,
            listener,
            process: None,
            setback: Setback::default(),
            kept: None,
            is_provisional: false,
            has_unrecorded_error: false,
            closed_at: Instant::now(),
            searched: None,
        }
    }

    pub fn service(&self) -> &str {
        &self.settings.service
    }

    pub fn path(&self) -> PathBuf {
        self.settings.images.join(format!("{}.img", self.settings.service))
    }

    fn provisional_path(&self) -> PathBuf {
        host::with_suffix(&self.path(), ".new")
    }

    pub fn close(&mut self) {
        self.process = None;
        self.is_provisional = false;
        self.closed_at = Instant::now();
    }

    /// Closes the image, and leaves it alone for a while. So another copy is promoted if one can be.
    pub fn fail(&mut self, error: Error) {
        if self.process.as_ref().is_some_and(IoProcess::has_shrunk) && !self.is_provisional {
            // Writes may have made it look whole again, and it must never be promoted.
            self.kept = host::keep_aside(&self.path()).ok();
        }
        self.has_unrecorded_error |= matches!(error, Error::Disk(_));
        self.close();
        self.setback.note(error);
    }

    /// Whether the open image was deleted or replaced. Its data lasts only until it is closed.
    pub fn is_deleted(&self) -> bool {
        !self.is_provisional
            && self.process.as_ref().is_some_and(|process| process.is_gone_from(&self.path()))
    }

    pub fn image(&self) -> Option<OpenImage> {
        self.process.as_ref().map(IoProcess::image)
    }

    /// `system` is the id that the ledger has recorded.
    pub fn find(&mut self, system: Option<u64>) -> Found {
        if self.process.is_none() && self.setback.may_retry() {
            match self.open(system) {
                Ok(()) => {
                    self.setback.clear();
                    return self.image().map_or(Found::Missing, Found::Open);
                }
                Err(Error::LockedImage(_)) if self.closed_at.elapsed() < UNLOCKED_WITHIN => {}
                Err(error) => self.fail(error),
            }
        }
        self.image().map_or(Found::Unknown, Found::Open)
    }

    fn open(&mut self, system: Option<u64>) -> Result<(), Error> {
        if let Some(point) = mounts::missing(&mounts::resolve(&self.settings.images)) {
            return Err(Error::NotMounted(point));
        }
        files::create_dir(&self.settings.images).map_err(io::Error::other).to("store images")?;
        let path = self.path();
        if let Some(system) = system {
            self.finish_interrupted_creation(system)?;
            if self.searched != Some(system) {
                self.take_image_of_former_name(system)?;
                self.searched = Some(system);
            }
        }
        if !exists(&path)? {
            return Ok(());
        }
        let mut image = Image::open(&path)?;
        if self.has_unrecorded_error {
            let header = Header { had_io_error: true, ..image.label.header };
            image.set_header(header).and_then(|()| image.file.sync_data()).at("write", &path)?;
            self.has_unrecorded_error = false;
        }
        self.start(image, &path)
    }

    fn finish_interrupted_creation(&mut self, system: u64) -> Result<(), Error> {
        let provisional = self.provisional_path();
        if !exists(&provisional)? {
            return Ok(());
        }
        match Image::open(&provisional) {
            Ok(image) if image.label.system == system => self.install(),
            Ok(_) | Err(Error::DamagedImage(_)) => remove(&provisional),
            Err(error) => Err(error),
        }
    }

    /// The service may have had another name when this host last had a copy.
    fn take_image_of_former_name(&mut self, system: u64) -> Result<(), Error> {
        let is_of_volume = |path: &Path| Label::of(path).is_ok_and(|label| label.system == system);
        if is_of_volume(&self.path()) {
            return Ok(());
        }
        let entries = fs::read_dir(&self.settings.images).at("list", &self.settings.images)?.flatten();
        let mut images =
            entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|end| end == "img"));
        let Some(former) = images.find(|path| is_of_volume(path)) else { return Ok(()) };
        let _locked = match Image::open(&former) {
            Err(Error::DamagedImage(_)) => return Ok(()),
            other => other?,
        };
        let _has_none = fs::rename(former.with_extension(UNDO_EXTENSION), self.settings.undo_log());
        self.install_from(&former)
    }

    /// Opens a new image for an adoption, and returns its id.
    pub fn create_for_adoption(&mut self, bytes: u64) -> Result<u64, Error> {
        let system = rand::random();
        self.create(system, Content::Consistent(Generation(0)), bytes)?;
        Ok(system)
    }

    pub fn create_for_standby(&mut self, system: u64, bytes: u64) -> Result<(), Error> {
        self.create(system, Content::Inconsistent, bytes)?;
        self.install()
    }

    fn create(&mut self, system: u64, content: Content, bytes: u64) -> Result<(), Error> {
        self.close();
        let path = self.provisional_path();
        remove(&path)?;
        let image = Image::create(&path, system, content, bytes).inspect_err(|_| drop(remove(&path)))?;
        files::sync_parent(&path).map_err(io::Error::other).to("store the image")?;
        self.start(image, &path)?;
        self.is_provisional = true;
        self.has_unrecorded_error = false;
        self.setback.clear();
        Ok(())
    }

    /// Gives the open image its final name, if the ledger has recorded its id.
    pub fn confirm_adoption(&mut self, recorded: Option<u64>) -> Result<(), Error> {
        let is_recorded = self.process.as_ref().is_some_and(|process| Some(process.label.system) == recorded);
        if self.is_provisional && is_recorded { self.install() } else { Ok(()) }
    }

    /// The directory still has all data of an adoption that was never recorded.
    pub fn discard_adoption(&self) -> Result<(), Error> {
        remove(&self.provisional_path())
    }

    fn install(&mut self) -> Result<(), Error> {
        self.install_from(&self.provisional_path())?;
        self.is_provisional = false;
        Ok(())
    }

    fn install_from(&mut self, image: &Path) -> Result<(), Error> {
        if exists(&self.path())? {
            self.kept = Some(host::keep_aside(&self.path())?);
        }
        host::rename_durably(image, &self.path())
    }

    pub fn keep_aside(&mut self) -> Result<(), Error> {
        self.close();
        if exists(&self.path())? {
            self.kept = Some(host::keep_aside(&self.path())?);
        }
        self.setback.clear();
        Ok(())
    }

    pub fn discard(&mut self) -> Result<(), Error> {
        self.close();
        self.setback.clear();
        remove(&self.path())
    }

    fn start(&mut self, image: Image, path: &Path) -> Result<(), Error> {
        self.process = Some(IoProcess::start(&self.settings, &self.run, &self.listener, image, path)?);
        Ok(())
    }
}

fn exists(path: &Path) -> Result<bool, Error> {
    Ok(if_exists(fs::symlink_metadata(path)).at("read", path)?.is_some())
}

fn remove(path: &Path) -> Result<(), Error> {
    if_exists(fs::remove_file(path)).at("remove", path).map(drop)
}
