//! Prepares the start of a workload. Everything is looked up before the fork, so that the child only makes system
//! calls.

use super::{StartFailed, secrets};
use crate::spec::{GuardSpec, Step};
use cluster_core::text::{Text, catalogue::starts};
use holdfast_common::{
    service::{self, Limits},
    user::{DEFAULT_PATH, User, find_group},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, ffi::CString};

/// Part of the record of a handover: a new field needs a default.
#[derive(Clone, Serialize, Deserialize)]
pub struct Plan {
    pub workload: String,
    pub program: String,
    pub user: String,
    /// The paths at which the program may be, tried in order.
    pub candidates: Vec<CString>,
    pub arguments: Vec<CString>,
    pub environment: Vec<CString>,
    /// The directories in which programs are searched.
    pub path: String,
    pub working_dir: CString,
    /// `None`: the workload runs as the guard's user.
    pub switch: Option<User>,
    #[serde(skip, default = "Limits::of_host")]
    pub default_limits: Limits,
    /// Soft and hard limit of open files.
    pub open_files: Option<libc::rlim_t>,
    /// Texts that no message may quote.
    pub secrets: Vec<String>,
}

impl Plan {
    pub fn new(spec: &GuardSpec) -> Result<Self, StartFailed> {
        let own_uid = rustix::process::geteuid().as_raw();
        let user = find_user(spec)?;
        let secrets = secrets::read(spec)?;
        let environment = environment(spec, &secrets, user.as_ref());
        let path = environment.get("PATH").map_or(DEFAULT_PATH, String::as_str).to_owned();
        let program = spec.command.first().map_or("", String::as_str);
        Ok(Self {
            workload: spec.workload.clone(),
            program: program.to_owned(),
            user: user.as_ref().map_or_else(|| own_uid.to_string(), |user| user.name.clone()),
            candidates: candidates(program, &path).iter().map(|c| c_string(c)).collect(),
            arguments: spec.command.iter().map(|a| c_string(a)).collect(),
            environment: environment
                .iter()
                .map(|(name, value)| c_string(&format!("{name}={value}")))
                .collect(),
            path,
            working_dir: c_string(spec.working_dir.as_deref().unwrap_or("/")),
            switch: user.filter(User::needs_switch),
            default_limits: Limits::of_host(),
            open_files: Some(spec.resources.open_files.into()).filter(|most| *most > 0),
            secrets: secrets::to_hide(secrets.values()),
        })
    }

    /// Later variables replace earlier ones with the same name.
    fn environment_of(&self, step: &Step) -> Vec<CString> {
        let inherited =
            step.inherit.iter().filter_map(|name| Some((name.clone(), std::env::var(name).ok()?)));
        let added: BTreeMap<String, String> = inherited.chain(step.env.clone()).collect();
        let is_replaced = |variable: &&CString| {
            let name = variable.to_bytes().split(|byte| *byte == b'=').next().unwrap_or_default();
            added.keys().any(|added| added.as_bytes() == name)
        };
        let kept = self.environment.iter().filter(|variable| !is_replaced(variable)).cloned();
        kept.chain(added.iter().map(|(name, value)| c_string(&format!("{name}={value}")))).collect()
    }

    /// The plan for a step around the workload.
    pub fn of_step(&self, step: &Step) -> Self {
        let program = step.command.first().map_or("", String::as_str);
        Self {
            workload: self.workload.clone(),
            program: program.to_owned(),
            // Only root can switch to another user.
            user: if step.privileged && self.switch.is_some() { "root".into() } else { self.user.clone() },
            candidates: candidates(program, &self.path).iter().map(|c| c_string(c)).collect(),
            arguments: step.command.iter().map(|a| c_string(a)).collect(),
            environment: self.environment_of(step),
            path: self.path.clone(),
            working_dir: self.working_dir.clone(),
            switch: self.switch.clone().filter(|_| !step.privileged),
            default_limits: self.default_limits,
            open_files: self.open_files,
            secrets: Vec::new(),
        }
    }
}

