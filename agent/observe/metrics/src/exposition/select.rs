//! Finds the series that a rule selects on a page, and makes one number of them by their declared type.

use super::{Family, Histogram, Kind, Sample};
use cluster_core::{
    alerting::{
        rule_check::Absence,
        selector::{LabelMatcher, Selector},
    },
    limits::clip,
    nearest::nearest,
    text::{Text, catalogue::status},
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    time::{Duration, Instant},
};

/// The quantiles of a histogram are those of the events in this time.
const QUANTILES_OF: Duration = Duration::from_secs(65);
/// Growth within a shorter time is too uneven. Pages are read early when rules change.
const INTERVAL_MIN: Duration = Duration::from_secs(9);
/// A new series with a greater count is taken for an old one that the page didn't show before.
const NEW_COUNT_MAX: f64 = 1_000.0;
/// The most labels or values that a reason names, and the most bytes of each.
const NAMED_MAX: usize = 6;
const NAMED_BYTES: usize = 40;

/// How several series become one number.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Combine {
    Sum,
    /// For values whose sum means nothing: quantiles and times of creation.
    Greatest,
    /// The sum of the growths per second.
    Growth,
    /// This quantile of the buckets of a histogram.
    Quantile(f64),
}

/// The series of one selector at one time.
#[derive(Debug)]
pub struct Selected {
    combine: Combine,
    /// By a hash of their labels, so that a series that is on the page twice counts once.
    series: HashMap<u64, Series>,
}

#[derive(Clone, Copy, Debug)]
struct Series {
    value: f64,
    /// The label `le` of a bucket.
    bound: Option<f64>,
}

/// The samples of a page by their names. A program may declare a type far from its samples.
pub struct Page<'a> {
    workload: &'a str,
    kinds: HashMap<&'a str, Kind>,
    samples: BTreeMap<&'a str, Vec<&'a Sample<'a>>>,
}

