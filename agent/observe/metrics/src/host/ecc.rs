//! Errors of memory with ECC, from `/sys/devices/system/edac`.

use super::Source;
use crate::{
    Readings, Roots,
    counter::Recent,
    kernel_file::{KernelFile, entries},
    parts::Parts,
};
use cluster_core::metrics::Metric;
use std::{fs, path::PathBuf, sync::Arc, time::Instant};

pub struct Ecc {
    directory: PathBuf,
    controllers: Parts<Vec<Module>>,
}

/// A memory module, or what a controller counts without knowing the module.
struct Module {
    name: Arc<str>,
    errors: [(Metric, KernelFile, Recent); 2],
}

impl Ecc {
    pub fn new(roots: &Roots) -> Self {
        Self { directory: roots.sys.join("devices/system/edac/mc"), controllers: Parts::default() }
    }
}

impl Source for Ecc {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        for name in entries(&self.directory) {
            let modules = self.controllers.get(&name, || find(self.directory.join(&name), &name));
            for module in modules.into_iter().flat_map(|(_, modules)| modules) {
                for (metric, file, recent) in &mut module.errors {
                    let total = file.number(now);
                    out.add_of(*metric, &module.name, total.map(|total| recent.read(now, total)));
                }
            }
        }
        self.controllers.forget_others();
    }
}

/// The modules of a controller, or the controller itself if its driver doesn't tell them apart.
fn find(controller: PathBuf, name: &str) -> Vec<Module> {
    let module = |name: &str, directory: PathBuf, corrected, uncorrected| {
        let errors = |metric, file| (metric, KernelFile::new(directory.join(file)), Recent::default());
        let errors = [errors(Metric::EccCorrected, corrected), errors(Metric::EccUncorrected, uncorrected)];
        Module { name: name.into(), errors }
    };
    let mut modules = Vec::new();
    for entry in entries(&controller) {
        let directory = controller.join(&entry);
        if directory.join("dimm_ce_count").exists() {
            // What is printed on the board, if the driver knows it.
            let label = fs::read_to_string(directory.join("dimm_label")).unwrap_or_default();
            let label =
                if label.trim().is_empty() { format!("{name} {entry}") } else { label.trim().to_owned() };
            modules.push(module(&label, directory, "dimm_ce_count", "dimm_ue_count"));
        }
    }
    let [corrected, uncorrected] =
        if modules.is_empty() { ["ce_count", "ue_count"] } else { ["ce_noinfo_count", "ue_noinfo_count"] };
    modules.push(module(name, controller, corrected, uncorrected));
    modules
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn the_module_with_errors_is_named() {
        let mut fixture = Fixture::new();
        let write =
            |file: &str, text: &str| fixture.write(&format!("sys/devices/system/edac/mc/{file}"), text);
        write("mc0/ce_count", "10\n");
        write("mc0/ce_noinfo_count", "0\n");
        write("mc0/dimm0/dimm_ce_count", "4\n");
        write("mc0/dimm0/dimm_label", "CPU0 B1\n");
        write("mc0/dimm1/dimm_ce_count", "4\n");
        write("mc0/dimm1/dimm_label", "\n");
        write("power/control", "auto\n");
        let mut ecc = Ecc::new(fixture.roots());
        assert_eq!(fixture.read(&mut ecc).value(Metric::EccCorrected), Some(0.0));
        fixture.write("sys/devices/system/edac/mc/mc0/dimm1/dimm_ce_count", "6\n");
        let readings = fixture.read(&mut ecc);
        let found: Vec<_> = readings.iter().map(|r| (r.of.as_deref().unwrap(), r.value)).collect();
        assert_eq!(found, [("CPU0 B1", 0.0), ("mc0 dimm1", 2.0), ("mc0", 0.0)]);
    }

    #[test]
    fn some_controllers_do_not_tell_modules_apart() {
        let mut fixture = Fixture::new();
        fixture.write("sys/devices/system/edac/mc/mc1/ue_count", "1\n");
        let readings = fixture.read(&mut Ecc::new(fixture.roots()));
        let worst = readings.worst(Metric::EccUncorrected).unwrap();
        assert_eq!((worst.of.as_deref(), worst.value, readings.len()), (Some("mc1"), 0.0, 1));
    }
}
