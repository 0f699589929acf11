//! Keeps a certificate for each database that has a server on this node.
//!
//! The node's own certificate has the rights of an admin, so the database's user never gets it. These certificates don't
//! name the hosts either: with one that did, that user could pose as an agent.

use crate::{enrolment::Enrolment, signer::trusted};
use cluster_core::{
    database::Database,
    ids::NodeId,
    ledger::{Ledger, replication_name},
    text::Text,
};
use holdfast_certificates::{
    authority::{new_key, self_signed_server},
    credentials::{covers, database_file, is_old, is_signed_by},
};
use holdfast_common::{clock, files};
use holdfast_database::protocol::Certificate;
use holdfast_node::directory::name_of;
use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};
use tokio::{sync::watch, task::spawn_blocking, time::Instant};

const LOOK_EVERY: Duration = Duration::from_secs(600);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Between two looks at a ledger that changes often.
const PAUSE: Duration = Duration::from_millis(250);

/// By the name of the database.
pub type Certificates = BTreeMap<String, Certificate>;

/// What the certificate of this node's server must name. `None` if the node has no server of this database.
pub(crate) fn names(ledger: &Ledger, cluster: &str, database: &str, node: NodeId) -> Option<Vec<String>> {
    let found = Database::named(ledger, database)
        .filter(|found| found.postgresql().is_some() && found.workload.has_copy_on(node))?;
    let names =
        [name_of(database, cluster), name_of(&format!("{database}-ro"), cluster), replication_name(database)];
    Some(
        names
            .into_iter()
            .chain(found.workload.spec.addresses.iter().map(|address| address.ip.to_string()))
            .collect(),
    )
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Wanted {
    /// The names of each database.
    names: BTreeMap<String, Vec<String>>,
    /// The certificate of the authority that signs now. `None`: the cluster has none of its own.
    signer: Option<String>,
    trusted: String,
}

pub struct Keeper {
    pub enrolment: Arc<Enrolment>,
    pub certificates: watch::Sender<Certificates>,
}

impl Keeper {
    pub async fn run(self) {
        let mut applied = self.enrolment.local.applied.clone();
        let (mut known, mut due) = (Wanted::default(), Instant::now());
        loop {
            let wanted = self.wanted();
            if wanted != known || Instant::now() >= due {
                let mut pause = LOOK_EVERY;
                for (database, names) in &wanted.names {
                    if let Err(error) = self.renew(database, names, &wanted).await {
                        tracing::warn!(database, "the certificate of the server can't be renewed: {error}");
                        pause = RETRY_AFTER;
                    }
                }
                (known, due) = (wanted, Instant::now() + pause);
            }
            tokio::time::sleep(PAUSE).await;
            if let Ok(Err(_)) = tokio::time::timeout_at(due, applied.changed()).await {
                return;
            }
        }
    }

    fn wanted(&self) -> Wanted {
        let local = &self.enrolment.local;
        local.read(|ledger| {
            let databases = Database::all(ledger);
            let named = |database: Database<'_>| {
                Some((
                    database.name().to_owned(),
                    names(ledger, &local.identity.cluster_name, database.name(), local.identity.node)?,
                ))
            };
            let names: BTreeMap<_, _> = databases.filter_map(named).collect();
            if names.is_empty() {
                return Wanted::default();
            }
            let signer = ledger.access.authorities.last().map(|newest| newest.certificate.clone());
            Wanted { names, signer, trusted: trusted(&ledger.access, clock::wall()) }
        })
    }

    fn file(&self, database: &str) -> PathBuf {
        database_file(&self.enrolment.local.identity.data_dir, database)
    }

    fn publish(&self, database: &str, pem: String, wanted: &Wanted) {
        let certificate = Certificate { is_of_cluster: is_signed_by(&pem, &wanted.trusted), pem };
        self.certificates.send_modify(|all| drop(all.insert(database.to_owned(), certificate)));
    }

    async fn renew(&self, database: &str, names: &[String], wanted: &Wanted) -> Result<(), Text> {
        let file = self.file(database);
        let saved = spawn_blocking(move || std::fs::read_to_string(file).ok()).await.ok().flatten();
        // A damaged file has no names.
        let saved = saved.filter(|pem| covers(pem, &[replication_name(database)]));
        if let Some(pem) = &saved {
            self.publish(database, pem.clone(), wanted);
            let has_signer = wanted.signer.as_ref().is_none_or(|signer| is_signed_by(pem, signer));
            if has_signer && covers(pem, names) && !is_old(pem, clock::wall()) {
                return Ok(());
            }
        }
        let self_signed =
            || self_signed_server(names, clock::wall()).map_err(|error| Text::from(error.to_string()));
        let made = if wanted.signer.is_some() { self.have_signed(database).await } else { self_signed() };
        if made.is_err() && saved.is_none() && !self.certificates.borrow().contains_key(database) {
            // Encryption that can't be verified is better than none.
            self.publish(database, self_signed()?, wanted);
        }
        let (pem, file) = (made?, self.file(database));
        self.publish(database, pem.clone(), wanted);
        let save = move || {
            file.parent()
                .map_or(Ok(()), files::create_dir)
                .and_then(|()| files::replace(&file, &[pem.as_bytes()]))
        };
        spawn_blocking(save)
            .await
            .map_err(|panic| panic.to_string())?
            .map_err(|error| error.to_string().into())
    }

    async fn have_signed(&self, database: &str) -> Result<String, Text> {
        let (key, public_key) = new_key().map_err(|error| error.to_string())?;
        Ok(key + &self.enrolment.ask_leader(public_key, Vec::new(), database.to_owned()).await?.certificate)
    }
}