impl<'a> Page<'a> {
    #[must_use]
    pub fn new(workload: &'a str, families: &'a [Family<'a>]) -> Self {
        let declared = families.iter().filter(|family| family.kind != Kind::Unknown);
        let mut samples: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for sample in families.iter().flat_map(|family| &family.samples) {
            samples.entry(&*sample.name).or_default().push(sample);
        }
        Self { workload, kinds: declared.map(|family| (&*family.name, family.kind)).collect(), samples }
    }

    /// The series of a selector, or why there are none.
    pub fn select(&self, selector: &Selector) -> Result<Selected, Absence> {
        let mut matchers = selector.matchers().map_err(|why| near(why.to_string().into()))?;
        let (name, combine) = self.resolve(&selector.name, &mut matchers)?;
        let mut samples =
            self.samples.get(name.as_str()).ok_or_else(|| self.no_metric(&selector.name))?.clone();
        for matcher in &matchers {
            let fits =
                |sample: &&Sample<'_>| matcher.matches(sample.label(&matcher.test.label).unwrap_or_default());
            if !samples.iter().any(fits) {
                return Err(self.no_series(&selector.name, matcher, &samples));
            }
            samples.retain(fits);
        }
        let has_quantiles = samples.iter().any(|sample| sample.label("quantile").is_some());
        let combine = if combine == Combine::Sum && has_quantiles { Combine::Greatest } else { combine };
        let series = samples.into_iter().filter(|sample| sample.value.is_finite()).map(|sample| {
            let bound = sample.label("le").and_then(|bound| bound.parse().ok());
            (key(sample), Series { value: sample.value, bound })
        });
        Ok(Selected { combine, series: series.collect() })
    }

    /// The name of the samples that are meant, and how they are combined. Takes the matcher for the quantile of a
    /// histogram, which is no label there.
    fn resolve(&self, name: &str, matchers: &mut Vec<LabelMatcher>) -> Result<(String, Combine), Absence> {
        let workload = self.workload;
        if self.samples.contains_key(name) {
            let is_bucket =
                matches!(self.kind_without(name, "_bucket"), Kind::Histogram | Kind::GaugeHistogram);
            if is_bucket && !matchers.iter().any(|matcher| matcher.test.label == "le") {
                return Err(near(status::SEVERAL_BUCKETS.with(&[&name, &workload])));
            }
            return Ok((name.to_owned(), self.combine(name)));
        }
        if self.kind(name) == Kind::Histogram {
            let at = matchers.iter().position(|matcher| matcher.test.label == "quantile");
            let share =
                at.and_then(|at| matchers.remove(at).number()).filter(|share| (0.0..=1.0).contains(share));
            let reason = status::HISTOGRAM.with(&[&name, &workload]);
            return Ok((format!("{name}_bucket"), Combine::Quantile(share.ok_or_else(|| near(reason))?)));
        }
        // OpenMetrics declares these without the endings that their samples have.
        let total = format!("{name}_total");
        match (self.kind(name), self.kind(&total)) {
            (Kind::Counter, _) | (_, Kind::Counter) => Ok((total, Combine::Growth)),
            (Kind::Info, _) => Ok((format!("{name}_info"), Combine::Sum)),
            _ => Err(self.no_metric(name)),
        }
    }

    fn kind(&self, name: &str) -> Kind {
        self.kinds.get(name).copied().unwrap_or_default()
    }

    fn kind_without(&self, name: &str, ending: &str) -> Kind {
        name.strip_suffix(ending).map_or(Kind::Unknown, |family| self.kind(family))
    }

    fn combine(&self, name: &str) -> Combine {
        let ending = &name[name.rfind('_').unwrap_or(name.len())..];
        match (self.kind(name), self.kind_without(name, ending), ending) {
            (Kind::Summary, ..)
            | (Kind::Unknown, Kind::Counter | Kind::Histogram | Kind::Summary, "_created") => {
                Combine::Greatest
            }
            (Kind::Counter | Kind::Histogram, ..)
            | (Kind::Unknown, Kind::Counter, "_total")
            | (Kind::Unknown, Kind::Histogram | Kind::Summary, "_sum" | "_count" | "_bucket") => {
                Combine::Growth
            }
            _ => Combine::Sum,
        }
    }

    fn no_metric(&self, name: &str) -> Absence {
        // A library may declare a metric before it has a series.
        if self.kinds.contains_key(name) && self.kind(name) != Kind::Summary {
            return near(status::NO_SERIES.with(&[&self.workload, &name]));
        }
        let reason = status::NO_METRIC.with(&[&self.workload, &name]);
        let names = || self.samples.keys().chain(self.kinds.keys()).copied();
        // The distance to each of 50,000 names would take too long.
        let (head, tail) = (name.bytes().next(), name.bytes().next_back());
        let may_be_near = |other: &&str| {
            other.len().abs_diff(name.len()) <= 3
                && (other.bytes().next() == head || other.bytes().next_back() == tail)
        };
        let others: BTreeSet<&str> = names().filter(|other| *other != name).filter(may_be_near).collect();
        let is_longer = |other: &&str| *other != name && (other.starts_with(name) || other.ends_with(name));
        let similar = nearest(name, others.into_iter())
            .or_else(|| names().filter(is_longer).min_by_key(|other| (other.len(), *other)))
            .or_else(|| similar_counter(self.samples.keys().copied(), name));
        match similar {
            Some(similar) => near(status::SIMILAR_NAME.with(&[&reason, &similar])),
            None => Absence { reason, is_near: false },
        }
    }

    fn no_series(&self, name: &str, matcher: &LabelMatcher, samples: &[&Sample<'_>]) -> Absence {
        let (workload, test) = (self.workload, &matcher.test);
        let values: BTreeSet<&str> = samples.iter().filter_map(|sample| sample.label(&test.label)).collect();
        if !values.is_empty() {
            return near(status::NO_MATCHING_SERIES.with(&[
                &name,
                &workload,
                &test.to_string(),
                &listed(&values),
            ]));
        }
        let labels: BTreeSet<&str> =
            samples.iter().flat_map(|s| &s.labels).map(|(label, _)| &**label).collect();
        let reason = status::NO_LABEL.with(&[&name, &workload, &test.label]);
        near(match nearest(&test.label, labels.iter().copied()) {
            Some(similar) => status::SIMILAR_NAME.with(&[&reason, &similar]),
            None if labels.is_empty() => reason,
            None => status::KNOWN_LABELS.with(&[&reason, &listed(&labels)]),
        })
    }
}

/// A counter whose name is similar to `name` apart from its ending.
fn similar_counter<'n>(names: impl Iterator<Item = &'n str>, name: &str) -> Option<&'n str> {
    let counters = names.filter_map(|other| other.strip_suffix("_total"));
    nearest(name, counters.filter(|other| other.len().abs_diff(name.len()) <= 1))
}

const fn near(reason: Text) -> Absence {
    Absence { reason, is_near: true }
}

fn listed(names: &BTreeSet<&str>) -> String {
    let first = names.iter().take(NAMED_MAX).map(|name| clip(name, NAMED_BYTES).escape_debug().to_string());
    first.chain((names.len() > NAMED_MAX).then(|| "…".to_owned())).collect::<Vec<_>>().join(", ")
}

fn key(sample: &Sample<'_>) -> u64 {
    let mut labels: Vec<_> = sample.labels.iter().collect();
    labels.sort_unstable();
    let mut hasher = DefaultHasher::new();
    labels.hash(&mut hasher);
    hasher.finish()
}

