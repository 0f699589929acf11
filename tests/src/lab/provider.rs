//! An alert provider with faults. It takes webhooks like the lab's receiver, but first answers in the given ways, until
//! it is repaired.
//!
//! `receiver` has no faults, and `network` injects those of the network.

use super::{
    certificates::Files,
    error::LabError,
    receiver::{self, LOOK_EVERY, Received},
};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
};

/// How the provider answers a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    Taken,
    /// There is no answer, and the connection stays open.
    Silence,
    /// 429, with this `Retry-After` in seconds.
    Busy(u64),
    /// 500.
    Error,
    /// The connection is closed before any answer.
    Closed,
    /// The connection is closed in the middle of the answer's first line.
    HalfAnAnswer,
}

#[derive(Clone, Debug)]
pub struct Attempt {
    pub request: Received,
    pub response: Response,
}

/// The answers to the first requests. All later requests are taken.
type Faults = Box<dyn Iterator<Item = Response> + Send>;

pub struct Provider {
    state: Arc<Mutex<State>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    pub address: SocketAddr,
}

struct State {
    faults: Faults,
    tls: Option<Arc<ServerConfig>>,
    attempts: Vec<Attempt>,
}

impl Provider {
    /// Starts a provider on loopback. With a certificate it requires TLS.
    pub fn start(
        faults: impl Iterator<Item = Response> + Send + 'static,
        certificate: Option<&Files>,
    ) -> Result<Self, LabError> {
        let tls = certificate.map(server_config).transpose()?;
        let state = State { faults: Box::new(faults), tls, attempts: Vec::new() };
        let state = Arc::new(Mutex::new(state));
        let stop = Arc::new(AtomicBool::new(false));
        let (listener, address) = receiver::bind(([127, 0, 0, 1], 0).into())?;
        let (serving, stopped) = (state.clone(), stop.clone());
        let thread = std::thread::spawn(move || serve(&listener, &serving, &stopped));
        Ok(Self { state, stop, thread: Some(thread), address })
    }

    /// Ends all faults. With a certificate it still requires TLS.
    pub fn repair(&self, certificate: Option<&Files>) -> Result<(), LabError> {
        let tls = certificate.map(server_config).transpose()?;
        let mut state = self.state.lock().expect("no holder panics");
        state.faults = Box::new(std::iter::empty());
        state.tls = tls;
        Ok(())
    }

    #[must_use]
    pub fn wants_tls(&self) -> bool {
        self.state.lock().expect("no holder panics").tls.is_some()
    }

    /// All requests that arrived, oldest first.
    #[must_use]
    pub fn attempts(&self) -> Vec<Attempt> {
        self.state.lock().expect("no holder panics").attempts.clone()
    }

    /// The requests that were taken.
    #[must_use]
    pub fn taken(&self) -> Vec<Received> {
        let attempts = self.attempts().into_iter();
        attempts
            .filter(|attempt| attempt.response == Response::Taken)
            .map(|attempt| attempt.request)
            .collect()
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has already been printed.
            let _ended = thread.join();
        }
    }
}

fn serve(listener: &TcpListener, state: &Arc<Mutex<State>>, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        match listener.accept() {
            Ok((stream, _)) => {
                let state = state.clone();
                std::thread::spawn(move || {
                    // The sender reports the error itself.
                    let _failed = answer_connection(stream, &state);
                });
            }
            Err(_) => std::thread::sleep(LOOK_EVERY),
        }
    }
}

/// Answers one request, then closes the connection.
fn answer_connection(stream: TcpStream, state: &Mutex<State>) -> std::io::Result<()> {
    receiver::prepare(&stream)?;
    let tls = state.lock().expect("no holder panics").tls.clone();
    let mut stream: Box<dyn Stream> = match tls {
        Some(config) => {
            let connection = ServerConnection::new(config).map_err(std::io::Error::other)?;
            Box::new(StreamOwned::new(connection, stream))
        }
        None => Box::new(stream),
    };
    let Some(request) = receiver::receive(&mut stream)? else { return Ok(()) };
    let response = {
        let mut state = state.lock().expect("no holder panics");
        let response = state.faults.next().unwrap_or(Response::Taken);
        state.attempts.push(Attempt { request, response });
        response
    };
    match response {
        Response::Taken => receiver::answer(&mut stream)?,
        Response::Silence => until_closed(&mut stream),
        Response::Busy(seconds) => write!(
            stream,
            "HTTP/1.1 429 Too Many Requests\r\nretry-after: {seconds}\r\ncontent-length: 0\r\n\r\n"
        )?,
        Response::Error => {
            stream.write_all(b"HTTP/1.1 500 Internal Server Error\r\ncontent-length: 4\r\n\r\noops")?;
        }
        Response::Closed => {}
        Response::HalfAnAnswer => stream.write_all(b"HTTP/1.1 20")?,
    }
    stream.flush()
}

/// Waits until the sender closes the connection. A read that times out doesn't end the wait.
fn until_closed(stream: &mut impl Read) {
    loop {
        match stream.read(&mut [0; 64]) {
            Ok(0) => return,
            Err(error) if error.kind() != std::io::ErrorKind::WouldBlock => return,
            _ => {}
        }
    }
}

trait Stream: Read + Write {}
impl<S: Read + Write> Stream for S {}

fn server_config(files: &Files) -> Result<Arc<ServerConfig>, LabError> {
    let broken = |why: String| LabError::Failed(format!("can't use {:?}: {why}", files.cert));
    let chain = CertificateDer::pem_file_iter(&files.cert).and_then(Iterator::collect);
    let key = PrivateKeyDer::from_pem_file(&files.key).map_err(|e| broken(e.to_string()))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(|builder| {
            builder
                .with_no_client_auth()
                .with_single_cert(chain.map_err(|_| rustls::Error::NoCertificatesPresented)?, key)
        })
        .map_err(|e| broken(e.to_string()))?;
    Ok(Arc::new(config))
}
