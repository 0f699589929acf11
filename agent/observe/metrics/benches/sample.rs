//! The processor time of one sample of each source, on this host: `cargo bench -p holdfast-metrics --bench sample`.
//!
//! 20 instances are measured as well. Each is this process, with the cgroups whose directories are the arguments:
//! `-- /sys/fs/cgroup/system.slice/example.service`.

use holdfast_metrics::{
    Instance, Members, ProcessTable, Readings, Roots, device_sources, exposition, host_sources,
};
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

const SAMPLES: u32 = 300;
const INSTANCES: usize = 20;
/// Samples are a second apart, as seen by what keeps something for a time. The bench doesn't wait for it.
const INTERVAL: Duration = Duration::from_secs(1);

fn main() {
    let roots = Roots::default();
    for (title, sources) in [
        ("host, every second", host_sources(&roots)),
        ("devices, every 20 seconds", device_sources(&roots, Vec::new())),
    ] {
        println!("{title}");
        let mut sum = 0.0;
        for (name, mut source) in sources {
            sum += measure(name, |now| {
                let mut readings = Readings::default();
                source.read(now, &mut readings);
            });
        }
        println!("  {:<16} {sum:>8.1} µs", "total");
    }
    println!("{INSTANCES} instances");
    // Cargo passes an option.
    let cgroups =
        std::env::args().skip(1).filter(|argument| !argument.starts_with("--")).map(Into::into).collect();
    let root = Some(std::process::id());
    for (name, members) in
        [("with cgroups", Members { cgroups, root }), ("without", Members { cgroups: Vec::new(), root })]
    {
        let mut table = ProcessTable::new(&roots);
        let mut instances: Vec<_> = (0..INSTANCES).map(|_| Instance::new(&roots, members.clone())).collect();
        measure(name, |now| {
            for instance in &mut instances {
                instance.sample_at(now, &mut table);
            }
        });
    }
    println!("exported metrics");
    for samples in [1_000, 10_000] {
        let page = page(samples);
        measure(&format!("{samples} samples"), |_| {
            std::hint::black_box(exposition::parse(page.as_bytes(), exposition::Format::Prometheus).is_ok());
        });
    }
}

/// A page of metrics with as many samples.
fn page(samples: u32) -> String {
    let sample =
        |i| format!("http_requests_total{{method=\"GET\",path=\"/items/{i}\",code=\"200\"}} {i}.5\n");
    (0..samples).map(sample).collect()
}

/// Prints and returns the average processor time in microseconds.
fn measure(name: &str, mut sample: impl FnMut(Instant)) -> f64 {
    let start = Instant::now();
    sample(start);
    let before = processor_time();
    for i in 1..=SAMPLES {
        sample(start + INTERVAL * i);
    }
    let micros = (processor_time() - before).as_secs_f64() * 1e6 / f64::from(SAMPLES);
    println!("  {name:<16} {micros:>8.1} µs");
    micros
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}
