//! What the roles need of a database. Each method is called again and again, and returns soon unless it says otherwise.

use crate::protocol::Message;
use cluster_core::{
    database::duty::{Lead, Source},
    ids::Generation,
    ledger::{DataMark, Leading},
};

/// An error is a sentence for people.
pub type Fallible<T> = Result<T, String>;

/// How data becomes that of a standby. Records that the primary lacks are kept if they may have been confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transfer {
    Copy { keeps_data: bool },
    Rewind { keeps_records_from: Option<u64> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    Percent(u32),
    Done,
    Failed(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Following {
    Starts,
    Connects,
    Streams,
    /// The primary no longer has the records that it needs.
    Lost,
}

pub trait Engine {
    /// Takes the settings, users and hosts of the newest orders.
    fn configure(&mut self, message: &Message);

    /// `None`: there is no data that could be used.
    fn data(&self) -> Option<DataMark>;

    /// Notes durably that the data may have records of this generation.
    fn mark(&mut self, generation: Generation) -> Fallible<()>;

    /// Creates an empty database, and waits for that.
    fn create(&mut self) -> Fallible<()>;

    /// Puts the agent's download in the place of the data, which is kept.
    fn restore(&mut self) -> Fallible<()>;

    /// Runs the server as a standby. One that runs stays as it is. Returns whether it answers.
    fn stand_by(&mut self) -> Fallible<bool>;

    /// Runs the server as a standby that receives nothing. Returns its position, once that is final: the least and the
    /// most that it may be.
    fn hold(&mut self) -> Fallible<Option<(u64, u64)>>;

    fn follow(&mut self, source: &Source) -> Fallible<Following>;

    /// Runs the server as the primary. Returns its state, once it accepts writes.
    fn lead(&mut self, lead: &Lead) -> Fallible<Option<Leading>>;

    /// Why a server that was led has ended by itself, or must be ended.
    fn crash(&mut self) -> Option<String>;

    /// Ends the server, and waits for that. Returns where the last record of a primary begins, if it has stopped in order.
    fn stop(&mut self) -> Option<u64>;

    /// Once it is done, the data has the generation of the source.
    fn begin(&mut self, transfer: Transfer, source: &Source) -> Fallible<()>;

    fn progress(&mut self) -> Progress;

    fn cancel(&mut self);

    fn needs_restart(&self) -> bool;

    /// Whether the newest orders are in force, as far as that needs no restart.
    fn is_current(&self) -> bool;

    /// The newest directory with replaced data that may have commits.
    fn kept(&self) -> Option<std::path::PathBuf>;

    /// What is wrong, although the server does its duty.
    fn trouble(&self) -> Option<String>;
}
