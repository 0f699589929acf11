//! Tests real connections: TLS mismatches between two agents with the reasons that are reported, and which thread serves
//! a connection.

use super::*;
use crate::{
    acceptor::{self, Security},
    admission::Connections,
    client::Peers,
    first_request::Methods,
    gate::Gate,
    offload::Offload,
    origin::Origin,
    server,
};
use holdfast_common::TlsFiles;
use holdfast_proto::internal::{GetAuthorityRequest, PingRequest, peer_service_client::PeerServiceClient};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};
use std::{net::SocketAddr, path::Path, time::Duration};
use tokio::{
    net::{TcpListener, TcpSocket},
    runtime::{Builder, Handle},
};
use tonic::{Status, body::Body, codegen::http, server::NamedService, service::Routes};

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Issues a certificate for 127.0.0.1, valid for clients and servers, with the changes that `change` makes. Its
    /// owner trusts the CA `trusted`.
    fn issue(&self, dir: &Path, trusted: &Self, change: impl FnOnce(&mut CertificateParams)) -> Tls {
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        let write = |name: &str, pem: String| {
            let path = dir.join(name);
            std::fs::write(&path, pem).unwrap();
            path
        };
        let (ca, cert) = (write("ca", trusted.0.pem()), write("cert", certificate.pem()));
        Tls::load(&TlsFiles { ca, cert, key: write("key", key.serialize_pem()) }).unwrap()
    }
}

struct Open;

impl Gate for Open {
    fn admit(
        &self,
        _: &Origin,
        _: &mut tonic::codegen::http::Request<tonic::body::Body>,
    ) -> Result<crate::gate::Requester, Status> {
        Ok(crate::gate::Requester::Client)
    }

    fn recheck(&self, _: &Origin, _: &str, _: &tonic::codegen::http::HeaderMap) -> Result<(), Status> {
        Ok(())
    }
}

/// Serves gRPC without any service. The tests only need a server that answers.
fn serve_on(listener: TcpListener, tls: Option<&Tls>) {
    let connections = Connections::new("test", 9, Box::new(|_| false));
    let security = tls.map_or(Security::PlainText, |tls| Security::Tls(tls.clone()));
    let incoming = acceptor::tcp(listener, connections.clone(), security, HTTP2);
    let stop = std::future::pending();
    tokio::spawn(server::serve(incoming, Routes::default(), Arc::new(Open), connections, None, stop));
}

async fn serve(tls: Option<&Tls>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    serve_on(listener, tls);
    address
}

/// Sends a request that no server here answers with success.
async fn ping(peers: &Peers, address: &str) -> Result<(), tonic::Status> {
    let mut client = PeerServiceClient::new(peers.channel(address).unwrap());
    client.ping(PingRequest { cluster_id: 1 }).await.map(drop)
}

/// The failure that is recorded for the address after a call.
async fn failure_after_call(client: Option<&Tls>, address: &str) -> String {
    let peers = Peers::new(client.cloned());
    let within = Duration::from_secs(10);
    let _no_such_service = tokio::time::timeout(within, ping(&peers, address)).await;
    peers.reachability().cause(address).map_or_else(String::new, |cause| cause.to_string())
}

#[tokio::test]
async fn tls_failures_are_reported_with_their_reason() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, other) = (Authority::new(), Authority::new());
    let issue = |change: fn(&mut CertificateParams)| ours.issue(dir.path(), &ours, change);
    let good = issue(|_| {});
    let expired = issue(|p| p.not_after = date_time_ymd(2001, 1, 1));
    let servers_only = issue(|p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let foreign = other.issue(dir.path(), &ours, |_| {});

    let servers = [
        (good.clone(), ""),
        (expired.clone(), "its certificate has expired"),
        (issue(|p| p.not_before = date_time_ymd(3000, 1, 1)), "its certificate isn't valid yet"),
        (issue(|p| p.subject_alt_names.clear()), "its certificate names no host"),
        (
            ours.issue(dir.path(), &ours, |p| {
                p.subject_alt_names =
                    CertificateParams::new(vec!["n7".to_owned()]).unwrap().subject_alt_names;
            }),
            "its certificate doesn't name 127.0.0.1",
        ),
        (
            issue(|p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]),
            "its certificate isn't for servers",
        ),
        (foreign.clone(), "its certificate isn't signed by the CA"),
    ];
    for (server, expected) in servers {
        let found = failure_after_call(Some(&good), &serve(Some(&server)).await).await;
        assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{expected}: {found}");
    }

    let address = serve(Some(&good)).await;
    let clients = [
        (expired, "which has expired or isn't valid yet"),
        (servers_only, "which isn't for clients"),
        (foreign, "which is signed by a CA that it doesn't trust"),
    ];
    for (client, expected) in clients {
        let found = failure_after_call(Some(&client), &address).await;
        assert!(found.contains(expected), "{expected}: {found}");
    }
    let plain = failure_after_call(Some(&good), &serve(None).await).await;
    assert!(plain.contains("it speaks plain text"), "{plain}");
}

