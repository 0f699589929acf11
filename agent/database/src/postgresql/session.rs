//! A connection of the superuser to the server on this host: simple queries, without a password or TLS. A client library
//! would bring an async runtime into a process that needs none.

use super::host::{Host, SOCKETS, USER};
use crate::engine::Fallible;
use std::{
    io::{self, BufReader, Read as _, Write as _},
    os::unix::net::UnixStream,
    time::Duration,
};

/// Begins each error that isn't a message of the server.
pub const SILENT: &str = "PostgreSQL doesn't answer";
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const MESSAGE_BYTES: u32 = 1 << 20;
const PROTOCOL: u32 = 3 << 16;
/// Its statements wait for no standby, aren't logged with their passwords, and call nothing that a user has defined.
const OPTIONS: &str = "-c synchronous_commit=local -c log_statement=none -c log_min_error_statement=panic \
                       -c log_min_duration_statement=-1 -c search_path=pg_catalog -c statement_timeout=0 \
                       -c standard_conforming_strings=on -c password_encryption=scram-sha-256 \
                       -c default_transaction_read_only=off -c default_transaction_isolation=read\\ committed";

/// NULL is an empty text.
pub type Row = Vec<String>;

pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

pub fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub struct Session {
    stream: BufReader<UnixStream>,
    is_broken: bool,
}

impl Session {
    pub fn open(host: &Host) -> Fallible<Self> {
        Self::at(host.port)
    }

    pub fn at(port: u16) -> Fallible<Self> {
        let stream = UnixStream::connect(format!("{SOCKETS}/.s.PGSQL.{port}")).map_err(silent)?;
        let mut session = Self { stream: BufReader::new(stream), is_broken: false };
        let pairs = [
            "user",
            USER,
            "database",
            "postgres",
            "application_name",
            "holdfast",
            "client_encoding",
            "UTF8",
            "options",
            OPTIONS,
            "",
        ];
        let texts = pairs.into_iter().flat_map(|text| text.bytes().chain([0]));
        session
            .within(ANSWER_WITHIN)
            .exchange(&[], &PROTOCOL.to_be_bytes().into_iter().chain(texts).collect::<Vec<u8>>())?;
        Ok(session)
    }

    pub fn within(&mut self, limit: Duration) -> &mut Self {
        self.is_broken |= self.stream.get_ref().set_read_timeout(Some(limit)).is_err();
        self
    }

    pub const fn is_broken(&self) -> bool {
        self.is_broken
    }

    pub fn query(&mut self, sql: &str) -> Fallible<Vec<Row>> {
        self.exchange(b"Q", &[sql.as_bytes(), &[0]].concat())
    }

    fn exchange(&mut self, tag: &[u8], body: &[u8]) -> Fallible<Vec<Row>> {
        let length = u32::try_from(body.len() + 4).map_err(|_| "a statement is too long")?;
        self.is_broken = true;
        self.stream.get_mut().write_all(&[tag, &length.to_be_bytes(), body].concat()).map_err(silent)?;
        let (mut rows, mut error) = (Vec::new(), None);
        loop {
            match self.receive().map_err(|cause| error.clone().unwrap_or_else(|| silent(cause)))? {
                (b'D', body) => rows.push(row(&body).ok_or("PostgreSQL has sent a damaged row")?),
                (b'E', body) => {
                    let message = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"M"));
                    error = Some(String::from_utf8_lossy(message.unwrap_or_default()).into_owned());
                }
                (b'R', body) if body != [0; 4] => {
                    return Err(format!("PostgreSQL asks {USER} for a password"));
                }
                (b'Z', _) => break,
                _ => {}
            }
        }
        self.is_broken = false;
        error.map_or(Ok(rows), Err)
    }

    fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        self.stream.read_exact(&mut head)?;
        let [tag, length @ ..] = head;
        let length = u32::from_be_bytes(length).checked_sub(4).filter(|length| *length <= MESSAGE_BYTES);
        let mut body = vec![0; length.ok_or(io::ErrorKind::InvalidData)? as usize];
        self.stream.read_exact(&mut body)?;
        Ok((tag, body))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _gone = self.stream.get_mut().write_all(b"X\0\0\0\x04");
    }
}

fn silent(cause: io::Error) -> String {
    match cause.kind() {
        io::ErrorKind::WouldBlock => format!("{SILENT} in time"),
        kind => format!("{SILENT}: {kind}"),
    }
}

fn row(body: &[u8]) -> Option<Row> {
    let (count, mut rest) = body.split_first_chunk()?;
    let mut values = Vec::new();
    for _ in 0..u16::from_be_bytes(*count) {
        let (length, tail) = rest.split_first_chunk()?;
        let (value, tail) =
            tail.split_at_checked(usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0))?;
        values.push(String::from_utf8_lossy(value).into_owned());
        rest = tail;
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_users_stay_texts() {
        assert_eq!(literal("a'; drop --\\"), "'a''; drop --\\'");
        assert_eq!(identifier("a\" b"), "\"a\"\" b\"");
    }

    #[test]
    fn a_row_has_texts_and_nulls() {
        assert_eq!(row(b"\0\x02\0\0\0\x01t\xff\xff\xff\xff").unwrap(), ["t", ""]);
        assert_eq!(row(b"\0\x01\0\0\0\x02t"), None);
    }
}
