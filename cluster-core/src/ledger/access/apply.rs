//! Who may do what: authorities, tokens, roles and revoked certificates. The agent checks requests against them.

use super::state::{Access, AccessChange, AccessRight, Authority, Issued, Token};
use crate::{
    ids::NodeId,
    ledger::{
        Feature, Ledger, Node, NodeState, Rejection, RejectionReason, Reply, SavedAccess,
        apply::{Entry, Outcome, reject},
    },
    limits::{
        ACCESS_NAME_BYTES, AUTHORITIES_MAX, CERTIFICATE_BYTES, CERTIFICATE_LASTS_MAX_MS, GRANTS_MAX,
        NUMBER_MAX, TOKEN_USES_MAX, TOKENS_MAX,
    },
    text::{
        Text,
        catalogue::{events, rejections},
    },
    time::WallTime,
};
use std::collections::{BTreeMap, BTreeSet};

/// How long an expired token is listed.
const EXPIRED_TOKEN_LISTED_MS: u64 = 24 * 3_600_000;

/// The summary of the change's event, if it has one.
type Changed = Result<Option<Text>, Rejection>;
type Nodes = BTreeMap<NodeId, Node>;

impl Ledger {
    pub(in crate::ledger) fn access_changed(&mut self, entry: &Entry<'_>, change: &AccessChange) -> Outcome {
        let subject = match change {
            AccessChange::TokenUsed { name, .. }
            | AccessChange::CertificateIssued { name, .. }
            | AccessChange::CertificatesRevoked { name }
            | AccessChange::RightGranted { name, .. } => name,
            _ => "access",
        };
        if let Some(summary) = self.access.change(entry, &self.nodes, change)? {
            self.operator_event(entry, subject, summary);
        }
        Ok(Reply::Done)
    }

    /// Enforces roles once the ledger lists all founders. If that happened earlier, the founders would refuse each other
    /// after a restart.
    pub(in crate::ledger) fn enforce_roles_of_new_cluster(&mut self, entry: &Entry<'_>) {
        let founders = self.cluster.as_ref().and_then(|cluster| cluster.settings.enforces_roles_at);
        if !self.access.enforced && founders.is_some_and(|founders| self.nodes.len() >= founders as usize) {
            self.access.enforced = true;
            self.access.has_default_roles =
                self.access.grants.values().all(|right| *right == AccessRight::Join);
            self.operator_event(entry, "access", events::ROLES_ENFORCED.text());
        }
    }
}

impl Access {
    fn change(&mut self, entry: &Entry<'_>, nodes: &Nodes, change: &AccessChange) -> Changed {
        match change {
            AccessChange::AuthorityAdded { id, certificate, cross_signed, overlap_ms } => {
                self.authority_added(entry, id, certificate, cross_signed.as_ref(), *overlap_ms)
            }
            AccessChange::SignerChanged { node, authority, has_key } => {
                self.signer_changed(nodes, *node, authority, *has_key)
            }
            AccessChange::TokenCreated { id, name, right, hash, lasts_ms, uses } => {
                check_name(name)?;
                check_lifetime(*lasts_ms)?;
                let token = Token {
                    name: name.clone(),
                    right: *right,
                    hash: hash.clone(),
                    created_by: entry.actor.to_owned(),
                    created_at: entry.now,
                    expires_at: WallTime(entry.now.0 + lasts_ms),
                    uses: *uses,
                    used_by: BTreeSet::new(),
                };
                self.token_created(entry, id, token)
            }
            AccessChange::TokenDeleted { id } => self.token_deleted(id),
            AccessChange::TokenUsed { id, node, name } => self.token_used(entry, nodes, id, *node, name),
            AccessChange::CertificateIssued { name, role, lasts_ms, renews } => {
                let ends_at = (!renews).then_some(WallTime(entry.now.0.saturating_add(*lasts_ms)));
                check_lifetime(*lasts_ms)?;
                self.certificate_issued(entry, name, Issued { role: *role, at: entry.now, ends_at })
            }
            AccessChange::CertificatesRevoked { name } => {
                check_name(name)?;
                self.forget_old_revocations(entry.now);
                self.revoked_names.insert(name.clone(), entry.now);
                self.issued.remove(name);
                Ok(Some(events::CERTIFICATES_REVOKED.with(&[&name])))
            }
            AccessChange::RightGranted { name, right } => {
                let summary = self.right_granted(name, *right)?;
                self.has_default_roles &= *right == Some(AccessRight::Join);
                Ok(summary)
            }
            AccessChange::Enforced => {
                let was_enforced = core::mem::replace(&mut self.enforced, true);
                Ok((!was_enforced).then(|| events::ROLES_ENFORCED.text()))
            }
        }
    }

