//! Passes each input to the component that handles it, and the components' signals to each other.

use super::{Ending, EventLoop, signals::Signal};
use crate::input::Input;
use cluster_core::{
    host, leader_monitor, leadership,
    membership::{self, Trouble},
    time::Instant,
};
use holdfast_common::clock;
use holdfast_guard::spec::GuardEvent;
use holdfast_keeper_client::prober::Probed;
use holdfast_observation::host_metrics::HostMetrics;
use holdfast_peer::convert::Beat;

impl EventLoop {
    /// Handles one input. Returns a result if the loop must end.
    pub(super) fn handle_input(&mut self, input: Input) -> Option<Result<Ending, String>> {
        let (now, signals) = (clock::raw(), &mut self.signals);
        match input {
            Input::Beat(beat, at) => {
                let Beat { heartbeat, account, recording, .. } = *beat;
                let from = heartbeat.from;
                self.context.archive.recorder.keep(from, recording);
                self.gossip.receive(now, heartbeat, now.since(at), signals);
                if let Some(account) = account {
                    let account = leadership::Event::Account { at, voter: from, account };
                    self.leadership.step(now, account, signals);
                }
            }
            Input::Met(meeting) => self.gossip.meet(now, *meeting, signals),
            Input::Seeds(seeds) => self.gossip.step(now, membership::Event::Seeds(seeds), signals),
            Input::Moved(moved) => self.gossip.announce(now, moved, signals),
            Input::Stream(event) => self.gossip.stream(now, event, signals),
            Input::KeyRequest(request) => self.gossip.send_key(request),
            Input::Key(from, introduction) => self.gossip.receive_key(from, *introduction),
            Input::Probed(Probed { peer, nonce, agent }) => {
                self.gossip.datagram_answered(peer, nonce);
                let probed = leader_monitor::Event::Probed { nonce, agent };
                self.leader_watch.step(now, probed, &self.gossip);
                self.gossip.step(now, membership::Event::ProbeAnswered { peer, nonce, agent }, signals);
            }
            Input::Dialled(peer, outcome) => {
                let dialled = leader_monitor::Event::Dialled { peer, outcome };
                self.leader_watch.step(now, dialled, &self.gossip);
                self.gossip.step(now, membership::Event::Dialled { peer, outcome }, signals);
            }
            Input::HelpAsked { by, subject, answer } => {
                self.gossip.give_opinion(now, (by, subject), answer, signals);
            }
            Input::HelpAnswered { helper, subject, opinion } => {
                let answered = membership::Event::HelpAnswered { helper, subject, opinion };
                self.gossip.step(now, answered, signals);
            }
            Input::Polled { by, subject, answer } => {
                self.gossip.answer_poll(now, (by, subject), answer, signals);
            }
            Input::HostMetrics(HostMetrics { vitals, pressure, sick }) => {
                self.gossip.step(now, membership::Event::Vitals(vitals), signals);
                if let Some(pressure) = pressure {
                    self.gossip.step(now, membership::Event::Pressure(pressure), signals);
                }
                self.fitness.host = sick;
                self.report_fitness(now);
            }
            Input::Observed(node, observation) => {
                self.leadership.receive_observation(now, node, *observation);
                signals.evaluate = true;
            }
            Input::Recorded(node, recording) => {
                self.leadership.step(now, leadership::Event::Recording { node, recording }, signals);
            }
            Input::Checked(checked) => self.instances.checked(now, checked),
            Input::DataNews(news) => self.instances.data_news(now, news),
            Input::ServerNews(news) => {
                self.instances.step(now, host::Event::Server(news.instance, Box::new(news.report)))
            }
            Input::Report(sent) => self.leadership.receive_report(now, *sent, signals),
            Input::Account(voter, account) => {
                self.leadership.step(now, leadership::Event::Account { at: now, voter, account }, signals);
            }
            Input::PollAnswered { observer, subject, hears } => {
                let answer = leadership::Event::PollAnswer { observer, subject, hears };
                self.leadership.step(now, answer, signals);
            }
            Input::Confirmed { term, request } => {
                self.leadership.step(now, leadership::Event::Confirmed { term, request }, signals);
            }
            Input::Promise { voter, epoch, config, remaining } => {
                let promise = leadership::Event::Promise { voter, epoch, config, remaining };
                self.leadership.step(now, promise, signals);
            }
            Input::Sent { message, attempt, outcome } => {
                let dice = rand::random();
                let finished = leadership::Event::SendFinished { message, attempt, outcome, dice };
                self.leadership.step(now, finished, signals);
            }
            Input::RaftStreamEnded => {
                if let Some(leader) = self.context.consensus_leader() {
                    self.leader_watch.stream_ended(now, leader, &self.gossip);
                }
            }
            Input::Joined(answer) => {
                if self.registration.receive_answer(answer) {
                    self.instances.end_for_good(now);
                    self.gossip.step(now, membership::Event::Leave, signals);
                }
            }
            Input::Leave { answer, accept_loss } => self.registration.leave(answer, accept_loss),
            Input::Left(answer, outcome) => {
                let left = outcome.is_ok();
                if left {
                    self.lease.retire();
                    self.gossip.step(now, membership::Event::Leave, signals);
                } else {
                    self.registration.stay();
                }
                let _gone = answer.send(outcome);
                return left.then_some(Ok(Ending::Left));
            }
            Input::HostStops { is_patient } => self.registration.stop_host(is_patient),
            Input::StopAll(done) => {
                self.instances.step(now, host::Event::StopAll);
                self.stopping = Some(done);
            }
            Input::Stopped => {
                // Nothing runs here any more, and a keeper that waits for guards would hold up the host's shutdown.
                self.lease.retire();
                return Some(Ok(Ending::Stopped));
            }
            Input::Fatal(why) => return Some(Err(why)),
        }
        self.deliver_signals(now);
        None
    }