#[test]
fn first_read_detects_a_tls_port() {
    let (address, reachability) = ("127.0.0.1:1", Arc::<Reachability>::default());
    let connector = Connector::new(address, None, reachability.clone()).unwrap();
    let reset = io::Error::from(io::ErrorKind::ConnectionReset);
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    for (read, cause) in [
        (Ok(&[0x15, 3, 3, 0, 2, 2, 10][..]), Some(ConnectError::TlsExpected)),
        (Ok(&settings[..]), None),
        (Ok(&[][..]), Some(ConnectError::Closed)),
        (Err(&reset), Some(ConnectError::Closed)),
    ] {
        connector.record_first_read(read);
        assert_eq!(reachability.cause(address), cause);
    }
}

#[tokio::test]
async fn refused_connection_is_reported_until_an_agent_answers() {
    // A socket that doesn't listen yet keeps the port from others, and the kernel refuses connections to it.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let peers = Peers::new(None);
    let _refused = ping(&peers, &address).await;
    assert_eq!(peers.reachability().cause(&address), Some(ConnectError::Refused));
    serve_on(socket.listen(16).unwrap(), None);
    let _no_such_service = ping(&peers, &address).await;
    assert_eq!(peers.reachability().cause(&address), None);
}

#[tokio::test]
async fn a_frozen_agent_takes_the_connection_and_is_no_loss_of_large_packets() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let tls = authority.issue(dir.path(), &authority, |_| {});
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, limit) = (listener.local_addr().unwrap().to_string(), Duration::from_millis(100));
    let connector = Connector::new(&address, Some(&tls), Arc::default()).unwrap();
    assert_eq!(connector.establish(limit).await.err(), Some(ConnectError::NoHandshake(limit)));
    assert_eq!(path_mtu::measure(&connector, limit).await, path_mtu::Measured::Unknown);
}

/// Passes connections on to `server`. One whose segments are larger than `payload` bytes hangs.
async fn tunnel(server: String, payload: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let mut hanging = Vec::new();
        while let Ok((mut near, _)) = listener.accept().await {
            if tcp::payload_limit(&near).unwrap() > payload {
                hanging.push(near);
                continue;
            }
            let mut far = TcpStream::connect(&server).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    address
}

#[tokio::test]
async fn a_tunnel_that_swallows_large_packets_is_named_and_passed_with_smaller_ones() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let tls = authority.issue(dir.path(), &authority, |_| {});
    let through_tunnel = async |tls: Option<&Tls>| {
        let (server, patience) = (serve(tls).await, Duration::from_secs(10));
        let direct = Connector::new(&server, tls, Arc::default()).unwrap();
        assert_eq!(path_mtu::measure(&direct, patience).await, path_mtu::Measured::AllPass);
        let (address, peers) = (tunnel(server, 1_248).await, Peers::new(tls.cloned()));
        let watch = PathWatch::new(peers.reachability().clone());
        watch.measure(&Connector::new(&address, tls, Arc::default()).unwrap());
        let until = Instant::now() + patience * 3;
        while peers.reachability().failing().is_empty() && Instant::now() < until {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let failing = peers.reachability().failing();
        // The size is 12 bytes less where TCP has no timestamps.
        assert!(matches!(failing[..], [(_, ConnectError::LargePackets(1_288 | 1_300))]), "{failing:?}");
        let answer = tokio::time::timeout(patience, ping(&peers, &address)).await.unwrap();
        assert_eq!(answer.unwrap_err().code(), tonic::Code::Unimplemented);
    };
    tokio::join!(through_tunnel(Some(&tls)), through_tunnel(None));
}

#[tokio::test]
async fn a_zone_is_no_part_of_the_uri_or_of_the_name_for_tls() {
    let (tls, reachability) = (Tls::pinned("none"), Arc::<Reachability>::default());
    let endpoint = crate::client::endpoint("[fe80::1%eth0]:7400", Some(&tls)).unwrap();
    assert_eq!(endpoint.uri().authority().unwrap(), "[fe80::1]:7400");
    assert!(Connector::new("[fe80::1%eth0]:7400", Some(&tls), reachability).is_ok());
    let error = crate::client::endpoint("fd00::1:22001", None).unwrap_err();
    assert!(error.cause.contains("brackets"), "{error}");
}

/// A certificate that Holdfast's authority made for a node at another address.
#[tokio::test]
async fn a_node_is_recognized_at_any_address_and_a_person_is_no_server() {
    use cluster_core::{ids::NodeId, ledger::AccessRole, time::WallTime};
    use holdfast_certificates::{
        authority::{Authority as Own, Order, new_key},
        holder::{Holder, Subject},
    };
    let dir = tempfile::tempdir().unwrap();
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    let now = WallTime(u64::try_from(now.as_millis()).unwrap());
    let own = Own::generate("shop", now).unwrap();
    let issue = |name: &str, subject| {
        let (key, public_key) = new_key().unwrap();
        let holder = Holder { name: name.to_owned(), subject, issued_at: now, renews: true };
        let hosts = vec!["10.9.9.9".to_owned()];
        let certificate =
            own.sign(&Order { holder, public_key, hosts, lasts: Duration::from_secs(60) }).unwrap();
        let (ca, cert) = (dir.path().join("ca"), dir.path().join(name));
        std::fs::write(&ca, &own.certificate).unwrap();
        std::fs::write(&cert, format!("{key}{certificate}{}", own.certificate)).unwrap();
        Tls::load_managed(&TlsFiles { ca, cert: cert.clone(), key: cert }).unwrap()
    };
    let (node, person) =
        (issue("n1", Subject::Node(NodeId(1))), issue("anna", Subject::Client(AccessRole::Admin)));
    let address = serve(Some(&node)).await;
    for client in [&node, &person, &Tls::pinned(&own.id)] {
        assert_eq!(failure_after_call(Some(client), &address).await, "");
    }
    let other = Tls::pinned("00112233445566778899aabbccddeeff");
    assert!(failure_after_call(Some(&other), &address).await.contains("isn't signed by the CA"));
    let impostor = serve(Some(&person)).await;
    for client in [&node, &Tls::pinned(&own.id)] {
        assert!(failure_after_call(Some(client), &impostor).await.contains("isn't for servers"));
    }
}

/// Answers each request with an error that names the thread that handles it.
#[derive(Clone)]
struct NameThread;

impl NamedService for NameThread {
    const NAME: &'static str = "holdfast.internal.v1.PeerService";
}

impl tower::Service<http::Request<Body>> for NameThread {
    type Response = http::Response<Body>;
    type Error = std::convert::Infallible;
    type Future = futures::future::BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Request<Body>) -> Self::Future {
        Box::pin(async { Ok(Status::unknown(std::thread::current().name().unwrap_or_default()).into_http()) })
    }
}

