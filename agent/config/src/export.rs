//! Parses `[export.NAME]` in the agent's file: where events, failures, alerts and the output of workloads are sent.

use super::{
    alerting::setting,
    document::{FileError, Section},
    headers::named_tables,
    names::check_name,
    wording::nearest,
    workload::{one_of, time},
};
use holdfast_export::{
    Export, ExportType, Records, TYPES,
    export::{TIMEOUT, TIMEOUT_MS},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The maximum number of exports. Each has its own connections.
const EXPORTS: usize = 16;
/// The keys of every type.
pub(super) const COMMON: [&str; 4] = ["type", "records", "workloads", "timeout"];

pub(super) fn exports(root: &Section<'_>) -> Result<Vec<Export>, FileError> {
    let Some(table) = named_tables(root, "export")? else { return Ok(Vec::new()) };
    let names = table.names();
    if names.len() > EXPORTS {
        return Err(root.bad("export", format!("{} are too many; {EXPORTS} may be set", names.len())));
    }
    let mut exports = Vec::new();
    for name in names {
        check_name(name).map_err(|why| table.bad(name, why))?;
        let Some(section) = table.section(name)? else { continue };
        exports.push(export(name, &section)?);
    }
    Ok(exports)
}

fn export(name: &str, section: &Section<'_>) -> Result<Export, FileError> {
    let types: Vec<(&str, &ExportType)> = TYPES.iter().map(|known| (known.name, known)).collect();
    let Some(known) = one_of(section, "type", &types, &[])? else {
        let names: Vec<&str> = types.iter().map(|(name, _)| *name).collect();
        return Err(section
            .wrong(format!("has no type; add type = \"fluentd\", or another of: {}", names.join(", "))));
    };
    let keys: Vec<&str> = COMMON.into_iter().chain(known.fields.iter().map(|field| field.name)).collect();
    section.only(&keys, &[])?;
    let mut settings = BTreeMap::new();
    for field in known.fields {
        if let Some(setting) = setting(section, field)? {
            settings.insert(field.name.to_owned(), setting);
        }
    }
    let timeout = time(section, "timeout", TIMEOUT_MS)?.map_or(TIMEOUT, Duration::from_millis);
    let (records, workloads) = (records(section)?, workloads(section)?);
    if !workloads.is_empty() && !records.contains(&Records::Output) {
        return Err(section.bad("workloads", "it chooses whose output is sent; add \"output\" to records"));
    }
    let export =
        Export { name: name.to_owned(), type_name: known.name, records, workloads, timeout, settings };
    export.check().map_err(|error| match error.key.filter(|key| section.has(key)) {
        Some(key) => section.bad(key, error.what),
        None => section.wrong(error.what),
    })?;
    Ok(export)
}

fn records(section: &Section<'_>) -> Result<BTreeSet<Records>, FileError> {
    const KEY: &str = "records";
    let Some(words) = section.texts(KEY)? else { return Ok(Records::ALL.into()) };
    let names = || Records::ALL.iter().map(|known| known.name());
    let mut records = BTreeSet::new();
    for word in words {
        let Some(known) = Records::ALL.into_iter().find(|known| known.name() == word) else {
            let hint = match nearest(&word, names()) {
                Some(near) => format!("did you mean \"{near}\"?"),
                None => format!("write some of: {}", names().collect::<Vec<_>>().join(", ")),
            };
            return Err(section.bad(KEY, format!("\"{}\" isn't known; {hint}", word.escape_debug())));
        };
        records.insert(known);
    }
    if records.is_empty() {
        return Err(section.bad(KEY, "nothing would be sent; name some records, or remove the key for all"));
    }
    Ok(records)
}

fn workloads(section: &Section<'_>) -> Result<BTreeSet<String>, FileError> {
    const KEY: &str = "workloads";
    let names = section.texts(KEY)?.unwrap_or_default();
    for name in &names {
        check_name(name).map_err(|why| section.bad(KEY, why))?;
    }
    Ok(names.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::{super::document::Document, *};
    use cluster_core::ledger::{SecretRef, Setting};

    fn parsed(text: &str) -> Result<Vec<Export>, String> {
        let document = Document::parse("a.toml", text).unwrap();
        exports(&document.root()).map_err(|error| error.to_string())
    }

    #[test]
    fn each_export_has_its_settings_and_defaults() {
        let text = "[export.es]\ntype = \"elasticsearch\"\nurl = \"https://es:9200\"\n\
                    api_key = { file = \"/etc/key\" }\nrecords = [\"alerts\"]\ntimeout = \"30s\"\n\
                    [export.logs]\ntype = \"journald\"\n";
        let exports = parsed(text).unwrap();
        let [es, logs] = &exports[..] else { panic!("{exports:?}") };
        assert_eq!((es.type_name, es.target().as_str()), ("elasticsearch", "es:9200"));
        assert_eq!(es.settings["api_key"], Setting::Secret(SecretRef::File("/etc/key".to_owned())));
        assert_eq!((es.records.len(), es.timeout), (1, Duration::from_secs(30)));
        assert_eq!((logs.records.len(), logs.timeout), (Records::ALL.len(), TIMEOUT));
        assert_eq!(parsed("name = \"a\""), Ok(Vec::new()));
    }

    #[test]
    fn mistakes_name_the_line_and_the_way_out() {
        for (text, expected) in [
            (
                "address = \"a\"",
                "a.toml:1: [export.x] has no type; add type = \"fluentd\", or another of: fluentd,",
            ),
            ("type = \"elastic\"", "a.toml:2: export.x.type: \"elastic\" isn't known; "),
            ("type = \"fluentd\"", "a.toml:1: [export.x] has no address; add address = \"HOST:PORT\""),
            ("type = \"journald\"\nadress = \"a\"", "a.toml:3: unknown key export.x.adress"),
            (
                "type = \"fluentd\"\nadress = \"a\"",
                "a.toml:3: unknown key export.x.adress; did you mean export.x.address?",
            ),
            (
                "type = \"fluentd\"\naddress = \"a\"\ntls = \"on\"",
                "a.toml:4: export.x.tls: \"on\" isn't known; write",
            ),
            (
                "type = \"fluentd\"\naddress = \"a\"\nca = \"/a\"",
                "a.toml:4: export.x.ca: it has no effect without tls",
            ),
            ("type = \"otlp\"\nurl = \"collector\"", "a.toml:3: export.x.url: it isn't a URL"),
            (
                "type = \"journald\"\nrecords = [\"event\"]",
                "a.toml:3: export.x.records: \"event\" isn't known; did you mean \"events\"?",
            ),
            ("type = \"journald\"\nrecords = []", "a.toml:3: export.x.records: nothing would be sent"),
            ("type = \"journald\"\ntimeout = \"1h\"", "a.toml:3: export.x.timeout: \"1h\" is out of range"),
            (
                "type = \"journald\"\nrecords = [\"alerts\"]\nworkloads = [\"web\"]",
                "a.toml:4: export.x.workloads: it chooses",
            ),
            (
                "type = \"elasticsearch\"\nurl = \"http://a\"\nuser = \"a\"",
                "a.toml:1: [export.x] needs api_key, or user and password",
            ),
        ] {
            let error = parsed(&format!("[export.x]\n{text}")).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
