//! The host's locale.

use super::assignments;
use std::{collections::BTreeMap, path::Path};

/// The second file is Debian's.
const FILES: [&str; 2] = ["etc/locale.conf", "etc/default/locale"];

pub fn variables(root: &Path) -> BTreeMap<String, String> {
    let configured = FILES.iter().map(|file| read(&root.join(file))).find(|found| !found.is_empty());
    configured.unwrap_or_else(|| {
        let has_utf_8 =
            ["C.utf8", "C.UTF-8"].iter().any(|name| root.join("usr/lib/locale").join(name).exists());
        [("LANG".into(), if has_utf_8 { "C.UTF-8" } else { "C" }.into())].into()
    })
}

fn read(file: &Path) -> BTreeMap<String, String> {
    let is_word = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
    // systemd doesn't pass LC_ALL on either.
    let is_locale =
        |name: &str| matches!(name, "LANG" | "LANGUAGE") || name.starts_with("LC_") && name != "LC_ALL";
    assignments(file)
        .into_iter()
        .filter(|(name, value)| is_locale(name) && is_word(name) && is_word(value))
        .collect()
}
