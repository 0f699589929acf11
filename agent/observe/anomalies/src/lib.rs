//! Finds anomalies in time series: scores each value from those before it.
//!
//! - [`Detector`] scores the values of one series. It needs no training and no settings for each series.
//! - [`Budget`] turns the scores of many series into alarms, within a number of false alarms that the user accepts.
//! - [`Peers`] finds the replica that differs from the others.
//! - [`predict`] continues the recent trend of a series.
//! - [`analyze`] does the work of `holdfast analyze metrics`: it reads a table of times and values, and reports.
//!
//! ```
//! use holdfast_anomalies::{AlarmChange, Budget, BudgetSettings, Detector, Settings};
//!
//! let mut detector = Detector::new(Settings::default());
//! let mut budget = Budget::new(BudgetSettings { alarms_per_day: 1.0 / 7.0, series: 150 });
//! let mut alarms = 0;
//! for minute in 0..4 * 24 * 60 {
//!     let cpu = if minute > 5000 { 100.0 } else { 20.0 + f64::from(minute % 7) };
//!     let at_ms = i64::from(minute) * 60_000;
//!     let score = detector.observe(at_ms, cpu);
//!     if let Some(AlarmChange::Started(_)) = budget.observe(&"cpu", at_ms, &score) {
//!         alarms += 1;
//!     }
//! }
//! assert_eq!(alarms, 1);
//! ```
//!
//! Nothing here reads a clock or does I/O. The same input always gives the same output.

pub mod analyze;
mod budget;
mod detector;
mod median;
mod peers;
mod trend;

pub use budget::{Alarm, AlarmChange, Budget, BudgetSettings, MAX_MEMBERS, MAX_OPEN, Member};
pub use detector::{Detector, Kind, MAX_SERIES_BYTES, Score, Settings};
pub use peers::{MIN_PEERS, Outlier, PeerSettings, Peers};
pub use trend::{MIN_COVERAGE, predict};
