//! The steps of an adoption that handle the database's files. Each runs in a process of its own, as the database's user,
//! because that user controls the files and all that they refer to.

use super::{
    Findings,
    checks::{self, Catalogue},
    existing::{Existing, OPTIONS},
    is_pending, repository,
};
use crate::{
    postgresql::{
        config::{self, altered, choice::Choice, logins, trial::Trial},
        error::{Error, Result},
        host::{self, Host},
        pgbackrest::Fault,
        process,
    },
    protocol::{ADOPTION_COMMAND, Orders, RepositoryAccess, Settings, VARIABLE},
};
use holdfast_common::{files, user};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Seek as _},
    net::{Ipv4Addr, TcpListener},
    path::Path,
};

/// The end of the name under which a replaced file is kept.
const ORIGINAL: &str = "before-holdfast";

#[derive(Serialize, Deserialize)]
pub enum Step {
    /// Changes nothing.
    Examine,
    /// Changes nothing.
    ReadRepository(Option<RepositoryAccess>),
    /// Writes these files into the data directory of the stopped server, and starts it once. After a refusal the files
    /// are as they were.
    Prepare(BTreeMap<String, String>),
}

/// Runs a step, and waits for it.
pub fn run(settings: &Settings, orders: &Orders, step: &Step) -> Result<Findings> {
    let program = "/proc/self/exe";
    let request = || -> io::Result<File> {
        let mut file = File::from(rustix::fs::memfd_create("request", rustix::fs::MemfdFlags::CLOEXEC)?);
        serde_json::to_writer(io::BufWriter::new(&file), &(orders, step))?;
        file.rewind()?;
        Ok(file)
    };
    let env = [(VARIABLE.to_owned(), serde_json::to_string(settings).expect("its paths are texts"))].into();
    let mut command = user::command(program, &[ADOPTION_COMMAND.to_owned()], None, &env);
    command.stdin(request().map_err(Error::file(Path::new(program)))?);
    serde_json::from_str(&process::output(&mut command)?)
        .map_err(|error| Error::Answer(ADOPTION_COMMAND, error))
}

/// The other side of `run`.
pub fn main(settings: &Settings) -> serde_json::Result<()> {
    let (orders, step): (Orders, Step) = serde_json::from_reader(io::stdin().lock())?;
    let mut findings = Findings::default();
    let done = match step {
        Step::Examine => examine(settings, &orders, &mut findings),
        Step::ReadRepository(access) => host::become_user().and_then(|user| {
            visit(settings, user, |host| repository::compare(host, &orders, access.as_ref(), &mut findings))
        }),
        Step::Prepare(carried) => prepare(settings, &orders, &carried, &mut findings),
    };
    findings.refusals.extend(done.err().map(|error| error.to_string()));
    serde_json::to_writer(io::stdout().lock(), &findings)
}

fn examine(settings: &Settings, orders: &Orders, findings: &mut Findings) -> Result<()> {
    let adopts = orders.takes_over && is_pending(&settings.path);
    let user = host::become_user()?;
    let mut choice = Choice { workload: orders.spec.settings.clone(), ..Choice::default() };
    if orders.spec.archive.is_some() && !adopts {
        let (present, _) = Choice::read(&settings.path, &orders.spec, None);
        findings.refusals.extend(present.own_archive().map(|setting| Fault::OwnArchive(setting).to_string()));
    }
    if adopts {
        let existing = Existing::read(&settings.path);
        checks::check_data(settings, findings);
        checks::check_settings(&settings.path, orders, &existing, findings);
        checks::check_access(orders, &existing.choice, findings);
        checks::check_running_server(settings, &existing.choice, findings);
        choice = existing.with(&orders.spec);
        findings.carried = existing.carried;
    }
    // The programs of an image may not be on this host yet.
    if !findings.refusals.is_empty() || settings.image.is_some() {
        return Ok(());
    }
    visit(settings, user, |host| {
        let mut trial = Trial::new(host, orders);
        if adopts {
            let failure = trial.check(&choice).err();
            findings
                .refusals
                .extend(failure.map(|cause| format!("the server wouldn't work after a restart: {cause}")));
        } else {
            let failure = trial.check_values(&choice).err();
            findings.warnings.extend(failure.map(|cause| format!("a setting wouldn't be used: {cause}")));
        }
        let only_logins = Choice { workload_logins: logins::of_workload(&orders.spec), ..Choice::default() };
        if !orders.spec.logins.is_empty()
            && let Err(cause) = trial.check(&only_logins)
            && trial.check(&Choice::default()).is_ok()
        {
            findings.refuse(format!("PostgreSQL refuses the rules in `logins`: {cause}"));
        }
    })
}

fn visit(settings: &Settings, user: user::User, examine: impl FnOnce(&Host)) -> Result<()> {
    let host = Host::visit(settings, user)?;
    examine(&host);
    fs::remove_dir_all(&host.run).map_err(Error::file(&host.run))
}

fn prepare(
    settings: &Settings,
    orders: &Orders,
    carried: &BTreeMap<String, String>,
    findings: &mut Findings,
) -> Result<()> {
    let host = Host::prepare(settings)?;
    TcpListener::bind((Ipv4Addr::UNSPECIFIED, host.port)).map_err(|error| Error::Port(host.port, error))?;
    let mut originals = Vec::new();
    for name in carried.keys().map(String::as_str).chain([altered::NAME, OPTIONS]) {
        let file = host.path.join(name);
        let content = files::read_if_there(&file)?;
        if let Some(content) = content.as_ref().filter(|_| name.ends_with(".conf"))
            && !file.with_added_extension(ORIGINAL).exists()
        {
            files::replace(&file.with_added_extension(ORIGINAL), &[content])?;
        }
        originals.push((file, content));
    }
    let rehearsed = rehearse(&host, orders, carried, findings);
    let has_failed = rehearsed.is_err() || !findings.refusals.is_empty();
    // The old command line stays in any case, so that an interrupted adoption finds the same settings again.
    for (file, content) in originals.iter().filter(|(file, _)| has_failed || file.ends_with(OPTIONS)) {
        match content {
            Some(content) => files::replace(file, &[content])?,
            None => files::remove(file)?,
        }
    }
    rehearsed
}

fn rehearse(
    host: &Host,
    orders: &Orders,
    carried: &BTreeMap<String, String>,
    findings: &mut Findings,
) -> Result<()> {
    config::update_files(carried.iter().map(|(name, text)| (host.path.join(name), text.clone())))?;
    altered::clean(&host.path, &orders.spec, &[])?;
    let (choice, faults) = Choice::read(&host.path, &orders.spec, None);
    findings.refusals.extend(faults.iter().map(ToString::to_string));
    match Trial::new(host, orders).rehearse(&choice, Catalogue::ask) {
        Ok(catalogue) => {
            catalogue.check(findings);
            config::save_good(host, &choice);
        }
        Err(failure) => findings.refuse(failure.to_string()),
    }
    Ok(())
}
