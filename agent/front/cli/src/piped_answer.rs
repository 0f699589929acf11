//! Takes the answer to a question from input that is no terminal.
//!
//! That input often belongs to another program, as in `while read host; do holdfast …; done < hosts`. So its first line
//! is looked at without being read, and is read only if it is an answer.

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{FileType, fstat, tell},
    io::{self, Errno},
    net::{RecvFlags, recv},
    pipe::{PipeFlags, SpliceFlags, pipe_with, tee},
};
use std::{
    os::fd::BorrowedFd,
    time::{Duration, Instant},
};

/// A longer line is no answer.
const LINE_BYTES: usize = 512;
/// The pause before an incomplete line is looked at again.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Reads the first line if `is_answer` accepts it, and returns it without surrounding spaces. Waits for it `within` at most.
pub fn take(input: BorrowedFd<'_>, within: Duration, is_answer: impl Fn(&str) -> bool) -> Option<String> {
    let mut line = first_line(input, within).ok()?;
    let answer = str::from_utf8(&line).ok()?.trim_start_matches('\u{feff}').trim().to_owned();
    if answer.is_empty() || !is_answer(&answer) {
        return None;
    }
    // These bytes are there, so this doesn't block. The answer counts even if they can't be removed.
    let _ = io::retry_on_intr(|| io::read(input, &mut line[..]));
    Some(answer)
}

/// The first line with its end, which stays in the input. If the input ends or stays silent before, what there is.
fn first_line(input: BorrowedFd<'_>, within: Duration) -> io::Result<Vec<u8>> {
    let kind = FileType::from_raw_mode(fstat(input)?.st_mode);
    let began = Instant::now();
    loop {
        // Before the bytes, so that those that were written just before the end aren't missed.
        let has_ended = kind == FileType::RegularFile || is_closed(input)?;
        let mut bytes = peek(input, kind)?;
        if let Some(end) = bytes.iter().position(|byte| *byte == b'\n') {
            bytes.truncate(end + 1);
            return Ok(bytes);
        }
        if bytes.len() == LINE_BYTES {
            return Ok(Vec::new());
        }
        if has_ended || began.elapsed() >= within {
            return Ok(bytes);
        }
        std::thread::sleep(LOOK_AGAIN);
    }
}

/// Whether the writer has closed its end.
fn is_closed(input: BorrowedFd<'_>) -> io::Result<bool> {
    let mut polled = [PollFd::new(&input, PollFlags::RDHUP)];
    io::retry_on_intr(|| poll(&mut polled, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })))?;
    Ok(!polled[0].revents().is_empty())
}

/// Copies the first bytes that are there now. Never blocks.
fn peek(input: BorrowedFd<'_>, kind: FileType) -> io::Result<Vec<u8>> {
    let mut bytes = [0; LINE_BYTES];
    let copied = match kind {
        FileType::RegularFile => io::pread(input, &mut bytes[..], tell(input)?),
        FileType::Socket => {
            recv(input, &mut bytes[..], RecvFlags::PEEK | RecvFlags::DONTWAIT).map(|(n, _)| n)
        }
        FileType::Fifo => {
            let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
            tee(input, &writer, LINE_BYTES, SpliceFlags::NONBLOCK)
                .and_then(|_| io::read(&reader, &mut bytes[..]))
        }
        // Devices, such as /dev/null, can't be looked at.
        _ => Err(Errno::NOTSUP),
    };
    match copied {
        Ok(length) => Ok(bytes[..length].to_vec()),
        Err(Errno::AGAIN | Errno::INTR) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs::File,
        io::{Read as _, Seek as _, Write as _},
        os::{
            fd::{AsFd as _, OwnedFd},
            unix::net::UnixStream,
        },
    };

    const LONG: Duration = Duration::from_secs(60);

    fn is_answer(line: &str) -> bool {
        ["y", "n"].contains(&line)
    }

    /// The reading and the writing end of a pipe, and of a socket.
    fn streams() -> [(File, File); 2] {
        let (pipe, socket) = (rustix::pipe::pipe().unwrap(), UnixStream::pair().unwrap());
        [pipe, (OwnedFd::from(socket.0), OwnedFd::from(socket.1))].map(|(from, to)| (from.into(), to.into()))
    }

    #[test]
    fn only_an_answer_is_taken_from_the_input() {
        let long = format!("n{}x\n", " ".repeat(LINE_BYTES));
        for (text, answer, rest) in [
            ("n\nh3\n", Some("n"), "h3\n"),
            (" y \r\n", Some("y"), ""),
            ("n", Some("n"), ""),
            ("node3\nn\n", None, "node3\nn\n"),
            ("\nn\n", None, "\nn\n"),
            ("", None, ""),
            (&long, None, &long),
        ] {
            let mut file = tempfile::tempfile().unwrap();
            write!(file, "read before\n{text}").unwrap();
            file.seek(std::io::SeekFrom::Start(12)).unwrap();
            let written =
                streams().map(|(from, mut to)| to.write_all(text.as_bytes()).map(|()| from).unwrap());
            for mut input in written.into_iter().chain([file]) {
                assert_eq!(take(input.as_fd(), LONG, is_answer).as_deref(), answer, "{text:?}");
                let mut left = String::new();
                input.read_to_string(&mut left).unwrap();
                assert_eq!(left, rest);
            }
        }
        assert_eq!(take(File::open("/dev/null").unwrap().as_fd(), LONG, is_answer), None);
    }

    #[test]
    fn silence_is_no_answer_and_a_slow_line_is_awaited() {
        for (input, mut to) in streams() {
            assert_eq!(take(input.as_fd(), LOOK_AGAIN, is_answer), None);
            to.write_all(b"n").unwrap();
            let writer = std::thread::spawn(move || {
                std::thread::sleep(5 * LOOK_AGAIN);
                to.write_all(b"ode3\n").unwrap();
            });
            assert_eq!(take(input.as_fd(), LONG, is_answer), None, "n is only the beginning of the line");
            writer.join().unwrap();
        }
    }
}
