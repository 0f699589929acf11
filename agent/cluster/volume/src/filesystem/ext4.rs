//! Formats, checks, mounts and grows the file system of a volume.

use super::{
    DATA,
    mount::{self, LoopDevice},
};
use crate::{
    error::{Context as _, Error},
    host,
    image::BLOCK_BYTES,
    say,
    settings::RunDirectory,
};
use bytes::Buf as _;
use cluster_core::ledger::{SyncMode, VolumeReport, VolumeUsage};
use holdfast_common::kernel::checked;
use holdfast_common::mounts::volume::BYTES_PER_INODE;
use rustix::thread::{CapabilitySet, capabilities};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    os::{fd::AsRawFd as _, unix::fs::FileExt as _},
    path::Path,
    process::{Command, Stdio},
};

/// Fixed, so that a volume from a new host can be mounted on an old one. With `meta_bg`, growing moves no blocks.
const FEATURES: &str = "none,has_journal,ext_attr,dir_index,filetype,extent,64bit,flex_bg,meta_bg,sparse_super,large_file,\
    huge_file,dir_nlink,extra_isize,metadata_csum";
const RESIZE: libc::Ioctl = libc::_IOW::<u64>(b'f' as u32, 16);

pub fn format(device: &Path) -> Result<(), Error> {
    // A new image has only zeros, so nothing needs to be cleared.
    let options = format!(
        "-q -F -t ext4 -b {BLOCK_BYTES} -I 256 -i {BYTES_PER_INODE} -m 0 -e remount-ro -O {FEATURES} \
         -E nodiscard,lazy_itable_init=1,lazy_journal_init=1"
    );
    run("mke2fs", &format!("{options} {}", device.display()), 0)
}

/// For files that needn't survive a crash.
pub fn format_scratch(device: &Path) -> Result<(), Error> {
    let options = format!(
        "-q -F -t ext4 -b {BLOCK_BYTES} -m 0 -O ^has_journal,sparse_super2 -E nodiscard,lazy_itable_init=1"
    );
    run("mke2fs", &format!("{options},num_backup_sb=0 {}", device.display()), 0)
}

/// Repairs a file system that is marked as damaged. Grows it, if that isn't possible later and delays no failover.
pub fn prepare(device: &LoopDevice, usable_bytes: u64) -> Result<(), Error> {
    let found = Superblock::read(device)?;
    let grows = usable_bytes > found.bytes && !found.needs_recovery && !can_grow_online();
    if found.has_errors || grows {
        check(device)?;
    }
    if grows
        && let Err(error) =
            run("resize2fs", &format!("-f {} {}", device.path.display(), usable_bytes / BLOCK_BYTES), 0)
    {
        say(error);
        check(device)?;
    }
    Ok(())
}

/// Makes only the repairs that need no person.
fn check(device: &LoopDevice) -> Result<(), Error> {
    const REPAIRED: i32 = 3;
    say("checking the file system");
    run("e2fsck", &format!("-f -p {}", device.path.display()), REPAIRED)
}

/// Returns the root directory.
pub fn mount(device: &LoopDevice, run: &RunDirectory) -> Result<File, Error> {
    let root = run.root();
    fs::create_dir_all(&root).at("create", &root)?;
    let attempt = || mount::attach(&run.disk(), &root, "ext4", 0, "noinit_itable").at("mount", &device.path);
    attempt().or_else(|_| check(device).and_then(|()| attempt()))?;
    File::open(&root).at("open", &root)
}

pub const fn mount_flags(sync: SyncMode) -> libc::c_ulong {
    match sync {
        SyncMode::Always => libc::MS_SYNCHRONOUS,
        SyncMode::EveryMs(_) => 0,
    }
}

pub fn can_grow_online() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::SYS_RESOURCE))
}

pub fn grow_online(device: &LoopDevice, root: &File, bytes: u64) -> Result<(), Error> {
    let blocks = bytes.min(device.update_size()?) / BLOCK_BYTES;
    // SAFETY: the number lives through the call.
    checked(unsafe { libc::ioctl(root.as_raw_fd(), RESIZE, &raw const blocks) })
        .to("grow the file system")
        .map(drop)
}

/// The condition of a file system that is mounted for writing.
pub struct Condition {
    pub usage: VolumeUsage,
    pub is_frozen: bool,
}

pub fn examine(device: &LoopDevice, root: &File) -> Result<Condition, Error> {
    let about = rustix::fs::fstatvfs(root).to("measure the volume")?;
    let percent = |free: u64, all: u64| (all.saturating_sub(free) * 100 / all.max(1)) as u32;
    let used_percent = percent(about.f_bavail, about.f_blocks).max(percent(about.f_favail, about.f_files));
    let found = Superblock::read(device)?;
    // Newer kernels refuse writes after an error, without showing the mount as read-only.
    if found.has_errors {
        return Err(if found.is_corrupt { Error::CorruptFilesystem } else { Error::DamagedFilesystem });
    }
    let usage = VolumeUsage { size_bytes: found.bytes, used_percent };
    // A freeze empties the journal, and clears this flag until the thaw. A test write would block, and couldn't be killed.
    Ok(Condition { usage, is_frozen: !found.needs_recovery })
}

