//! Reads the output of `journalctl --output=export`.
//!
//! An entry is a list of fields, and ends with an empty line. A field is the line `NAME=VALUE`, or, for any bytes, the
//! line `NAME`, the value's length as 8 little-endian bytes, the value, and a line feed.

use std::io::{self, ErrorKind};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _};

/// Longer fields are cut off. journald itself splits the output of a process at 48 KiB.
const MAX_FIELD_BYTES: u64 = 1 << 20;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) cursor: String,
    pub(crate) message: Option<Vec<u8>>,
}

pub(crate) struct Entries<R>(R);

impl<R: AsyncBufRead + Unpin> Entries<R> {
    pub(crate) const fn new(input: R) -> Self {
        Self(input)
    }

    /// Fails with `UnexpectedEof` if the input has no further complete entry.
    pub(crate) async fn next(&mut self) -> io::Result<Entry> {
        let mut entry = Entry::default();
        loop {
            let mut name = self.line().await?;
            if name.is_empty() {
                return Ok(entry);
            }
            let value = match name.iter().position(|byte| *byte == b'=') {
                Some(at) => name.drain(at..).skip(1).collect(),
                None => self.binary_value().await?,
            };
            match name.as_slice() {
                b"__CURSOR" => entry.cursor = String::from_utf8_lossy(&value).into_owned(),
                b"MESSAGE" => entry.message = Some(value),
                _ => {}
            }
        }
    }

    async fn line(&mut self) -> io::Result<Vec<u8>> {
        let mut beginning = None;
        loop {
            let mut part = Vec::new();
            if (&mut self.0).take(MAX_FIELD_BYTES).read_until(b'\n', &mut part).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            if part.pop_if(|byte| *byte == b'\n').is_some() {
                return Ok(beginning.unwrap_or(part));
            }
            beginning.get_or_insert(part);
        }
    }

    async fn binary_value(&mut self) -> io::Result<Vec<u8>> {
        let length = self.0.read_u64_le().await?;
        let mut field = (&mut self.0).take(length);
        let mut value = Vec::new();
        (&mut field).take(MAX_FIELD_BYTES).read_to_end(&mut value).await?;
        tokio::io::copy_buf(&mut field, &mut tokio::io::sink()).await?;
        self.line().await?;
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binary(name: &str, value: &[u8]) -> Vec<u8> {
        [name.as_bytes(), b"\n", &(value.len() as u64).to_le_bytes(), value, b"\n"].concat()
    }

    async fn read(input: &[u8]) -> Vec<Entry> {
        let mut entries = Entries::new(input);
        let mut all = Vec::new();
        while let Ok(entry) = entries.next().await {
            all.push(entry);
        }
        all
    }

    #[tokio::test]
    async fn only_complete_entries_are_read_wherever_the_input_stops() {
        let first = b"__CURSOR=s=1;i=1\n_BOOT_ID=7\nMESSAGE=a=b\n\n";
        let input =
            [first, &b"__CURSOR=s=1;i=2\n"[..], &binary("MESSAGE", b"two\n\nlines\xff"), b"\n"].concat();
        let expected = [
            Entry { cursor: "s=1;i=1".to_owned(), message: Some(b"a=b".to_vec()) },
            Entry { cursor: "s=1;i=2".to_owned(), message: Some(b"two\n\nlines\xff".to_vec()) },
        ];
        assert_eq!(read(&input).await, expected);
        for length in 0..input.len() {
            let complete = usize::from(length >= first.len());
            assert_eq!(read(&input[..length]).await, expected[..complete], "{length} bytes");
        }
    }

    #[tokio::test]
    async fn a_long_message_is_cut_off_and_the_next_entry_is_read() {
        let long = vec![b'x'; 3 << 20];
        for field in [[b"MESSAGE=", &long[..], b"\n"].concat(), binary("MESSAGE", &long)] {
            let entries = read(&[&field[..], b"\nMESSAGE=next\n\n"].concat()).await;
            assert!(
                entries[0].message.as_ref().is_some_and(|message| message.len() as u64 <= MAX_FIELD_BYTES)
            );
            assert_eq!(entries[1].message.as_deref(), Some(&b"next"[..]));
        }
    }
}
