//! Whether a certificate that TLS has accepted still counts. Connections and sessions last longer than a handshake.

use cluster_core::{
    ledger::Ledger,
    text::{Text, catalogue::requests},
    time::WallTime,
};
use holdfast_certificates::holder::{Holder, Subject};
use holdfast_transport::certificate::ClientCertificate;

/// By how much the clock of the agent that signed a certificate may be ahead.
const AHEAD_MS: u64 = 5 * 60_000;

/// Why a certificate doesn't count any more, with a sentence for its holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    Revoked(Text),
    /// Its own time is over, or that of its authority.
    Expired(Text),
}

#[must_use]
pub fn ended(certificate: &ClientCertificate, ledger: &Ledger, now: WallTime) -> Option<Ended> {
    let holder = certificate.holder.as_ref();
    if let Some(why) = holder.and_then(|holder| revocation(ledger, holder, now)) {
        return Some(Ended::Revoked(why));
    }
    let what = if certificate.expires_at <= now {
        "has expired"
    } else if has_lost_authority(certificate, ledger, now) {
        "is of an authority that was replaced"
    } else {
        return None;
    };
    let name = holder.map(|holder| &holder.name).or(certificate.names.first()).map_or("unnamed", |name| name);
    let advice = match holder.map(|holder| &holder.subject) {
        Some(Subject::Client(_)) => "an admin can issue another one",
        Some(Subject::Node(_)) | None => "connect again with a newer one",
    };
    Some(Ended::Expired(format!("the certificate of {name} {what}; {advice}").into()))
}

/// Whether the overlap is over for all authorities by which the certificate was accepted.
#[must_use]
pub fn has_lost_authority(certificate: &ClientCertificate, ledger: &Ledger, now: WallTime) -> bool {
    let known = &ledger.access.authorities;
    let Some(newest) = known.last() else { return false };
    let has_ended = |id: &String| match known.iter().find(|authority| authority.id == *id) {
        Some(authority) => authority.ends_at.is_some_and(|ends_at| ends_at <= now),
        // The ledger has forgotten the authority since, or this agent's ledger doesn't know it yet.
        None => certificate.shown_at < newest.added_at,
    };
    !certificate.authorities.is_empty() && certificate.authorities.iter().all(has_ended)
}

fn revocation(ledger: &Ledger, holder: &Holder, now: WallTime) -> Option<Text> {
    let name = &holder.name;
    let access = &ledger.access;
    // One from the future was made while a clock was ahead, and may be older than the revocation.
    let is_before = |at: &WallTime| holder.issued_at <= *at || holder.issued_at.since_ms(now) > AHEAD_MS;
    match holder.subject {
        Subject::Node(id) if access.revoked_nodes.get(&id).is_some_and(is_before) => {
            Some(requests::CERTIFICATE_OF_REMOVED_NODE.with(&[name]))
        }
        Subject::Client(role) if access.revoked_names.get(name).is_some_and(is_before) => {
            let role = role.name();
            Some(format!(
                "the certificate of {name} was revoked; an admin can issue another one with `holdfast cert issue --role \
                 {role} {name}`"
            ).into())
        }
        _ => None,
    }
}
