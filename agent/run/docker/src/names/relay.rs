//! Passes a container's questions on, unchanged: those for the cluster's domain to the agent, and all others upstream.

use super::upstream::Upstream;
use futures::{StreamExt as _, stream::FuturesUnordered};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::Semaphore,
    task::JoinSet,
    time::{sleep, timeout},
};

const HEADER_BYTES: usize = 12;
const DATAGRAM_BYTES: usize = 8_192;
/// The codes after which the next server is asked.
const SERVFAIL: u8 = 2;
const REFUSED: u8 = 5;
/// The questions by UDP that are under way, and the connections. More wait in the kernel.
const QUESTIONS_MAX: usize = 256;
const CONNECTIONS_MAX: usize = 32;
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// How long a server may be silent before the next one is asked, too.
const NEXT_SERVER_AFTER: Duration = Duration::from_secs(1);
/// An agent that refuses connections may be restarting. It is asked so many times, with this pause.
const AGENT_ATTEMPTS: usize = 30;
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
enum Transport {
    Udp,
    Tcp,
}

pub struct Relay {
    pub domain: String,
    pub agent: SocketAddr,
    pub upstream: Upstream,
}

impl Relay {
    /// The sockets must not block.
    pub fn start(
        self: &Arc<Self>,
        udp: std::net::UdpSocket,
        tcp: std::net::TcpListener,
        tasks: &mut JoinSet<()>,
    ) -> io::Result<()> {
        tasks.spawn(self.clone().serve_datagrams(Arc::new(UdpSocket::from_std(udp)?)));
        tasks.spawn(self.clone().serve_connections(TcpListener::from_std(tcp)?));
        Ok(())
    }

    async fn serve_datagrams(self: Arc<Self>, socket: Arc<UdpSocket>) {
        let (places, mut buffer) = (Arc::new(Semaphore::new(QUESTIONS_MAX)), vec![0; DATAGRAM_BYTES]);
        while let Ok(place) = places.clone().acquire_owned().await {
            let Ok((length, sender)) = socket.recv_from(&mut buffer).await else {
                sleep(PAUSE).await;
                continue;
            };
            let (relay, socket, question) = (self.clone(), socket.clone(), buffer[..length].to_vec());
            tokio::spawn(async move {
                if let Some(answer) = relay.answer(&question, Transport::Udp).await {
                    let _lost = socket.send_to(&answer, sender).await;
                }
                drop(place);
            });
        }
    }

    async fn serve_connections(self: Arc<Self>, listener: TcpListener) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(place) = places.clone().acquire_owned().await {
            let Ok((mut stream, _)) = listener.accept().await else {
                sleep(PAUSE).await;
                continue;
            };
            let relay = self.clone();
            tokio::spawn(async move {
                while let Ok(Ok(question)) = timeout(ANSWER_WITHIN, read_message(&mut stream)).await
                    && let Some(answer) = relay.answer(&question, Transport::Tcp).await
                    && let Ok(Ok(())) = timeout(ANSWER_WITHIN, write_message(&mut stream, &answer)).await
                {
                }
                drop(place);
            });
        }
    }

    /// `None`: the bytes are no question.
    async fn answer(&self, question: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let (name, end) = name_in(question)?;
        let asked = async {
            match is_in(&name, &self.domain) {
                true => self.ask_agent(question, transport).await,
                false => self.ask_upstream(question, transport).await,
            }
        };
        Some(timeout(ANSWER_WITHIN, asked).await.ok().flatten().unwrap_or_else(|| failure(&question[..end])))
    }

    async fn ask_agent(&self, question: &[u8], transport: Transport) -> Option<Vec<u8>> {
        for _ in 0..AGENT_ATTEMPTS {
            match ask(self.agent, question, transport).await {
                Ok(answer) => return Some(answer),
                Err(_) => sleep(PAUSE).await,
            }
        }
        None
    }

    async fn ask_upstream(&self, question: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let (mut servers, mut asked, mut last) =
            (self.upstream.servers().into_iter(), FuturesUnordered::new(), None);
        loop {
            asked.extend(servers.next().map(|server| ask(server, question, transport)));
            match timeout(NEXT_SERVER_AFTER, asked.next()).await {
                Ok(None) => return last,
                Ok(Some(Ok(answer))) if matches!(answer[3] & 0x0f, SERVFAIL | REFUSED) => last = Some(answer),
                Ok(Some(Ok(answer))) => return Some(answer),
                Ok(Some(Err(_))) | Err(_) => {}
            }
        }
    }
}

