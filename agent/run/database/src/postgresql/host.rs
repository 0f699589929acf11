//! Where PostgreSQL is on this host, and what root prepares for it.

use super::{
    error::{Error, Result},
    image, session,
};
use crate::protocol::Settings;
use cluster_core::ledger::DATABASE_VERSIONS;
use holdfast_common::{
    program,
    user::{self, User},
};
use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, chown},
    path::{Path, PathBuf},
    process::Command,
};

pub const USER: &str = "postgres";
pub const SOCKETS: &str = "/run/postgresql";

/// What this host can't run, by the keys of `DatabaseSpec::needs`. Most hosts have no version at all, and one sentence for it.
#[must_use]
pub fn lacks() -> Vec<(String, String)> {
    let lack = |key: String, version| Some((key, check_host(version).err()?.to_string()));
    if DATABASE_VERSIONS.into_iter().all(|version| programs(version).is_err()) {
        let none = ("postgresql".to_owned(), "PostgreSQL isn't installed: install its package".to_owned());
        return [none].into_iter().chain(lack("postgresql:image".to_owned(), None)).collect();
    }
    let versions =
        DATABASE_VERSIONS.filter_map(|version| lack(format!("postgresql:{version}"), Some(version)));
    versions.chain(lack("postgresql:image".to_owned(), None)).collect()
}

/// Checks that this host can run a server, with this major version of its own if one is named.
pub fn check_host(version: Option<u32>) -> Result<()> {
    version.map(programs).transpose()?;
    if !rustix::process::geteuid().is_root() {
        return Err(Error::NotRoot);
    }
    User::find(USER).map(drop).ok_or(Error::NoUser)
}

/// Gives up the rights of root.
pub fn become_user() -> Result<User> {
    let user = User::find(USER).ok_or(Error::NoUser)?;
    switch_to(&user)?;
    Ok(user)
}

fn switch_to(user: &User) -> Result<()> {
    user.switch().map_err(Error::SwitchUser)?;
    // SAFETY: numbers only. The change of user has cleared this signal.
    unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
    Ok(())
}

/// Where distributions with several major versions have the programs of this one.
#[must_use]
pub fn versioned_directories(version: u32) -> [PathBuf; 3] {
    [
        format!("/usr/lib/postgresql/{version}/bin").into(),
        format!("/usr/pgsql-{version}/bin").into(),
        format!("/usr/lib/postgresql{version}/bin").into(),
    ]
}

/// The directory with the programs of this major version.
pub fn programs(version: u32) -> Result<PathBuf> {
    // Distributions with one version have it among all other programs.
    let is_only_one = |dir: &PathBuf| {
        let answer = program::version::ask(&dir.join("postgres"), "--version");
        answer.is_ok_and(|text| text.contains(&format!("(PostgreSQL) {version}.")))
    };
    let found = versioned_directories(version).into_iter().find(|dir| dir.join("postgres").exists());
    let found =
        found.or_else(|| ["/usr/bin", "/usr/local/bin"].into_iter().map(PathBuf::from).find(is_only_one));
    found.ok_or(Error::NotInstalled(version))
}

#[derive(Clone)]
pub struct Host {
    pub programs: PathBuf,
    pub version: u32,
    user: User,
    pub workload: String,
    pub port: u16,
    /// The data directory.
    pub path: PathBuf,
    /// Beside it: a copy that is being made, and data that was replaced.
    pub aside: PathBuf,
    pub snapshot: PathBuf,
    /// In memory, so that a role can change although the disk is full.
    pub run: PathBuf,
}

impl Host {
    /// Afterwards this process runs as the database's user.
    pub fn prepare(settings: &Settings) -> Result<Self> {
        let user = User::find(USER).ok_or(Error::NoUser)?;
        // Debian's units give the first directory to the user, so nothing in it is made as root.
        for (dir, mode) in [(Path::new(SOCKETS), 0o775), (&settings.path, 0o700), (&settings.aside(), 0o700)]
        {
            create_for(&user, dir, mode).map_err(Error::file(dir))?;
        }
        image::enter(settings)?;
        switch_to(&user)?;
        let host = Self::new(settings, user)?;
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&host.run)
            .map_err(Error::file(&host.run))?;
        Ok(host)
    }

    /// For an examination, which writes only to the temporary directory `run`. The caller removes that.
    pub fn visit(settings: &Settings, user: User) -> Result<Self> {
        let host = Self::new(settings, user)?;
        let run = std::env::temp_dir().join(format!("holdfast-{:016x}", rand::random::<u64>()));
        fs::DirBuilder::new().mode(0o700).create(&run).map_err(Error::file(&run))?;
        Ok(Self { aside: run.clone(), run, ..host })
    }

    fn new(settings: &Settings, user: User) -> Result<Self> {
        let programs = programs(settings.version).map_err(|error| match &settings.image {
            Some((image, _)) => Error::NotInImage(image.clone(), settings.version),
            None => error,
        })?;
        Ok(Self {
            programs,
            version: settings.version,
            user,
            workload: settings.workload.clone(),
            port: settings.port,
            path: settings.path.clone(),
            aside: settings.aside(),
            snapshot: settings.snapshot_dir(),
            run: Path::new(SOCKETS).join(format!("settings-{}", settings.port)),
        })
    }

    pub fn socket(&self) -> PathBuf {
        session::socket_in(Path::new(SOCKETS), self.port)
    }

    pub fn config_file(&self) -> PathBuf {
        self.run.join("postgresql.conf")
    }

    pub fn password_file(&self) -> PathBuf {
        self.run.join("pgpass")
    }

    /// A program of PostgreSQL, or another one by its absolute path, with messages in English.
    pub fn command(&self, program: &str) -> Command {
        let env = [("LANG", "C.UTF-8"), ("LC_MESSAGES", "C"), ("HOME", &self.user.home)];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        user::command(&self.programs.join(program).to_string_lossy(), &[], None, &env)
    }
}

/// Creates a private directory for the database's user, as root.
pub fn create_directory(dir: &Path) -> Result<()> {
    create_for(&User::find(USER).ok_or(Error::NoUser)?, dir, 0o700).map_err(Error::file(dir))
}

/// Creates a directory of the user. One that exists changes its owner only if it is empty.
fn create_for(user: &User, dir: &Path, mode: u32) -> io::Result<()> {
    for parent in
        dir.ancestors().skip(1).collect::<Vec<_>>().into_iter().rev().filter(|parent| !parent.exists())
    {
        fs::create_dir(parent)?;
        fs::set_permissions(parent, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
    }
    if !dir.exists() {
        fs::create_dir(dir)?;
    }
    if dir.metadata()?.uid() == user.uid {
        return Ok(());
    }
    if dir.is_symlink() || dir.read_dir()?.next().is_some() {
        return Err(io::Error::other(format!(
            "it isn't empty, and doesn't belong to {USER}; name a new directory in it as `path`"
        )));
    }
    fs::set_permissions(dir, std::os::unix::fs::PermissionsExt::from_mode(mode))?;
    chown(dir, Some(user.uid), Some(user.gid))
}
