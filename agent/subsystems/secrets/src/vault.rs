//! This node's files for secrets: the keys, a copy of the ciphertexts for a start without a leader, and the values in
//! memory. All methods that change something block on the disk.

use crate::{
    key_ring::{InvalidKeys, KeyRing},
    values::{Value, Values, earlier_name},
};
use cluster_core::ledger::StoredSecret;
use holdfast_common::{StorageError, clock, files, private::secret_directory};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs, io,
    io::Write as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::watch;

const DIRECTORY: &str = "secrets";
const KEYS: &str = "keys";
const SEALED: &str = "sealed.json";
const FORMAT: u32 = 1;
/// No secret's name begins with a dot.
const UNFINISHED: &str = ".new";

type Ciphertexts = BTreeMap<String, StoredSecret>;

#[derive(Serialize, Deserialize)]
struct SealedFile {
    format: u32,
    secrets: Ciphertexts,
}

pub struct Vault {
    data_dir: PathBuf,
    pub(crate) ring: watch::Sender<KeyRing>,
    values: watch::Sender<Arc<Values>>,
    /// What `SEALED` has. The lock also orders all writes.
    saved: Mutex<Ciphertexts>,
    /// Held while a request sets a secret, so that simultaneous requests add only one key and one first value.
    pub setting: tokio::sync::Mutex<()>,
}

impl Vault {
    /// Loads the files, and decrypts what an earlier agent has stored. Other nodes and the ledger replace damaged files.
    pub fn open(data_dir: &Path) -> Result<Self, StorageError> {
        let directory = data_dir.join(DIRECTORY);
        let stored = files::read_if_there(&directory.join(SEALED))?;
        let stored = stored.and_then(|bytes| serde_json::from_slice::<SealedFile>(&bytes).ok());
        let secrets =
            stored.filter(|file| file.format <= FORMAT).map(|file| file.secrets).unwrap_or_default();
        let vault = Self {
            data_dir: data_dir.to_owned(),
            ring: watch::Sender::new(load_keys(&directory.join(KEYS))?),
            values: watch::Sender::default(),
            saved: Mutex::new(secrets.clone()),
            setting: tokio::sync::Mutex::default(),
        };
        if let Err(error) = vault.publish(&secrets) {
            tracing::warn!(%error, "the cluster's secrets aren't available on this host");
        }
        Ok(vault)
    }

    #[must_use]
    pub fn keys(&self) -> KeyRing {
        self.ring.borrow().clone()
    }

    /// The values, once their files are written.
    #[must_use]
    pub fn values(&self) -> watch::Receiver<Arc<Values>> {
        self.values.subscribe()
    }

    /// Returns after the fsync. No key is ever deleted, because older backups of the ledger need it.
    pub fn add_keys(&self, new: KeyRing) -> Result<(), StorageError> {
        let _writing = self.saved();
        let mut ring = self.keys();
        ring.extend(new);
        if ring != self.keys() {
            self.write(KEYS, ring.to_text().as_bytes())?;
            self.ring.send_replace(ring);
        }
        Ok(())
    }

    /// Makes these the secrets of this host. One whose key hasn't arrived yet keeps its earlier value.
    pub fn publish(&self, wanted: &Ciphertexts) -> Result<(), StorageError> {
        let mut saved = self.saved();
        let ring = self.keys();
        let mut readable = Ciphertexts::new();
        let mut values = Values::default();
        for (name, newest) in wanted {
            let mut candidates = [newest].into_iter().chain(saved.get(name));
            if let Some((secret, content)) = candidates.find_map(|secret| Some((secret, ring.open(secret)?)))
            {
                readable.insert(name.clone(), secret.clone());
                values.0.insert(name.clone(), Value { version: secret.version, content });
                for earlier in &secret.earlier {
                    let value = ring.open(earlier).map(|content| Value { version: earlier.version, content });
                    values.0.extend(value.map(|value| (earlier_name(name, earlier.version), value)));
                }
            }
        }
        // Memory comes first, so that a full disk keeps no value from a workload.
        self.write_values(&values)
            .map_err(|error| StorageError::io("decrypt the secrets of", &self.data_dir, error))?;
        if **self.values.borrow() != values {
            self.values.send_replace(Arc::new(values));
        }
        if *saved != readable {
            let file = SealedFile { format: FORMAT, secrets: readable };
            self.write(SEALED, &serde_json::to_vec(&file).expect("texts and numbers become JSON"))?;
            *saved = file.secrets;
        }
        Ok(())
    }

    /// Removes the values from memory, once no instance is left that could need them.
    pub fn withdraw(&self) {
        let _writing = self.saved();
        if let Err(error) = self.write_values(&Values::default()) {
            tracing::warn!(%error, "the values of secrets stay in memory until this host restarts");
        }
    }

    fn write_values(&self, values: &Values) -> io::Result<()> {
        if values.0.is_empty() {
            return secret_directory::find(&self.data_dir).map_or(Ok(()), fs::remove_dir_all);
        }
        let directory = secret_directory::create(&self.data_dir)?;
        for (name, value) in &values.0 {
            let path = directory.join(name);
            if !fs::read(&path).is_ok_and(|present| present == *value.content) {
                files::create(&directory.join(UNFINISHED))?.write_all(&value.content)?;
                fs::rename(directory.join(UNFINISHED), path)?;
            }
        }
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            if entry.file_name().to_str().is_none_or(|name| !values.0.contains_key(name)) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    fn write(&self, name: &str, content: &[u8]) -> Result<(), StorageError> {
        let directory = self.data_dir.join(DIRECTORY);
        files::create_dir(&directory)?;
        files::replace(&directory.join(name), &[content])
    }

    fn saved(&self) -> MutexGuard<'_, Ciphertexts> {
        self.saved.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A damaged file is put aside, because it may have the only copy of another key.
fn load_keys(path: &Path) -> Result<KeyRing, StorageError> {
    let Some(bytes) = files::read_if_there(path)? else { return Ok(KeyRing::default()) };
    match KeyRing::parse(&String::from_utf8_lossy(&bytes)) {
        Ok(ring) => Ok(ring),
        Err(InvalidKeys::TooNew(found)) => {
            Err(StorageError::TooNew { path: path.to_owned(), found, known: FORMAT })
        }
        Err(error) => {
            let kept = path.with_extension(format!("damaged-{}", clock::wall().0));
            fs::rename(path, &kept).map_err(|error| StorageError::io("rename", path, error))?;
            tracing::warn!(%error, kept = %kept.display(), "the keys for secrets are fetched from other nodes again");
            Ok(KeyRing::default())
        }
    }
}
