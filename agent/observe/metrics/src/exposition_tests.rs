use super::*;
use proptest::prelude::*;

fn problem(text: &str) -> Option<(usize, Problem)> {
    match parse(text.as_bytes(), Format::Prometheus) {
        Err(ParseError::Line { line, problem }) => Some((line, problem)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_page_in_prometheus_format() {
    let page = r#"# HELP http_requests_total Requests,\nby "code".
# TYPE http_requests_total counter
http_requests_total{method="post",code="200"} 1027 1395066363000
http_requests_total { method = "a\\b\"c\n" , } 3e2

# a comment
# TYPE latency_seconds histogram
latency_seconds_bucket{le="0.5"} 3
latency_seconds_bucket{le="+Inf"} 4
latency_seconds_sum 2.5
latency_seconds_count 4
temperature NaN
temperature{room="a"} -Inf
"#;
    let families = parse(page.as_bytes(), Format::Prometheus).unwrap();
    let [requests, latency, temperature] = &families[..] else { panic!("{families:#?}") };
    assert_eq!((requests.kind, &*requests.help), (Kind::Counter, "Requests,\nby \"code\"."));
    assert_eq!(requests.samples[0].timestamp, Some(1_395_066_363.0));
    assert_eq!(requests.samples[0].label("code"), Some("200"));
    assert_eq!((requests.samples[1].value, requests.samples[1].timestamp), (300.0, None));
    assert_eq!(requests.samples[1].label("method"), Some("a\\b\"c\n"));
    assert_eq!((latency.kind, latency.samples.len()), (Kind::Histogram, 4));
    assert_eq!(latency.samples[1].label("le"), Some("+Inf"));
    assert!(temperature.samples[0].value.is_nan());
    assert_eq!((temperature.kind, temperature.samples[1].value), (Kind::Unknown, f64::NEG_INFINITY));
}

#[test]
fn a_page_in_openmetrics_format() {
    let page = "# TYPE jobs counter\n# UNIT jobs seconds\n# HELP jobs Done.\n\
                jobs_total{a=\"b\"} 17.0 1520879607.789 # {trace=\"x\"} 0.67\njobs_created 1520000000\n\
                # TYPE build info\nbuild_info{version=\"1\"} 1\n# EOF\nanything else";
    let families = parse(page.as_bytes(), Format::OpenMetrics).unwrap();
    let [jobs, build] = &families[..] else { panic!("{families:#?}") };
    assert_eq!((jobs.unit, jobs.samples.len()), ("seconds", 2));
    assert_eq!(jobs.samples[0].timestamp, Some(1_520_879_607.789));
    assert_eq!(build.kind, Kind::Info);
    assert_eq!(Format::of_content_type("application/openmetrics-text; version=1.0.0"), Format::OpenMetrics);
    assert_eq!(Format::of_content_type("text/plain;version=0.0.4"), Format::Prometheus);
}

#[test]
fn names_in_quotation_marks() {
    let page = "# TYPE \"my.metric\" gauge\n{\"my.metric\", \"a label\"=\"x\"} 1\n";
    let families = parse(page.as_bytes(), Format::Prometheus).unwrap();
    assert_eq!((&*families[0].name, families[0].kind, families.len()), ("my.metric", Kind::Gauge, 1));
    assert_eq!(families[0].samples[0].label("a label"), Some("x"));
}

#[test]
fn errors_name_the_line() {
    assert_eq!(problem("a 1\n\n7a 1\n"), Some((3, Problem::Name)));
    assert_eq!(problem("a one"), Some((1, Problem::Value)));
    assert_eq!(problem("a"), Some((1, Problem::Value)));
    assert_eq!(problem("a 1 x"), Some((1, Problem::Timestamp)));
    assert_eq!(problem("a 1 2 3"), Some((1, Problem::Rest)));
    assert_eq!(problem("a{b=\"c} 1"), Some((1, Problem::Quote)));
    assert_eq!(problem("a{b=\"c\" d=\"e\"} 1"), Some((1, Problem::Label)));
    assert_eq!(problem("a{b} 1"), Some((1, Problem::Label)));
    assert_eq!(problem("{b=\"c\"} 1"), Some((1, Problem::Name)));
    assert_eq!(problem("# TYPE a thing"), Some((1, Problem::Kind)));
    assert_eq!(problem("a 1\n# TYPE a gauge"), Some((2, Problem::SecondKind)));
    let repeated = "# TYPE a gauge\na{q=\"1\"} 1\n# HELP a Waits.\n# TYPE a gauge\na{q=\"2\"} 2\n";
    assert!(parse(repeated.as_bytes(), Format::Prometheus).is_ok());
    let error = parse(b"a 1\n\xff 1", Format::Prometheus).unwrap_err();
    assert_eq!(error.to_string(), "line 2 of the page of metrics: it isn't valid UTF-8");
}

#[test]
fn pages_beyond_the_limits_are_refused() {
    let page = "a 1\n".repeat(SAMPLES_MAX);
    assert_eq!(parse(page.as_bytes(), Format::Prometheus).unwrap()[0].samples.len(), SAMPLES_MAX);
    let more = page + "a 1\n";
    assert_eq!(parse(more.as_bytes(), Format::Prometheus), Err(ParseError::TooMany));
    let long = vec![b'\n'; BYTES_MAX + 1];
    assert_eq!(parse(&long, Format::Prometheus), Err(ParseError::TooLong(BYTES_MAX + 1)));
    let labels = format!("a{{{}}} 1", "b=\"c\",".repeat(LABELS_MAX + 1));
    assert_eq!(problem(&labels), Some((1, Problem::Labels)));
}

proptest! {
    #[test]
    fn no_page_makes_it_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..80),
        text in "([a-c#{}=,\"\\\\ 01é\n]|TYPE|HELP|\\+Inf){0,40}",
    ) {
        for format in [Format::Prometheus, Format::OpenMetrics] {
            let _any = parse(&bytes, format);
            let _any = parse(text.as_bytes(), format);
        }
    }

    #[test]
    fn any_label_is_read_as_it_was_written(value in ".{0,20}", number in any::<f64>()) {
        let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let page = format!("a{{b=\"{escaped}\"}} {number}\n");
        let families = parse(page.as_bytes(), Format::Prometheus).unwrap();
        let sample = &families[0].samples[0];
        prop_assert_eq!(sample.label("b"), Some(&*value));
        prop_assert!(sample.value == number || number.is_nan());
    }
}
