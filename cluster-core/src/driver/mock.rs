//! A driver for tests. It shows that the ledger, the leader and a host need nothing but [`Interface`].

use super::{Capabilities, Driver, Interface};
use crate::{
    ledger::{Rejection, WorkloadSpec, ensure},
    text::Text,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MockSpec {
    pub machine: String,
}

impl Interface for MockSpec {
    fn capabilities(&self) -> Capabilities {
        Capabilities::basic("mock")
    }

    fn validate(&self, _spec: &WorkloadSpec) -> Result<(), Rejection> {
        ensure(!self.machine.is_empty(), || "the machine has no name".to_owned())
    }

    fn needs(&self, _spec: &WorkloadSpec) -> Vec<String> {
        vec!["mock".to_owned()]
    }

    fn texts(&self) -> Vec<&String> {
        vec![&self.machine]
    }

    fn identity<'s>(&'s self, _spec: &'s WorkloadSpec) -> Vec<&'s String> {
        vec![&self.machine]
    }

    fn runs_same_program(&self, new: &Driver) -> bool {
        matches!(new, Driver::Mock(new) if new == self)
    }

    fn awaited(&self, _spec: &WorkloadSpec) -> Option<Text> {
        Some("the machine boots".into())
    }
}
