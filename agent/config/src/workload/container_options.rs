//! Parses the entry point, the capabilities, the shared memory and the ulimits in `[workload.NAME.docker]`.

use crate::{
    document::{FileError, Section},
    mistakes::Mistakes,
    size,
};
use cluster_core::ledger::{ContainerOptions, Ulimit};
use std::collections::BTreeMap;

const UNLIMITED: i64 = -1;

pub(super) fn container_options(docker: &Section<'_>, mistakes: &mut Mistakes) -> ContainerOptions {
    ContainerOptions {
        entrypoint: mistakes.or_default(docker.texts("entrypoint")),
        cap_add: mistakes.or_default(capabilities(docker, "cap_add")),
        cap_drop: mistakes.or_default(capabilities(docker, "cap_drop")),
        shm_bytes: mistakes.or_default(shm_bytes(docker)),
        ulimits: ulimits(docker, mistakes),
    }
}

fn capabilities(docker: &Section<'_>, key: &str) -> Result<Vec<String>, FileError> {
    let names = docker.texts(key)?.unwrap_or_default();
    match names.iter().find(|name| !ContainerOptions::is_capability(name)) {
        Some(wrong) => Err(docker.bad(
            key,
            format!(
                "\"{}\" isn't a capability; write one like \"NET_ADMIN\", or \"ALL\"",
                wrong.escape_debug()
            ),
        )),
        None => Ok(names.iter().map(|name| name.to_ascii_uppercase()).collect()),
    }
}

fn shm_bytes(docker: &Section<'_>) -> Result<Option<u64>, FileError> {
    let Some(text) = docker.text("shm_size")? else { return Ok(None) };
    match size::bytes(&text).map_err(|why| docker.bad("shm_size", why))? {
        0 => Err(docker.bad("shm_size", "it can't be zero; take it out for the engine's default")),
        bytes => Ok(Some(bytes)),
    }
}

fn ulimits(docker: &Section<'_>, mistakes: &mut Mistakes) -> BTreeMap<String, Ulimit> {
    let Some(table) = mistakes.table(docker, "ulimits", &Ulimit::NAMES) else { return BTreeMap::new() };
    let known = table.names().into_iter().filter(|name| Ulimit::NAMES.contains(name));
    known.filter_map(|name| Some((name.to_owned(), mistakes.value(ulimit(&table, name))?))).collect()
}

fn ulimit(table: &Section<'_>, name: &str) -> Result<Ulimit, FileError> {
    let Ok(Some(pair)) = table.section(name) else {
        return limit(table, name).map(|both| Ulimit { soft: both, hard: both });
    };
    pair.only(&["soft", "hard"], &[])?;
    let ulimit = Ulimit { soft: limit(&pair, "soft")?, hard: limit(&pair, "hard")? };
    if ulimit.is_ordered() { Ok(ulimit) } else { Err(table.bad(name, "soft is above hard; lower it")) }
}

fn limit(section: &Section<'_>, key: &str) -> Result<Option<u64>, FileError> {
    match section.number(key)? {
        Some(UNLIMITED) => Ok(None),
        Some(number @ 0..) => Ok(Some(number.unsigned_abs())),
        _ => Err(section.bad(key, "write a number, -1 for no limit, or { soft = 1024, hard = 4096 }")),
    }
}
