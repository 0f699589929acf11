//! A connection of the superuser to a server on this host, without a password or TLS.
//!
//! `postgres-protocol` encodes and decodes the messages. A whole client library would bring an async runtime into a
//! process that needs none.

use super::host::USER;
use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::{
    backend::{ErrorResponseBody, Message, ParameterStatusBody},
    frontend,
};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use serde::de::DeserializeOwned;
use std::{
    io::{self, Read as _, Write as _},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    time::Duration,
};

pub const READ_ONLY_SETTING: &str = "default_transaction_read_only";
const OWN_DATABASE: &str = "postgres";
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A checkpoint or the creation of a database may take this long.
const WORK_WITHIN: Duration = Duration::from_secs(3_600);
const MESSAGE_BYTES: usize = 1 << 20;
/// The SQLSTATE of a server that starts, recovers or shuts down.
const CANNOT_CONNECT_NOW: &str = "57P03";
/// Holdfast's statements wait for no standby, call nothing that a user has defined, and work whatever the administrator
/// has set for other sessions. They run several times a second, and some have password verifiers, so they aren't logged.
const OWN_SESSION: [(&str, &str); 13] = [
    ("synchronous_commit", "local"),
    ("search_path", "pg_catalog"),
    ("statement_timeout", "0"),
    ("lock_timeout", "0"),
    ("session_preload_libraries", ""),
    ("local_preload_libraries", ""),
    (READ_ONLY_SETTING, "off"),
    ("default_transaction_isolation", "read committed"),
    ("log_statement", "none"),
    ("log_duration", "off"),
    ("log_min_error_statement", "panic"),
    ("log_min_duration_statement", "-1"),
    ("jit", "off"),
];

type Result<T> = std::result::Result<T, SessionError>;

#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    #[error("PostgreSQL doesn't answer in time")]
    TimedOut,
    #[error("PostgreSQL doesn't answer: {0}")]
    Broken(io::ErrorKind),
    #[error("PostgreSQL is starting or stopping")]
    NotNow,
    #[error("{0}")]
    Refused(String),
    #[error("PostgreSQL asks {USER} for a password")]
    NeedsPassword,
    #[error("PostgreSQL has sent an unexpected answer: {0}")]
    Unexpected(#[from] serde_json::Error),
}

impl SessionError {
    /// Whether the server has rejected the request itself. Other errors may pass.
    pub const fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::NeedsPassword)
    }

    fn of(response: &ErrorResponseBody) -> Self {
        let field = |kind| {
            let found = response.fields().find(|field| Ok(field.type_() == kind)).ok().flatten();
            found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned()).unwrap_or_default()
        };
        if field(b'C') == CANNOT_CONNECT_NOW { Self::NotNow } else { Self::Refused(field(b'M')) }
    }
}

impl From<io::Error> for SessionError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::WouldBlock => Self::TimedOut,
            kind => Self::Broken(kind),
        }
    }
}

pub fn socket_in(directory: &Path, port: u16) -> PathBuf {
    directory.join(format!(".s.PGSQL.{port}"))
}

fn connect(socket: &Path) -> io::Result<UnixStream> {
    let stream =
        rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    let stream = UnixStream::from(stream);
    // This also limits the wait for a server whose queue of connections is full.
    stream.set_write_timeout(Some(ANSWER_WITHIN))?;
    stream.set_read_timeout(Some(ANSWER_WITHIN))?;
    rustix::net::connect(&stream, &SocketAddrUnix::new(socket)?)?;
    Ok(stream)
}

/// Checks that the server starts a process for a new connection. Unlike a login, this waits for no lock.
pub fn ping(socket: &Path) -> Result<()> {
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    let mut stream = connect(socket)?;
    stream.write_all(&request)?;
    Ok(stream.read_exact(&mut [0])?)
}

/// What the transactions of a session may do unless they ask for more.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DefaultAccess {
    ReadWrite,
    /// PostgreSQL announces this at the login from version 14 on.
    ReadOnly,
}

/// Logs in with the settings that any client gets.
pub fn try_login(socket: &Path) -> Result<DefaultAccess> {
    Session::log_in(socket, OWN_DATABASE, &[]).map(|session| session.default_access)
}

fn announces_read_only(setting: &ParameterStatusBody) -> bool {
    matches!((setting.name(), setting.value()), (Ok(READ_ONLY_SETTING), Ok("on")))
}

pub struct Session {
    stream: UnixStream,
    received: BytesMut,
    is_broken: bool,
    default_access: DefaultAccess,
}

