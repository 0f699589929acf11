//! Chooses the settings and login rules that the server runs with.
//!
//! Each change of a role is a reload, and PostgreSQL ignores a reload if any of its files has a mistake. So the server
//! doesn't read the administrator's files. Holdfast reads them (`choice`), tries each change (`trial`), leaves out what
//! fails (`search`), and writes the rest into files of its own (`render`, `logins`).

pub mod altered;
pub mod choice;
pub mod logins;
pub mod needs;
pub mod parse;
pub mod render;
mod search;
pub mod tls;
pub mod trial;
mod verdict;

pub use render::{NOBODY, Part};
pub use verdict::save_good;

use super::{
    error::Result,
    host::Host,
    pgbackrest::{self, Fault, Repository},
};
use crate::{
    background::Task,
    protocol::{Message, Orders},
};
use altered::Reversal;
use choice::Choice;
use cluster_core::ledger::{DatabaseSpec, ServerTls};
use holdfast_common::files;
use search::Change;
use std::{fs, path::PathBuf};
use verdict::Verdict;

const HEADER: &str = "# Holdfast writes this file. Change `settings` in the workload's file instead.\n";

/// What is known of the settings in use.
enum Standing {
    Unknown,
    /// The real server starts with them, which shows as much as a trial, and costs no time.
    Probation,
    /// That start or its first login has failed.
    Suspected,
    Judged(Box<Verdict>),
}

pub struct Config {
    host: Host,
    /// The last choice that has worked.
    good: Option<Choice>,
    in_use: Choice,
    standing: Standing,
    trial: Task<Verdict>,
    /// They change only with a start.
    socket_directories: Vec<String>,
    /// What is wrong with the administrator's files.
    file_problems: Vec<String>,
    /// The file of `ALTER SYSTEM` or a certificate has changed since the last `write`.
    needs_reload: bool,
    /// As in the files that were written last.
    tls: ServerTls,
    /// This run of the server has read the files beside Holdfast's certificate, and keeps them if they become unusable.
    has_read_tls_files: bool,
}

pub struct Update {
    pub has_changed: bool,
}

impl Config {
    pub fn open(host: &Host, spec: &DatabaseSpec) -> Self {
        let mut good = verdict::load_good(host);
        if let Some(good) = &mut good {
            super::migrate::complete_networks(&mut good.allowed_networks, spec);
        }
        Self {
            host: host.clone(),
            good,
            in_use: Choice::default(),
            standing: Standing::Unknown,
            trial: Task::default(),
            socket_directories: Vec::new(),
            file_problems: Vec::new(),
            needs_reload: false,
            tls: ServerTls::Off,
            has_read_tls_files: false,
        }
    }

    pub const fn in_use(&self) -> &Choice {
        &self.in_use
    }

    pub fn is_in_trial(&self) -> bool {
        self.trial.is_running() && !self.has_new_verdict()
    }

    pub fn has_new_verdict(&self) -> bool {
        self.trial.has_result()
    }

    pub const fn is_on_probation(&self) -> bool {
        matches!(self.standing, Standing::Probation)
    }

    /// The server may start unless this has begun a trial.
    pub fn choose_for_start(&mut self, orders: &Orders) -> Result<()> {
        if matches!(self.standing, Standing::Unknown | Standing::Probation) && !self.trial.is_running() {
            let (wanted, _) = Choice::read(&self.host.path, &orders.spec, self.good.as_ref());
            if self.good.as_ref().is_none_or(|good| *good == wanted) {
                self.in_use = wanted;
                self.standing = Standing::Probation;
            }
        }
        self.review(orders)?;
        self.has_read_tls_files = false;
        self.socket_directories = self.in_use.socket_directories();
        Ok(())
    }

    /// The real server has accepted a login.
    pub fn note_login(&mut self, orders: &Orders) {
        if self.is_on_probation() && !self.trial.is_running() {
            let (host, orders) = (self.host.clone(), orders.clone());
            let (good, choice) = (self.good.clone(), self.in_use.clone());
            self.trial.start(move || Verdict::by_start(&host, &orders, good, choice));
        }
    }

    /// The real server has exited, or has refused a login.
    pub fn note_failure(&mut self) {
        if self.is_on_probation() {
            self.standing = Standing::Suspected;
        }
    }

    /// Takes the result of the last trial, and begins another one if anything has changed.
    pub fn review(&mut self, orders: &Orders) -> Result<()> {
        if let Some(verdict) = self.trial.result() {
            self.take(verdict, orders)?;
        }
        let data = &self.host.path;
        self.needs_reload |= altered::clean(data, &orders.spec, &[])?.has_changed;
        let (wanted, faults) = Choice::read(data, &orders.spec, self.good.as_ref());
        self.file_problems =
            faults.iter().map(|fault| format!("{fault}, so changes of that file aren't used")).collect();
        self.file_problems.extend(altered::problems(data));
        self.file_problems.extend(tls::problem(data, &orders.spec, &self.in_use));
        let is_known = match &self.standing {
            Standing::Probation => wanted == self.in_use,
            Standing::Judged(verdict) => verdict.is_valid_for(&self.host, &wanted),
            Standing::Unknown | Standing::Suspected => false,
        };
        if !is_known && !self.trial.is_running() {
            let (host, orders, good) = (self.host.clone(), orders.clone(), self.good.clone());
            self.trial.start(move || Verdict::by_trial(&host, &orders, good, wanted));
        }
        Ok(())
    }

