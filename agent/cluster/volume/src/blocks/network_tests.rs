//! Tests the connections between servers on loopback, and the format of their frames.

use super::*;
use crate::{
    buffer::Buffer,
    control::{Contacts, Credentials},
    settings::Certificate,
    wire::{self, Greeting},
};
use cluster_core::{
    ids::Generation,
    volume::{CatchUpMode, Content, Layout, Stamp, ToPrimary, ToStandby},
};
use holdfast_certificates::{
    authority::{Authority, Order, new_key},
    holder::{Holder, Subject},
};
use holdfast_common::clock;
use holdfast_transport::tls::Tls;
use rustix::event::{Timespec, poll};
use rustls::{ClientConfig, ClientConnection};
use std::{io::Write as _, net::TcpStream};

const PRIMARY: NodeId = NodeId(1);
const STANDBY: NodeId = NodeId(2);
const OTHER: NodeId = NodeId(3);
const SYSTEM: u64 = 7;
const SECRET: &str = "word";
const HOST: &str = "127.0.0.1";
const PATIENCE: Duration = Duration::from_secs(30);
const FLUSH: Frame = Frame::ToStandby(ToStandby::Flush { number: 1 });

fn authority() -> Authority {
    Authority::generate("shop", clock::wall()).unwrap()
}

fn credentials(authority: &Authority, node: NodeId) -> Credentials {
    let (key, public_key) = new_key().unwrap();
    let holder = Holder {
        name: "host".to_owned(),
        subject: Subject::Node(node),
        issued_at: clock::wall(),
        renews: true,
    };
    let order =
        Order { holder, public_key, hosts: vec![HOST.to_owned()], lasts: Duration::from_secs(86_400) };
    Credentials {
        files: Certificate { ca: "ca".into(), cert: "cert".into(), key: "key".into(), is_managed: true },
        ca: authority.certificate.clone(),
        cert: authority.sign(&order).unwrap() + &authority.certificate,
        key,
    }
}

fn network(node: NodeId, contacts: Contacts) -> Network {
    let mut network = Network::new(TcpListener::bind((HOST, 0)).unwrap()).unwrap();
    network.trust = Some(Trust::new(node, SYSTEM, contacts).unwrap());
    network
}

fn standby(secret: &str, credentials: Option<Credentials>) -> Network {
    network(
        STANDBY,
        Contacts { peers: [(PRIMARY, Vec::new())].into(), secret: secret.to_owned(), credentials },
    )
}

fn dialing_primary(standby: &Network, credentials: Option<Credentials>) -> Network {
    let address = Address { host: HOST.to_owned(), socket: standby.listener.local_addr().unwrap() };
    let peers = [(STANDBY, vec![address])].into();
    let mut primary = network(PRIMARY, Contacts { peers, secret: SECRET.to_owned(), credentials });
    primary.tick(true);
    primary
}

/// One turn of the event loop. It has no tick, so that a time-out can't be mistaken for a refusal.
fn turn(network: &mut Network) {
    network.flush();
    let mut interests: Vec<_> = network.interests(true).collect();
    poll(&mut interests, Some(&Timespec { tv_sec: 0, tv_nsec: 1_000_000 })).unwrap();
    let ready: Vec<bool> = interests.iter().map(|interest| !interest.revents().is_empty()).collect();
    network.receive(&ready);
}

fn next_news(network: &mut Network, mut turn_of_peer: impl FnMut()) -> News {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(news) = network.news.pop_front() {
            return news;
        }
        assert!(Instant::now() < deadline, "nothing has happened");
        turn_of_peer();
        turn(network);
    }
}

fn greeting() -> Greeting {
    Greeting { system: SYSTEM, from: PRIMARY, to: STANDBY, secret: SECRET.into() }
}

/// Whether the standby delivers a flush that follows this frame. Otherwise it has closed the connection.
fn admits(standby: &mut Network, tls: Option<rustls::Connection>, first: Frame) -> bool {
    let socket = TcpStream::connect(standby.listener.local_addr().unwrap()).unwrap();
    let mut client = Connection::new(socket, tls).unwrap();
    client.send(first);
    client.send(FLUSH);
    let news = next_news(standby, || {
        client.flush().unwrap();
        client.receive(&mut [0; 4_096]).unwrap();
    });
    matches!(news, News::Received(..))
}

