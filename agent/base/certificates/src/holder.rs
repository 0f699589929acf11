//! The holder of a certificate that Holdfast's authority signed: a URI among the certificate's names.
//!
//! `holdfast:node/NAME?id=ID&issued=MS` or `holdfast:ROLE/NAME?issued=MS&renews=no`. The time is in the URI because the validity of
//! a certificate begins earlier, so that hosts with a slow clock accept it.

use cluster_core::{ids::NodeId, ledger::AccessRole, time::WallTime};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const SCHEME: &str = "holdfast:";
const NODE: &str = "node";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    Node(NodeId),
    /// A person or a program.
    Client(AccessRole),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    pub name: String,
    pub subject: Subject,
    pub issued_at: WallTime,
    /// Its holder may get the next one with it.
    pub renews: bool,
}

impl Holder {
    #[must_use]
    pub fn to_uri(&self) -> String {
        let name = utf8_percent_encode(&self.name, NON_ALPHANUMERIC);
        let issued = format!("{}{}", self.issued_at.0, if self.renews { "" } else { "&renews=no" });
        match &self.subject {
            Subject::Node(id) => format!("{SCHEME}{NODE}/{name}?id={id}&issued={issued}"),
            Subject::Client(role) => format!("{SCHEME}{}/{name}?issued={issued}", role.name()),
        }
    }

    /// `None` if the URI doesn't describe a holder.
    #[must_use]
    pub fn from_uri(uri: &str) -> Option<Self> {
        let (kind, rest) = uri.strip_prefix(SCHEME)?.split_once('/')?;
        let (name, query) = rest.split_once('?')?;
        let value = |key: &str| {
            query.split('&').find_map(|pair| pair.split_once('=').filter(|(k, _)| *k == key).map(|(_, v)| v))
        };
        let subject = match kind {
            NODE => Subject::Node(value("id")?.parse().ok()?),
            role => Subject::Client(AccessRole::named(role)?),
        };
        let renews = value("renews") != Some("no");
        let name = percent_decode_str(name).decode_utf8().ok()?.into_owned();
        Some(Self { name, subject, issued_at: WallTime(value("issued")?.parse().ok()?), renews })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_is_read_back_from_its_uri() {
        let issued_at = WallTime(1_700_000_000_123);
        for (name, subject) in [
            ("web-1", Subject::Node(NodeId(0xab))),
            ("anna@shop?id=1&x/é", Subject::Client(AccessRole::Operator)),
        ] {
            for renews in [true, false] {
                let holder = Holder { name: name.to_owned(), subject: subject.clone(), issued_at, renews };
                assert!(holder.to_uri().is_ascii());
                assert_eq!(Holder::from_uri(&holder.to_uri()), Some(holder));
            }
        }
        for other in ["spiffe://shop/anna", "holdfast:root/anna?issued=1", "holdfast:node/web-1?issued=1"] {
            assert_eq!(Holder::from_uri(other), None, "{other}");
        }
    }
}