    fn take(&mut self, mut verdict: Verdict, orders: &Orders) -> Result<()> {
        let present = altered::read(&self.host.path);
        let mut reversals = Vec::new();
        for (name, value) in
            verdict.wanted.altered.iter().filter(|(name, value)| present.get(*name) == Some(value))
        {
            let earlier = verdict.accepted.altered.get(name);
            let refusal = verdict.refusals.iter().find(|refusal| refusal.change == Change::of(name));
            if let Some(refusal) = refusal.filter(|_| earlier != Some(value)) {
                reversals.push(Reversal { name, earlier, reason: &refusal.text });
            }
        }
        self.needs_reload |= altered::clean(&self.host.path, &orders.spec, &reversals)?.has_changed;
        // From now on the comments in that file report these refusals.
        let reversed: Vec<Change> = reversals.iter().map(|reversal| Change::of(reversal.name)).collect();
        verdict.refusals.retain(|refusal| !reversed.contains(&refusal.change));
        self.in_use = verdict.accepted.clone();
        if verdict.restart_failure.is_none() {
            self.good = Some(verdict.accepted.clone());
            let has_own_files = !self.in_use.tls_files(&self.host.path).is_empty();
            self.needs_reload |=
                has_own_files && self.verdict().is_none_or(|last| !last.has_same_files(&verdict));
        }
        self.standing = Standing::Judged(Box::new(verdict));
        Ok(())
    }

    /// Writes the files that the server reads.
    pub fn write(&mut self, message: &Message, part: &Part) -> Result<Update> {
        let (Self { host, in_use, .. }, orders) = (&*self, &message.orders);
        let mut chosen = render::chosen(host, &orders.spec, in_use);
        // A setting that ALTER SYSTEM has reset keeps its value until that change has passed a trial.
        chosen.extend(
            in_use
                .altered
                .clone()
                .into_iter()
                .filter(|(name, value)| !choice::is_overruled(&orders.spec, name, value)),
        );
        let (tls, of_tls) = tls::choose(host, message, in_use);
        let begins_tls = !of_tls.is_empty() && !self.has_read_tls_files;
        let turned_off =
            if begins_tls { tls::without_unusable_files(&host.path, in_use) } else { parse::Values::new() };
        let reads_tls_files = !of_tls.is_empty() && turned_off.is_empty();
        chosen.extend(of_tls.into_iter().chain(turned_off));
        if self.manages_archive(&orders.spec) {
            chosen.extend(pgbackrest::archive_settings(host));
        }
        if let Some(Ok(repository)) = Repository::own(host, message) {
            repository.write_config()?;
        }
        let of_role = render::of_role(host, &self.socket_directories, part);
        let mut update = update_files(tls::certificate(host, message).into_iter().chain([
            (host.run.join("pg_hba.conf"), logins::render(in_use, orders)),
            (host.run.join("pg_ident.conf"), in_use.user_maps.clone()),
            (host.config_file(), [HEADER, &parse::lines(&chosen), &of_role].concat()),
        ]))?;
        update.has_changed |= std::mem::take(&mut self.needs_reload);
        self.tls = tls;
        self.has_read_tls_files = reads_tls_files;
        Ok(update)
    }

    /// Of the administrator's login rules that are in use. `None` before they were read.
    pub fn checksum_of_logins(&self) -> Option<u32> {
        let Choice { logins, user_maps, .. } = &self.in_use;
        let [a, b, c, d, ..] = hmac_sha256::Hash::hash(format!("{logins}\0{user_maps}").as_bytes());
        (!logins.is_empty()).then_some(u32::from_be_bytes([a, b, c, d]))
    }

    pub const fn tls(&self) -> ServerTls {
        self.tls
    }

    /// False if the administrator's own archive is in the way. That one keeps working.
    pub fn manages_archive(&self, spec: &DatabaseSpec) -> bool {
        spec.archive.is_some() && self.in_use.own_archive().is_none()
    }

    fn verdict(&self) -> Option<&Verdict> {
        if let Standing::Judged(verdict) = &self.standing { Some(verdict) } else { None }
    }

    pub fn can_restart(&self) -> bool {
        self.verdict().is_none_or(|verdict| verdict.restart_failure.is_none())
    }

    /// Whether TLS is wanted, but doesn't work on this host.
    pub fn lacks_tls(&self) -> bool {
        self.verdict().is_some_and(|verdict| verdict.wanted.is_on("ssl") && !verdict.accepted.is_on("ssl"))
    }

    pub fn problems(&self, spec: &DatabaseSpec) -> Vec<String> {
        let mut problems = self.file_problems.clone();
        let conflict = self.in_use.own_archive().filter(|_| spec.archive.is_some());
        problems.extend(conflict.map(|setting| Fault::OwnArchive(setting).to_string()));
        if let Some(verdict) = self.verdict() {
            problems.extend(
                verdict
                    .restart_failure
                    .iter()
                    .map(|cause| format!("it wouldn't work after a restart: {cause}")),
            );
            problems.extend(verdict.refusals.iter().map(|refusal| refusal.text.clone()));
        }
        problems
    }
}

/// Replaces those of the files that have another text.
pub fn update_files(texts: impl IntoIterator<Item = (PathBuf, String)>) -> Result<Update> {
    let mut has_changed = false;
    for (file, text) in texts {
        if !fs::read(&file).is_ok_and(|known| known == text.as_bytes()) {
            files::replace(&file, &[text.as_bytes()])?;
            has_changed = true;
        }
    }
    Ok(Update { has_changed })
}
