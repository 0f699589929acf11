//! Measures this host. Each source of metrics has a file, and a line in `host_sources` or `device_sources`.

mod clock;
mod connections;
mod cpu;
mod disk_errors;
mod disk_io;
mod disk_space;
mod ecc;
mod files;
mod heat_throttling;
mod memory;
mod mounts;
mod network;
mod pressure;
mod tasks;
mod tcp;
mod temperature;

pub(crate) use pressure::PressureFile;
pub use pressure::pressure_of_last_minute;

use crate::{Readings, Roots};
use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

/// The suggested interval of `Devices::sample`.
pub const DEVICES_EVERY: Duration = Duration::from_secs(20);

/// A source of metrics.
pub trait Source: Send {
    /// Adds the values of this source. Those that this host doesn't have are left out.
    fn read(&mut self, now: Instant, out: &mut Readings);
}

type Sources = Vec<(&'static str, Box<dyn Source>)>;

/// The sources of `Host`, with their names.
#[must_use]
pub fn host_sources(roots: &Roots) -> Sources {
    vec![
        ("cpu", Box::new(cpu::Cpu::new(roots))),
        ("memory", Box::new(memory::Memory::new(roots))),
        ("pressure", Box::new(pressure::Pressure::new(roots))),
        ("disk_io", Box::new(disk_io::DiskIo::new(roots))),
        ("network", Box::new(network::Network::new(roots))),
        ("tcp", Box::new(tcp::Tcp::new(roots))),
        ("files", Box::new(files::Files::new(roots))),
        ("tasks", Box::new(tasks::Tasks::new(roots))),
        ("clock", Box::new(clock::Clock)),
    ]
}

/// The sources of `Devices`, with their names.
#[must_use]
pub fn device_sources(roots: &Roots, directories: Vec<PathBuf>) -> Sources {
    vec![
        ("disk_errors", Box::new(disk_errors::DiskErrors::new(roots))),
        ("ecc", Box::new(ecc::Ecc::new(roots))),
        ("heat_throttling", Box::new(heat_throttling::HeatThrottling::new(roots))),
        ("disk_space", Box::new(disk_space::DiskSpace::new(roots, directories))),
        ("temperature", Box::new(temperature::Temperature::new(roots))),
    ]
}

/// Measures what the kernel has in memory. It never waits for a device, and is cheap enough for once a second.
pub struct Host(Sources);

impl Host {
    #[must_use]
    pub fn new(roots: &Roots) -> Self {
        Self(host_sources(roots))
    }

    /// Takes one measurement. Rates are averages since the last one, so the first has none.
    pub fn sample(&mut self) -> Readings {
        sample(&mut self.0)
    }
}

/// Measures disks and sensors. May block for as long as a device does, so it needs a thread of its own.
pub struct Devices(Sources);

impl Devices {
    /// Besides the local file systems, those of `directories` are measured, even if they are on the network.
    #[must_use]
    pub fn new(roots: &Roots, directories: Vec<PathBuf>) -> Self {
        Self(device_sources(roots, directories))
    }

    /// Takes one measurement. May block for as long as a device does.
    pub fn sample(&mut self) -> Readings {
        sample(&mut self.0)
    }
}

fn sample(sources: &mut Sources) -> Readings {
    let mut readings = Readings::default();
    for (_, source) in sources {
        source.read(Instant::now(), &mut readings);
    }
    readings
}

#[cfg(test)]
mod tests;
