//! Errors for a table header that is missing or incomplete. They name the whole header, so that one edit fixes the file.

use crate::{
    document::{FileError, Section},
    mistakes::MISTAKES_MAX,
    wording::nearest,
};

/// A header such as `[channel.NAME]`, and the keys that belong below it.
pub struct Header<'a> {
    pub text: &'a str,
    pub keys: &'a [&'a str],
}

/// The error for keys of a table that belong below one of `headers`. `known` are the table's own keys.
pub fn missing(table: &Section<'_>, known: &[&str], headers: &[Header<'_>]) -> Option<FileError> {
    let has_tables = |key: &str| table.is_table(key) || table.is_list_of_tables(key);
    let is_misspelt_header = |key: &str| has_tables(key) && nearest(key, known.iter().copied()).is_some();
    let unknown: Vec<&str> = table
        .names()
        .into_iter()
        .take(MISTAKES_MAX)
        .filter(|key| !known.contains(key) && !is_misspelt_header(key))
        .collect();
    unknown.iter().find_map(|key| {
        let own = best_fitting(headers.iter().filter(|header| header.keys.contains(key)), &unknown);
        let Some(first) = own.first() else {
            // As in `[web]`, whose keys show the kind of the table.
            let fitting = best_fitting(headers.iter(), &table.section(key).ok()??.names());
            let what = format!("this table isn't known; write its header as {}", fitting.join(" or "));
            return (!fitting.is_empty()).then(|| table.bad(key, what));
        };
        let mut what = format!("this key belongs below the header {}", own.join(" or "));
        let path = format!("{}.{key}", first.trim_matches(['[', ']']));
        if table.is_table(key) {
            what += &format!("; as a header of its own, write [{path}]");
        } else if table.is_list_of_tables(key) {
            what += &format!("; as a header of its own, write [[{path}]]");
        }
        Some(table.bad(key, what))
    })
}

/// The headers that have the most of `keys`, and at least one.
fn best_fitting<'a>(headers: impl Iterator<Item = &'a Header<'a>> + Clone, keys: &[&str]) -> Vec<&'a str> {
    let shared = |header: &Header<'_>| header.keys.iter().filter(|key| keys.contains(key)).count();
    let most = headers.clone().map(shared).max().filter(|most| *most > 0);
    headers.filter(|header| Some(shared(header)) == most).map(|header| header.text).collect()
}

/// The table at `key`, which holds a table for each name. Refuses `[key]` with settings, and `[[key]]`.
pub fn named_tables<'d>(root: &Section<'d>, key: &str) -> Result<Option<Section<'d>>, FileError> {
    let Some(table) = root.section(key).map_err(|_| unnamed(root, key))? else { return Ok(None) };
    if table.names().iter().all(|name| table.is_table(name)) {
        Ok(Some(table))
    } else {
        Err(unnamed(root, key))
    }
}

pub fn unnamed(root: &Section<'_>, key: &str) -> FileError {
    root.bad(key, format!("each one needs a header with its name, in single brackets; write [{key}.NAME]"))
}

#[cfg(test)]
mod tests {
    use crate::{Context, alerting, load_text, workload};

    #[test]
    fn a_workload_without_its_header_gets_one_error_that_names_it() {
        for header in ["", "[workload]", "[[workload]]", "[[workload.web]]", "[web]"] {
            for keys in ["exec.command = ['a']", "kind = 'once'\nexec.command = ['a']"] {
                let errors = workload::parse_all("w", &format!("{header}\n{keys}")).unwrap_err();
                assert!(errors.len() == 1 && errors[0].to_string().contains("[workload.NAME]"), "{errors:?}");
            }
        }
        workload::parse("w", "[workload.docker]\nsystemd.unit = 'docker'").unwrap();
    }

    #[test]
    fn the_headers_of_an_alerting_file_are_named() {
        for (text, header) in [
            ("type = 'webhook'\nurl = 'http://a'", "[channel.NAME]"),
            ("[channel]\ntype = 'webhook'", "[channel.NAME]"),
            ("[[channel]]\ntype = 'webhook'", "[channel.NAME]"),
            ("[ops]\ntype = 'webhook'\nurl = 'http://a'", "[channel.NAME]"),
            ("[schedule]\ndays = ['mon']", "[schedule.NAME]"),
            ("channels = ['ops']", "[[route]]"),
            ("name = 'A'\nwhen = 'b'", "[[rule]]"),
        ] {
            let error = alerting::parse("a", text).unwrap_err().to_string();
            assert!(error.ends_with(header), "{error}");
        }
    }

    #[test]
    fn the_place_of_an_agents_setting_is_named() {
        for (text, place) in [
            ("seeds = ['a']", "[join]"),
            ("cert = '/a'", "[web] or [tls]"),
            ("cert = '/a'\nca = '/b'", "header [tls]"),
            ("[listen]\nname = 'a'", "above the first header"),
            ("[listen]\nseeds = ['a']", "[join]"),
            ("[export]\ntype = 'journald'", "[export.NAME]"),
        ] {
            let error = load_text("a".as_ref(), text, &Context::default()).unwrap_err().to_string();
            assert!(error.ends_with(place), "{error}");
        }
    }
}