    pub(super) fn handle_guard(&mut self, event: GuardEvent) {
        let now = clock::raw();
        // The event may cause a start. The lease may have ended since the last turn, and this event may follow from
        // that.
        self.instances.lease(now, &mut |epoch| self.lease.holds(epoch));
        self.instances.guard(now, event);
    }

    /// Delivers what the components have for each other, until nothing is left.
    pub(super) fn deliver_signals(&mut self, now: Instant) {
        while let Some(signal) = self.signals.next() {
            let signals = &mut self.signals;
            match signal {
                Signal::Findings(report) => {
                    for finding in report.findings.iter().filter(|f| f.trouble <= Trouble::AgentGone) {
                        let evidence = "this voter and the agents that it asked can't reach it";
                        self.leader_watch.leader_is_gone(finding.node, evidence);
                    }
                    if self.voters.contains(self.context.me()) {
                        let own = leadership::Event::Report(report.clone());
                        self.leadership.step(now, own, signals);
                    }
                    self.reporter.send_findings(now, report, &self.gossip);
                }
                Signal::MemberChanged(record) => {
                    self.leadership.member_changed(&record);
                    // Without a leader, only gossip tells that a voter has another address.
                    if self.voters.contains(record.node) {
                        signals.urgent = true;
                        self.grant_lease();
                    }
                }
                Signal::MemberRemoved(node) => self.leadership.member_removed(node),
                Signal::StreamEnded(peer) => self.leader_watch.stream_ended(now, peer, &self.gossip),
                Signal::Late(by) => self.leadership.step(now, leadership::Event::Late(by), signals),
                Signal::Duplicate => self.registration.duplicate_found(),
                Signal::PollAnswered { observer, subject, hears } => {
                    let answer = leadership::Event::PollAnswer { observer, subject, hears };
                    self.leadership.step(now, answer, signals);
                }
                Signal::Poll { subject, observers } => self.gossip.poll(now, subject, observers, signals),
            }
        }
    }
}
