//! The journal of this host: the native protocol of systemd-journald.

use crate::{Answer, ExportType, Receiver, Record, SendError, receiver::syslog::severity, record::timestamp};
use cluster_core::any_error::AnyError;
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_notify::settings::{FILE_PATH, Field, Shape, written};
use rustix::{
    fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create},
    io::Errno,
    net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg},
};
use serde_json::Value;
use std::{
    fs::File,
    io::{self, Write as _},
    mem::MaybeUninit,
    os::fd::AsFd as _,
    time::Duration,
};
use tokio::{net::UnixDatagram, time::timeout};

const SOCKET: &str = "/run/systemd/journal/socket";
/// The longest name of a field.
const NAME_BYTES: usize = 64;

pub const TYPE: ExportType = ExportType {
    name: "journald",
    fields: &[Field::optional("socket", Shape::Text).checked(|setting| match written(setting) {
        Some(path) if !path.starts_with('/') => Err(AnyError::msg(FILE_PATH)),
        _ => Ok(()),
    })],
    receiver: |settings| {
        let path = settings.text("socket").unwrap_or_else(|| SOCKET.to_owned());
        Ok(Box::new(Journald { path, timeout: settings.timeout(), socket: None }))
    },
};

struct Journald {
    path: String,
    timeout: Duration,
    socket: Option<UnixDatagram>,
}

impl Receiver for Journald {
    fn send<'a>(&'a mut self, records: &'a [Record]) -> BoxFuture<'a, Result<Answer, SendError>> {
        async move {
            let failed = |cause: io::Error| {
                SendError::unavailable(format!("the journal's socket {} can't be used: {cause}", self.path))
            };
            let connect = || {
                let socket = UnixDatagram::unbound()?;
                socket.connect(&self.path)?;
                Ok(socket)
            };
            let socket = match &self.socket {
                Some(socket) => socket,
                None => self.socket.insert(connect().map_err(failed)?),
            };
            for record in records {
                let sent = timeout(self.timeout, send(socket, &entry(record))).await;
                let late = || io::Error::new(io::ErrorKind::TimedOut, "it doesn't read");
                sent.unwrap_or_else(|_| Err(late())).map_err(failed)?;
            }
            Ok(Answer::default())
        }
        .boxed()
    }
}

/// An entry that is too long for a datagram is passed as a sealed file in memory.
async fn send(socket: &UnixDatagram, entry: &[u8]) -> io::Result<()> {
    match socket.send(entry).await {
        Err(error) if error.raw_os_error() == Some(Errno::MSGSIZE.raw_os_error()) => {}
        sent => return sent.map(drop),
    }
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    let mut file = File::from(memfd_create("holdfast-journal", flags)?);
    file.write_all(entry)?;
    fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::WRITE | SealFlags::SEAL)?;
    socket
        .async_io(tokio::io::Interest::WRITABLE, || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut passed = SendAncillaryBuffer::new(&mut space);
            let files = [file.as_fd()];
            passed.push(SendAncillaryMessage::ScmRights(&files));
            Ok(sendmsg(socket, &[], &mut passed, SendFlags::NOSIGNAL)?)
        })
        .await
        .map(drop)
}

fn entry(record: &Record) -> Vec<u8> {
    let mut entry = Vec::new();
    add(&mut entry, "MESSAGE", &record.message);
    add(&mut entry, "PRIORITY", &severity(record.level).to_string());
    add(&mut entry, "SYSLOG_IDENTIFIER", record.text("service.name").unwrap_or("holdfast"));
    add(&mut entry, "TIMESTAMP", &timestamp(record.time));
    for (name, value) in record.flat() {
        let name: String = name
            .chars()
            .map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' })
            .collect();
        let name = &name[..name.len().min(NAME_BYTES)];
        match value {
            Value::String(text) => add(&mut entry, name, &text),
            // A field can have several values.
            Value::Array(values) => values.iter().for_each(|value| {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                add(&mut entry, name, &text);
            }),
            value => add(&mut entry, name, &value.to_string()),
        }
    }
    entry
}

/// A value with line ends has its length before it.
fn add(entry: &mut Vec<u8>, name: &str, value: &str) {
    entry.extend(name.as_bytes());
    if value.contains('\n') {
        entry.push(b'\n');
        entry.extend((value.len() as u64).to_le_bytes());
    } else {
        entry.push(b'=');
    }
    entry.extend(value.as_bytes());
    entry.push(b'\n');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn an_entry_has_upper_case_names_and_lengths_of_long_values() {
        let mut record = record("c-1");
        record.message = "a\nb".to_owned();
        let entry = String::from_utf8(entry(&record)).unwrap();
        assert!(entry.starts_with("MESSAGE\n\x03\0\0\0\0\0\0\0a\nb\nPRIORITY=2\n"), "{entry:?}");
        assert!(entry.contains("\nEVENT_CATEGORY=host\n") && entry.contains("\nLABELS_ZONE=rack \"a\"\n"));
    }
}