/// The earlier readings of one selector.
#[derive(Debug, Default)]
pub struct History {
    /// Oldest first. Gauges don't use them.
    readings: VecDeque<(Instant, Selected)>,
    value: Option<f64>,
}

impl History {
    /// Notes that the page has no series of the selector, so that a counter that appears has grown from zero.
    pub fn add_absence(&mut self, now: Instant) {
        if self.readings.iter().all(|(_, earlier)| earlier.series.is_empty()) {
            self.readings = [(now, Selected { combine: Combine::Growth, series: HashMap::new() })].into();
        }
    }

    /// Adds a reading, and returns the value now. `None` if all series are NaN, at the first reading of a counter, and
    /// for a histogram without recent events.
    pub fn add(&mut self, now: Instant, selected: Selected) -> Option<f64> {
        let is_early = self.readings.back().is_some_and(|(then, _)| now.duration_since(*then) < INTERVAL_MIN);
        if is_early && matches!(selected.combine, Combine::Growth | Combine::Quantile(_)) {
            return self.value;
        }
        let values = selected.series.values().map(|series| series.value);
        self.value = match selected.combine {
            Combine::Sum => return values.reduce(|sum, value| sum + value),
            Combine::Greatest => return values.reduce(f64::max),
            Combine::Growth => self.readings.drain(..).next_back().and_then(|(then, before)| {
                let grown =
                    selected.since(&before).map(|series| series.value).reduce(|sum, more| sum + more)?;
                Some(grown / now.duration_since(then).as_secs_f64())
            }),
            Combine::Quantile(share) => {
                self.readings.retain(|(then, _)| now.duration_since(*then) <= QUANTILES_OF);
                let readings: Vec<&Selected> =
                    self.readings.iter().map(|(_, old)| old).chain([&selected]).collect();
                quantile(readings.windows(2).flat_map(|pair| pair[1].since(pair[0])), share)
            }
        };
        self.readings.push_back((now, selected));
        self.value
    }
}

impl Selected {
    /// The growth of each series. Many programs export a series only after its first event.
    fn since(&self, before: &Self) -> impl Iterator<Item = Series> {
        self.series.iter().filter_map(|(key, now)| {
            let before = before.series.get(key).map(|before| before.value);
            let before = before.or_else(|| (now.value <= NEW_COUNT_MAX).then_some(0.0))?;
            // After a restart a counter begins with 0 again.
            Some(Series { value: if now.value < before { now.value } else { now.value - before }, ..*now })
        })
    }
}

