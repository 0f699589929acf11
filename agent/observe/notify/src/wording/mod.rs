//! The text of a message: its language, layout and markup.

mod bounded;
pub(super) mod brevity;
mod compile;
mod layout;
pub mod markdown;
pub mod phrases;
pub(super) mod sms_variable;
pub mod subject;
pub(super) mod translation;
pub mod variables;
pub mod words;
pub mod zone;
