use super::*;

const HOUR_MS: i64 = 60 * MINUTE;
const DAY_MS: i64 = 24 * HOUR_MS;

/// A generator of random numbers that gives the same sequence for a seed.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }

    /// Whether something happens that does with a probability of `mean` a thousandth.
    fn happens(&mut self, mean: u64) -> bool {
        self.below(1000) < mean
    }
}

/// What an ordinary service writes in one minute: requests by time of day, an hourly job with many lines, some errors,
/// and a restart a day.
fn ordinary_minute(random: &mut Random, minute: i64) -> Vec<String> {
    let hour = minute / 60 % 24;
    let busy =
        [4, 2, 1, 1, 1, 2, 5, 9, 14, 17, 18, 18, 16, 17, 18, 17, 15, 14, 12, 11, 10, 9, 7, 5][hour as usize];
    let mut events = Vec::new();
    for _ in 0..busy + random.below(busy + 1) {
        events.push(format!("INFO GET /items/{} took {} ms", random.below(9999), random.below(300)));
    }
    if random.happens(150) {
        events.push(format!("ERROR request {} failed: timeout", random.below(9999)));
    }
    if minute % 60 == 7 {
        events.extend((0..60 + random.below(40)).map(|item| format!("INFO indexed document {item}")));
    }
    if minute % 1440 == 500 {
        events.extend(
            ["read settings", "opened store", "listening on port 80"].map(|text| format!("INFO {text}")),
        );
    }
    events
}

fn run(watcher: &mut Watcher, random: &mut Random, minutes: std::ops::Range<i64>) -> Vec<Notice> {
    let mut notices = Vec::new();
    for minute in minutes {
        for event in ordinary_minute(random, minute) {
            notices.extend(watcher.add(minute * MINUTE, &event));
        }
    }
    notices
}

#[test]
fn ordinary_output_gives_few_notices() {
    let mut new = 0;
    let mut others = 0;
    for seed in 0..2 {
        let mut watcher = Watcher::default();
        let notices = run(&mut watcher, &mut Random(seed), 0..3 * 1440);
        new += notices.iter().filter(|notice| notice.kind == Kind::New).count();
        others += notices.iter().filter(|notice| notice.kind != Kind::New).count();
    }
    // The first restart after the start is new in each run.
    assert_eq!((new, others), (2 * 3, 0));
}

#[test]
fn notices_what_is_unusual() {
    let mut watcher = Watcher::default();
    let mut random = Random(1);
    run(&mut watcher, &mut random, 0..1440);
    let now = DAY_MS;
    let new = watcher.add(now, "ERROR disk sda is gone").expect("a new template");
    assert_eq!((new.kind, new.count, new.level), (Kind::New, 1, Some(Level::Error)));
    assert_eq!(watcher.add(now, "ERROR disk sdb is gone").map(|notice| notice.kind), Some(Kind::New));

    let failed = |id: i64| format!("ERROR request {id} failed: timeout");
    let notices: Vec<_> =
        (0..100).filter_map(|id| watcher.add(now + MINUTE + id * 100, &failed(id))).collect();
    assert_eq!(notices.len(), 1, "{notices:?}");
    assert_eq!((notices[0].kind, &*notices[0].template), (Kind::Burst, "request <*> failed: timeout"));
    assert!(notices[0].usual < 1.0 && notices[0].count < 40);
    let again = (0..100).filter_map(|id| watcher.add(now + 2 * MINUTE + id * 100, &failed(id))).count();
    assert_eq!(again, 0, "it is the same burst");
}

#[test]
fn notices_more_errors_of_many_kinds() {
    let mut watcher = Watcher::default();
    let error = |kind: i64| {
        format!("ERROR part {} of the {} failed", kind, ["disk", "web", "mail", "job"][kind as usize % 4])
    };
    for minute in 0..1440 {
        watcher.add(minute * MINUTE, &error(minute));
    }
    let notices: Vec<_> = (0..60).filter_map(|kind| watcher.add(DAY_MS, &error(kind))).collect();
    assert_eq!(notices.iter().map(|notice| notice.kind).collect::<Vec<_>>(), [Kind::Errors]);
}

#[test]
fn joined_templates_are_no_burst() {
    let mut watcher = Watcher::default();
    let login = |name: usize| format!("INFO login of {} was denied", "abcdefgh".split_at(name).1);
    for minute in 0..600 {
        // One name after the other comes in, ten times a minute each.
        let names = 1 + minute as usize / 100;
        for event in 0..names * 10 {
            let notice = watcher.add(minute * MINUTE, &login(event % names));
            assert!(notice.is_none_or(|notice| notice.kind == Kind::New), "minute {minute}");
        }
    }
    assert_eq!(watcher.rates.len(), 1);
}

#[test]
fn learns_before_it_reports() {
    let mut watcher = Watcher::default();
    for id in 0..1000 {
        assert_eq!(watcher.add(HOUR_MS / 2, &format!("ERROR {id} {}", "x".repeat(id % 50))), None);
    }
}
