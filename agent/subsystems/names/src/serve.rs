//! Reads questions from a port, by UDP and TCP, and answers them.

use crate::{
    datagram,
    hosts::Hosts,
    message::{self, Reply, Transport},
    node_names::NodeNames,
    zone::{Found, Lookup},
};
use hickory_proto::rr::Name;
use holdfast_node::{
    LocalNode,
    directory::{self, Directory},
};
use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UdpSocket},
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout, timeout_at},
};

/// The longest question that is read.
const QUESTION_BYTES: usize = 1_232;
/// The TCP connections of one port. One more closes the oldest.
pub const CONNECTIONS_MAX: usize = 128;
/// How long a connection may take to send its next question and to read the answer.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// How long a question waits for the addresses of hosts that announce a name, and how many datagrams of a port may wait.
const LOOKUP_WAIT: Duration = Duration::from_secs(1);
const WAITING_MAX: usize = 256;
/// How long questions wait for the ledger after a restart. The C library waits 5 s for an answer.
const LEDGER_WAIT: Duration = Duration::from_secs(3);
/// The pause after an error of a socket, such as a lack of file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

pub struct Server {
    pub local: LocalNode,
    domain: Name,
    nodes: Mutex<NodeNames>,
    hosts: Hosts,
    started_at: Instant,
}

impl Server {
    pub fn new(local: LocalNode) -> Arc<Self> {
        let domain = directory::domain(&local.identity.cluster_name);
        let labels = domain.split('.').filter(|label| !label.is_empty()).map(str::as_bytes);
        let domain = Name::from_labels(labels).expect("a cluster's name is short enough");
        Arc::new(Self {
            local,
            domain,
            nodes: Mutex::default(),
            hosts: Hosts::default(),
            started_at: Instant::now(),
        })
    }

    /// Never returns.
    pub async fn serve(self: Arc<Self>, udp: UdpSocket, tcp: TcpListener) {
        self.await_ledger().await;
        tokio::join!(self.serve_datagrams(Arc::new(udp)), self.serve_connections(tcp));
    }

    /// A member without a vote gets its ledger from a voter after each start. Questions wait in the kernel meanwhile.
    async fn await_ledger(&self) {
        if self.local.membership.cluster().is_some() {
            let mut applied = self.local.applied.clone();
            let arrived = async {
                while self.local.read(|ledger| ledger.cluster.is_none()) && applied.changed().await.is_ok() {}
            };
            let _late = timeout_at(self.started_at + LEDGER_WAIT, arrived).await;
        }
    }

    pub fn reply(&self, question: &[u8], transport: Transport) -> Option<Reply> {
        message::reply(question, transport, |query, records_max| {
            let live = self.local.live.borrow().clone();
            let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
            self.local.read(|ledger| {
                let lookup = Lookup {
                    directory: Directory { ledger, live: &live, me: self.local.identity.node },
                    domain: &self.domain,
                    nodes: &mut nodes,
                    hosts: &self.hosts,
                    name: &query.name,
                    kind: query.query_type,
                    records_max,
                    found: Found::default(),
                };
                lookup.run()
            })
        })
    }

    /// As `reply`, but waits for the addresses of hosts.
    pub async fn complete_reply(&self, question: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let mut reply = self.reply(question, transport)?;
        if reply.is_incomplete {
            let _late = timeout(LOOKUP_WAIT, self.hosts.await_lookups()).await;
            reply = self.reply(question, transport)?;
        }
        Some(reply.bytes)
    }

    async fn serve_datagrams(self: &Arc<Self>, socket: Arc<UdpSocket>) {
        let (mut buffer, mut waiting) = (vec![0; QUESTION_BYTES], JoinSet::new());
        loop {
            let Ok((length, origin)) = datagram::receive(&socket, &mut buffer).await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            let (question, transport) = (&buffer[..length], Transport::Udp { from: origin.sender().ip() });
            let Some(reply) = self.reply(question, transport) else { continue };
            while waiting.try_join_next().is_some() {}
            if reply.is_incomplete && waiting.len() < WAITING_MAX {
                let (server, socket, question) = (self.clone(), socket.clone(), question.to_vec());
                waiting.spawn(async move {
                    if let Some(bytes) = server.complete_reply(&question, transport).await {
                        datagram::send(&socket, &bytes, origin);
                    }
                });
            } else {
                datagram::send(&socket, &reply.bytes, origin);
            }
        }
    }

    async fn serve_connections(self: &Arc<Self>, listener: TcpListener) {
        let (mut tasks, mut open) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
        loop {
            let Ok((mut stream, _)) = listener.accept().await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            while tasks.try_join_next().is_some() {}
            open.retain(|connection| !connection.is_finished());
            if open.len() >= CONNECTIONS_MAX
                && let Some(oldest) = open.pop_front()
            {
                oldest.abort();
            }
            let server = self.clone();
            open.push_back(tasks.spawn(async move {
                let _delayed = stream.set_nodelay(true);
                while matches!(timeout(IDLE_MAX, server.answer_next(&mut stream)).await, Ok(Ok(()))) {}
            }));
        }
    }

    async fn answer_next(&self, stream: &mut TcpStream) -> io::Result<()> {
        let length = usize::from(stream.read_u16().await?);
        if length > QUESTION_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut question = vec![0; length];
        stream.read_exact(&mut question).await?;
        let answer =
            self.complete_reply(&question, Transport::Tcp).await.ok_or(io::ErrorKind::InvalidData)?;
        let length = u16::try_from(answer.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes()[..], &answer].concat()).await
    }
}