fn encoded(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::encode(frame, &mut bytes);
    bytes
}

#[test]
fn frames_arrive_in_order_with_and_without_tls() {
    // Each write needs several reads, and together they exceed the socket's buffer.
    let bytes = (0..=250).collect::<Vec<u8>>().repeat(4_096);
    let write = |first_block| {
        Frame::ToStandby(ToStandby::Write { first_block, data: Buffer::copy_of(&bytes).into() })
    };
    let frames: Vec<Frame> = (0..8).map(write).chain([FLUSH]).collect();
    for authority in [None, Some(authority())] {
        let credentials_of = |node| authority.as_ref().map(|authority| credentials(authority, node));
        let mut standby = standby(SECRET, credentials_of(STANDBY));
        let mut primary = dialing_primary(&standby, credentials_of(PRIMARY));
        let News::Connected(link, STANDBY) = next_news(&mut primary, || turn(&mut standby)) else {
            panic!("the primary hasn't connected");
        };
        frames.iter().for_each(|frame| primary.send(link, frame.clone()));
        for (number, sent) in (0..).zip(&frames) {
            let News::Received(back, received) = next_news(&mut standby, || turn(&mut primary)) else {
                panic!("frame {number} is lost");
            };
            assert!(encoded(&received) == encoded(sent), "frame {number} differs");
            standby.send(back, Frame::ToPrimary(ToPrimary::Synced { number }));
            let News::Received(_, Frame::ToPrimary(answer)) = next_news(&mut primary, || turn(&mut standby))
            else {
                panic!("answer {number} is lost");
            };
            assert_eq!(answer, ToPrimary::Synced { number });
        }
        primary.close(link);
        assert!(matches!(next_news(&mut standby, || ()), News::Disconnected(_)));
    }
}

#[test]
fn a_greeting_must_name_the_secret_the_volume_and_both_nodes() {
    let mut standby = standby(SECRET, None);
    for wrong in [
        Greeting { secret: "ward".into(), ..greeting() },
        Greeting { secret: Vec::new(), ..greeting() },
        Greeting { system: SYSTEM + 1, ..greeting() },
        Greeting { from: OTHER, ..greeting() },
        Greeting { to: OTHER, ..greeting() },
    ] {
        assert!(!admits(&mut standby, None, Frame::Greeting(wrong.clone())), "{wrong:?}");
    }
    assert!(!admits(&mut standby, None, FLUSH), "there was no greeting");
    assert!(admits(&mut standby, None, Frame::Greeting(greeting())));
}

#[test]
fn a_standby_without_a_secret_admits_nobody() {
    let empty = Frame::Greeting(Greeting { secret: Vec::new(), ..greeting() });
    assert!(!admits(&mut standby("", None), None, empty));
}

#[test]
fn an_oversized_greeting_is_refused_by_its_length() {
    let mut standby = standby(SECRET, None);
    let mut socket = TcpStream::connect(standby.listener.local_addr().unwrap()).unwrap();
    socket.write_all(&(GREETING_MAX as u32 + 1).to_be_bytes()).unwrap();
    assert!(matches!(next_news(&mut standby, || ()), News::Disconnected(_)));
}

#[test]
fn a_primary_needs_the_certificate_of_its_node() {
    let ours = authority();
    let presenting = |credentials| {
        let contacts = Contacts { credentials: Some(credentials), ..Contacts::default() };
        Trust::new(PRIMARY, SYSTEM, contacts).unwrap().client(HOST).unwrap()
    };
    let foreign = Credentials { ca: ours.certificate.clone(), ..credentials(&authority(), PRIMARY) };
    let mut anonymous = ClientConfig::clone(&Tls::pinned(&ours.id).client());
    anonymous.alpn_protocols = vec![b"holdfast-volume".to_vec()];
    let anonymous = ClientConnection::new(anonymous.into(), HOST.try_into().unwrap()).unwrap();

    let mut standby = standby(SECRET, Some(credentials(&ours, STANDBY)));
    for (case, tls) in [
        ("no TLS", None),
        ("no certificate", Some(anonymous.into())),
        ("another authority", presenting(foreign)),
        ("another node", presenting(credentials(&ours, OTHER))),
    ] {
        assert!(!admits(&mut standby, tls, Frame::Greeting(greeting())), "{case}");
    }
    assert!(admits(&mut standby, presenting(credentials(&ours, PRIMARY)), Frame::Greeting(greeting())));
}