    fn certificate_issued(&mut self, entry: &Entry<'_>, name: &str, issued: Issued) -> Changed {
        check_name(name)?;
        let known = &mut self.issued;
        let counts = |issued: &Issued| issued.ends_at.is_none_or(|ends_at| ends_at > entry.now);
        let others = known.iter().filter(|(other, issued)| *other != name && counts(issued)).count();
        if others >= GRANTS_MAX {
            let message = rejections::TOO_MANY_CERTIFICATES.with(&[&GRANTS_MAX]);
            return Err(reject(RejectionReason::TooManyCertificates, message));
        }
        known.retain(|_, issued| counts(issued));
        known.insert(name.to_owned(), issued);
        let until = match issued.ends_at {
            Some(ends_at) => events::VALID_FOR.with(&[&Text::duration(ends_at.since_ms(entry.now))]),
            None => events::VALID_UNTIL_REVOKED.text(),
        };
        let summary = events::CERTIFICATE_ISSUED.with(&[&name, &Text::word(issued.role.name()), &until]);
        Ok(Some(summary))
    }

    fn authority_added(
        &mut self,
        entry: &Entry<'_>,
        id: &str,
        certificate: &str,
        cross_signed: Option<&String>,
        overlap_ms: u64,
    ) -> Changed {
        let bytes = certificate.len() + cross_signed.map_or(0, String::len);
        if bytes > CERTIFICATE_BYTES {
            return Err(reject(RejectionReason::TooLarge, rejections::AUTHORITY_TOO_LARGE.text()));
        }
        if self.authorities.iter().any(|known| known.id == id) {
            return Ok(None);
        }
        self.authorities.retain(|old| old.ends_at.is_none_or(|ends_at| ends_at > entry.now));
        if self.authorities.len() >= AUTHORITIES_MAX {
            // A stolen key must be replaceable at any time.
            self.authorities.remove(0);
        }
        let ends_at = WallTime(entry.now.0 + overlap_ms);
        for old in &mut self.authorities {
            old.ends_at = Some(old.ends_at.map_or(ends_at, |earlier| earlier.min(ends_at)));
        }
        // Tokens name the authority that signed when they were made.
        for token in self.tokens.values_mut().filter(|_| !self.authorities.is_empty()) {
            token.expires_at = token.expires_at.min(ends_at);
        }
        let is_first = self.authorities.is_empty();
        self.authorities.push(Authority {
            id: id.to_owned(),
            certificate: certificate.to_owned(),
            cross_signed: cross_signed.cloned(),
            added_at: entry.now,
            ends_at: None,
        });
        self.signers.clear();
        let summary = if is_first {
            events::AUTHORITY_ADDED.text()
        } else {
            events::AUTHORITY_REPLACED.with(&[&Text::duration(overlap_ms)])
        };
        Ok(Some(summary))
    }

    fn signer_changed(&mut self, nodes: &Nodes, node: NodeId, authority: &str, has_key: bool) -> Changed {
        if self.authorities.last().is_none_or(|newest| newest.id != authority) {
            return Err(reject(RejectionReason::Stale, "another authority signs now"));
        }
        if !nodes.contains_key(&node) {
            return Err(reject(RejectionReason::NotFound, rejections::NO_NODE.with(&[&node])));
        }
        if has_key {
            self.signers.insert(node);
        } else {
            self.signers.remove(&node);
        }
        Ok(None)
    }