/// The user of the workload, with the workload's group. `None` if that is the caller's user, and the host has no entry
/// for it.
pub fn find_user(spec: &GuardSpec) -> Result<Option<User>, StartFailed> {
    let failed = |key: &str, why: Text| {
        StartFailed(starts::OF_KEY.with(&[&spec.workload, &format!("exec.{key}"), &why]))
    };
    let missing = |key: &str, name: &str| {
        let why = if key == "user" { starts::NO_USER } else { starts::NO_GROUP };
        failed(key, why.with(&[&name]))
    };
    let not_root = |key: &str, what: Text| failed(key, starts::NOT_ROOT.with(&[&what]));
    let (own_uid, own_gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    let user = match &spec.user {
        Some(name) => Some(User::find(name).ok_or_else(|| missing("user", name))?),
        None => User::of(own_uid),
    };
    if let Some(user) = user.as_ref().filter(|user| own_uid != 0 && user.uid != own_uid) {
        return Err(not_root("user", starts::BECOME_USER.with(&[&user.name])));
    }
    let Some(name) = &spec.group else {
        // A workload with the agent's user also has the agent's group.
        return Ok(user.map(|user| if user.uid == own_uid { User { gid: own_gid, ..user } } else { user }));
    };
    let gid = find_group(name).ok_or_else(|| missing("group", name))?;
    if own_uid != 0 && gid != own_gid {
        return Err(not_root("group", starts::CHANGE_GROUP.with(&[&name])));
    }
    let unlisted = || User {
        name: own_uid.to_string(),
        home: "/".into(),
        shell: String::new(),
        uid: own_uid,
        gid,
        groups: Vec::new(),
    };
    Ok(Some(user.unwrap_or_else(unlisted).with_group(gid)))
}

fn c_string(text: &str) -> CString {
    CString::new(text).expect("GuardSpec::check refuses zero bytes")
}

/// The paths at which the program may be.
fn candidates(program: &str, path: &str) -> Vec<String> {
    if program.contains('/') {
        return vec![program.to_owned()];
    }
    path.split(':').filter(|dir| !dir.is_empty()).map(|dir| format!("{dir}/{program}")).collect()
}

/// The workload's environment. Nothing is inherited from the agent. Variables of the workload's file override the
/// defaults, and Holdfast's own variables override both.
pub fn environment(
    spec: &GuardSpec,
    secrets: &BTreeMap<String, String>,
    user: Option<&User>,
) -> BTreeMap<String, String> {
    let mut all = service::environment(user, &spec.env);
    all.extend(secrets.clone());
    all.extend(spec.instance_variables());
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::tests::example;

    #[test]
    fn the_environment_is_clean_and_holdfasts_variables_cant_be_overridden() {
        let mut spec = example();
        spec.env.insert("HOLDFAST_GENERATION".into(), "999".into());
        spec.env.insert("MODE".into(), "prod".into());
        let secrets = BTreeMap::from([("TOKEN".to_owned(), "s3cret".to_owned())]);
        let env = environment(&spec, &secrets, None);
        assert_eq!(env["TOKEN"], "s3cret");
        assert_eq!(env["HOLDFAST_GENERATION"], "7");
        assert_eq!(env["MODE"], "prod");
        assert_eq!(env["PATH"], DEFAULT_PATH);
        assert!(!env.contains_key("CARGO_MANIFEST_DIR"));
    }

    #[test]
    fn a_program_without_a_slash_is_searched_in_the_path() {
        assert_eq!(candidates("sh", "/a::/b"), ["/a/sh", "/b/sh"]);
        assert_eq!(candidates("./sh", "/a:/b"), ["./sh"]);
    }

    #[test]
    fn an_unknown_user_names_the_key() {
        let mut spec = example();
        spec.user = Some("nobody-of-this-name".into());
        let Err(StartFailed(text)) = Plan::new(&spec) else { panic!("there is no such user") };
        assert!(text.contains("workload.web.exec.user"), "{text}");
        assert!(text.contains("nobody-of-this-name"), "{text}");
    }

    #[test]
    fn an_unknown_group_names_the_key() {
        let spec = GuardSpec { group: Some("no-such-group".into()), ..example() };
        let Err(StartFailed(text)) = Plan::new(&spec) else { panic!("there is no such group") };
        let expected =
            "workload.web.exec.group: this node has no group \"no-such-group\": create it or name another";
        assert_eq!(text, expected);
    }
}