/// Adds the buckets with the same bound, and estimates a quantile of them.
fn quantile(buckets: impl Iterator<Item = Series>, share: f64) -> Option<f64> {
    let mut buckets: Vec<(f64, f64)> =
        buckets.filter_map(|bucket| Some((bucket.bound?, bucket.value))).collect();
    buckets.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    let same_bounds = buckets.chunk_by(|(a, _), (b, _)| a.total_cmp(b).is_eq());
    let buckets = same_bounds.map(|same| (same[0].0, same.iter().map(|(_, count)| count).sum())).collect();
    Histogram { buckets, ..Histogram::default() }.quantile(share)
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Format, parse},
        *,
    };
    use cluster_core::alerting::selector::LabelTest;

    /// The value of `NAME LABEL=PATTERN…` after these pages, which are ten seconds apart.
    fn value(call: &str, pages: &[&str]) -> Result<Option<f64>, String> {
        let mut words = call.split(' ');
        let name = words.next().unwrap().to_owned();
        let labels = words.filter_map(|word| word.split_once('='));
        let test = |(label, pattern): (&str, &str)| LabelTest {
            label: label.into(),
            is_negated: false,
            pattern: pattern.into(),
        };
        let selector = Selector { name, labels: labels.map(test).collect() };
        let (mut history, mut now, mut value) = (History::default(), Instant::now(), None);
        for page in pages {
            let page = page.replace('\'', "\"");
            let families = parse(page.as_bytes(), Format::Prometheus).unwrap();
            let selected =
                Page::new("shop", &families).select(&selector).map_err(|absence| absence.reason)?;
            now += Duration::from_secs(10);
            value = history.add(now, selected);
        }
        Ok(value)
    }

    /// A page after `n` intervals.
    fn page(n: u32) -> String {
        let [ten, ninety, hundred] = [10 * n, 90 * n, 100 * n];
        format!(
            "# TYPE rpc summary\n# TYPE queue gauge\nqueue{{name='a'}} 3\nqueue{{name='b'}} 4\nqueue{{name='b'}} 4\n\
             rpc{{quantile='0.5',to='a'}} 1\nrpc{{quantile='0.99',to='a'}} 3.5\nrpc{{quantile='0.99',to='b'}} 2\n\
             rpc{{quantile='0.99',to='c'}} NaN\nrpc_sum {ten}\nrpc_count {hundred}\nrpc_created 1700000000\n\
             # TYPE requests counter\nrequests_total{{status='200'}} {hundred}\nrequests_total{{status='503'}} {ten}\n\
             # TYPE wait histogram\nwait_bucket{{le='1.0'}} {ten}\nwait_bucket{{le='3.0'}} {ninety}\n\
             wait_bucket{{le='+Inf'}} {hundred}\nwait_count {hundred}\n\
             # TYPE build info\nbuild_info{{version='7'}} 1\nuntyped_total {ten}\ntoken_bucket 5\n# TYPE lost counter\n"
        )
    }

    #[test]
    fn values_have_the_types_that_the_page_declares() {
        for (call, expected) in [
            ("queue", Some(7.0)),
            ("rpc", Some(3.5)),
            ("rpc quantile=0.99", Some(3.5)),
            ("rpc quantile=0.50", Some(1.0)),
            ("rpc to=c", None),
            ("rpc_sum", Some(1.0)),
            ("rpc_count", Some(10.0)),
            ("rpc_created", Some(1_700_000_000.0)),
            ("requests_total", Some(11.0)),
            ("requests status=5..", Some(1.0)),
            ("wait quantile=0.5", Some(2.0)),
            ("wait_bucket le=3", Some(9.0)),
            ("wait_count", Some(10.0)),
            ("build version=7", Some(1.0)),
            ("untyped_total", Some(20.0)),
            ("token_bucket", Some(5.0)),
        ] {
            assert_eq!(value(call, &[&page(1), &page(2)]), Ok(expected), "{call}");
        }
        assert_eq!(value("wait quantile=0.5", &[&page(1), &page(1)]), Ok(None), "no events");
    }

    #[test]
    fn a_counter_is_the_growth_of_its_series() {
        let growth = |now: &str| {
            value(
                "a",
                &["# TYPE a counter\na{c='200'} 100\na{c='500'} 2", &format!("# TYPE a counter\n{now}")],
            )
        };
        assert_eq!(growth("a{c='200'} 150\na{c='500'} 2\na{c='404'} 5000000"), Ok(Some(5.0)));
        assert_eq!(growth("a{c='500'} 12"), Ok(Some(1.0)));
        assert_eq!(growth("a{c='200'} 1\na{c='500'} 2"), Ok(Some(0.1)));
        assert_eq!(growth("a{c='302'} 7"), Ok(Some(0.7)));
        assert_eq!(growth("a{c='302'} 70000"), Ok(None));

        let (mut history, start) = (History::default(), Instant::now());
        history.add_absence(start);
        let first =
            Selected { combine: Combine::Growth, series: [(1, Series { value: 7.0, bound: None })].into() };
        assert_eq!(history.add(start + Duration::from_secs(10), first), Some(0.7));
    }

    #[test]
    fn an_early_reading_changes_no_growth() {
        let (mut history, start) = (History::default(), Instant::now());
        let mut add = |ms, value| {
            let series = [(1, Series { value, bound: None })].into();
            history.add(start + Duration::from_millis(ms), Selected { combine: Combine::Growth, series })
        };
        let values = [add(0, 0.0), add(10_000, 10.0), add(10_010, 15.0), add(20_000, 30.0)];
        assert_eq!(values, [None, Some(1.0), Some(1.0), Some(2.0)]);
    }

    #[test]
    fn what_is_absent_has_a_reason() {
        for (call, expected) in [
            ("qeue", "shop exports no metric qeue; a similar name is queue"),
            ("untyped", "shop exports no metric untyped; a similar name is untyped_total"),
            ("temperature", "shop exports no metric temperature"),
            ("lost", "shop has no series of lost yet"),
            (
                "requests status=4..",
                "no series of requests of shop has status='4..'; the values are 200, 503",
            ),
            ("requests staus=5..", "requests of shop has no label staus; a similar name is status"),
            ("requests code=5..", "requests of shop has no label code; its labels are status"),
            ("wait", "wait of shop is a histogram; select a quantile from 0 to 1, such as quantile='0.99'"),
            ("wait_bucket", "wait_bucket of shop has several buckets; select one, such as le='0.5'"),
        ] {
            assert_eq!(value(call, &[&page(1)]), Err(expected.to_owned()));
        }
    }

    #[test]
    fn the_last_of_many_metrics_is_found() {
        let page = (0..5_000).map(|i| format!("m{i} {i}")).collect::<Vec<_>>().join("\n");
        assert_eq!(value("m4999", &[&page]), Ok(Some(4_999.0)));
    }
}
