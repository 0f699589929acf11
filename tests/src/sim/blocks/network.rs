//! Connections between servers. What was sent may still arrive after the sender has closed its end, or has crashed.

use super::Data;
use cluster_core::volume::{CloseReason, Event, LinkId, ToPrimary, ToStandby};
use std::collections::VecDeque;

#[derive(Debug)]
pub struct End<Message> {
    pub host: usize,
    pub is_open: bool,
    pub inbox: VecDeque<Message>,
}

impl<Message> End<Message> {
    fn new(host: usize) -> Self {
        Self { host, is_open: true, inbox: VecDeque::new() }
    }

    fn receive(
        &mut self,
        id: LinkId,
        is_connected: bool,
        event: fn(LinkId, Message) -> Event<Data>,
    ) -> Option<Event<Data>> {
        if !self.is_open {
            return None;
        }
        if let Some(message) = self.inbox.pop_front() {
            return Some(event(id, message));
        }
        self.is_open = is_connected;
        (!is_connected).then_some(Event::Disconnected(id))
    }
}

#[derive(Debug)]
pub struct Link {
    pub id: LinkId,
    pub primary: End<ToPrimary>,
    pub standby: End<ToStandby<Data>>,
    pub stalled_until: u64,
    pub closed_for: Option<CloseReason>,
    /// Whether the standby's inventory was that of a consistent image.
    pub was_consistent: bool,
    pub is_marked: bool,
}

impl Link {
    pub fn new(id: LinkId, primary: usize, standby: usize) -> Self {
        Self {
            id,
            primary: End::new(primary),
            standby: End::new(standby),
            stalled_until: 0,
            closed_for: None,
            was_consistent: false,
            is_marked: false,
        }
    }

    pub fn is_open_from(&self, primary: usize) -> bool {
        self.primary.host == primary && self.primary.is_open
    }

    pub fn close_at(&mut self, host: usize) {
        self.primary.is_open &= self.primary.host != host;
        self.standby.is_open &= self.standby.host != host;
    }

    /// The next event for the server on this host.
    pub fn receive_at(&mut self, host: usize) -> Option<Event<Data>> {
        if host == self.primary.host {
            self.primary.receive(self.id, self.standby.is_open, Event::FromStandby)
        } else {
            self.standby.receive(self.id, self.primary.is_open, Event::FromPrimary)
        }
    }
}
