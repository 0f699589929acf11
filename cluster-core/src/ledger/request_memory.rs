//! The replies to earlier requests. A request that is repeated gets the first reply again and isn't applied again.
//!
//! From feature level 3 on, requests are forgotten by their order in the log. Before, they were forgotten after ten
//! minutes by the ledger's clock, which is wrong if a leader's clock is.

use super::{
    Feature,
    apply::reject,
    command::{Command, Reply, is_unknown},
    rejection::{Rejection, RejectionReason},
    state::Ledger,
};
use crate::{
    ids::RequestId,
    limits::{REQUEST_MEMORY_BYTES, REQUEST_MEMORY_COUNT, REQUEST_MEMORY_MS, REQUESTS_MAX},
    text::catalogue::rejections,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// A request that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answered {
    pub request: RequestId,
    /// The id of what the entry created. 0 if it was written before feature level 3.
    pub entry: u64,
    /// As in [`Command`](super::Command).
    #[serde(default, skip_serializing_if = "is_unknown")]
    pub content: u64,
    pub reply: Reply,
}

/// The latest requests with their replies. Encoded as a list in the order of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Answered>", into = "Vec<Answered>")]
pub struct RequestMemory {
    answered: BTreeMap<RequestId, Answered>,
    /// The oldest first.
    order: VecDeque<RequestId>,
    /// The size of all replies.
    bytes: usize,
}

impl RequestMemory {
    pub(super) fn insert(&mut self, answered: Answered) {
        let request = answered.request;
        self.bytes += size(&answered.reply);
        if let Some(before) = self.answered.insert(request, answered) {
            self.bytes -= size(&before.reply);
        } else {
            self.order.push_back(request);
        }
        while self.order.len() > REQUEST_MEMORY_COUNT || self.bytes > REQUEST_MEMORY_BYTES {
            let Some(oldest) = self.order.pop_front() else { break };
            self.bytes -= self.answered.remove(&oldest).map_or(0, |oldest| size(&oldest.reply));
        }
    }
}

/// What a remembered request takes without its texts. `size` decides which requests the ledger forgets, so all releases
/// must use the same number.
const ANSWERED_BYTES: usize = 72;

/// About how much memory a reply takes.
fn size(reply: &Reply) -> usize {
    let texts = match reply {
        Reply::Versions(versions) => {
            versions.iter().map(|(name, _)| size_of::<(String, u64)>() + name.len()).sum()
        }
        Reply::Rejected(Rejection { reason, message }) => reason.as_str().len() + message.len(),
        Reply::Done | Reply::Epoch(_) | Reply::Generation(_) | Reply::Silence(_) => 0,
    };
    ANSWERED_BYTES + texts
}

impl From<Vec<Answered>> for RequestMemory {
    fn from(all: Vec<Answered>) -> Self {
        let mut memory = Self::default();
        all.into_iter().for_each(|answered| memory.insert(answered));
        memory
    }
}

impl From<RequestMemory> for Vec<Answered> {
    fn from(memory: RequestMemory) -> Self {
        let RequestMemory { mut answered, order, .. } = memory;
        order.into_iter().filter_map(|request| answered.remove(&request)).collect()
    }
}

impl Ledger {
    /// The reply to an earlier request with this id. Rejections are remembered, too: a rejected request must not succeed
    /// when it is repeated.
    #[must_use]
    pub fn reply_to(&self, request: RequestId) -> Option<&Reply> {
        if self.has(Feature::OrderedRequests) {
            return self.request_memory.answered.get(&request).map(|answered| &answered.reply);
        }
        let (time, reply) = self.requests.get(&request)?;
        (self.clock.since_ms(*time) < REQUEST_MEMORY_MS).then_some(reply)
    }

    /// # Errors
    /// An earlier request with this id asked for something else.
    pub fn check_request(&self, request: RequestId, content: u64) -> Result<(), Rejection> {
        let earlier = self.request_memory.answered.get(&request).map_or(0, |answered| answered.content);
        if earlier == content || earlier == 0 || content == 0 {
            return Ok(());
        }
        Err(reject(RejectionReason::ReusedRequestId, rejections::REUSED_REQUEST_ID.text()))
    }

    /// The id of what this request created: a version, for example. `None` if that isn't known.
    #[must_use]
    pub fn created_by(&self, request: RequestId) -> Option<u64> {
        let answered = self.request_memory.answered.get(&request)?;
        (answered.entry != 0).then_some(answered.entry)
    }

    /// `entry`: the id of what the request created.
    pub(super) fn remember_reply(&mut self, command: &Command, entry: u64, reply: &Reply) {
        let Command { request, content, .. } = *command;
        if request == RequestId(0) {
            return;
        }
        if self.has(Feature::OrderedRequests) {
            self.request_memory.insert(Answered { request, entry, content, reply: reply.clone() });
            return;
        }
        let now = self.clock;
        if self.requests.len() >= REQUESTS_MAX || self.applied.index.is_multiple_of(64) {
            self.requests.retain(|_, (time, _)| now.since_ms(*time) < REQUEST_MEMORY_MS);
        }
        if self.requests.len() >= REQUESTS_MAX {
            let oldest = self.requests.iter().min_by_key(|(id, (time, _))| (*time, **id)).map(|(id, _)| *id);
            oldest.map(|id| self.requests.remove(&id));
        }
        self.requests.insert(request, (now, reply.clone()));
    }
}
