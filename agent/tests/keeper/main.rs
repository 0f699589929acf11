//! Tests keepers as real processes: they answer probes, outlive their agent, are restarted when they die, and end when
//! they should.
//!
//! The tests use the real binary. They take the place of the agent's main loop, and of a peer with a UDP socket and a
//! key.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod node;
mod peer;

use cluster_core::{
    ids::NodeId,
    lease::{Renewal, RenewalAnswer, RenewalVerdict},
    membership::AgentState,
    timing::LAN,
};
use holdfast_common::clock;
use holdfast_guard::keeper::{
    datagram::{self, Kind, Message},
    protocol::{AgentInfo, Issued, ToAgent, ToKeeper},
    secret::KeeperSecret,
};
use holdfast_keeper_client::handle::{Keeper, KeeperError, KeeperEvent, Setup};
use node::*;
use peer::*;
use rustix::process::Signal;
use std::{
    fs,
    net::UdpSocket,
    path::PathBuf,
    time::{Duration, Instant},
};
use tokio::sync::mpsc;

#[tokio::test]
async fn a_keeper_reports_the_state_of_its_agent() {
    let mut node = Node::start().await;
    // The keeper has a lease to keep, so it stays when the agent ends.
    node.grant_to_itself();
    node.asked_itself().await;
    let peer = Peer::of(&node);
    peer.until_agent_is(AgentState::Up, &node).await;
    // The agent is still connected, but sends nothing more.
    peer.until_agent_is(AgentState::Stalled, &node).await;
    node.lose_agent().await;
    peer.until_agent_is(AgentState::Gone, &node).await;
    node.next_agent().await;
    peer.until_agent_is(AgentState::Up, &node).await;
}

#[tokio::test]
async fn a_keeper_answers_only_known_keys_and_hints_at_unknown_ones() {
    let node = Node::start().await;
    let mut peer = Peer::of(&node);
    peer.socket.send_to(b"hello", peer.to).unwrap();
    // The id of the right secret with another key gets neither an answer nor a hint.
    let forged = datagram::seal(
        &node.setup.secret.key_for(NodeId(0x33), ME),
        node.setup.secret.id(),
        PEER,
        ME,
        &Message::Probe { nonce: 1 },
    );
    peer.socket.send_to(&forged, peer.to).unwrap();
    assert_eq!(peer.receive(), None);
    peer.keepers = KeeperSecret::new([1; 32]);
    let asked = peer.ask(&Message::Probe { nonce: 2 });
    let (hint, _) = peer.await_datagram();
    let hint = datagram::peek(&hint).unwrap();
    assert_eq!((hint.kind, hint.from, hint.key_id), (Kind::UnknownKey, ME, peer.keepers.id()));
    assert_eq!(datagram::peek(&asked).unwrap().key_id, hint.key_id);
    // A flood of probes with an unknown key gets only a few hints.
    (0..200).for_each(|nonce| drop(peer.ask(&Message::Probe { nonce })));
    let hints = std::iter::from_fn(|| peer.receive()).count();
    assert!(hints <= 60, "{hints} hints");
}

#[tokio::test]
async fn a_keeper_passes_a_renewal_to_its_agent_once() {
    let mut node = Node::start().await;
    let peer = Peer::of(&node);
    node.wait_for_event(|event| matches!(event, KeeperEvent::Received(ToAgent::Alive)).then_some(())).await;
    // The keeper drops renewals while its agent is silent.
    node.send_info();
    let datagram = peer.ask(&Message::Renewal { cluster: CLUSTER, renewal: renewal_of_peer(4) });
    let (from, renewal) = node.wait_for_event(asked_by_datagram).await;
    assert_eq!(renewal, renewal_of_peer(4));
    let answer =
        RenewalAnswer { voter: ME, session: renewal.session, nonce: 4, verdict: RenewalVerdict::Acked };
    node.keeper().send(&ToKeeper::SendAnswer { to: from, node: PEER, answer: answer.clone() });
    let (sealed, _) = peer.await_datagram();
    let opened = datagram::open(&peer.keepers.key_for(PEER, ME), &sealed).unwrap().1;
    assert_eq!(opened, Message::RenewalAnswer(answer));
    // A repeated renewal, an older one, and one in the name of another node. Only the newer one after them counts.
    node.send_info();
    peer.socket.send_to(&datagram, peer.to).unwrap();
    peer.ask(&Message::Renewal { cluster: CLUSTER, renewal: renewal_of_peer(3) });
    let others = Renewal { node: NodeId(0x33), ..renewal_of_peer(9) };
    peer.ask(&Message::Renewal { cluster: CLUSTER, renewal: others });
    peer.ask(&Message::Renewal { cluster: CLUSTER, renewal: renewal_of_peer(5) });
    assert_eq!(node.wait_for_event(asked_by_datagram).await.1, renewal_of_peer(5));
}

