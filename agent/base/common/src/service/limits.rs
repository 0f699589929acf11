//! The resource limits that the agent's unit changes. All others are inherited, and so are the host's defaults already.

use super::assignments;
use libc::{RLIM_INFINITY, rlim_t};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// select(2) can't handle descriptors above the soft limit. A program may raise its soft limit up to the hard one.
const OPEN_FILES: Limit = Limit { soft: 1_024, hard: 524_288 };
const LOCKED_BYTES: Limit = Limit::both(8 << 20);
/// A file in a later directory hides one with the same name in an earlier directory.
const DIRECTORIES: [&str; 5] = ["lib", "usr/lib", "usr/local/lib", "run", "etc"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    pub soft: rlim_t,
    pub hard: rlim_t,
}

impl Limit {
    const fn both(value: rlim_t) -> Self {
        Self { soft: value, hard: value }
    }

    /// `VALUE` or `SOFT:HARD`.
    fn parse(text: &str) -> Option<Self> {
        let (soft, hard) = text.split_once(':').unwrap_or((text, text));
        Some(Self { soft: number(soft)?, hard: number(hard)? }).filter(|limit| limit.soft <= limit.hard)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `None`: the caller's limit stays.
    pub open_files: Option<Limit>,
    pub locked_bytes: Limit,
}

impl Limits {
    pub const USUAL: Self = Self { open_files: Some(OPEN_FILES), locked_bytes: LOCKED_BYTES };

    /// The usual limits, or those of systemd-system.conf(5) where they are higher.
    #[must_use]
    pub fn of_host() -> Self {
        Self::read(Path::new("/"))
    }

    /// Applies `resources.open_files`, which is 0 if it isn't set.
    #[must_use]
    pub fn with_open_files(self, most: u32) -> Self {
        if most == 0 { self } else { Self { open_files: Some(Limit::both(most.into())), ..self } }
    }

    pub(super) fn read(root: &Path) -> Self {
        let settings: BTreeMap<_, _> = files(root).flat_map(|file| assignments(&file)).collect();
        let raised = |name: &str, usual: Limit, most: rlim_t| {
            let set = settings.get(name).and_then(|text| Limit::parse(text)).unwrap_or(usual);
            Limit { soft: set.soft.max(usual.soft).min(most), hard: set.hard.max(usual.hard).min(most) }
        };
        let most_files = fs::read_to_string(root.join("proc/sys/fs/nr_open")).ok();
        let most_files = most_files.and_then(|text| number(text.trim())).unwrap_or(OPEN_FILES.hard);
        Self {
            open_files: Some(raised("DefaultLimitNOFILE", OPEN_FILES, most_files)),
            locked_bytes: raised("DefaultLimitMEMLOCK", LOCKED_BYTES, RLIM_INFINITY),
        }
    }
}

/// In the order in which systemd reads them.
fn files(root: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let listed =
        DIRECTORIES.iter().flat_map(|dir| fs::read_dir(root.join(dir).join("systemd/system.conf.d")));
    let by_name: BTreeMap<_, _> =
        listed.flatten().flatten().map(|file| (file.file_name(), file.path())).collect();
    let drop_ins = by_name.into_values().filter(|file| file.extension().is_some_and(|end| end == "conf"));
    std::iter::once(root.join("etc/systemd/system.conf")).chain(drop_ins)
}

fn number(text: &str) -> Option<rlim_t> {
    if text == "infinity" {
        return Some(RLIM_INFINITY);
    }
    let units = [('K', 10), ('M', 20), ('G', 30), ('T', 40)];
    let with_unit = units.into_iter().find_map(|(unit, bits)| Some((text.strip_suffix(unit)?, bits)));
    let (digits, bits) = with_unit.unwrap_or((text, 0));
    digits.parse::<rlim_t>().ok()?.checked_mul(1 << bits)
}
