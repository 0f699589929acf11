//! Parses `[workload.NAME.files]` and `[workload.NAME.reload]`, and reads the files that `from` names.

use super::{COMMAND_SHAPE, recovery::signal, time};
use crate::{
    alerting::secret_name,
    convert::InvalidValue,
    document::{FileError, Section},
    mistakes::Mistakes,
};
use cluster_core::{
    ledger::{Bytes, Driver, FileSource, FileSpec, Kind, ReloadSpec},
    limits::{FILE_BYTES, FILES_BYTES, FILES_MAX},
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _},
    path::Path,
};

const SOURCES: [&str; 4] = ["from", "text", "secret", "url"];
const KEYS: [&str; 9] = ["from", "text", "secret", "url", "sha256", "substitute", "owner", "group", "mode"];
const RELOAD_KEYS: [&str; 4] = ["check", "signal", "command", "timeout"];

/// `origin`: the path of the workload's file.
pub(super) fn files(
    workload: &Section<'_>,
    origin: &Path,
    mistakes: &mut Mistakes,
) -> BTreeMap<String, FileSpec> {
    let mut files = BTreeMap::new();
    let Some(table) = mistakes.or_default(workload.section("files")) else { return files };
    let mut bytes = 0;
    for (count, path) in (1..).zip(table.names()) {
        let found = mistakes.value(file(&table, path, origin));
        bytes += found.as_ref().and_then(|file| file.source.content()).map_or(0, <[u8]>::len);
        if count > FILES_MAX || bytes > FILES_BYTES {
            let what = format!(
                "a workload may have {FILES_MAX} files, with {} KiB together; name large files by url and sha256",
                FILES_BYTES >> 10
            );
            mistakes.add(table.bad(path, what));
            break;
        }
        files.extend(found.map(|file| (path.to_owned(), file)));
    }
    files
}

fn file(table: &Section<'_>, path: &str, origin: &Path) -> Result<FileSpec, FileError> {
    let Ok(Some(section)) = table.section(path) else {
        return Err(
            table.bad(path, "write \"/PATH\" = { from = \"FILE\" }, or text, secret or url instead of from")
        );
    };
    section.only(&KEYS, &[])?;
    let quoted = |_| section.bad("mode", "write it in quotes, like \"0640\"");
    let mode =
        section.text("mode").map_err(quoted)?.map(|text| mode(&text).map_err(|why| section.bad("mode", why)));
    let file = FileSpec {
        source: source(&section, origin)?,
        owner: name_or_number(&section, "owner")?,
        group: name_or_number(&section, "group")?,
        mode: mode.transpose()?,
    };
    file.mistake(path).map_or(Ok(file), |mistake| Err(table.bad(path, mistake)))
}

fn name_or_number(section: &Section<'_>, key: &str) -> Result<Option<String>, FileError> {
    match section.number_in(key, 0..=u32::MAX - 1) {
        Ok(number) => Ok(number.map(|number| number.to_string())),
        Err(_) => section.text(key),
    }
}

pub(super) fn mode(text: &str) -> Result<u32, InvalidValue> {
    let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777 && text.len() >= 3);
    mode.ok_or_else(|| InvalidValue::Mode(text.to_owned()))
}

fn source(section: &Section<'_>, origin: &Path) -> Result<FileSource, FileError> {
    if SOURCES.iter().filter(|key| section.has(key)).count() != 1 {
        return Err(section.wrong("needs exactly one of from, text, secret and url"));
    }
    if section.has("sha256") != section.has("url") {
        return Err(section.wrong("needs url and sha256 together; `sha256sum FILE` prints the checksum"));
    }
    let substitute = section.boolean("substitute")?;
    if substitute == Some(true) && (section.has("secret") || section.has("url")) {
        return Err(section.bad("substitute", "it is only for from and text; take it out"));
    }
    if let Some(name) = secret_name(section)? {
        return Ok(FileSource::Secret(name));
    }
    if let Some((url, sha256)) = section.text("url")?.zip(section.text("sha256")?) {
        let url = reqwest::Url::parse(url.trim())
            .map_err(|why| section.bad("url", format!("it isn't a URL: {why}")))?;
        return Ok(FileSource::Download { url: url.into(), sha256: sha256.trim().to_ascii_lowercase() });
    }
    let content = Bytes::from(match section.text("from")? {
        Some(from) => {
            let path = origin.parent().unwrap_or(origin).join(from);
            read(&path)
                .map_err(|error| section.bad("from", format!("{} can't be read: {error}", path.display())))?
        }

        None => section.text("text")?.unwrap_or_default().into_bytes(),
    });
    let substituted = FileSource::substituted(content.clone());
    let has_placeholders =
        matches!(&substituted, FileSource::Substituted { secrets, .. } if !secrets.is_empty());
    match substitute {
        Some(true) if content.contains(&0) && !has_placeholders => Err(section
            .bad("substitute", "the file is binary or UTF-16, so no placeholder is found; save it as UTF-8")),
        Some(true) => Ok(substituted),
        None if has_placeholders => Err(section
            .wrong("has ${secret:…}; add substitute = true, or substitute = false to install it as it is")),
        Some(false) | None => Ok(FileSource::Content(content)),
    }
}

/// Reads one byte more than the limit at most, so that a huge file is refused at once.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is no regular file; name each file of a directory"));
    }
    let mut content = Vec::new();
    File::open(path)?.take(FILE_BYTES as u64 + 1).read_to_end(&mut content)?;
    Ok(content)
}

/// `kind` is `None` after a mistake in it.
pub(super) fn reload(
    workload: &Section<'_>,
    kind: Option<Kind>,
    driver: &Driver,
    mistakes: &mut Mistakes,
) -> Option<Box<ReloadSpec>> {
    let section = mistakes.table(workload, "reload", &RELOAD_KEYS)?;
    let is_misspelled =
        || ["signal", "command"].iter().any(|key| section.may_be_misspelled(key, &RELOAD_KEYS));
    match (section.has("signal"), section.has("command")) {
        _ if matches!(kind, Some(Kind::Once | Kind::Cron)) => {
            mistakes.add(workload.bad("reload", "a job reads its files at each start; take it out"))
        }
        (true, true) => mistakes.add(section.bad("command", "there is a signal already; keep one of them")),
        (false, false) if !driver.capabilities().has_own_reload && !is_misspelled() => {
            mistakes.add(section.wrong("doesn't say how to reload; add signal = \"SIGHUP\", or a command"));
        }
        _ => {}
    }
    let command = |key| match section.texts(key)? {
        Some(words) if words.first().is_none_or(String::is_empty) => {
            Err(section.bad(key, format!("the program is missing; {COMMAND_SHAPE}")))
        }
        words => Ok(words.unwrap_or_default()),
    };
    Some(Box::new(ReloadSpec {
        check: mistakes.or_default(command("check")),
        signal: mistakes.or_default(signal(&section, "signal")),
        command: mistakes.or_default(command("command")),
        timeout_ms: mistakes
            .or_default(time(&section, "timeout", 100..=3_600_000))
            .unwrap_or(ReloadSpec::default().timeout_ms),
    }))
}