    fn token_created(&mut self, entry: &Entry<'_>, id: &str, token: Token) -> Changed {
        if token.right == AccessRight::Join && !(1..=TOKEN_USES_MAX).contains(&token.uses) {
            return Err(reject(RejectionReason::Invalid, rejections::TOKEN_USES.with(&[&TOKEN_USES_MAX])));
        }
        let counts_only_usable = Feature::UsableTokenLimit.is_in(entry.level);
        let tokens = &mut self.tokens;
        // Expired ones stay listed for a day, so that their use is refused with the reason.
        let is_listed = |old: &Token| entry.now.since_ms(old.expires_at) < EXPIRED_TOKEN_LISTED_MS;
        let counts = |old: &Token| if counts_only_usable { old.is_usable(entry.now) } else { is_listed(old) };
        if tokens.values().filter(|old| counts(old)).count() >= TOKENS_MAX {
            let message = rejections::TOO_MANY_TOKENS.with(&[&TOKENS_MAX]);
            return Err(reject(RejectionReason::TooManyTokens, message));
        }
        if tokens.contains_key(id) {
            return Err(reject(RejectionReason::Exists, rejections::TOKEN_EXISTS.text()));
        }
        tokens.retain(|_, old| is_listed(old));
        forget_ended_tokens(tokens, entry.now);
        let right = match token.right {
            AccessRight::Join => events::TOKEN_FOR_NODES.with(&[&token.uses]),
            AccessRight::Role(role) => events::TOKEN_WITH_ROLE.with(&[&Text::word(role.name())]),
        };
        let lasts = Text::duration(token.expires_at.since_ms(entry.now));
        let summary = events::TOKEN_CREATED.with(&[&id, &token.name, &right, &lasts]);
        tokens.insert(id.to_owned(), token);
        Ok(Some(summary))
    }

    fn token_deleted(&mut self, id: &str) -> Changed {
        let Some(token) = self.tokens.remove(id) else {
            return Err(reject(RejectionReason::NotFound, rejections::NO_TOKEN.with(&[&id])));
        };
        Ok(Some(events::TOKEN_DELETED.with(&[&id, &token.name])))
    }

    fn token_used(
        &mut self,
        entry: &Entry<'_>,
        nodes: &Nodes,
        id: &str,
        node: NodeId,
        name: &str,
    ) -> Changed {
        self.check_join_token(id, node, entry.now)?;
        let named = nodes.iter().find(|(_, listed)| listed.profile.name == name);
        if let Some((other, _)) =
            named.filter(|(other, listed)| **other != node && listed.state != NodeState::Left)
        {
            let message = rejections::HOST_NAME_TAKEN.with(&[&name, &other]);
            return Err(reject(RejectionReason::NameTaken, message));
        }
        if let Some(token) = self.tokens.get_mut(id) {
            token.used_by.insert(node);
        }
        if let Some(until) = self.revoked_nodes.get_mut(&node) {
            // It was removed, and is let in again. Only its earlier certificates stay refused.
            *until = entry.now;
        }
        Ok(Some(events::TOKEN_USED.with(&[&name, &id])))
    }

    /// Checks that the node may join with this token.
    ///
    /// # Errors
    /// The token doesn't exist, isn't for nodes, has expired, or is used up.
    pub fn check_join_token(&self, id: &str, node: NodeId, now: WallTime) -> Result<(), Rejection> {
        let advice = rejections::CREATE_TOKEN.text();
        let Some(token) = self.tokens.get(id) else {
            let message = rejections::UNKNOWN_TOKEN.with(&[&id, &advice]);
            return Err(reject(RejectionReason::UnknownToken, message));
        };
        if token.right != AccessRight::Join {
            let message = rejections::TOKEN_NOT_FOR_NODES.with(&[&id, &token.name, &advice]);
            return Err(reject(RejectionReason::WrongToken, message));
        }
        if token.expires_at <= now {
            let ago = Text::duration(now.since_ms(token.expires_at).max(1_000));
            return Err(reject(
                RejectionReason::TokenExpired,
                rejections::TOKEN_EXPIRED.with(&[&id, &ago, &advice]),
            ));
        }
        let used = token.used_by.len();
        if !token.used_by.contains(&node) && used >= usize::try_from(token.uses).unwrap_or(usize::MAX) {
            let message = rejections::TOKEN_USED_UP.with(&[&id, &used, &advice]);
            return Err(reject(RejectionReason::TokenUsedUp, message));
        }
        Ok(())
    }

    fn right_granted(&mut self, name: &str, right: Option<AccessRight>) -> Changed {
        check_name(name)?;
        let grants = &mut self.grants;
        if right.is_some() && grants.len() >= GRANTS_MAX && !grants.contains_key(name) {
            return Err(reject(
                RejectionReason::TooManyGrants,
                rejections::TOO_MANY_GRANTS.with(&[&GRANTS_MAX]),
            ));
        }
        let summary = match right {
            Some(right) => {
                grants.insert(name.to_owned(), right);
                events::ROLE_GRANTED.with(&[&name, &Text::word(right.name())])
            }
            None if grants.remove(name).is_none() => {
                return Err(reject(RejectionReason::NotFound, rejections::NO_ROLE.with(&[&name])));
            }
            None => events::ROLE_REMOVED.with(&[&name]),
        };
        Ok(Some(summary))
    }

