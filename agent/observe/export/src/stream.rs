//! TCP connections, with or without TLS. Each step has a time limit.

use crate::{
    SendError, Settings,
    export::{ADDRESS, TLS},
};
use cluster_core::text::{Template, catalogue::delivery};
use futures::FutureExt as _;
use holdfast_notify::{network::tcp, settings::SettingError};
use std::{io, os::fd::AsRawFd as _, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::client::TlsStream;

/// What is written at once. Each part has the time limit of a step.
const PART_BYTES: usize = 64 * 1024;
/// The most that is read at once.
const READ_BYTES: usize = 4 * 1024;
/// How often the kernel is asked whether the receiver has everything. The interval doubles up to `ASK_MAX`.
const ASK_FIRST: Duration = Duration::from_millis(1);
const ASK_MAX: Duration = Duration::from_millis(100);

/// Where to connect to.
#[derive(Clone, Debug)]
pub struct Endpoint {
    address: String,
    /// `None` without TLS; otherwise the file with the only authorities to trust, if there is one.
    tls: Option<Option<String>>,
    timeout: Duration,
}

impl Endpoint {
    /// Reads `address`, `tls` and `ca`. The default ports are those without and with TLS.
    pub fn read(settings: &Settings<'_>, (plain, encrypted): (u16, u16)) -> Result<Self, SettingError> {
        let encrypts = settings.one_of(TLS.name, &[("none", false), ("implicit", true)])?;
        let ca = settings.text("ca");
        if ca.is_some() && !encrypts {
            return Err(SettingError::of("ca", "it has no effect without tls = \"implicit\"; add that"));
        }
        let address = settings.text(ADDRESS.name).unwrap_or_default();
        Ok(Self {
            address: tcp::address(&address, if encrypts { encrypted } else { plain }),
            tls: encrypts.then_some(ca),
            timeout: settings.timeout(),
        })
    }

    /// The last connection if the receiver still reads from it, or else a new one.
    pub async fn reuse(&self, last: Option<Connection>) -> Result<Connection, SendError> {
        match last.and_then(Connection::if_idle) {
            Some(last) => Ok(last),
            None => self.connect().await,
        }
    }

    pub async fn connect(&self) -> Result<Connection, SendError> {
        let connecting = async {
            let stream = TcpStream::connect(&self.address).await.map_err(|cause| self.failed(&cause))?;
            stream.set_nodelay(true).map_err(|cause| self.failed(&cause))?;
            Ok(match &self.tls {
                Some(ca) => Stream::Tls(Box::new(tcp::encrypt(stream, &self.address, ca.as_deref()).await?)),
                None => Stream::Plain(stream),
            })
        };
        let stream = timeout(self.timeout, connecting)
            .await
            .unwrap_or_else(|_| Err(self.late(delivery::CONNECT_TIMEOUT)))?;
        Ok(Connection { stream, endpoint: self.clone() })
    }

    fn failed(&self, cause: &io::Error) -> SendError {
        SendError::unavailable(delivery::UNREACHABLE.with(&[&self.address, &cause]))
    }

    fn late(&self, what: Template<2>) -> SendError {
        let within = self.timeout.as_secs_f64();
        SendError::unavailable(what.with(&[&self.address, &format!("{within:.1}")]))
    }
}

enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

trait Both: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Both for T {}

impl Stream {
    fn both(&mut self) -> &mut dyn Both {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => stream,
        }
    }

    fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => stream.get_ref().0,
        }
    }
}

pub struct Connection {
    stream: Stream,
    endpoint: Endpoint,
}

impl Connection {
    /// The connection if it can be used again: it is open, and no answer is left from before. Receivers close idle
    /// connections, and restart.
    pub fn if_idle(mut self) -> Option<Self> {
        self.try_read().is_none().then_some(self)
    }

    /// What can be read at once, if anything. Zero bytes: the receiver has closed the connection.
    fn try_read(&mut self) -> Option<io::Result<usize>> {
        self.stream.both().read(&mut [0; 64]).now_or_never()
    }

    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), SendError> {
        let Self { stream, endpoint } = self;
        for part in bytes.chunks(PART_BYTES) {
            let writing = async {
                stream.both().write_all(part).await?;
                stream.both().flush().await
            };
            match timeout(endpoint.timeout, writing).await {
                Ok(written) => written.map_err(|cause| endpoint.failed(&cause))?,
                Err(_) => return Err(endpoint.late(delivery::WRITE_TIMEOUT)),
            }
        }
        Ok(())
    }

    /// Appends what the receiver answers to `answer`, at least one byte.
    pub async fn read(&mut self, answer: &mut Vec<u8>) -> Result<(), SendError> {
        let Self { stream, endpoint } = self;
        let mut part = [0; READ_BYTES];
        match timeout(endpoint.timeout, stream.both().read(&mut part)).await {
            Ok(Ok(0)) => {
                let address = &endpoint.address;
                Err(SendError::unavailable(delivery::CLOSED_WITHOUT_ANSWER.with(&[&address])))
            }
            Ok(Ok(read)) => {
                answer.extend_from_slice(&part[..read]);
                Ok(())
            }
            Ok(Err(cause)) => Err(endpoint.failed(&cause)),
            Err(_) => Err(endpoint.late(delivery::NO_ANSWER)),
        }
    }

    /// Waits until the receiver's host has confirmed everything that was written. This is the most that TCP tells: a
    /// receiver that crashes then may lose what it hasn't read.
    pub async fn confirmed(&mut self) -> Result<(), SendError> {
        let end = Instant::now() + self.endpoint.timeout;
        let mut pause = ASK_FIRST;
        loop {
            if matches!(self.try_read(), Some(Ok(0) | Err(_))) {
                let address = &self.endpoint.address;
                return Err(SendError::unavailable(delivery::CLOSED.with(&[&address])));
            }
            match unconfirmed(self.stream.tcp()) {
                Ok(0) => return Ok(()),
                Ok(_) if Instant::now() >= end => return Err(self.endpoint.late(delivery::CONFIRM_TIMEOUT)),
                Ok(_) => sleep(pause).await,
                Err(cause) => return Err(self.endpoint.failed(&cause)),
            }
            pause = (pause * 2).min(ASK_MAX);
        }
    }
}

/// How many bytes the other host hasn't confirmed yet.
fn unconfirmed(stream: &TcpStream) -> io::Result<libc::c_int> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open as long as `stream`, and the request writes one integer.
    let done = unsafe { libc::ioctl(stream.as_raw_fd(), libc::TIOCOUTQ, &mut bytes) };
    if done == 0 { Ok(bytes) } else { Err(io::Error::last_os_error()) }
}
