//! Reads what the kernel measures of a host, its disks, its network and the processes on it.
//!
//! `Host` and `Devices` measure the host, `Instance` one instance of a workload. `cluster_core::metrics` is the
//! catalogue of what they return. `KernelLog` follows the kernel's messages, and `exposition` reads the metrics that a
//! workload exports itself.

mod counter;
pub mod exposition;
mod host;
mod instance;
mod kernel_file;
mod kernel_log;
mod parts;
mod readings;
mod roots;
mod text;

pub use host::{DEVICES_EVERY, Devices, Host, Source, device_sources, host_sources, pressure_of_last_minute};
pub use instance::{Instance, Members, ProcessTable};
pub use kernel_file::KernelFile;
pub use kernel_log::{KernelLog, Level, LogError, Record, Records, kernel_time};
pub use readings::{Reading, Readings};
pub use roots::Roots;