    /// A removed node must not come back without a new token.
    pub(in crate::ledger) fn revoke_node_certificates(&mut self, entry: &Entry<'_>, node: NodeId) {
        let has_key = self.signers.remove(&node);
        if !self.authorities.is_empty() {
            self.forget_old_revocations(entry.now);
            // With the authority's key, it could make itself later ones.
            let until = if has_key { WallTime(NUMBER_MAX) } else { entry.now };
            self.revoked_nodes.insert(node, until);
        }
    }

    /// Certificates from before these revocations have expired.
    fn forget_old_revocations(&mut self, now: WallTime) {
        let counts = |at: WallTime| now.since_ms(at) < CERTIFICATE_LASTS_MAX_MS;
        self.revoked_nodes.retain(|_, at| counts(*at));
        self.revoked_names.retain(|_, at| counts(*at));
    }

    /// What this cluster refused to certificates. `None` if nothing.
    pub(in crate::ledger) fn into_saved(self) -> Option<SavedAccess> {
        let saved = SavedAccess {
            enforced: self.enforced,
            had_authority: !self.authorities.is_empty(),
            grants: self.grants,
            revoked_names: self.revoked_names,
        };
        (saved != SavedAccess::default()).then_some(saved)
    }

    /// Refuses from now on what the saved cluster refused, too. No certificate may do more than before, or than it might
    /// do there. A new cluster in which nobody has chosen roles gets the saved ones.
    pub fn restore(&mut self, saved: &SavedAccess) {
        let has_default_roles = core::mem::take(&mut self.has_default_roles);
        match (self.enforced && !has_default_roles, saved.enforced) {
            (true, true) => {
                let least = |name: &String, right: AccessRight| match (right, *saved.grants.get(name)?) {
                    (AccessRight::Role(own), AccessRight::Role(theirs)) => {
                        Some(AccessRight::Role(own.min(theirs)))
                    }
                    (own, theirs) => (own == theirs).then_some(own),
                };
                let own = core::mem::take(&mut self.grants);
                let both = own.into_iter().filter_map(|(name, right)| Some((least(&name, right)?, name)));
                self.grants = both.map(|(right, name)| (name, right)).collect();
            }
            (false, true) => self.grants.clone_from(&saved.grants),
            (false, false) if saved.had_authority => {}
            (false, false) => saved.grants.iter().for_each(|(name, right)| {
                self.grants.entry(name.clone()).or_insert(*right);
            }),
            (true, false) => {}
        }
        self.enforced |= saved.enforced || (saved.had_authority && self.authorities.is_empty());
        for (name, until) in &saved.revoked_names {
            let known = self.revoked_names.entry(name.clone()).or_default();
            *known = (*known).max(*until);
        }
    }
}

/// Keeps the newest `TOKENS_MAX` of the tokens that can't be used any more.
fn forget_ended_tokens(tokens: &mut BTreeMap<String, Token>, now: WallTime) {
    let ended = tokens.iter().filter(|(_, token)| !token.is_usable(now));
    let mut ended: Vec<(WallTime, String)> =
        ended.map(|(id, token)| (token.created_at, id.clone())).collect();
    ended.sort_unstable();
    for (_, id) in ended.iter().rev().skip(TOKENS_MAX) {
        tokens.remove(id);
    }
}

/// Checks the names and the number of rights of a saved cluster.
pub(in crate::ledger) fn check_saved(access: &SavedAccess) -> Result<(), Rejection> {
    if access.grants.len() > GRANTS_MAX {
        return Err(reject(
            RejectionReason::TooManyGrants,
            format!("more than {GRANTS_MAX} names have a role"),
        ));
    }
    access.grants.keys().chain(access.revoked_names.keys()).try_for_each(|name| check_name(name))
}

fn check_name(name: &str) -> Result<(), Rejection> {
    if name.is_empty() || name.len() > ACCESS_NAME_BYTES || name.chars().any(char::is_control) {
        let message = rejections::INVALID_NAME.with(&[&ACCESS_NAME_BYTES]);
        return Err(reject(RejectionReason::Invalid, message));
    }
    Ok(())
}

fn check_lifetime(lasts_ms: u64) -> Result<(), Rejection> {
    if lasts_ms == 0 || lasts_ms > CERTIFICATE_LASTS_MAX_MS {
        return Err(reject(
            RejectionReason::Invalid,
            rejections::VALID_TOO_LONG.with(&[&Text::duration(CERTIFICATE_LASTS_MAX_MS)]),
        ));
    }
    Ok(())
}
