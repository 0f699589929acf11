//! The types of receivers, one file each.
//!
//! A new type is a file with a `TYPE`, and a line in `TYPES`.

pub mod elasticsearch;
pub mod fluentd;
pub mod journald;
pub mod logstash;
pub mod otlp;
pub mod syslog;

use crate::ExportType;

/// All types, in the order in which messages list them.
pub const TYPES: &[ExportType] =
    &[fluentd::TYPE, logstash::TYPE, elasticsearch::TYPE, otlp::TYPE, syslog::TYPE, journald::TYPE];
