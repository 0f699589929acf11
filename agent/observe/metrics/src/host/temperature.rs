//! Temperatures, from `/sys/class/hwmon` or `/sys/class/thermal`. A sensor is asked when its file is read, which may
//! take as long as the device does.

use super::Source;
use crate::{
    Readings, Roots,
    kernel_file::{KernelFile, entries},
    parts::Parts,
};
use cluster_core::metrics::Metric;
use std::{fs, path::PathBuf, time::Instant};

/// Limits outside of this range, in thousandths of a degree Celsius, are mistakes of the device.
const PLAUSIBLE: std::ops::RangeInclusive<i64> = 30_000..=200_000;
/// How many sensors a device may have, and trip points a zone.
const NUMBERS: std::ops::Range<u32> = 0..32;

pub struct Temperature {
    class: PathBuf,
    devices: Parts<Vec<Sensor>>,
}

struct Sensor {
    name: std::sync::Arc<str>,
    input: KernelFile,
    /// The temperature at which the device shuts down, in thousandths of a degree Celsius.
    critical: f64,
}

impl Temperature {
    pub fn new(roots: &Roots) -> Self {
        Self { class: roots.sys.join("class"), devices: Parts::default() }
    }
}

impl Source for Temperature {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        let before = out.len();
        self.read_class("hwmon", hwmon, now, out);
        if out.len() == before {
            // Most zones are in `hwmon` as well.
            self.read_class("thermal", zone, now, out);
        }
        self.devices.forget_others();
    }
}

impl Temperature {
    fn read_class(
        &mut self,
        class: &str,
        find: fn(PathBuf) -> Vec<Sensor>,
        now: Instant,
        out: &mut Readings,
    ) {
        let directory = self.class.join(class);
        for name in entries(&directory) {
            let Some((_, sensors)) = self.devices.get(&name, || find(directory.join(&name))) else {
                continue;
            };
            for sensor in sensors {
                // It may be below zero.
                let degrees = sensor.input.read(now).and_then(|text| text.trim_end().parse::<f64>().ok());
                let share = degrees.map(|degrees| (degrees.max(0.0)) * 100.0 / sensor.critical);
                out.add_of(Metric::Temperature, &sensor.name, share);
            }
        }
    }
}

/// The sensors of a device with a critical limit.
fn hwmon(directory: PathBuf) -> Vec<Sensor> {
    let text = |file: String| Some(fs::read_to_string(directory.join(file)).ok()?.trim_end().to_owned());
    // Several devices may have the same driver, whose name is in the file.
    let device = fs::read_link(directory.join("device"));
    let device = device.ok().and_then(|path| Some(path.file_name()?.to_str()?.to_owned()));
    let device = device.or_else(|| text("name".into())).unwrap_or_default();
    let sensor = |i| {
        let critical = text(format!("temp{i}_crit")).and_then(|text| text.parse().ok());
        let label = text(format!("temp{i}_label")).unwrap_or_else(|| format!("temp{i}"));
        Sensor::new(format!("{device} {label}"), directory.join(format!("temp{i}_input")), critical?)
    };
    NUMBERS.filter_map(sensor).collect()
}

/// The sensor of a thermal zone, if it has a critical limit.
fn zone(directory: PathBuf) -> Vec<Sensor> {
    let text = |file: String| Some(fs::read_to_string(directory.join(file)).ok()?.trim_end().to_owned());
    let is_critical = |i: &u32| text(format!("trip_point_{i}_type")).as_deref() == Some("critical");
    let critical = NUMBERS.into_iter().find(is_critical).and_then(|i| text(format!("trip_point_{i}_temp")));
    let name = text("type".into()).unwrap_or_default();
    let sensor = critical.and_then(|text| Sensor::new(name, directory.join("temp"), text.parse().ok()?));
    sensor.into_iter().collect()
}

impl Sensor {
    fn new(name: String, input: PathBuf, critical: i64) -> Option<Self> {
        let file = KernelFile::new(input);
        PLAUSIBLE.contains(&critical).then(|| Self {
            name: name.trim().into(),
            input: file,
            critical: critical as f64,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn sensors_with_a_plausible_limit_are_measured() {
        let mut fixture = Fixture::new();
        for (file, text) in [
            ("name", "coretemp"),
            ("temp1_input", "50000"),
            ("temp1_crit", "100000"),
            ("temp1_label", "Package id 0"),
            ("temp2_input", "50000"),
            ("temp3_input", "50000"),
            ("temp3_crit", "65261850"),
        ] {
            fixture.write(&format!("sys/class/hwmon/hwmon0/{file}"), &format!("{text}\n"));
        }
        let readings = fixture.read(&mut Temperature::new(fixture.roots()));
        let found: Vec<_> = readings.iter().map(|r| (r.of.as_deref().unwrap(), r.value)).collect();
        assert_eq!(found, [("coretemp Package id 0", 50.0)]);
    }

    #[test]
    fn without_other_sensors_thermal_zones_count() {
        let mut fixture = Fixture::new();
        for (file, text) in [
            ("type", "x86_pkg_temp"),
            ("temp", "45000"),
            ("trip_point_0_type", "passive"),
            ("trip_point_0_temp", "80000"),
            ("trip_point_1_type", "critical"),
            ("trip_point_1_temp", "90000"),
        ] {
            fixture.write(&format!("sys/class/thermal/thermal_zone0/{file}"), &format!("{text}\n"));
        }
        let readings = fixture.read(&mut Temperature::new(fixture.roots()));
        let worst = readings.worst(Metric::Temperature).unwrap();
        assert_eq!((worst.of.as_deref(), worst.value), (Some("x86_pkg_temp"), 50.0));
    }
}
