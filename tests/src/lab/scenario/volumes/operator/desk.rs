//! Runs the operator's commands, follows the advice of messages, and keeps all that as a script.

use super::{
    super::{Copies, HEALS, Shown},
    HOSTS,
};
use crate::lab::{Lab, LabError, command::Output, scenario::SETTLES, state::Status, wait::wait_until};
use std::{fmt::Write as _, fs};

pub struct Desk<'l> {
    pub lab: &'l mut Lab,
    pub name: String,
    /// Changes the workload's file.
    pub release: u32,
    pub copies: usize,
    /// The host that is off.
    pub lost: Option<usize>,
    /// The host whose directory has the newest rows, after the service has run there by hand.
    pub used_by_hand: Option<usize>,
    script: String,
}

impl<'l> Desk<'l> {
    pub fn new(lab: &'l mut Lab) -> Result<Self, LabError> {
        lab.write("rows.py", include_str!("rows.py"))?;
        Ok(Self {
            lab,
            name: "app".to_owned(),
            release: 1,
            copies: 2,
            lost: None,
            used_by_hand: None,
            script: String::new(),
        })
    }

    /// A failure ends with all commands so far.
    pub fn perform(&mut self, step: fn(&mut Desk<'_>) -> Result<(), LabError>) -> Result<(), LabError> {
        let done = step(self).and_then(|()| self.await_service());
        let lost = fs::read_to_string(self.lab.directory().join("lost")).map(LabError::Failed);
        lost.map_or(done, Err)
            .map_err(|error| LabError::Failed(format!("{error}, after these commands:\n{}", self.script)))
    }

    pub fn note(&mut self, line: &str) {
        writeln!(self.script, "{line}").expect("a string takes any text");
    }

    pub fn asked(&self) -> usize {
        usize::from(self.lost == Some(0))
    }

    pub fn attempt(&mut self, words: &[&str]) -> Result<Output, LabError> {
        let done = self.lab.cli(self.asked(), words)?;
        let ending = if done.code == Some(0) {
            String::new()
        } else {
            format!("  # {}", done.stderr.trim().replace('\n', " "))
        };
        self.note(&format!("holdfast {}{ending}", words.join(" ")));
        Ok(done)
    }

    pub fn run(&mut self, words: &[&str]) -> Result<(), LabError> {
        let is_done = self.attempt(words)?.code == Some(0);
        if is_done {
            Ok(())
        } else {
            Err(LabError::Failed(format!("`holdfast {}` has failed", words.join(" "))))
        }
    }

    /// Adds `copies` if a refusal says so.
    pub fn apply(&mut self, has_copies: bool) -> Result<(), LabError> {
        let (results, path) = (self.lab.directory(), self.lab.disk().join("app"));
        let mut text = format!(
            "[workload.{}]\nexec.command = [\"python3\", \"-S\", {:?}, {path:?}, {results:?}]\nexec.env.RELEASE = \"{}\"\n",
            self.name,
            results.join("rows.py"),
            self.release
        );
        if has_copies {
            text += &format!("data = {{ path = {path:?}, copies = {}, size = \"64MiB\" }}\n", self.copies);
        }
        let file = self.lab.write("app.toml", &text)?.display().to_string();
        self.note(&format!("cat >{file} <<'END'\n{text}END"));
        match self.attempt(&["workload", "apply", &file])? {
            done if done.code == Some(0) => Ok(()),
            done if !has_copies && done.stderr.contains("Apply it with data.copies") => self.apply(true),
            _ => Err(LabError::Failed("the file was refused".to_owned())),
        }
    }

    pub fn delete(&mut self) -> Result<(), LabError> {
        let name = self.name.clone();
        self.run(&["workload", "delete", &name])?;
        wait_until("the workload and its servers to be gone", HEALS, || {
            self.lab.status(self.asked())?;
            let mut names = [name.clone(), format!("{name}.data")].into_iter();
            names.find(|name| self.lab.workload::<Shown>(self.asked(), name).is_ok()).map_or(Ok(()), Err)
        })
    }

    pub fn power_off(&mut self, host: usize) -> Result<(), LabError> {
        self.note(&format!("# {} loses power", self.lab.hosts[host].name));
        self.lost = Some(host);
        self.lab.power_off(host)?;
        let name = &self.lab.hosts[host].name;
        let is_dead =
            |status: &Status| status.consistent && status.node(name).is_some_and(|node| node.state == "dead");
        self.lab.until(self.asked(), "the loss to be noticed", SETTLES, is_dead).map(drop)
    }

    pub fn power_on(&mut self) -> Result<(), LabError> {
        let Some(host) = self.lost else { return Ok(()) };
        self.note(&format!("# {} returns", self.lab.hosts[host].name));
        self.lab.power_on(host)?;
        self.lab.wait_until_back(self.asked(), &self.lab.hosts[host].name, SETTLES)?;
        self.lost = None;
        Ok(())
    }

    /// `None` without a volume.
    pub(super) fn copies(&self) -> Result<Option<Copies>, String> {
        Ok(self.lab.workload::<Shown>(self.asked(), &self.name)?.volume.map(|volume| volume.copies))
    }

    pub fn has_volume(&self) -> Result<bool, LabError> {
        self.copies().map(|copies| copies.is_some()).map_err(LabError::Failed)
    }

    pub fn service_host(&self) -> Result<usize, LabError> {
        let status = self
            .lab
            .until(self.asked(), "the service", HEALS, |status| status.running(&self.name).is_some())?;
        self.lab.number(
            status.running(&self.name).and_then(|instance| instance.node.as_deref()).unwrap_or_default(),
        )
    }

    /// The command with which a message says to continue with the directory that was used by hand.
    fn advice(&self, copies: &Copies) -> Option<String> {
        let wanted = format!(
            "holdfast data choose {} {} {}",
            self.name,
            self.lab.hosts[self.used_by_hand?].name,
            self.lab.disk().display()
        );
        copies
            .problems
            .iter()
            .flat_map(|problem| problem.split('`'))
            .find(|command| command.starts_with(&wanted))
            .map(str::to_owned)
    }

    /// Waits until all hosts are back, the volume is whole or gone, and the service confirms further rows.
    pub fn await_service(&mut self) -> Result<(), LabError> {
        self.power_on()?;
        while let Some(command) = wait_until("the volume to settle", HEALS, || self.advice_or_settled())? {
            self.run(&command.split(' ').skip(1).collect::<Vec<_>>())?;
        }
        self.used_by_hand = None;
        let confirmed = || fs::metadata(self.lab.directory().join("confirmed")).map_or(0, |file| file.len());
        let before = confirmed();
        wait_until("further confirmed rows", HEALS, || {
            (confirmed() > before).then_some(()).ok_or_else(|| "none".to_owned())
        })
    }

    fn advice_or_settled(&self) -> Result<Option<String>, String> {
        let shown: Shown = self.lab.workload(self.asked(), &self.name)?;
        if let Some(command) = shown.volume.as_ref().and_then(|volume| self.advice(&volume.copies)) {
            return Ok(Some(command));
        }
        let is_whole = shown.volume.as_ref().is_none_or(|volume| {
            let copies = &volume.copies;
            let is_current = |role: &str| ["primary", "standby"].contains(&role);
            !volume.transferring
                && copies.confirming.is_some()
                && copies.switching_to.is_none()
                && copies.servers.iter().all(|server| is_current(&server.role))
        });
        let status = self.lab.status(self.asked())?;
        // A new host gets its vote a little later, and until then no other one may be lost.
        let voters = status.nodes.iter().filter(|node| node.voter && node.state == "alive").count();
        let runs = status.running(&self.name).is_some() && voters == HOSTS;
        if is_whole && runs { Ok(None) } else { Err(format!("{shown:?}; {}", status.brief())) }
    }
}
