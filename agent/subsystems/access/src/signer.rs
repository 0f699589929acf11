//! Signs certificates with the authority's key, on nodes that have it. The key lies in `data_dir` and nowhere else.
//!
//! A new authority is first kept beside the present one. It replaces that only once the ledger names it.

use cluster_core::{
    ledger::{Access, Ledger},
    time::WallTime,
};
use holdfast_certificates::{
    authority::{Authority, AuthorityError, Order},
    credentials::{AUTHORITY, DIR},
    holder::{Holder, Subject},
};
use holdfast_common::{clock, files};
use holdfast_peer::enrolment::Signed;
use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// How long the certificate of a node is valid. It is renewed after two thirds of that time.
pub const NODE_CERTIFICATE_LASTS: Duration = Duration::from_secs(30 * 24 * 3_600);

const NODES_RENEW_WITHIN_MS: u64 = 30_000;

const NEXT: &str = "next-authority.pem";

pub struct Signer {
    directory: PathBuf,
    /// Encrypts the keys on the disk.
    passphrase: Option<String>,
    keys: Mutex<Keys>,
}

#[derive(Default)]
struct Keys {
    present: Option<Arc<Authority>>,
    next: Option<Arc<Authority>>,
}

impl Signer {
    /// Loads the keys that this node has. If they aren't encrypted yet and there is a passphrase, encrypts them. Damaged
    /// ones count as missing, as other voters have them.
    pub fn open(data_dir: &Path, passphrase: Option<String>) -> Result<Self, AuthorityError> {
        let directory = data_dir.join(DIR);
        let load = |name: &str| {
            let path = directory.join(name);
            let authority = match Authority::load(&path, passphrase.as_deref()) {
                Err(AuthorityError::Unusable(why)) => {
                    tracing::warn!("{why}; another voter sends the authority's key again, if one has it");
                    None
                }
                loaded => loaded?,
            };
            if let Some(authority) = authority.as_ref().filter(|_| passphrase.is_some()) {
                authority.save(&path, passphrase.as_deref())?;
            }
            Ok::<_, AuthorityError>(authority.map(Arc::new))
        };
        let keys = Keys { present: load(AUTHORITY)?, next: load(NEXT)? };
        Ok(Self { directory, passphrase, keys: Mutex::new(keys) })
    }

    /// Fails as `open` does, but writes nothing. Returns whether this node has the authority's key.
    pub fn check(data_dir: &Path, passphrase: Option<&str>) -> Result<bool, AuthorityError> {
        let has = |name: &str| match Authority::load(&data_dir.join(DIR).join(name), passphrase) {
            Err(AuthorityError::Unusable(_)) => Ok(false),
            loaded => loaded.map(|authority| authority.is_some()),
        };
        has(NEXT)?;
        has(AUTHORITY)
    }

    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[must_use]
    pub fn present(&self) -> Option<Arc<Authority>> {
        self.keys().present.clone()
    }

    /// The key of the authority that signs now, by the ledger. `None` if this node doesn't have it.
    #[must_use]
    pub fn newest(&self, access: &Access) -> Option<Arc<Authority>> {
        let newest = access.authorities.last()?;
        let keys = self.keys();
        [&keys.present, &keys.next].into_iter().flatten().find(|key| key.id == newest.id).cloned()
    }

    /// Keeps the key of an authority that the ledger doesn't name yet. Blocks on the disk.
    pub fn keep_next(&self, authority: Authority) -> Result<Arc<Authority>, AuthorityError> {
        files::create_dir(&self.directory)?;
        authority.save(&self.directory.join(NEXT), self.passphrase.as_deref())?;
        let authority = Arc::new(authority);
        self.keys().next = Some(authority.clone());
        Ok(authority)
    }

    /// Makes `authority` the present one. Blocks on the disk.
    pub fn replace(&self, authority: &Arc<Authority>) -> Result<(), AuthorityError> {
        files::create_dir(&self.directory)?;
        authority.save(&self.directory.join(AUTHORITY), self.passphrase.as_deref())?;
        self.keys().present = Some(authority.clone());
        self.forget_next()
    }

    pub fn forget_next(&self) -> Result<(), AuthorityError> {
        files::remove(&self.directory.join(NEXT))?;
        self.keys().next = None;
        Ok(())
    }

    /// Deletes all keys. Blocks on the disk.
    pub fn forget(&self) -> Result<(), AuthorityError> {
        self.forget_next()?;
        files::remove(&self.directory.join(AUTHORITY))?;
        self.keys().present = None;
        Ok(())
    }
}

/// An order that [`sign`] completes with the time.
#[must_use]
pub const fn order(name: String, subject: Subject, public_key: Vec<u8>, lasts: Duration) -> Order {
    let holder = Holder { name, subject, issued_at: WallTime(0), renews: true };
    Order { holder, public_key, hosts: Vec::new(), lasts }
}

/// Signs a certificate that counts from now on, also if earlier ones of the same holder were revoked.
pub fn sign(authority: &Authority, ledger: &Ledger, mut order: Order) -> Result<Signed, AuthorityError> {
    let holder = &mut order.holder;
    let revoked_at = match &holder.subject {
        Subject::Node(id) => ledger.access.revoked_nodes.get(id),
        Subject::Client(_) => ledger.access.revoked_names.get(&holder.name),
    };
    let issued_at = clock::wall().max(WallTime(revoked_at.map_or(0, |at| at.0 + 1)));
    holder.issued_at = issued_at;
    let certificate = authority.sign(&order)?;
    let access = &ledger.access;
    Ok(Signed {
        certificate: certificate + &issuers(access, issued_at),
        authorities: trusted(access, issued_at),
    })
}

/// Signs the certificate of a database's server.
pub fn sign_server(
    authority: &Authority,
    access: &Access,
    public_key: &[u8],
    names: &[String],
) -> Result<Signed, AuthorityError> {
    let now = clock::wall();
    Ok(Signed {
        certificate: authority.sign_server(public_key, names, now)? + &issuers(access, now),
        authorities: trusted(access, now),
    })
}

/// The certificates that a server shows with its own, for clients that know another authority, or only a token.
fn issuers(access: &Access, now: WallTime) -> String {
    let crossed = access.authorities.iter().rev().filter_map(|authority| authority.cross_signed.clone());
    crossed.collect::<String>() + &trusted(access, now)
}

/// Whether the authority was replaced just now. Then agents still use their old certificates to get new ones, however
/// short the overlap is. The gate refuses all other requests with them.
#[must_use]
pub fn are_nodes_renewing(access: &Access, now: WallTime) -> bool {
    access.authorities.last().is_some_and(|newest| now.since_ms(newest.added_at) < NODES_RENEW_WITHIN_MS)
}

/// The authorities whose certificates TLS accepts now, in PEM.
#[must_use]
pub fn trusted(access: &Access, now: WallTime) -> String {
    let is_renewing = are_nodes_renewing(access, now);
    let counts =
        access.authorities.iter().filter(|a| is_renewing || a.ends_at.is_none_or(|ends_at| ends_at > now));
    counts.map(|authority| authority.certificate.as_str()).collect()
}
