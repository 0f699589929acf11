//! The page behind an acknowledgement link in a message. It loads nothing, as a proxy may forward only its address.

use super::{AttendedAlert, value};
use crate::{Frame, sentence};
use cluster_core::text::Text;
use holdfast_proto::v1::Failure;
use minijinja::{Value, context};

/// The style inside the page. The server permits it by its hash.
pub const LINK_STYLE: &str = include_str!("../../assets/link.css");

/// What the page says. Numbers are those of failures.
#[derive(Clone, Copy, Debug)]
pub enum LinkPage<'a> {
    /// `written`: the acknowledgement is in the ledger, but possibly not yet in this agent's copy.
    Failure {
        failure: &'a Failure,
        alerts: &'a [AttendedAlert],
        written: bool,
    },
    /// This agent doesn't know the failure yet.
    Acknowledged(u64),
    /// The leader hasn't answered in time.
    Unconfirmed,
    /// This agent has no ledger yet.
    NotReady,
    Expired {
        failure: u64,
        lasts_days: u64,
    },
    Invalid,
    TurnedOff,
    Deleted(u64),
    /// `why` is `None` if the agent knows neither the failure nor a leader.
    Unavailable {
        failure: u64,
        why: Option<&'a Text>,
    },
}

#[must_use]
pub fn link(frame: &Frame<'_>, page: LinkPage<'_>) -> String {
    let content = match page {
        LinkPage::Failure { failure, alerts, written } => {
            let alerts: Value = alerts.iter().map(AttendedAlert::row).collect();
            context! { case => "failure", id => failure.id, it => value(failure), alerts, written }
        }
        LinkPage::Acknowledged(id) => context! { case => "acknowledged", id },
        LinkPage::Unconfirmed => context! { case => "unconfirmed" },
        LinkPage::NotReady => context! { case => "not ready" },
        LinkPage::Expired { failure, lasts_days } => {
            context! { case => "expired", id => failure, lasts_days }
        }
        LinkPage::Invalid => context! { case => "invalid" },
        LinkPage::TurnedOff => context! { case => "turned off" },
        LinkPage::Deleted(id) => context! { case => "deleted", id },
        LinkPage::Unavailable { failure, why } => {
            context! { case => "unavailable", id => failure, why => why.map(sentence::value) }
        }
    };
    frame.render("link.html", context! { style => Value::from_safe_string(LINK_STYLE.to_owned()), ..content })
}