impl Session {
    /// For questions about the server's state, which would flood an audit log.
    pub fn open(socket: &Path) -> Result<Self> {
        Self::log_in(socket, OWN_DATABASE, &[&OWN_SESSION[..], &[("pgaudit.log", "none")]].concat())
    }

    /// For changes, which may take long.
    pub fn for_work(socket: &Path) -> Result<Self> {
        Self::in_database(socket, OWN_DATABASE)
    }

    pub fn in_database(socket: &Path, database: &str) -> Result<Self> {
        Self::log_in(socket, database, &OWN_SESSION)?.within(WORK_WITHIN)
    }

    /// The names of those that accept connections. One whose removal was interrupted has the limit -2.
    pub fn databases(&mut self) -> Result<Vec<String>> {
        self.value("array(select datname from pg_database where datallowconn and datconnlimit <> -2)")
    }

    fn log_in(socket: &Path, database: &str, settings: &[(&str, &str)]) -> Result<Self> {
        let identity = [
            ("user", USER),
            ("database", database),
            ("application_name", "holdfast"),
            ("client_encoding", "UTF8"),
        ];
        let mut request = BytesMut::new();
        frontend::startup_message(identity.iter().chain(settings).copied(), &mut request)?;
        let mut session = Self {
            stream: connect(socket)?,
            received: BytesMut::new(),
            is_broken: false,
            default_access: DefaultAccess::ReadWrite,
        };
        session.exchange(&request)?;
        Ok(session)
    }

    pub fn within(self, limit: Duration) -> Result<Self> {
        self.stream.set_read_timeout(Some(limit))?;
        Ok(self)
    }

    pub const fn is_broken(&self) -> bool {
        self.is_broken
    }

    pub fn execute(&mut self, sql: &str) -> Result<()> {
        self.query(sql).map(drop)
    }

    /// The rows of a query. Its columns have the names of the type's fields.
    pub fn rows<T: DeserializeOwned>(&mut self, select: &str) -> Result<Vec<T>> {
        self.value(&format!("(select coalesce(json_agg(found), '[]') from ({select}) found)"))
    }

    /// The same for a query that has exactly one row.
    pub fn row<T: DeserializeOwned>(&mut self, select: &str) -> Result<T> {
        self.value(&format!("(select to_json(found) from ({select}) found)"))
    }

    pub fn value<T: DeserializeOwned>(&mut self, expression: &str) -> Result<T> {
        let json = self.query(&format!("select to_json({expression})"))?;
        Ok(serde_json::from_slice(json.as_deref().unwrap_or(b"null"))?)
    }

    fn query(&mut self, sql: &str) -> Result<Option<Vec<u8>>> {
        let mut request = BytesMut::new();
        frontend::query(sql, &mut request)?;
        self.exchange(&request)
    }

    /// Returns the first column of the last row.
    fn exchange(&mut self, request: &[u8]) -> Result<Option<Vec<u8>>> {
        if std::mem::replace(&mut self.is_broken, true) {
            // The late answer to an earlier request would be taken for the answer to this one.
            return Err(SessionError::Broken(io::ErrorKind::NotConnected));
        }
        self.stream.write_all(request)?;
        let mut outcome = Ok(None);
        loop {
            match self.receive() {
                // After a fatal error the server closes the connection.
                Err(cause) => return outcome.and(Err(cause.into())),
                Ok(Message::DataRow(row)) => {
                    outcome = Ok(row.ranges().next()?.flatten().map(|range| row.buffer()[range].to_vec()));
                }
                Ok(Message::ErrorResponse(response)) => outcome = Err(SessionError::of(&response)),
                Ok(
                    Message::AuthenticationCleartextPassword
                    | Message::AuthenticationMd5Password(_)
                    | Message::AuthenticationSasl(_),
                ) => return Err(SessionError::NeedsPassword),
                Ok(Message::ParameterStatus(setting)) if announces_read_only(&setting) => {
                    self.default_access = DefaultAccess::ReadOnly;
                }
                Ok(Message::ReadyForQuery(_)) => break,
                Ok(_) => {}
            }
        }
        self.is_broken = false;
        outcome
    }

    fn receive(&mut self) -> io::Result<Message> {
        let mut chunk = [0; 4096];
        while self.received.len() <= MESSAGE_BYTES {
            if let Some(message) = Message::parse(&mut self.received)? {
                return Ok(message);
            }
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(length) => self.received.extend_from_slice(&chunk[..length]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if !self.is_broken {
            let mut request = BytesMut::new();
            frontend::terminate(&mut request);
            let _gone = self.stream.write_all(&request);
        }
    }
}
