//! The server on real sockets.

use super::*;
use crate::{client, ports, serve::CONNECTIONS_MAX};
use holdfast_common::{listening, ports::free_ports};
use holdfast_config::DnsListen;
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{sleep, timeout},
};

fn start(ip: Option<IpAddr>, port: u16) -> Arc<Server> {
    let server = server(&shop(3));
    let (_, link_port) = tokio::sync::watch::channel(None);
    tokio::spawn(ports::run(
        server.clone(),
        Some(DnsListen { ip, port }),
        Ipv4Addr::UNSPECIFIED.into(),
        link_port,
    ));
    server
}

fn on_loopback(last: u8, port: u16) -> SocketAddr {
    ([127, 0, 0, last], port).into()
}

/// The client accepts an answer only from the address that it has asked.
async fn await_server(at: SocketAddr, answers: bool) {
    let pause = Duration::from_millis(20);
    let wait = async {
        while client::ask(at, "web.shop.internal", pause * 10).await.is_ok() != answers {
            sleep(pause).await;
        }
    };
    timeout(Duration::from_secs(20), wait).await.unwrap_or_else(|_| panic!("{at} answers: {}", !answers));
}

#[tokio::test]
async fn the_port_is_opened_once_it_is_free_and_follows_the_hosts_address() {
    let port = free_ports(1).unwrap().start;
    let other_program = listening::tcp(on_loopback(1, port)).unwrap();
    let server = start(None, port);
    let announce =
        |last| server.local.identity.address.change(|own| own.address = on_loopback(last, 1).to_string());
    announce(2);
    await_server(on_loopback(2, port), true).await;
    drop(other_program);
    await_server(on_loopback(1, port), true).await;
    announce(3);
    await_server(on_loopback(3, port), true).await;
    await_server(on_loopback(2, port), false).await;
}

#[tokio::test]
async fn on_all_addresses_the_answer_comes_from_the_one_that_was_asked() {
    for ip in [Ipv4Addr::UNSPECIFIED.into(), listening::everywhere(0).ip()] {
        let port = free_ports(1).unwrap().start;
        start(Some(ip), port);
        await_server(on_loopback(1, port), true).await;
        let socket = tokio::net::UdpSocket::bind(on_loopback(1, 0)).await.unwrap();
        socket
            .send_to(&question("web.shop.internal", RecordType::A, None), on_loopback(9, port))
            .await
            .unwrap();
        assert_eq!(socket.recv_from(&mut [0; 512]).await.unwrap().1, on_loopback(9, port));
    }
}

#[tokio::test]
async fn a_connection_carries_several_questions_and_idle_ones_keep_nobody_out() {
    let at = on_loopback(1, free_ports(1).unwrap().start);
    start(Some(at.ip()), at.port());
    await_server(at, true).await;
    let mut idle = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        idle.push(TcpStream::connect(at).await.unwrap());
    }
    let mut stream = TcpStream::connect(at).await.unwrap();
    let question = question("web.shop.internal", RecordType::A, None);
    let framed = [&u16::try_from(question.len()).unwrap().to_be_bytes()[..], &question].concat();
    stream.write_all(&framed.repeat(2)).await.unwrap();
    for _ in 0..2 {
        let mut answer = vec![0; stream.read_u16().await.unwrap().into()];
        stream.read_exact(&mut answer).await.unwrap();
        assert_eq!(Message::from_vec(&answer).unwrap().answers.len(), 3);
    }
    assert!(timeout(Duration::from_secs(5), idle[0].read_u8()).await.unwrap().is_err());
}
