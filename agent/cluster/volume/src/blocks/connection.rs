//! Frames on one TCP connection, with or without TLS. Nothing here blocks.

use super::wire::{self, Frame};
use cluster_core::volume::ToPrimary;
use rustls::pki_types::CertificateDer;
use std::{
    collections::VecDeque,
    io::{self, Read as _, Write as _},
    net::TcpStream,
    time::Instant,
};

/// Frames are encoded and encrypted in batches of about this size. Until then, connections share the blocks.
const BATCH_BYTES: usize = 128 << 10;
/// A standby acknowledges this many blocks together, unless it has another message anyway.
const ACKNOWLEDGED_TOGETHER: u64 = 128;

pub struct Connection {
    pub socket: TcpStream,
    tls: Option<rustls::Connection>,
    /// Decrypted bytes, of which the first `consumed` are decoded.
    input: Vec<u8>,
    consumed: usize,
    frames: VecDeque<Frame>,
    unacknowledged_blocks: u64,
    /// Bytes for the socket, of which it has taken the first `sent`.
    output: Vec<u8>,
    sent: usize,
    pub heard_at: Instant,
}

impl Connection {
    pub fn new(socket: TcpStream, mut tls: Option<rustls::Connection>) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
        if let Some(tls) = &mut tls {
            tls.set_buffer_limit(None);
        }
        Ok(Self {
            socket,
            tls,
            input: Vec::new(),
            consumed: 0,
            frames: VecDeque::new(),
            unacknowledged_blocks: 0,
            output: Vec::new(),
            sent: 0,
            heard_at: Instant::now(),
        })
    }

    pub fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_handshaking())
    }

    pub fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        self.tls.as_ref().and_then(|tls| tls.peer_certificates()).unwrap_or_default()
    }

    /// Whether the socket didn't take everything at the last `flush`.
    pub fn is_blocked(&self) -> bool {
        self.sent < self.output.len()
    }

    /// Frees the room that large frames have needed.
    pub fn free_buffers(&mut self) {
        self.input.shrink_to_fit();
        self.output.shrink_to_fit();
        self.frames.shrink_to_fit();
    }

    pub fn send(&mut self, frame: Frame) {
        if let Frame::ToPrimary(ToPrimary::Written { blocks }) = frame {
            self.unacknowledged_blocks += blocks;
            if self.unacknowledged_blocks >= ACKNOWLEDGED_TOGETHER {
                self.acknowledge();
            }
        } else {
            self.acknowledge();
            self.frames.push_back(frame);
        }
    }

    fn acknowledge(&mut self) {
        let blocks = std::mem::take(&mut self.unacknowledged_blocks);
        if blocks > 0 {
            self.frames.push_back(Frame::ToPrimary(ToPrimary::Written { blocks }));
        }
    }

    pub fn flush(&mut self) -> io::Result<()> {
        loop {
            if !self.is_blocked() {
                self.encode_batch()?;
            }
            if self.output.is_empty() {
                return Ok(());
            }
            match self.socket.write(&self.output[self.sent..]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                written => self.sent += written?,
            }
        }
    }

    fn encode_batch(&mut self) -> io::Result<()> {
        self.output.clear();
        self.sent = 0;
        while self.output.len() < BATCH_BYTES
            && let Some(frame) = self.frames.pop_front()
        {
            wire::encode(&frame, &mut self.output);
        }
        if let Some(tls) = &mut self.tls {
            tls.writer().write_all(&self.output)?;
            self.output.clear();
            while tls.wants_write() {
                tls.write_tls(&mut self.output)?;
            }
        }
        Ok(())
    }

    /// Reads from the socket once.
    pub fn receive(&mut self, scratch: &mut [u8]) -> io::Result<()> {
        let mut received = match self.socket.read(scratch) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            length => &scratch[..length?],
        };
        self.heard_at = Instant::now();
        self.input.drain(..std::mem::take(&mut self.consumed));
        let Some(tls) = &mut self.tls else {
            self.input.extend_from_slice(received);
            return Ok(());
        };
        while !received.is_empty() {
            if tls.read_tls(&mut received)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let mut left = tls.process_new_packets().map_err(io::Error::other)?.plaintext_bytes_to_read();
            let mut reader = tls.reader();
            while left > 0 {
                let plain = io::BufRead::fill_buf(&mut reader)?;
                let length = plain.len();
                self.input.extend_from_slice(plain);
                io::BufRead::consume(&mut reader, length);
                left -= length;
            }
        }
        Ok(())
    }

    pub fn next_frame(&mut self, limit: usize) -> io::Result<Option<Frame>> {
        let mut rest = &self.input[self.consumed..];
        let frame = wire::decode(&mut rest, limit).map_err(io::Error::other)?;
        self.consumed = self.input.len() - rest.len();
        Ok(frame)
    }
}
