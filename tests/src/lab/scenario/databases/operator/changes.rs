//! Steps that change how the database runs.

use super::{
    installation::check_debians_list,
    site::{Site, require, require_refusal},
};
use crate::lab::{
    LabError,
    database::{earlier_installation, installation},
    random,
};

const VERIFIER: &str = "select rolpassword from pg_authid where rolname = 'lab'";

/// A connection pooler may have a copy of the verifier.
pub fn switch(site: &mut Site<'_>) -> Result<(), LabError> {
    let before = site.sql(VERIFIER)?;
    site.under_writes(|site| site.run(&["workload", "switch", "db"]))?;
    require(site.sql(VERIFIER)? == before, "the same password has got another verifier")
}

pub fn lose_host(site: &mut Site<'_>) -> Result<(), LabError> {
    let before = site.lab.until_whole()?;
    site.under_writes(|Site { lab, .. }| {
        lab.power_off(before.primary)?;
        lab.until_database(before.other, "another primary", |state| {
            state.primary.is_some() && state.generation > before.generation
        })?;
        lab.power_on(before.primary).map(|()| String::new())
    })
    .map(drop)
}

/// The WAL then has a prepared transaction, which the settings of earlier backups may not allow.
pub fn settings(site: &mut Site<'_>) -> Result<(), LabError> {
    site.settings = format!("settings.max_prepared_transactions = {}", site.moments.len());
    site.under_writes(Site::apply)?;
    site.sql("begin; update entries set id = id; prepare transaction 'transfer'")?;
    site.sql("commit prepared 'transfer'").map(drop)
}

/// Each of the lists admits the application.
pub fn logins(site: &mut Site<'_>) -> Result<(), LabError> {
    let lists = ["logins = ['host all lab samenet scram-sha-256']", "allow = ['10.77.0.0/16']", ""];
    let present = lists.iter().position(|list| *list == site.logins).unwrap_or_default();
    lists[(present + 1) % lists.len()].clone_into(&mut site.logins);
    let errors = site.under_writes(Site::apply)?;
    require(!errors.contains("pg_hba.conf"), &format!("the application was locked out: {errors}"))
}

pub fn version(site: &mut Site<'_>) -> Result<(), LabError> {
    let old = earlier_installation()?.1;
    match site.way_back.take() {
        None if site.version == old => upgrade(site)?,
        None => {
            let new = std::mem::replace(&mut site.version, old);
            require_refusal(&site.apply(), "can't be downgraded")?;
            site.version = new;
        }
        Some(_) if random::in_range(0..4) == 0 => drop(site.run(&["workload", "finish-upgrade", "db"])?),
        Some(rows) => {
            site.run(&["workload", "rollback", "db", "--accept-loss"])?;
            site.version = old;
            site.rows = rows;
            site.accept_unconfirmed_rows()?;
        }
    }
    site.back_up()?;
    check_debians_list(site)
}

/// A subscription prevents it, and so does the table `early` from single-user mode. Each host keeps a setting of its own.
fn upgrade(site: &mut Site<'_>) -> Result<(), LabError> {
    site.version = installation()?.1;
    site.sql(
        "create subscription feed connection '' publication feed with (connect = false, slot_name = none)",
    )?;
    let refusal = site.apply();
    require_refusal(&refusal, "subscriptions (feed)")?;
    if site.sql("select to_regclass('early')")? == "early" {
        require_refusal(&refusal, "public.early in lab")?;
        site.sql("drop table early")?;
    }
    site.sql("drop database if exists ledger")?;
    site.sql("drop subscription feed")?;
    let memory = |host: usize| format!("{}MB", host + 5);
    let hosts = 0..site.lab.hosts.len();
    for host in hosts.clone() {
        site.lab.sql(host, &format!("alter system set work_mem = '{}'", memory(host)))?;
    }
    site.way_back = Some(site.rows.clone());
    site.under_writes(Site::apply)?;
    for host in hosts {
        let found = site.lab.sql(host, "show work_mem")?.concat();
        require(found == memory(host), &format!("host {host} has work_mem = {found} after the upgrade"))?;
    }
    Ok(())
}
