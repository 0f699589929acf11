//! What workloads write: metrics and log lines.

use super::{Target, texts};
use holdfast_logs::{
    Line, Rules,
    analyze::{Analyzer, Options},
    multiline::Joiner,
    secrets,
    watch::{Settings, Watcher},
    without_colors,
};
use holdfast_metrics::exposition::{Format, parse};
use std::sync::OnceLock;

pub const METRICS: Target = Target { name: "metrics_page", run: metrics_page, examples: pages };
pub const LOG: Target = Target { name: "log", run: log, examples: logs };

pub fn metrics_page(data: &[u8]) {
    for format in [Format::Prometheus, Format::OpenMetrics] {
        let Ok(families) = parse(data, format) else { continue };
        for family in &families {
            let histograms = family.histograms();
            for (histogram, earlier) in histograms.iter().zip(histograms.iter().skip(1)) {
                let (_, _) = (histogram.quantile(0.99), histogram.since(earlier));
            }
        }
    }
}

/// The lines are followed as they are written, and analysed as a file.
pub fn log(data: &[u8]) {
    static RULES: OnceLock<Rules> = OnceLock::new();
    let rules = RULES.get_or_init(Rules::built_in);
    let mut watcher = Watcher::new(Settings { warm_up_ms: 0, ..Settings::default() });
    let mut joiner = Joiner::default();
    // The rules were tried on each line above.
    let none = Rules::parse("").expect("no rules are valid rules");
    let mut analyzer = Analyzer::new(Options { lines: true, written_at: Some(0) }, none);
    let text = String::from_utf8_lossy(data);
    let mut events: Vec<_> = text.lines().filter_map(|line| joiner.push(&without_colors(line))).collect();
    events.extend(std::iter::from_fn(|| joiner.flush()));
    for (second, event) in (0..).zip(events) {
        let line = Line::parse(&event.text);
        let _ = rules.find(&line.message);
        let _ = secrets::mask(&line.message);
        let _ = watcher.add(second * 1_000, &event.text);
    }
    data.chunks(100).for_each(|piece| analyzer.read(piece));
    let _ = analyzer.finish().to_string();
}

fn pages() -> Vec<Vec<u8>> {
    texts(&[
        "# HELP a Requests\n# TYPE a histogram\na_bucket{path=\"/\",le=\"0.1\"} 50\na_bucket{path=\"/\",le=\"+Inf\"} \
         100\na_sum{path=\"/\"} 30\na_count{path=\"/\"} 100\na_bucket{path=\"/b\",le=\"+Inf\"} 0\n",
        "# TYPE requests_total counter\nrequests_total{code=\"200\",text=\"a\\\"\\n\\\\b\"} 1027 1395066363000\n",
        "# TYPE foo counter\n# UNIT foo seconds\nfoo_total 17.0 1520879607.789 # {trace_id=\"x\"} 0.67\n# EOF\n",
        "{\"my.metric\",\"label name\"=\"x\"} NaN\nup 1e3\n",
    ])
}

fn logs() -> Vec<Vec<u8>> {
    texts(&[
        "Jan  2 03:04:05 web1 kernel: Out of memory: Killed process 2113 (java)\n",
        "2024-01-02 03:04:05,678 ERROR [main] c.e.App - it failed password=hunter2\njava.lang.RuntimeException: a\n\tat \
         com.example.App.run(App.java:7)\nCaused by: java.io.IOException: no disk\n\t... 12 more\n",
        "{\"log\":\"a line\\n\",\"stream\":\"stderr\",\"time\":\"2024-01-02T03:04:05.678901234Z\"}\n\
         2024-01-02T03:04:05.678Z stdout P half a \n2024-01-02T03:04:05.678Z stdout F line\n",
        "{\"level\":\"error\",\"ts\":1704164645.1,\"msg\":\"dial tcp 10.0.0.1:80: connect: connection refused\"}\n",
        "time=\"2024-01-02T03:04:05Z\" level=warning msg=\"disk is slow\" took=3.5s\n",
        "Traceback (most recent call last):\n  File \"run.py\", line 3, in <module>\n    run()\nKeyError: 'a'\n",
        "panic: runtime error: index out of range [3]\n\ngoroutine 1 [running]:\nmain.run(0x3)\n\t/src/main.go:7 +0x1d\n",
        "10.0.0.9 - - [02/Jan/2024:03:04:05 +0000] \"GET /a?token=abc HTTP/1.1\" 500 12 \"-\" \"curl\"\n",
        "<13>1 2024-01-02T03:04:05Z host app 12 ID47 [x a=\"b\"] \u{1b}[31mred\u{1b}[0m\n",
    ])
}
