//! The resource limits and CPUs that systemd gives a service. The agent's unit may have others.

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
/// The limits that systemd passes on from its own process, by their names in systemd's settings and in `/proc/PID/limits`.
/// It raises its own limit of core files, so that one stays as it is inherited.
const PASSED_ON: [(Resource, &str, &str); 13] = [
    (libc::RLIMIT_CPU, "CPU", "Max cpu time"),
    (libc::RLIMIT_FSIZE, "FSIZE", "Max file size"),
    (libc::RLIMIT_DATA, "DATA", "Max data size"),
    (libc::RLIMIT_STACK, "STACK", "Max stack size"),
    (libc::RLIMIT_RSS, "RSS", "Max resident set"),
    (libc::RLIMIT_NPROC, "NPROC", "Max processes"),
    (libc::RLIMIT_AS, "AS", "Max address space"),
    (libc::RLIMIT_LOCKS, "LOCKS", "Max file locks"),
    (libc::RLIMIT_SIGPENDING, "SIGPENDING", "Max pending signals"),
    (libc::RLIMIT_MSGQUEUE, "MSGQUEUE", "Max msgqueue size"),
    (libc::RLIMIT_NICE, "NICE", "Max nice priority"),
    (libc::RLIMIT_RTPRIO, "RTPRIO", "Max realtime priority"),
    (libc::RLIMIT_RTTIME, "RTTIME", "Max realtime timeout"),
];
/// A file in a later directory hides one with the same name in an earlier directory.
const DIRECTORIES: [&str; 5] = ["lib", "usr/lib", "usr/local/lib", "run", "etc"];

#[cfg(target_env = "musl")]
pub(crate) type Resource = libc::c_int;
#[cfg(not(target_env = "musl"))]
pub(crate) type Resource = libc::__rlimit_resource_t;

/// A bit for each of the first 1,024 CPUs, as sched_setaffinity(2) takes them on a little-endian machine.
pub type CpuMask = [u32; 32];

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
    /// These are `None` where the caller's setting stays, as on a host without systemd.
    pub others: [Option<(Resource, Limit)>; PASSED_ON.len()],
    pub cpus: Option<CpuMask>,
}

impl Limits {
    pub const USUAL: Self = Self {
        open_files: Some(OPEN_FILES),
        locked_bytes: LOCKED_BYTES,
        others: [None; PASSED_ON.len()],
        cpus: None,
    };

    /// What a service gets on this host. The limits of open files and locked memory are never below the usual ones.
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
        let has_systemd = root.join("run/systemd/system").is_dir();
        let of_systemd = |file| has_systemd.then(|| fs::read_to_string(root.join(file)).ok()).flatten();
        let table = of_systemd("proc/1/limits");
        let passed_on = |(resource, setting, row)| {
            let own = limit_in_table(table.as_deref()?, row);
            let set = settings.get(&format!("DefaultLimit{setting}")).filter(|text| !text.is_empty());
            Some((resource, set.map_or(own, |text| Limit::parse(text))?))
        };
        Self {
            others: PASSED_ON.map(passed_on),
            cpus: of_systemd("proc/1/status").and_then(|status| allowed_cpus(&status)),
            open_files: Some(raised("DefaultLimitNOFILE", OPEN_FILES, most_files)),
            locked_bytes: raised("DefaultLimitMEMLOCK", LOCKED_BYTES, RLIM_INFINITY),
        }
    }
}

/// A row of `/proc/PID/limits`.
fn limit_in_table(table: &str, row: &str) -> Option<Limit> {
    let mut values = table.lines().find_map(|line| line.strip_prefix(row))?.split_whitespace().map(number);
    Some(Limit { soft: values.next()??, hard: values.next()?? })
}

/// `/proc/PID/status` has the mask as hexadecimal words, the highest first.
fn allowed_cpus(status: &str) -> Option<CpuMask> {
    let words = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
    let mut mask = CpuMask::default();
    for (index, word) in words.trim().rsplit(',').enumerate() {
        let word = u32::from_str_radix(word, 16).ok()?;
        if word != 0 {
            *mask.get_mut(index)? = word;
        }
    }
    Some(mask)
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
    if matches!(text, "infinity" | "unlimited") {
        return Some(RLIM_INFINITY);
    }
    let units = [('K', 10), ('M', 20), ('G', 30), ('T', 40)];
    let with_unit = units.into_iter().find_map(|(unit, bits)| Some((text.strip_suffix(unit)?, bits)));
    let (digits, bits) = with_unit.unwrap_or((text, 0));
    digits.parse::<rlim_t>().ok()?.checked_mul(1 << bits)
}