/// Starts a thread that runs a runtime until the tests end.
fn thread(name: &str) -> Handle {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let handle = runtime.handle().clone();
    let run = move || runtime.block_on(std::future::pending::<()>());
    std::thread::Builder::new().name(name.to_owned()).spawn(run).unwrap();
    handle
}

#[tokio::test]
async fn the_first_request_decides_which_thread_serves_a_connection() {
    const PING: &str = "/holdfast.internal.v1.PeerService/Ping";
    let (agents, clients, accepting) = (thread("agents"), thread("clients"), thread("accepting"));
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    for tls in [None, Some(authority.issue(dir.path(), &authority, |_| {}))] {
        let listener = accepting.spawn(TcpListener::bind("127.0.0.1:0")).await.unwrap().unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let connections = Connections::new("test", 9, Box::new(|_| false));
        let security = tls.clone().map_or(Security::PlainText, Security::Tls);
        let sorted = acceptor::sorted(listener, connections.clone(), security, Methods::new(&[PING]));
        accepting.spawn(sorted.sorting);
        let offload = Offload { own: &[PING], others: clients.clone() };
        let servers = [(&agents, sorted.agents, Some(offload)), (&clients, sorted.clients, None)];
        for (runtime, incoming, offload) in servers {
            let (routes, stop) = (Routes::new(NameThread), std::future::pending());
            let connections = connections.clone();
            runtime.spawn(server::serve(incoming, routes, Arc::new(Open), connections, offload, stop));
        }

        let connect = || PeerServiceClient::new(Peers::new(tls.clone()).channel(&address).unwrap());
        let (mut agent, mut client) = (connect(), connect());
        let ask = GetAuthorityRequest::default;
        let served = [
            agent.ping(PingRequest::default()).await.unwrap_err(),
            agent.get_authority(ask()).await.unwrap_err(),
            agent.ping(PingRequest::default()).await.unwrap_err(),
            client.get_authority(ask()).await.unwrap_err(),
            client.ping(PingRequest::default()).await.unwrap_err(),
        ];
        let threads = served.each_ref().map(Status::message);
        assert_eq!(threads, ["agents", "clients", "agents", "clients", "clients"], "{}", tls.is_some());
    }
}
