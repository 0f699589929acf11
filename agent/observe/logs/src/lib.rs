//! Reads log lines: finds the time, level and process of each, groups lines that one statement wrote, and names the
//! cause of well-known messages.
//!
//! | module | what it does |
//! | --- | --- |
//! | [`Reader`] | divides bytes of any encoding into lines, and exports into their records |
//! | [`line`] | splits a line into its header and message |
//! | [`join`] | joins a message and the stack trace after it |
//! | [`miner`] | finds the templates of messages |
//! | [`known`] | names the cause of well-known messages, by rules |
//! | [`watch`] | notices new templates and bursts in what a program writes |
//! | [`analyze`] | summarises a file |
//! | [`secrets`] | masks passwords, keys and card numbers |
//!
//! The crate does no I/O and has no clock: the same input gives the same output. It takes any input, in linear time,
//! and named limits bound its memory.
//!
//! ```
//! use holdfast_logs::{Line, Miner, Rules};
//!
//! let line = Line::parse("Jan  2 03:04:05 web1 kernel: Out of memory: Killed process 2113 (java)");
//! assert_eq!(line.host.as_deref(), Some("web1"));
//! let rules = Rules::built_in();
//! let found = rules.find(&line.message).expect("a known message");
//! assert_eq!(found.summary, "The kernel killed java (pid 2113) because memory ran out.");
//!
//! let mut miner = Miner::default();
//! let first = miner.add("request 17 took 3 ms");
//! assert_eq!(miner.add("request 18 took 21 ms"), first);
//! assert_eq!(miner.get(first).expect("it was just added").text(), "request <*> took <*>");
//! ```

mod container;
mod level;
mod reader;
mod records;
mod shape;
mod text;

pub mod analyze;
pub mod known;
pub mod line;
pub mod miner;
pub mod multiline;
pub mod secrets;
pub mod watch;

// Only the benchmark uses it, but a development dependency can't be optional.
#[cfg(feature = "comparisons")]
use logdrain as _;

pub use known::Rules;
pub use level::Level;
pub use line::{Line, Time};
pub use miner::{Miner, TemplateId};
pub use reader::Reader;
pub use text::{escape, without_colors};
