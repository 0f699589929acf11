//! Has an agent send back a packet of the largest size that a connection allows.
//!
//! A server of HTTP/2 acknowledges each `PING` and each empty `SETTINGS` with a frame of the same length. So this works
//! with agents of every version, and needs no rights.

use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The first bytes of a client that speaks HTTP/2.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
const PING: [u8; 17] = [0, 0, 8, 6, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// What a server may send before it acknowledges the first `PING`.
const GREETING_FRAMES: usize = 8;
const GREETING_FRAME_BYTES: usize = 256;

/// Sends `bytes` bytes at once over a new connection, and waits until as many have come back.
pub(crate) async fn echo(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), bytes: usize) -> io::Result<()> {
    stream.write_all(&[PREFACE, &SETTINGS, &PING].concat()).await?;
    stream.flush().await?;
    skip_greeting(stream).await?;
    let mut frames = frames(bytes);
    stream.write_all(&frames).await?;
    stream.flush().await?;
    stream.read_exact(&mut frames).await.map(drop)
}

/// Reads up to the acknowledgement of the first `PING`.
async fn skip_greeting(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    let (mut header, mut content) = ([0; SETTINGS.len()], [0; GREETING_FRAME_BYTES]);
    for _ in 0..GREETING_FRAMES {
        stream.read_exact(&mut header).await?;
        let [0, 0, length, kind, ..] = header else { break };
        stream.read_exact(&mut content[..usize::from(length)]).await?;
        if kind == PING[3] {
            return Ok(());
        }
    }
    Err(io::ErrorKind::InvalidData.into())
}

/// Frames of `bytes` bytes together. Every length from 128 on is a sum of the two lengths.
fn frames(bytes: usize) -> Vec<u8> {
    let fits = |count: &usize| (bytes - count * SETTINGS.len()).is_multiple_of(PING.len());
    let settings = (0..=bytes / SETTINGS.len()).find(fits).unwrap_or(0);
    let pings = (bytes - settings * SETTINGS.len()) / PING.len();
    [SETTINGS.repeat(settings), PING.repeat(pings)].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_fill_a_packet_exactly() {
        assert!((128..1_500).all(|bytes| frames(bytes).len() == bytes));
    }
}
