//! Speed and accuracy of the template miner, beside the crate `logdrain`, on public logs:
//! `cargo bench -p holdfast-logs --features comparisons --bench templates -- FOLDER`.
//!
//! Accuracy is the share of lines whose group is exactly the true one, as in publications about log parsers.

use std::collections::HashMap;
use std::error::Error;
use std::hint::black_box;
use std::path::{Path, PathBuf};

use holdfast_logs::analyze::{Analyzer, Options};
use holdfast_logs::watch::Watcher;
use holdfast_logs::{Line, Miner, Rules};

const HELP: &str = "\
Name the folder with the data, as an argument or in HOLDFAST_LOG_DATA. It needs the files *.log and
*.log_structured.csv of github.com/logpai/loghub (folders *_2k), whose authors labelled them.";

/// Each way is timed for as many rounds over all lines as make about this many.
const LINES: usize = 2_000_000;

/// One log, with the true template of each line.
struct Sample {
    name: String,
    raw: Vec<String>,
    messages: Vec<String>,
    truth: Vec<String>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let argument = std::env::args().skip(1).find(|argument| !argument.starts_with("--"));
    let Some(folder) = argument.or_else(|| std::env::var("HOLDFAST_LOG_DATA").ok()) else {
        println!("{HELP}");
        return Ok(());
    };
    let samples = load(Path::new(&folder))?;
    if samples.is_empty() {
        println!("{folder} has no data. {HELP}");
        return Ok(());
    }
    print_accuracy(&samples);
    print_notices(&samples);
    print_speed(&samples);
    Ok(())
}

fn print_accuracy(samples: &[Sample]) {
    println!("{:<24}{:>10}{:>10}{:>10}", "accuracy", "messages", "lines", "logdrain");
    let mut sums = [0.0; 3];
    for sample in samples {
        let logdrain = logdrain::Miner::builder().build().expect("the default options are valid");
        let scores = [
            accuracy(&analyze(&sample.messages), &sample.truth),
            accuracy(&analyze(&sample.raw), &sample.truth),
            accuracy(
                &sample.messages.iter().map(|m| logdrain.add(m).cluster_id).collect::<Vec<_>>(),
                &sample.truth,
            ),
        ];
        println!("{:<24}{:>10.3}{:>10.3}{:>10.3}", sample.name, scores[0], scores[1], scores[2]);
        sums.iter_mut().zip(scores).for_each(|(sum, score)| *sum += score / samples.len() as f64);
    }
    println!("{:<24}{:>10.3}{:>10.3}{:>10.3}\n", "mean", sums[0], sums[1], sums[2]);
}

fn analyze(lines: &[String]) -> Vec<u32> {
    let mut analyzer = Analyzer::new(Options { lines: true, written_at: None }, Rules::built_in());
    lines.iter().for_each(|line| analyzer.add(line.as_bytes()));
    analyzer.finish().lines.unwrap_or_default()
}

fn accuracy<T: Eq + std::hash::Hash + Copy>(found: &[T], truth: &[String]) -> f64 {
    let mut sizes: HashMap<(Option<T>, Option<&str>), usize> = HashMap::new();
    for (&id, event) in found.iter().zip(truth) {
        for key in [(Some(id), None), (None, Some(&**event)), (Some(id), Some(&**event))] {
            *sizes.entry(key).or_default() += 1;
        }
    }
    let exact = found.iter().zip(truth).filter(|&(&id, event)| {
        let both = sizes[&(Some(id), Some(&**event))];
        both == sizes[&(Some(id), None)] && both == sizes[&(None, Some(&**event))]
    });
    exact.count() as f64 / truth.len() as f64
}

/// What a watcher reports when it reads the lines at the times that they state.
fn print_notices(samples: &[Sample]) {
    println!("{:<24}{:>10}{:>10}{:>10}{:>10}", "notices", "days", "new", "bursts", "errors");
    for sample in samples {
        let mut watcher = Watcher::default();
        let mut counts = [0; 3];
        let (mut first, mut last) = (None, 0);
        for line in &sample.raw {
            let Some(at) = Line::parse(line).time.and_then(|time| time.millis(Some(1_700_000_000_000)))
            else {
                continue;
            };
            last = at.max(last);
            first.get_or_insert(at);
            if let Some(notice) = watcher.add(last, line) {
                counts[notice.kind as usize] += 1;
            }
        }
        let days = (last - first.unwrap_or(last)) as f64 / 86_400_000.0;
        println!("{:<24}{days:>10.2}{:>10}{:>10}{:>10}", sample.name, counts[0], counts[1], counts[2]);
    }
    println!();
}

fn print_speed(samples: &[Sample]) {
    println!("{:<24}{:>20}{:>10}", "speed on one core", "lines a second", "MB/s");
    let messages: Vec<&str> =
        samples.iter().flat_map(|sample| &sample.messages).map(|line| &**line).collect();
    let lines: Vec<&str> = samples.iter().flat_map(|sample| &sample.raw).map(|line| &**line).collect();
    let mut miner = Miner::default();
    measure("templates", &messages, |line| consume(miner.add(line)));
    let logdrain = logdrain::Miner::builder().build().expect("the default options are valid");
    measure("templates by logdrain", &messages, |line| consume(logdrain.add(line)));
    measure("headers", &lines, |line| consume(Line::parse(line)));
    let rules = Rules::built_in();
    measure("known causes", &messages, |line| consume(rules.find(line)));
    measure("secrets", &messages, |line| consume(holdfast_logs::secrets::mask(line)));
    let mut analyzer = Analyzer::new(Options::default(), Rules::built_in());
    measure("analysis of a file", &lines, |line| analyzer.add(line.as_bytes()));
    black_box(analyzer.finish());
}

fn consume<T>(value: T) {
    black_box(&value);
}

fn measure(name: &str, lines: &[&str], mut add: impl FnMut(&str)) {
    let rounds = LINES.div_ceil(lines.len());
    let bytes: usize = lines.iter().map(|line| line.len() + 1).sum();
    let start = cpu_seconds();
    for _ in 0..rounds {
        lines.iter().for_each(|line| add(line));
    }
    let seconds = cpu_seconds() - start;
    let per_second = |amount: usize| (amount * rounds) as f64 / seconds;
    println!("{name:<24}{:>20.0}{:>10.0}", per_second(lines.len()), per_second(bytes) / 1e6);
}

/// What this thread has used of a core, so that other programs don't count.
fn cpu_seconds() -> f64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

fn load(folder: &Path) -> Result<Vec<Sample>, Box<dyn Error>> {
    let mut files: Vec<PathBuf> =
        std::fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<Result<_, std::io::Error>>()?;
    files.sort();
    let mut samples = Vec::new();
    for path in files {
        let Some(log) = path.to_str().and_then(|path| path.strip_suffix("_structured.csv")) else { continue };
        let mut reader = csv::Reader::from_path(&path)?;
        let header = reader.headers()?.clone();
        let rows = reader.records().collect::<Result<Vec<_>, _>>()?;
        let column = |name: &str| {
            let at = header
                .iter()
                .position(|column| column == name)
                .ok_or(format!("{}: no column {name}", path.display()))?;
            Ok::<_, String>(rows.iter().map(|row| row[at].to_owned()).collect::<Vec<_>>())
        };
        let raw = String::from_utf8_lossy(&std::fs::read(log)?).lines().map(str::to_owned).collect();
        let name = Path::new(log).file_stem().unwrap_or_default().to_string_lossy().into_owned();
        samples.push(Sample { name, raw, messages: column("Content")?, truth: column("EventId")? });
    }
    Ok(samples)
}
