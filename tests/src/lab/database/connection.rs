//! A connection to PostgreSQL without a password. It keeps warnings, and has a time limit for each answer.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// The user and the database of the lab's clients.
pub const USER: &str = "lab";
const PROTOCOL: u32 = 3 << 16;
const CANCEL: u32 = 80_877_102;
const CONNECTED_WITHIN: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub struct Answer {
    /// The first column of each row.
    pub values: Vec<String>,
    pub warning: Option<String>,
    pub error: Option<String>,
}

pub struct Connection {
    stream: TcpStream,
    key: Vec<u8>,
}

impl Connection {
    pub fn open(server: SocketAddr, answers_within: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&server, CONNECTED_WITHIN)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(answers_within))?;
        let mut connection = Self { stream, key: Vec::new() };
        connection.send(b"", &[&PROTOCOL.to_be_bytes(), format!("user\0{USER}\0\0").as_bytes()].concat())?;
        connection.answer()?;
        Ok(connection)
    }

    /// An error of the statement is part of the answer.
    pub fn query(&mut self, sql: &str) -> io::Result<Answer> {
        self.begin(sql)?;
        self.answer()
    }

    pub fn begin(&mut self, sql: &str) -> io::Result<()> {
        self.send(b"Q", &[sql.as_bytes(), &[0]].concat())
    }

    /// Cancels the statement that runs, as a driver does after its time-out.
    pub fn cancel(&self) -> io::Result<()> {
        let mut other = Self { stream: TcpStream::connect(self.stream.peer_addr()?)?, key: Vec::new() };
        other.send(b"", &[&CANCEL.to_be_bytes()[..], &self.key].concat())
    }

    fn send(&mut self, tag: &[u8], body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len() + 4).map_err(io::Error::other)?;
        self.stream.write_all(&[tag, &length.to_be_bytes(), body].concat())
    }

    pub fn answer(&mut self) -> io::Result<Answer> {
        let mut answer = Answer::default();
        loop {
            let (tag, body) =
                self.receive().map_err(|cause| answer.error.take().map_or(cause, io::Error::other))?;
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let message =
                || body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"M")).map(text);
            match tag {
                b'D' => answer.values.extend(body.get(6..).map(text)),
                b'N' => answer.warning = message(),
                b'E' => answer.error = message(),
                b'K' => self.key = body,
                b'R' if body != [0; 4] => return Err(io::Error::other("the server asks for a password")),
                b'Z' => return Ok(answer),
                _ => {}
            }
        }
    }

    fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        self.stream.read_exact(&mut head)?;
        let [tag, length @ ..] = head;
        let mut body = vec![0; (u32::from_be_bytes(length) as usize).saturating_sub(4)];
        self.stream.read_exact(&mut body)?;
        Ok((tag, body))
    }
}
