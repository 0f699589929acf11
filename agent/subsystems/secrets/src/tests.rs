use super::*;
use cluster_core::{
    ledger::{KeyId, StoredSecret},
    time::WallTime,
};
use holdfast_common::private::secret_directory;
use std::fs;

const KEYS: &str = include_str!("../fixtures/keys");
const SEALED: &str = include_str!("../fixtures/sealed.json");

fn stored(ring: &KeyRing, key: KeyId, value: &[u8]) -> StoredSecret {
    StoredSecret {
        key,
        sealed: ring.seal(key, value).unwrap(),
        version: 900,
        set_at: WallTime(1),
        set_by: String::new(),
        earlier: Vec::new(),
    }
}

fn data_dir(keys: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("secrets")).unwrap();
    fs::write(dir.path().join("secrets/keys"), keys).unwrap();
    fs::write(dir.path().join("secrets/sealed.json"), SEALED).unwrap();
    dir
}

#[test]
fn a_ciphertext_hides_the_length_and_reveals_a_change() {
    let (key, ring) = KeyRing::generate();
    for value in [&b"a"[..], b"\x80\0\0", &[0xff; 63]] {
        let secret = stored(&ring, key, value);
        assert_eq!((ring.open(&secret).as_deref(), secret.sealed.len()), (Some(value), 104));
        assert_ne!(secret, stored(&ring, key, value));
        let mut altered = secret.sealed.to_vec();
        altered[30] ^= 1;
        assert_eq!(ring.open(&StoredSecret { sealed: altered.into(), ..secret }), None);
    }
}

#[test]
fn keys_are_read_as_people_keep_them() {
    assert_eq!(KeyRing::parse(&KEYS.replace('\n', " \r\n\r\n  ")).unwrap().to_text(), KEYS);
    assert_eq!(KeyRing::parse(&KEYS.to_lowercase()).err(), Some(InvalidKeys::Damaged(2)));
    assert_eq!(KeyRing::parse(&KEYS.replace("format 1", "format 2")).err(), Some(InvalidKeys::TooNew(2)));
    assert_eq!(KeyRing::parse("").err(), Some(InvalidKeys::NoKeys));
}

#[test]
fn format_1_is_decrypted_without_a_ledger_and_stays_until_a_new_key_arrives() {
    let dir = data_dir(KEYS);
    let vault = Vault::open(dir.path()).unwrap();
    let file = secret_directory::find(dir.path()).unwrap().join("db");
    let values = vault.values().borrow().clone();
    assert_eq!(values.substitute(b"'${secret:db}'\r\n").unwrap(), b"'example'\r\n");
    assert_eq!(values.mask(["db"], "bad line: pass example"), "bad line: pass ***");

    let (key, ring) = KeyRing::generate();
    let newer = [("db".to_owned(), stored(&ring, key, b"newer"))].into();
    vault.publish(&newer).unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"example\n");
    vault.add_keys(ring).unwrap();
    vault.publish(&newer).unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"newer");
    assert_eq!(Vault::open(dir.path()).unwrap().keys().ids().len(), 2);
    vault.publish(&[].into()).unwrap();
    assert!(!file.exists());
}

#[test]
fn damaged_keys_are_kept_aside() {
    let dir = data_dir(&KEYS[..KEYS.len() - 9]);
    assert!(Vault::open(dir.path()).unwrap().keys().ids().is_empty());
    let mut names = fs::read_dir(dir.path().join("secrets")).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(names.any(|name| name.to_string_lossy().starts_with("keys.damaged-")));
}

#[test]
fn an_earlier_value_is_available_without_a_ledger_and_is_masked() {
    let dir = tempfile::tempdir().unwrap();
    let (key, ring) = KeyRing::generate();
    let earlier = vec![StoredSecret { version: 7, ..stored(&ring, key, b"good") }];
    let secret = StoredSecret { earlier, ..stored(&ring, key, b"broken") };
    let vault = Vault::open(dir.path()).unwrap();
    vault.add_keys(ring).unwrap();
    vault.publish(&[("db".to_owned(), secret)].into()).unwrap();

    let newest = Vault::open(dir.path()).unwrap().values().borrow().clone();
    vault.withdraw();
    let good = newest.with_earlier(&[("db".to_owned(), 7)].into()).unwrap();
    assert_eq!(good.substitute(b"${secret:db}").unwrap(), b"good");
    assert_eq!([&*newest, &good].map(|values| values.mask(["db"], "good, broken")), ["***, ***"; 2]);
    assert_eq!(newest.with_earlier(&[("db".to_owned(), 8)].into()), None);
}