#[tokio::test]
async fn the_lease_outlives_the_agent_and_the_next_one_adopts_the_keeper() {
    let mut node = Node::start().await;
    let peer = Peer::of(&node);
    node.grant_with(vec![PEER]);
    node.info.routes = vec![peer.route()];
    node.send_info();
    let process = node.process();
    let session = peer.vote_until_lease(&node).await;
    node.lose_agent().await;
    // Longer than the lease.
    peer.vote_for(Duration::from_millis(2_500));
    assert_eq!(peer.vote_until_lease(&node).await, session);
    node.next_agent().await;
    assert_eq!(node.process(), process, "it is adopted");
    // The next agent has no information yet, for longer than a lease.
    node.info = AgentInfo { profile: LAN.name.into(), ..AgentInfo::default() };
    node.send_info();
    peer.vote_for(Duration::from_millis(2_500));
    assert_eq!(peer.vote_until_lease(&node).await, session);
    // Without acknowledgements, the deadline on the page passes.
    until("the lease to run out", || !node.has_lease()).await;
}

#[tokio::test]
async fn the_next_agent_restarts_a_keeper_whose_program_was_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("holdfast");
    let mut install = std::process::Command::new("install");
    install.arg(env!("CARGO_BIN_EXE_holdfast-guard")).arg(&program);
    assert!(install.status().unwrap().success());
    let mut node = Node::start_from(program).await;
    let peer = Peer::of(&node);
    node.grant_with(vec![PEER]);
    node.info.routes = vec![peer.route()];
    node.send_info();
    peer.vote_until_lease(&node).await;
    let earlier = node.process();
    node.lose_agent().await;
    assert!(install.status().unwrap().success());
    node.next_agent().await;
    assert_eq!(node.process(), earlier, "it stays until a safe moment");
    until("another keeper", || {
        while node.events.try_recv().is_ok() {}
        node.send_info();
        peer.vote_for(Duration::from_millis(50));
        node.process() != earlier && node.has_lease()
    })
    .await;
}

#[tokio::test]
async fn an_unknown_key_is_reported_to_the_agent_and_renewals_use_its_stream() {
    let mut node = Node::start().await;
    let peer = Peer::of(&node);
    node.grant_with(vec![PEER]);
    node.info.routes = vec![peer.route()];
    node.send_info();
    let (asked, from) = peer.await_datagram();
    let asked = datagram::peek(&asked).unwrap();
    // First a hint about a key that isn't in use, which anyone can forge.
    let forged = datagram::Header { key_id: KeeperSecret::new([8; 32]).id(), ..asked };
    peer.socket.send_to(&datagram::unknown_key(&forged, PEER), from).unwrap();
    peer.socket.send_to(&datagram::unknown_key(&asked, PEER), from).unwrap();
    let unknown = node
        .wait_for_event(|event| match event {
            KeeperEvent::Received(ToAgent::UnknownKey { voter, key_id }) => Some((*voter, *key_id)),
            _ => None,
        })
        .await;
    assert_eq!(unknown, (PEER, asked.key_id));
    let relayed = node
        .wait_for_event(|event| match event {
            KeeperEvent::Received(ToAgent::Relay { voter, renewal, .. }) => Some((*voter, *renewal)),
            _ => None,
        })
        .await;
    assert_eq!(relayed.0, PEER);
    let Renewal { session, nonce, .. } = relayed.1;
    let answer = RenewalAnswer { voter: PEER, session, nonce, verdict: RenewalVerdict::Acked };
    node.keeper().send(&ToKeeper::VoterAnswer(answer));
    until("the lease by stream", || node.has_lease()).await;
}

#[tokio::test]
async fn a_killed_keeper_is_started_again_with_a_new_session() {
    let mut node = Node::start().await;
    node.grant_to_itself();
    let before = node.asked_itself().await;
    node.acknowledge(&before);
    until("a lease", || node.has_lease()).await;
    let first = node.process();
    signal(first, Signal::KILL);
    let again = Instant::now();
    let after = node
        .wait_for_event(|event| match event {
            KeeperEvent::Received(ToAgent::RenewalRequest { renewal, .. })
                if renewal.session != before.session =>
            {
                Some(*renewal)
            }
            _ => None,
        })
        .await;
    assert!(again.elapsed() < LAN.lease, "it took {:?}", again.elapsed());
    assert_ne!(node.process(), first);
    assert!(!is_alive(first));
    // Answers to the first keeper's renewals no longer count.
    node.acknowledge(&before);
    node.acknowledge(&after);
    until("the lease again", || node.has_lease()).await;
}

