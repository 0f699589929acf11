//! What the users of this host may do without a certificate: over the agent's Unix socket, and over TCP on loopback
//! where there is no TLS.

use cluster_core::ledger::AccessRole;
use holdfast_config::LocalAccess;
use holdfast_transport::local_user::LocalUser;
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

/// Members of this group are operators.
pub const GROUP: &str = "holdfast";
/// Users whose names are remembered. For further ones the file is read again.
const NAMES_MAX: usize = 1_024;

#[derive(Debug)]
pub struct LocalRules {
    /// For users who are neither admins nor members of the group.
    others: LocalAccess,
    group: Option<u32>,
    own_uid: u32,
    names: Mutex<BTreeMap<u32, String>>,
}

impl LocalRules {
    #[must_use]
    pub fn new(others: LocalAccess) -> Self {
        let group = std::fs::read_to_string("/etc/group").ok().and_then(|text| number(&text, GROUP));
        let own_uid = rustix::process::geteuid().as_raw();
        Self { others, group, own_uid, names: Mutex::default() }
    }

    #[must_use]
    pub fn admits_monitoring(&self) -> bool {
        self.others != LocalAccess::Nothing
    }

    /// Root and the agent's own user are admins: they can read and change the agent's files anyway.
    #[must_use]
    pub fn role(&self, user: &LocalUser) -> Option<AccessRole> {
        if user.uid.is_some_and(|uid| uid == 0 || uid == self.own_uid) {
            return Some(AccessRole::Admin);
        }
        let is_member = self.group.is_some_and(|group| user.groups.contains(&group));
        let others = if let LocalAccess::Role(role) = self.others { Some(role) } else { None };
        others.max(is_member.then_some(AccessRole::Operator))
    }

    /// The user's name in the host's own file, or the number.
    #[must_use]
    pub fn name(&self, user: &LocalUser) -> String {
        let Some(uid) = user.uid else { return "an unknown user".to_owned() };
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(name) = names.get(&uid) {
            return name.clone();
        }
        let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
        let name = name_of(&users, uid).unwrap_or_else(|| format!("uid {uid}"));
        if names.len() < NAMES_MAX {
            names.insert(uid, name.clone());
        }
        name
    }
}

/// The third field of the line that begins with `name`.
fn number(text: &str, name: &str) -> Option<u32> {
    let line = text.lines().find(|line| line.split(':').next() == Some(name))?;
    line.split(':').nth(2)?.parse().ok()
}

fn name_of(text: &str, uid: u32) -> Option<String> {
    let line = text.lines().find(|line| line.split(':').nth(2).is_some_and(|n| n.parse() == Ok(uid)))?;
    line.split(':').next().filter(|name| !name.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_is_admin_the_group_operates_and_others_have_the_configured_role() {
        let rules = LocalRules {
            others: LocalAccess::Role(AccessRole::Viewer),
            group: Some(70),
            own_uid: 500,
            names: Mutex::default(),
        };
        let user = |uid, groups: &[u32]| LocalUser { uid, groups: groups.to_vec() };
        let role = |user| rules.role(&user);
        assert_eq!(role(user(Some(0), &[])), Some(AccessRole::Admin));
        assert_eq!(role(user(Some(500), &[])), Some(AccessRole::Admin));
        assert_eq!(role(user(Some(501), &[5, 70])), Some(AccessRole::Operator));
        assert_eq!(role(user(Some(501), &[5])), Some(AccessRole::Viewer));
        assert_eq!(role(user(None, &[])), Some(AccessRole::Viewer));
        assert_eq!(rules.name(&user(Some(0), &[])), "root");
    }

    #[test]
    fn numbers_and_names_are_found_in_the_hosts_files() {
        let text = "root:x:0:\nholdfaster:x:7:\nholdfast:x:70:anna\n";
        assert_eq!((number(text, "holdfast"), number(text, "hold")), (Some(70), None));
        assert_eq!(name_of("a:x:1:\nb:x:2:", 2).as_deref(), Some("b"));
    }
}