/// Returns a message with a whole header and the question's id.
async fn ask(server: SocketAddr, question: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
    let answer = match transport {
        Transport::Udp => {
            let any: IpAddr =
                if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let socket = UdpSocket::bind((any, 0)).await?;
            socket.connect(server).await?;
            socket.send(question).await?;
            let mut answer = vec![0; DATAGRAM_BYTES];
            let length = socket.recv(&mut answer).await?;
            answer.truncate(length);
            answer
        }
        Transport::Tcp => {
            let mut stream = TcpStream::connect(server).await?;
            write_message(&mut stream, question).await?;
            read_message(&mut stream).await?
        }
    };
    let is_answer = answer.len() >= HEADER_BYTES && answer[..2] == question[..2];
    if is_answer { Ok(answer) } else { Err(io::ErrorKind::InvalidData.into()) }
}

async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], message].concat()).await
}

/// The name of the first question, and the end of that question.
fn name_in(message: &[u8]) -> Option<(String, usize)> {
    let (mut name, mut at) = (String::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(*message.get(at)?) {
        name.push_str(&String::from_utf8_lossy(message.get(at + 1..=at + length)?));
        name.push('.');
        at += 1 + length;
    }
    // The empty label, the type and the class.
    (at + 5 <= message.len()).then_some((name, at + 5))
}

/// Whether `name` is `domain`, which is in lower case, or lies below it.
pub fn is_in(name: &str, domain: &str) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// SERVFAIL for a header with one question.
fn failure(question: &[u8]) -> Vec<u8> {
    let mut answer = question.to_vec();
    answer[2] |= 0x80;
    answer[3] = 0x80 | SERVFAIL;
    answer[4..HEADER_BYTES].copy_from_slice(&[0, 1, 0, 0, 0, 0, 0, 0]);
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers each question with this code, followed by `mark`.
    async fn server(code: u8, mark: u8) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let mut buffer = [0; 512];
            while let Ok((length, sender)) = socket.recv_from(&mut buffer).await {
                (buffer[3], buffer[length]) = (code, mark);
                socket.send_to(&buffer[..=length], sender).await.unwrap();
            }
        });
        address
    }

    fn question(name: &[u8]) -> Vec<u8> {
        [&[7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0], name, &[0, 0, 1, 0, 1]].concat()
    }

    #[tokio::test]
    async fn only_the_clusters_domain_goes_to_the_agent() {
        let closed = UdpSocket::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        let upstream = Upstream::Fixed(vec![closed, server(REFUSED, 1).await, server(0, 2).await]);
        let relay = Relay { domain: "shop.internal".into(), agent: server(0, 3).await, upstream };
        let mark = async |name: &[u8]| relay.answer(&question(name), Transport::Udp).await.unwrap().pop();
        assert_eq!(mark(b"\x02db\x04Shop\x08internal").await, Some(3));
        assert_eq!(mark(b"\x02db\x08workshop\x08internal").await, Some(2));
        assert_eq!(relay.answer(&question(b"\x3fdb"), Transport::Udp).await, None);
        let relay = Relay { upstream: Upstream::Fixed(vec![closed]), ..relay };
        assert_eq!(relay.answer(&question(b"\x01a"), Transport::Udp).await.unwrap()[2..4], [0x81, 0x82]);
    }
}
