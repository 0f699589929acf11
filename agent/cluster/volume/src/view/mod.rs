//! Mounts a view: the volume as it was at one moment, while its service continues (`docs/internals/adr/0028-views.md`).
//!
//! ```text
//! reader → ext4 → loop → FUSE → volume-view ── image, side file
//!    └──────── is it still valid? ──────── volume-io
//! ```
//!
//! All mounts are in a mount namespace of the reader. They disappear with it, and `volume-view` exits then.

pub(crate) mod blocks;
pub(crate) mod protocol;
pub(crate) mod standby;

use crate::{
    VIEW_COMMAND,
    error::{Context as _, Error},
    filesystem::{
        DATA, ext4,
        mount::{self, FuseMount, LoopDevice},
    },
    settings::{RunDirectory, own_program},
};
use holdfast_common::kernel::checked;
use holdfast_common::mounts::volume::FrozenView;
use protocol::ViewMessage;
use std::{
    fs::File,
    io::{self, Write as _},
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::net::UnixStream,
    },
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

/// Includes the end of an earlier view.
const ANSWERS_WITHIN: Duration = Duration::from_secs(60);

struct View {
    connection: UnixStream,
    data: PathBuf,
}

/// As `holdfast_common::mounts::volume::OpenView`.
///
/// # Errors
/// The view can't begin, or can't be mounted.
pub fn open_view(path: &Path) -> io::Result<Box<dyn FrozenView>> {
    let run = RunDirectory::of_mount(path).ok_or_else(|| io::Error::other("no volume is mounted there"))?;
    rustix::fs::syncfs(File::open(path)?).at("sync", path).map_err(io::Error::other)?;
    Ok(Box::new(View::open(&run).map_err(io::Error::other)?))
}

impl View {
    fn open(run: &RunDirectory) -> Result<Self, Error> {
        let connection = UnixStream::connect(run.views()).at("connect to", &run.views())?;
        connection.set_read_timeout(Some(ANSWERS_WITHIN)).at("connect to", &run.views())?;
        let view = Self { connection, data: run.root().join(DATA) };
        let mut files = Vec::new();
        let ViewMessage::Files { capacity_bytes } = view.receive(&mut files)? else {
            return Err(Error::ViewProtocol);
        };
        view.expect(&ViewMessage::Begun)?;
        let mounted = view.mount(run, capacity_bytes, &files);
        // The end of the view is the cause of all other errors.
        view.check().and(mounted).map(|()| view)
    }

    fn mount(&self, run: &RunDirectory, capacity_bytes: u64, files: &[OwnedFd]) -> Result<(), Error> {
        enter_own_namespace(run).to("create a mount namespace")?;
        let FuseMount { device, file, .. } = FuseMount::new(run)?;
        let files = Vec::from_iter(files.iter().map(OwnedFd::as_raw_fd));
        let startup = blocks::Startup {
            capacity_bytes,
            fuse: device.as_raw_fd(),
            connection: self.connection.as_raw_fd(),
            files: files.as_slice().try_into().map_err(|_| Error::ViewProtocol)?,
        };
        let inherited = files.into_iter().chain([startup.fuse, startup.connection]).collect();
        let mut command = own_program(VIEW_COMMAND, &startup, inherited)?;
        // It isn't waited for, because it exits only after this thread.
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .to("serve a view")?;
        // If that process is killed, its requests must fail instead of waiting for this one.
        drop(device);
        ext4::mount(&LoopDevice::attach(run, &file)?, run).map(drop)
    }

    fn check(&self) -> Result<(), Error> {
        // The cause of a failure is in the answer.
        let _has_ended = (&self.connection).write_all(&[0]);
        self.expect(&ViewMessage::Valid)
    }

    fn expect(&self, expected: &ViewMessage) -> Result<(), Error> {
        if self.receive(&mut Vec::new())? == *expected { Ok(()) } else { Err(Error::ViewProtocol) }
    }

    fn receive(&self, files: &mut Vec<OwnedFd>) -> Result<ViewMessage, Error> {
        match ViewMessage::receive(&self.connection, files).to("ask the volume's server")? {
            ViewMessage::Ended(cause) => Err(Error::ViewEnded(cause)),
            other => Ok(other),
        }
    }
}

impl FrozenView for View {
    fn data(&self) -> &Path {
        &self.data
    }

    fn confirm(&self) -> io::Result<()> {
        self.check().map_err(io::Error::other)
    }
}

/// Affects only this thread. The view uses the same mount points as the volume, in a run directory that covers the real one.
fn enter_own_namespace(run: &RunDirectory) -> io::Result<()> {
    // SAFETY: numbers only.
    checked(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
    mount::change(Path::new("/"), libc::MS_REC | libc::MS_SLAVE)?;
    mount::attach(Path::new("holdfast"), run.path(), "tmpfs", 0, "mode=700")
}
