//! A session with an SMSC: logs in, sends requests, and reads the answers.

use crate::{SendError, network::http::root_cause};
use futures::{SinkExt as _, StreamExt as _};
use rusmpp::{Command, CommandId, CommandStatus, Pdu, pdus::BindTransmitter, tokio_codec::CommandCodec};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::codec::Framed;

/// The maximum length of a command from the SMSC. A longer one ends the session, since all valid answers are short.
const ANSWER_BYTES: usize = 4_096;
/// The wait before the next attempt if the SMSC throttles or its queue is full.
pub const THROTTLED_FOR: Duration = Duration::from_secs(10);
/// The bit that is set in the command id of answers.
const ANSWERS: u32 = 0x8000_0000;

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

pub struct Session {
    framed: Framed<Box<dyn Stream>, CommandCodec>,
    /// Sequence number of the last request.
    last: u32,
}

impl Session {
    /// Logs in over a new connection. The caller puts "the SMSC …" before the errors.
    pub async fn open(stream: Box<dyn Stream>, login: BindTransmitter) -> Result<Self, SendError> {
        let codec = CommandCodec::new().with_max_length(ANSWER_BYTES);
        let mut session = Self { framed: Framed::new(stream, codec), last: 0 };
        let sequence = session.request(login).await?;
        loop {
            let answer = session.answer().await?;
            if answer.sequence_number() == sequence || answer.id() == CommandId::GenericNack {
                check_response(&answer, CommandId::BindTransmitterResp)?;
                return Ok(session);
            }
        }
    }

    pub async fn unbind(&mut self) -> Result<(), SendError> {
        let sequence = self.request(Pdu::Unbind).await?;
        while self.answer().await?.sequence_number() != sequence {}
        Ok(())
    }

    /// Sends a request and returns its sequence number, which the answer repeats.
    pub async fn request(&mut self, pdu: impl Into<Pdu>) -> Result<u32, SendError> {
        self.last += 1;
        self.send(Command::new(CommandStatus::EsmeRok, self.last, pdu)).await?;
        Ok(self.last)
    }

    async fn send(&mut self, command: Command) -> Result<(), SendError> {
        self.framed
            .send(command)
            .await
            .map_err(|cause| SendError::temporary(format!("can't be written to: {}", root_cause(&cause))))
    }

    /// Waits for the next answer to one of our requests. Meanwhile it answers requests of the SMSC. The future can be
    /// dropped at any time.
    pub async fn answer(&mut self) -> Result<Command, SendError> {
        loop {
            let command = match self.framed.next().await {
                Some(Ok(command)) => command,
                Some(Err(cause)) => {
                    let cause = root_cause(&cause);
                    return Err(SendError::temporary(format!(
                        "sent an answer that is incomplete or isn't SMPP: {cause}"
                    )));
                }
                None => return Err(SendError::temporary("closed the connection before it answered")),
            };
            let sequence = command.sequence_number();
            match command.id() {
                CommandId::EnquireLink => {
                    self.send(Command::new(CommandStatus::EsmeRok, sequence, Pdu::EnquireLinkResp)).await?;
                }
                CommandId::Unbind => {
                    return Err(SendError::temporary("ended the session before it answered"));
                }
                id if u32::from(id) & ANSWERS != 0 => return Ok(command),
                _ => {}
            }
        }
    }
}

/// Whether the SMSC accepted a request. `expected` is the command that answers it.
pub fn check_response(answer: &Command, expected: CommandId) -> Result<(), SendError> {
    classify(answer.status())?;
    if answer.id() == expected {
        return Ok(());
    }
    Err(SendError::temporary(format!("answered with command 0x{:08X}", u32::from(answer.id()))))
}

/// Maps a command status of SMPP 3.4 (5.1.3) to an error, for sessions and for messages.
fn classify(status: CommandStatus) -> Result<(), SendError> {
    use CommandStatus as S;
    let code = u32::from(status);
    let wrong = |key: &str| {
        Err(SendError::permanent(format!("refused with 0x{code:02X}; fix {key}, or ask the provider")))
    };
    match status {
        S::EsmeRok => Ok(()),
        S::EsmeRthrottled => Err(SendError::wait(format!("0x{code:02X}, too fast"), THROTTLED_FOR)),
        S::EsmeRmsgqful => Err(SendError::wait(format!("0x{code:02X}, its queue is full"), THROTTLED_FOR)),
        S::EsmeRinvpaswd => wrong("`password`"),
        S::EsmeRinvsysid => wrong("`system_id`"),
        S::EsmeRinvsystyp => wrong("`system_type`"),
        S::EsmeRbindfail => wrong("`system_id`, `password` or `system_type`"),
        S::EsmeRinvsrcadr | S::EsmeRinvsrcton | S::EsmeRinvsrcnpi => wrong("`from`"),
        S::EsmeRinvdstadr | S::EsmeRinvdstton | S::EsmeRinvdstnpi => wrong("the number in `to`"),
        S::EsmeRinvmsglen | S::EsmeRinvesmclass | S::EsmeRinvdcs => {
            Err(SendError::permanent(format!("refused with 0x{code:02X}: the SMSC doesn't accept this text")))
        }
        S::EsmeRalybnd => Err(SendError::temporary(format!(
            "refused with 0x{code:02X}: another session of this `system_id` is open"
        ))),
        _ => Err(SendError::temporary(format!("refused with 0x{code:02X}"))),
    }
}