#[test]
fn a_standby_without_the_certificate_of_its_node_is_not_greeted() {
    let ours = authority();
    for wrong in [credentials(&ours, OTHER), credentials(&authority(), STANDBY)] {
        let mut standby = standby(SECRET, Some(wrong));
        let mut primary = dialing_primary(&standby, Some(credentials(&ours, PRIMARY)));
        assert!(matches!(next_news(&mut primary, || turn(&mut standby)), News::Disconnected(_)));
    }
}

/// Each kind of frame, in hexadecimal. These bytes never change.
fn version_1() -> Vec<(Frame, &'static str)> {
    let generation = Generation(5);
    let stamp = Stamp { generation, number: 9 };
    let layout = Layout { block_bytes: 4_096, chunk_blocks: 128, region_blocks: 256, blocks: 512 };
    let digests = vec![std::array::from_fn(|index| index as u8)];
    let inventory = |content, stamps| Frame::ToPrimary(ToPrimary::Inventory { content, stamps });
    vec![
        (
            Frame::Greeting(greeting()),
            "00000025 01 0000000000000001 0000000000000007 0000000000000001 0000000000000002 776f7264",
        ),
        (Frame::Heartbeat, "00000001 02"),
        (Frame::Verify { first_block: 3 }, "00000009 03 0000000000000003"),
        (
            Frame::Verified(digests.clone()),
            "00000021 04 000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f",
        ),
        (
            Frame::ToStandby(ToStandby::Hello { generation, layout }),
            "00000029 0a 0000000000000005 0000000000001000 0000000000000080 0000000000000100 0000000000000200",
        ),
        (Frame::ToStandby(ToStandby::Begin(CatchUpMode::Marked)), "00000001 0b"),
        (Frame::ToStandby(ToStandby::Begin(CatchUpMode::WhileFlushesWait)), "00000001 0c"),
        (
            Frame::ToStandby(ToStandby::Write { first_block: 3, data: Buffer::copy_of(b"ab").into() }),
            "0000000b 0d 0000000000000003 6162",
        ),
        (FLUSH, "00000009 0e 0000000000000001"),
        (Frame::ToStandby(ToStandby::Compare { first_block: 3 }), "00000009 0f 0000000000000003"),
        (
            Frame::ToStandby(ToStandby::Stamp { regions: vec![1, 2], stamp }),
            "00000019 10 0000000000000005 0000000000000009 00000001 00000002",
        ),
        (Frame::ToStandby(ToStandby::CaughtUp), "00000001 11"),
        (inventory(Content::Inconsistent, vec![None]), "00000003 14 00 00"),
        (
            inventory(Content::Consistent(generation), vec![Some(stamp)]),
            "0000001b 14 01 0000000000000005 01 0000000000000005 0000000000000009",
        ),
        (Frame::ToPrimary(ToPrimary::Written { blocks: 3 }), "00000009 15 0000000000000003"),
        (Frame::ToPrimary(ToPrimary::Synced { number: 3 }), "00000009 16 0000000000000003"),
        (
            Frame::ToPrimary(ToPrimary::Digests(digests)),
            "00000021 17 000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f",
        ),
    ]
}

fn from_hex(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn version_1_is_read_and_written() {
    for (frame, text) in version_1() {
        let bytes = from_hex(text);
        assert_eq!(encoded(&frame), bytes, "{text}");
        assert_eq!(encoded(&wire::decode(&mut &bytes[..], FRAME_MAX).unwrap().unwrap()), bytes, "{text}");
        assert!(matches!(wire::decode(&mut &bytes[..bytes.len() - 1], FRAME_MAX), Ok(None)), "{text}");
    }
}

#[test]
fn frames_of_a_newer_version_are_invalid() {
    for (case, text) in [
        ("version 2", "00000021 01 0000000000000002 0000000000000007 0000000000000001 0000000000000002"),
        ("an unknown kind", "00000001 ff"),
        ("an additional field", "00000002 02 00"),
    ] {
        assert!(wire::decode(&mut &from_hex(text)[..], FRAME_MAX).is_err(), "{case}");
    }
}
