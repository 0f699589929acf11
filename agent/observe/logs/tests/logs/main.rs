//! Tests the reading of logs through the public interface.

mod groups;
mod properties;
