//! Whether the user of a service may use a file, judged by modes. In doubt, the user may.

use cluster_core::text::{Text, catalogue::standbys};
use holdfast_common::user::{User, find_group};
use holdfast_systemd::Definition;
use std::{
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

pub const READ: u32 = 0o4;
pub const EXECUTE: u32 = 0o1;

/// `None` if modes don't restrict the service.
#[derive(Debug, Default)]
pub struct Access(Option<User>);

impl Access {
    /// # Errors
    /// A user or a group doesn't exist.
    pub fn of(definition: &Definition) -> Result<Self, Text> {
        let group = |name: &String| {
            name.parse()
                .ok()
                .or_else(|| find_group(name))
                .ok_or_else(|| standbys::GROUP_MISSING.with(&[name]))
        };
        let mut user = match &definition.user {
            None => None,
            Some(name) => match name.parse() {
                Ok(uid) => User::of(uid),
                Err(_) => Some(User::find(name).ok_or_else(|| standbys::USER_MISSING.with(&[name]))?),
            },
        };
        let groups: Vec<u32> =
            definition.group.iter().chain(&definition.other_groups).map(group).collect::<Result<_, _>>()?;
        if let Some(user) = &mut user {
            user.groups.extend(groups);
        }
        Ok(Self(user.filter(|user| user.uid != 0 && !definition.is_privileged)))
    }

    /// A user who owns no file.
    #[cfg(test)]
    pub fn of_stranger() -> Self {
        let (name, home, shell) = ("shop".to_owned(), "/".to_owned(), String::new());
        Self(Some(User { name, home, shell, uid: 54_321, gid: 54_321, groups: Vec::new() }))
    }

    /// Ignores the directories above `path`.
    pub fn permits(&self, path: &Path, about: &Metadata, wanted: u32) -> bool {
        let Some(user) = &self.0 else { return true };
        let shift = if about.uid() == user.uid {
            6
        } else if user.groups.contains(&about.gid()) {
            3
        } else {
            0
        };
        let mut no_value = [0_u8; 0];
        (about.mode() >> shift) & wanted == wanted
            || rustix::fs::getxattr(path, "system.posix_acl_access", &mut no_value[..]).is_ok()
    }

    /// Whether the user may enter the directories above `path`, as far as they exist.
    pub fn reaches(&self, path: &Path) -> bool {
        self.0.is_none() || path.ancestors().skip(1).all(|above| self.permits_if_there(above, EXECUTE))
    }

    pub fn may_use(&self, path: &Path, wanted: u32) -> bool {
        self.0.is_none() || (self.reaches(path) && self.permits_if_there(path, wanted))
    }

    fn permits_if_there(&self, path: &Path, wanted: u32) -> bool {
        fs::metadata(path).ok().is_none_or(|about| self.permits(path, &about, wanted))
    }

    pub fn denial(&self, path: &Path) -> Text {
        let user = self.0.as_ref().map_or("root", |user| &user.name);
        standbys::ACCESS_DENIED.with(&[&user, &path.display()])
    }
}