/// Some of the files that have these blocks, relative to the service's directory. The file system may be mounted.
pub fn files_with_blocks(device: &Path, blocks: &[u64]) -> Result<Vec<String>, Error> {
    let program = host::program("debugfs")?;
    // Both answers have a heading, and then a number and its result on each line.
    let ask = |request: &str, numbers: &[u64]| -> Result<BTreeSet<String>, Error> {
        let request =
            numbers.iter().fold(request.to_owned(), |request, number| format!("{request} {number}"));
        let mut command = Command::new(&program);
        let ran = command
            .args(["-c", "-R", &request])
            .arg(device)
            .stdin(Stdio::null())
            .output()
            .at("run", &program)?;
        let answer = String::from_utf8_lossy(&ran.stdout);
        Ok(answer.lines().skip(1).filter_map(|line| Some(line.split_once('\t')?.1.to_owned())).collect())
    };
    let inodes: Vec<u64> = ask("icheck", blocks)?.iter().filter_map(|inode| inode.parse().ok()).collect();
    if inodes.is_empty() {
        return Ok(Vec::new());
    }
    let paths = ask("ncheck", &inodes)?;
    let names = paths.iter().map(Path::new).filter_map(|path| {
        let relative = path.strip_prefix(Path::new("/").join(DATA)).ok().map(Path::to_owned);
        let path = relative.or_else(|| super::further::store::path_on_host(path))?;
        Some(if path.as_os_str().is_empty() { ".".to_owned() } else { path.display().to_string() })
    });
    Ok(names.take(VolumeReport::NAMES_MAX).collect())
}

struct Superblock {
    bytes: u64,
    has_errors: bool,
    /// The first error was wrong content, and no failed operation.
    is_corrupt: bool,
    needs_recovery: bool,
}

impl Superblock {
    fn read(device: &LoopDevice) -> Result<Self, Error> {
        const OFFSET: u64 = 1_024;
        const BLOCK_COUNT: usize = 0x04;
        const STATE: usize = 0x3a;
        const STATE_ERRORS: u32 = 2;
        const INCOMPATIBLE_FEATURES: usize = 0x60;
        const NEEDS_RECOVERY: u32 = 4;
        const FIRST_ERROR_CODE: usize = 0x27a;
        const BAD_CHECKSUM: u8 = 4;
        const CORRUPTED: u8 = 5;
        let mut bytes = [0; 1_024];
        device.device.read_exact_at(&mut bytes, OFFSET).at("read", &device.path)?;
        let field = |offset: usize| (&bytes[offset..]).get_u32_le();
        Ok(Self {
            bytes: u64::from(field(BLOCK_COUNT)) * BLOCK_BYTES,
            has_errors: field(STATE) & STATE_ERRORS != 0,
            is_corrupt: matches!(bytes[FIRST_ERROR_CODE], BAD_CHECKSUM | CORRUPTED),
            needs_recovery: field(INCOMPATIBLE_FEATURES) & NEEDS_RECOVERY != 0,
        })
    }
}

/// No argument has a blank. Exit codes up to `last_success` are no failure.
fn run(program: &'static str, arguments: &str, last_success: i32) -> Result<(), Error> {
    let path = host::program(program)?;
    let ran =
        Command::new(&path).args(arguments.split(' ')).stdin(Stdio::null()).output().at("run", &path)?;
    if ran.status.code().is_some_and(|code| code <= last_success) {
        return Ok(());
    }
    let output = String::from_utf8_lossy(&[ran.stderr, ran.stdout].concat())
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    Err(Error::Program { program, output })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_system_has_only_features_that_linux_4_18_knows() {
        const FEATURE_FIELDS: u64 = 1_024 + 0x5c;
        let image = tempfile::NamedTempFile::new().unwrap();
        image.as_file().set_len(16 << 20).unwrap();
        format(image.path()).unwrap();
        let mut fields = [[0; 4]; 3];
        image.as_file().read_exact_at(fields.as_flattened_mut(), FEATURE_FIELDS).unwrap();
        // Compatible, incompatible, and compatible if read-only. Newer defaults, such as `orphan_file`, would add bits.
        assert_eq!(fields.map(u32::from_le_bytes), [0x2c, 0x2d2, 0x46b]);
    }

    #[test]
    fn the_files_of_blocks_are_named() {
        let place = tempfile::tempdir().unwrap();
        let (image, data) = (place.path().join("image"), place.path().join("root").join(DATA));
        fs::create_dir_all(data.join("old invoices")).unwrap();
        fs::write(data.join("old invoices/1"), [b'x'; BLOCK_BYTES as usize]).unwrap();
        let options =
            format!("-q -t ext4 -b {BLOCK_BYTES} -d {}/root {} 4M", place.path().display(), image.display());
        run("mke2fs", &options, 0).unwrap();
        let content = fs::read(&image).unwrap();
        let block =
            content.chunks(BLOCK_BYTES as usize).position(|block| block.starts_with(b"xxxx")).unwrap() as u64;
        assert_eq!(files_with_blocks(&image, &[block, 1_023]).unwrap(), ["old invoices/1"]);
        assert_eq!(files_with_blocks(&image, &[1_023]).unwrap(), [""; 0], "it is free");
    }
}
