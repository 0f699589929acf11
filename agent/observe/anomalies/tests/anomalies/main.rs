//! Tests the detector, and the analysis of tables, through the public interface.

mod cluster;
mod counters;
mod exports;
mod gaps;
mod healthy;
mod levels;
mod notes;
mod properties;
mod tables;