#[tokio::test]
async fn a_keeper_that_hangs_is_killed_and_started_again() {
    let mut node = Node::start().await;
    node.grant_to_itself();
    node.asked_itself().await;
    let stuck = node.process();
    signal(stuck, Signal::STOP);
    node.wait_for_event(|event| matches!(event, KeeperEvent::Connected).then_some(())).await;
    assert!(!is_alive(stuck));
    node.asked_itself().await;
    // An agent that connects to a hanging keeper replaces it, too.
    let stuck = node.process();
    node.lose_agent().await;
    signal(stuck, Signal::STOP);
    node.next_agent().await;
    assert!(!is_alive(stuck) && node.process() != stuck);
}

#[tokio::test]
async fn a_keeper_with_another_address_renews_until_its_successor_can() {
    let mut node = Node::start().await;
    node.grant_to_itself();
    let before = node.asked_itself().await;
    let first = node.process();
    node.lose_agent().await;

    for address in [([127, 0, 0, 2], node.setup.listen.port()).into(), free_port()] {
        let _taken = UdpSocket::bind(address).unwrap();
        node.setup.listen = address;
        let (sender, _events) = mpsc::channel(16);
        assert!(matches!(Keeper::start(node.setup.clone(), sender).await, Err(KeeperError::Udp { .. })));
    }

    node.info.issued = Issued::Unknown;
    node.next_agent().await;
    assert_eq!(node.asked_itself().await.session, before.session);
    assert_eq!(node.process(), first);

    node.grant_to_itself();
    node.wait_for_event(|event| match event {
        KeeperEvent::Received(ToAgent::RenewalRequest { renewal, .. }) => {
            (renewal.session != before.session).then_some(())
        }
        _ => None,
    })
    .await;
    assert!(!is_alive(first));
    Peer::of(&node).until_agent_is(AgentState::Stalled, &node).await;
}

#[tokio::test]
async fn a_keeper_with_another_secret_is_replaced() {
    let mut node = Node::start().await;
    node.grant_to_itself();
    node.asked_itself().await;
    let first = node.process();
    node.lose_agent().await;
    fs::remove_file(node.setup.dir.join("keeper.secret")).unwrap();
    node.setup.secret = KeeperSecret::load_or_make(&node.setup.dir).unwrap();
    node.next_agent().await;
    assert!(!is_alive(first));
    // It has the new secret.
    Peer::of(&node).until_agent_is(AgentState::Stalled, &node).await;
}

#[tokio::test]
async fn a_port_in_use_is_a_clear_error() {
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let setup = Setup {
        exe: PathBuf::from(env!("CARGO_BIN_EXE_holdfast")),
        node: ME,
        boot: clock::boot_id().unwrap(),
        listen: taken.local_addr().unwrap(),
        secret: KeeperSecret::load_or_make(dir.path()).unwrap(),
        dir: dir.path().to_owned(),
    };
    let (sender, _events) = mpsc::channel(16);
    let Err(error) = Keeper::start(setup.clone(), sender).await else { panic!("the port is taken") };
    assert!(matches!(error, KeeperError::Udp { .. }));
    let text = error.to_string();
    assert!(text.contains(&setup.listen.to_string()) && text.contains("stop what uses"), "{text}");
}

#[tokio::test]
async fn a_keeper_ends_when_retired_without_its_directory_and_without_agent_and_lease() {
    let mut node = Node::start().await;
    node.grant_to_itself();
    node.asked_itself().await;
    let process = node.process();
    node.keeper().retire();
    until("the keeper to end", || !is_alive(process)).await;
    node.lose_agent().await;

    node.next_agent().await;
    let process = node.process();
    node.lose_agent().await;
    until("the keeper that held nothing to end", || !is_alive(process)).await;

    node.next_agent().await;
    node.asked_itself().await;
    let process = node.process();
    node.lose_agent().await;
    fs::remove_dir_all(&node.setup.dir).unwrap();
    until("the keeper without a directory to end", || !is_alive(process)).await;
}

#[test]
fn an_agent_that_ends_does_not_wait_for_its_keeper() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let mut node = runtime.block_on(Node::start());
    node.grant_to_itself();
    runtime.block_on(node.asked_itself());
    // The agent's main loop has ended, its connection to the keeper is still open, and the keeper sends more renewals.
    node.events.close();
    runtime.block_on(async { tokio::time::sleep(2 * LAN.renew_every).await });
    let ends = Instant::now();
    drop(runtime);
    assert!(ends.elapsed() < Duration::from_secs(1), "it took {:?}", ends.elapsed());
    assert!(is_alive(node.process()));
}

#[tokio::test]
async fn with_dev_a_keeper_ends_with_its_agent() {
    let mut node = Node::start().await;
    node.grant_to_itself();
    node.info.ends_with_agent = true;
    node.asked_itself().await;
    let process = node.process();
    node.lose_agent().await;
    until("the keeper to end", || !is_alive(process)).await;
}
