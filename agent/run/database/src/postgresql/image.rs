//! PostgreSQL from a container image. The engine only delivers the files: the server runs in them as a child of its guard,
//! which can pause and kill it whatever becomes of the engine.

use super::{
    error::{Error, Result},
    host::SOCKETS,
    process::output,
};
use crate::{protocol::Settings, say};
use holdfast_common::{files, user::DEFAULT_PATH};
use std::{
    ffi::CString,
    fs, io,
    os::unix::{ffi::OsStrExt as _, fs::DirBuilderExt as _},
    path::Path,
    process::{Command, Stdio},
};

/// Has the name and the id of the image whose files are in `ROOT`, once they are complete.
const ID: &str = "id";
const ROOT: &str = "root";
/// The server finds users and hosts as the host does.
const OF_HOST: [&str; 4] = ["etc/passwd", "etc/group", "etc/hosts", "etc/resolv.conf"];

/// The command line of the engine.
fn engine(socket: Option<&Path>, arguments: &[&str]) -> Command {
    let has_docker = DEFAULT_PATH.split(':').any(|dir| Path::new(dir).join("docker").exists());
    let mut command = Command::new(if has_docker { "docker" } else { "podman" });
    command.args(arguments).env("PATH", DEFAULT_PATH).stdin(Stdio::null());
    command.envs(socket.map(|socket| ("DOCKER_HOST", format!("unix://{}", socket.display()))));
    command
}

/// Unpacks the image, unless its files are there. A database that has run before also starts without the engine.
pub fn fetch(settings: &Settings) -> Result<()> {
    let Some((image, dir)) = &settings.image else { return Ok(()) };
    let mount = dir.ancestors().find_map(|dir| rustix::fs::statvfs(dir).ok());
    if mount.is_some_and(|mount| mount.f_flag.contains(rustix::fs::StatVfsMountFlags::NOEXEC)) {
        return Err(Error::NoExec(dir.parent().unwrap_or(dir).to_owned()));
    }
    let ask = |arguments: &[&str]| output(&mut engine(settings.engine.as_deref(), arguments));
    let known = fs::read_to_string(dir.join(ID)).unwrap_or_default();
    let inspect = || ask(&["image", "inspect", "--format={{.Id}}", image]);
    let id = match inspect() {
        Ok(id) => id,
        Err(_) if known.lines().next() == Some(image) => return Ok(()),
        Err(_) => {
            say(&format!("the image {image} is downloaded"));
            ask(&["pull", image]).and_then(|_| inspect())?
        }
    };
    let (wanted, root) = (format!("{image}\n{id}\n"), dir.join(ROOT));
    if known == wanted {
        return Ok(());
    }
    say(&format!("the image {image} is unpacked in {}", root.display()));
    let _absent = fs::remove_dir_all(dir);
    // Its programs may have the rights of their owners, so users of the host don't reach them.
    let made =
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).and_then(|()| fs::create_dir(&root));
    made.map_err(Error::file(&root))?;
    let container = ask(&["create", "--network=none", &id, "never-started"])?;
    let unpacked = unpack(engine(settings.engine.as_deref(), &["export", &container]), &root);
    let _left = ask(&["rm", "--volumes", &container]);
    unpacked.map_err(|error| Error::Image(image.clone(), error))?;
    Ok(files::replace(&dir.join(ID), &[wanted.as_bytes()])?)
}

fn unpack(mut export: Command, root: &Path) -> io::Result<()> {
    let mut export = export.stdout(Stdio::piped()).spawn()?;
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--numeric-owner", "--directory"]).arg(root).env("PATH", DEFAULT_PATH);
    tar.stdin(export.stdout.take().expect("it is piped"));
    let unpacked = output(&mut tar);
    // Closes the pipe, so that the export stops if tar has failed.
    drop(tar);
    let exported = export.wait();
    unpacked.map_err(io::Error::other)?;
    if !exported.is_ok_and(|status| status.success()) {
        return Err(io::Error::other("its export has failed"));
    }
    fs::set_permissions(root, std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .and_then(|()| holdfast_common::kernel::sync_tree(&fs::File::open(root)?))
}

/// Makes the image's files the root of this process. It keeps the directories of the database. Needs a single thread.
pub fn enter(settings: &Settings) -> Result<()> {
    let Some((image, dir)) = &settings.image else { return Ok(()) };
    let root = dir.join(ROOT);
    let enter = || {
        // SAFETY: a number only.
        if unsafe { libc::unshare(libc::CLONE_NEWNS) } != 0 {
            return Err(io::Error::last_os_error());
        }
        mount(Path::new(""), Path::new("/"), libc::MS_PRIVATE)?;
        for file in OF_HOST {
            let _absent = fs::remove_file(root.join(file));
            let _absent_on_host = fs::copy(Path::new("/").join(file), root.join(file));
        }
        let shared = [Path::new("/proc"), Path::new("/dev"), Path::new(SOCKETS)];
        for path in shared.into_iter().chain(settings.path.parent()) {
            let inside = root.join(path.strip_prefix("/").unwrap_or(path));
            let mask = rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
            let made = fs::create_dir_all(&inside);
            rustix::process::umask(mask);
            made.and_then(|()| mount(path, &inside, libc::MS_BIND))?;
        }
        std::os::unix::fs::chroot(&root).and_then(|()| std::env::set_current_dir("/"))
    };
    enter().map_err(|error| Error::Image(image.clone(), error))
}

/// With all mounts below it.
fn mount(source: &Path, target: &Path, flags: libc::c_ulong) -> io::Result<()> {
    let (source, target) =
        (CString::new(source.as_os_str().as_bytes())?, CString::new(target.as_os_str().as_bytes())?);
    // SAFETY: both texts live through the call, and the other pointers may be null with these flags.
    match unsafe {
        libc::mount(
            source.as_ptr(),
            target.as_ptr(),
            std::ptr::null(),
            flags | libc::MS_REC,
            std::ptr::null(),
        )
    } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
