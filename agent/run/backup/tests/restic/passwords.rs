//! Changes of a repository's password.

use crate::site::Site;
use cluster_core::ledger::{RepositoryPassword, Secret};
use holdfast_backup::{DataError, Settings, backup, change_password, list};
use std::fs;

fn with_passwords(site: &Site, password: &str, former: Option<&str>) -> Settings {
    let file = |text: &str| {
        let path = site.dir.path().join(format!("password-{text}"));
        fs::write(&path, format!("{text}\n")).unwrap();
        Some(Secret::File(path.to_str().unwrap().to_owned()))
    };
    let settings = site.settings("a", 1);
    let former =
        former.map(|text| RepositoryPassword { to: settings.repository.clone(), password: file(text) });
    Settings { password: file(password), former_password: former, ..settings }
}

fn is_wrong<T>(result: &Result<T, DataError>) -> bool {
    matches!(result, Err(DataError::WrongPassword { .. }))
}

pub fn backups_continue_until_the_password_is_changed() {
    let site = Site::new();
    site.write("a", "orders", "30");
    let first = with_passwords(&site, "plum", None);
    assert!(is_wrong(&list(&first)), "nothing is written with the public password unless that is recorded");
    assert!(change_password(&first).unwrap());
    assert!(!site.restic(&["snapshots"]).status.success(), "the public password still opens it");

    let second = with_passwords(&site, "pear", Some("plum"));
    backup(&second).unwrap();
    assert!(is_wrong(&change_password(&with_passwords(&site, "pear", Some("apple")))));
    assert!(change_password(&second).unwrap());
    assert!(!change_password(&second).unwrap(), "nothing is left to do");
    assert!(is_wrong(&list(&first)));
    assert_eq!(list(&with_passwords(&site, "pear", None)).unwrap().len(), 1);
}
