//! Finds the times that a repository can restore, and the backup and the timeline for each.
//!
//! A failover continues a timeline. A restore leaves it in the middle, and the part that was left is still what the
//! database had at those times. So the newest timeline isn't always the right one. It may also be that of another cluster,
//! which has restored this repository.

use super::{
    Fault,
    catalogue::{Archive, Backup, Catalogue},
};
use crate::postgresql::wal::Segment;
use cluster_core::{
    database::archive::Branch,
    ledger::{ArchiveContent, BaseBackup, RestorableSpan},
    time::{WallTime, date_and_time},
};
use std::cmp::Reverse;

/// The times of files are whole seconds.
const ROUNDING_MS: u64 = 999;

/// A backup, and the WAL that follows it without a gap on the way to one timeline.
#[derive(Clone, Copy, Debug)]
pub struct Route<'c> {
    pub archive: &'c Archive,
    pub backup: &'c Backup,
    pub timeline: u32,
    /// From this time on, the database had the data of this route.
    pub from: WallTime,
    /// When its last segment was archived.
    pub to: WallTime,
    /// Where the first missing segment begins.
    pub end: u64,
}

impl Route<'_> {
    fn is_on(&self, branch: Option<Branch>) -> bool {
        branch == Some(Branch { system: self.archive.system, timeline: self.timeline })
    }

    fn has_history_of(&self, other: &Self) -> bool {
        std::ptr::eq(self.archive, other.archive) && self.timeline == other.timeline
    }

    pub fn segment_at(&self, start: u64) -> Segment {
        self.archive.segment_on_the_way_to(self.timeline, start)
    }

    /// Whether a restore has left this route in the middle, and nothing has continued the route since.
    pub fn is_abandoned(&self, present: Option<Branch>) -> bool {
        let leaves_it = |(ancestor, fork): &(u32, u64)| {
            *ancestor == self.timeline && self.archive.goes_beyond(*ancestor, *fork)
        };
        let mut later = self
            .archive
            .histories
            .values()
            .filter(|history| history.archived_at.0 + ROUNDING_MS >= self.to.0);
        !self.is_on(present) && later.any(|history| history.ancestors.iter().any(leaves_it))
    }

    /// Whether the archive has WAL that the database has written after this route's, and that the route doesn't reach.
    pub fn ends_at_gap(&self, present: Option<Branch>) -> bool {
        let is_later = |segment: &Segment| {
            (segment.timeline > self.timeline && !self.is_on(present))
                || (segment.timeline == self.timeline && segment.start > self.end)
        };
        self.archive.segments.keys().any(is_later)
    }
}

impl Archive {
    /// Whether the archive has a part of `timeline` that a child which left it at this position lacks.
    fn goes_beyond(&self, timeline: u32, fork: u64) -> bool {
        let first = Segment { start: self.layout.segment_start(fork), timeline: 0 };
        self.segments.range(first..).any(|(segment, _)| segment.timeline == timeline)
    }

    /// When another cluster has last written to the archive, as the primary of this timeline can tell.
    pub fn last_foreign_write(&self, own: u32) -> Option<WallTime> {
        let of_own = self.segments.iter().filter(|(segment, _)| segment.timeline == own);
        let began_at = of_own.map(|(_, archived_at)| *archived_at).min()?;
        let is_foreign = |timeline: u32| match self.histories.get(&own) {
            Some(history) => {
                timeline != own && history.ancestors.iter().all(|(ancestor, _)| *ancestor != timeline)
            }
            None => timeline > own,
        };
        let foreign = self.segments.iter().filter(|(segment, _)| is_foreign(segment.timeline));
        foreign.map(|(_, archived_at)| *archived_at).max().filter(|archived_at| *archived_at > began_at)
    }

    /// The timelines that no other one continues.
    fn ends(&self) -> Vec<u32> {
        let is_continued = |timeline: u32| {
            let mut forks = self.histories.values().flat_map(|history| &history.ancestors);
            forks.any(|(ancestor, fork)| *ancestor == timeline && !self.goes_beyond(timeline, *fork))
        };
        let of_backups = self.backups.iter().map(|backup| backup.timeline);
        let mut timelines: Vec<u32> = self.histories.keys().copied().chain(of_backups).collect();
        timelines.sort_unstable();
        timelines.dedup();
        timelines.retain(|timeline| !is_continued(*timeline));
        timelines
    }

    /// The segment with a fork belongs to the later timeline.
    fn segment_on_the_way_to(&self, timeline: u32, start: u64) -> Segment {
        let mut forks = self.histories.get(&timeline).into_iter().flat_map(|history| &history.ancestors);
        let left_later = forks.find(|(_, fork)| start < self.layout.segment_start(*fork));
        Segment { start, timeline: left_later.map_or(timeline, |(ancestor, _)| *ancestor) }
    }

    /// `None` if the timeline doesn't descend from the backup, or if the backup's own WAL is missing.
    pub fn route<'c>(&'c self, backup: &'c Backup, timeline: u32) -> Option<Route<'c>> {
        let ancestors = self.histories.get(&timeline).map_or(&[][..], |history| &history.ancestors);
        let forks = match ancestors
            .iter()
            .position(|(ancestor, fork)| *ancestor == backup.timeline && *fork >= backup.stop)
        {
            Some(first) => &ancestors[first..],
            None if timeline == backup.timeline => &[],
            None => return None,
        };
        let (mut end, mut to) = (self.layout.segment_start(backup.start), backup.finished_at);
        while let Some(archived_at) = self.segments.get(&self.segment_on_the_way_to(timeline, end)) {
            to = to.max(WallTime(archived_at.0 + ROUNDING_MS));
            end += self.layout.segment_bytes;
        }
        let last_branch = forks.iter().rposition(|(ancestor, fork)| self.goes_beyond(*ancestor, *fork));
        let branched_at = last_branch.and_then(|at| {
            let mut later = forks[at + 1..].iter().map(|(ancestor, _)| *ancestor).chain([timeline]);
            later.find_map(|timeline| {
                self.histories.get(&timeline).filter(|history| !history.ancestors.is_empty())
            })
        });
        let from =
            branched_at.map_or(backup.finished_at, |history| history.archived_at.max(backup.finished_at));
        let reaches_branch = last_branch.is_none_or(|at| end >= self.layout.segment_start(forks[at].1));
        (end >= backup.stop && reaches_branch).then_some(Route {
            archive: self,
            backup,
            timeline,
            from,
            to,
            end,
        })
    }
}

impl Catalogue {
    fn routes(&self) -> Vec<Route<'_>> {
        let mut routes = Vec::new();
        for archive in &self.archives {
            for timeline in archive.ends() {
                routes.extend(archive.backups.iter().filter_map(|backup| archive.route(backup, timeline)));
            }
        }
        routes.retain(|route| route.from <= route.to);
        routes
    }

    /// After an upgrade that was rolled back, the same database has two archives.
    pub fn highest_timeline_of(&self, system: u64) -> u32 {
        let own = self.archives.iter().filter(|archive| archive.system == system);
        own.map(Archive::highest_timeline).max().unwrap_or_default()
    }

    /// The routes to try for this time, the best first. `None`: for the end of the archive.
    pub fn routes_to(&self, time: Option<WallTime>, version: u32, present: Option<Branch>) -> Vec<Route<'_>> {
        let mut routes = self.routes();
        routes.retain(|route| route.archive.version == version && time.is_none_or(|time| route.from <= time));
        // Since the present branch began, the database has had no other data.
        if routes.iter().any(|route| route.is_on(present)) {
            routes.retain(|route| route.is_on(present));
        }
        routes.sort_by_key(|route| {
            let reach = time.map_or(route.to, |time| route.to.min(time));
            // The timeline that was left is the older one.
            let timeline =
                if time.is_some() { i64::from(route.timeline) } else { -i64::from(route.timeline) };
            (Reverse(reach), Reverse(route.backup.finished_at), timeline)
        });
        let mut timelines = Vec::new();
        routes.retain(|route| {
            let is_new = !timelines.contains(&route.timeline);
            timelines.push(route.timeline);
            is_new
        });
        routes
    }

    /// Fails unless a route of this version leads to the newest commits of any version and timeline.
    pub fn check_end_is_reached(&self, version: u32, present: Option<Branch>) -> Result<(), Fault> {
        let Some((newest, last_write)) = self.archives.last().zip(self.last_write()) else {
            return Err(Fault::NoBackup(version));
        };
        if newest.version != version && !newest.backups.is_empty() && present.is_none() {
            return Err(Fault::OtherVersion(newest.version));
        }
        match self.routes_to(None, version, present).first() {
            Some(best) if self.is_newest(best, present) => Ok(()),
            best => Err(Fault::Gap(date_and_time(best.map_or(last_write, |best| best.to)))),
        }
    }

    fn is_newest(&self, route: &Route<'_>, present: Option<Branch>) -> bool {
        self.archives.last().is_some_and(|newest| std::ptr::eq(newest, route.archive))
            && (present.is_none() || route.is_on(present))
            && !route.ends_at_gap(present)
    }

    /// Whether the end of the route is the state at this time, if the route has no later commit. It isn't if a primary may
    /// still have WAL of that time, or if another timeline had begun by then.
    pub fn is_closed_after(&self, route: &Route<'_>, time: WallTime, present: Option<Branch>) -> bool {
        let is_continued = present.is_some() && self.is_newest(route, present);
        let succeeds_it = |other: &Route<'_>| {
            std::ptr::eq(other.archive, route.archive) && other.timeline > route.timeline && time <= other.to
        };
        let others = self.routes_to(Some(time), route.archive.version, present);
        time <= route.to && !is_continued && !others.iter().any(succeeds_it)
    }

    /// The routes from older full backups that lead as far, the newest first.
    pub fn substitutes_for<'c>(&'c self, route: &Route<'c>) -> Vec<Route<'c>> {
        let mut routes = self.routes();
        routes.retain(|other| other.has_history_of(route) && other.end == route.end);
        routes.retain(|other| other.backup.is_full && other.backup.start < route.backup.start);
        routes.sort_by_key(|other| Reverse(other.backup.start));
        routes
    }

    /// `live`: the routes that the primary continues.
    pub fn content(&self, to: String, live: &[Route<'_>]) -> ArchiveContent {
        let newest = self.newest_backup().map(|backup| BaseBackup {
            label: backup.label.clone(),
            finished_at: backup.finished_at,
            bytes: backup.bytes,
        });
        ArchiveContent { to, spans: self.spans(live), newest }
    }

    /// The oldest first.
    fn spans(&self, live: &[Route<'_>]) -> Vec<RestorableSpan> {
        let span =
            |route: &Route<'_>, to| RestorableSpan { from: route.from, to, version: route.archive.version };
        let mut all: Vec<RestorableSpan> =
            self.routes().iter().map(|route| span(route, Some(route.to))).collect();
        all.extend(live.iter().map(|route| span(route, None)));
        all.sort_by_key(|span| span.from);
        let mut spans: Vec<RestorableSpan> = Vec::new();
        for next in all {
            match spans.last_mut() {
                Some(last) if last.version == next.version && last.contains(next.from) => {
                    last.to = last.to.zip(next.to).map(|(one, other)| one.max(other));
                }
                _ => spans.push(next),
            }
        }
        spans
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgresql::{pgbackrest::catalogue::History, wal::Layout};
    use std::{collections::BTreeMap, ops::RangeInclusive};

    const SEGMENT: u64 = 16 << 20;

    /// Segment N is archived in minute N, unless a test says otherwise.
    const fn minute(number: u64) -> WallTime {
        WallTime(number * 60_000)
    }

    struct Story(Archive);

    impl Story {
        fn new() -> Self {
            let layout = Layout { segment_bytes: SEGMENT, page_bytes: 8 << 10 };
            let (segments, histories) = (BTreeMap::new(), BTreeMap::new());
            Self(Archive { system: 1, version: 15, layout, backups: Vec::new(), segments, histories })
        }

        fn wal(mut self, timeline: u32, numbers: RangeInclusive<u64>, delay: u64) -> Self {
            self.0.segments.extend(
                numbers.map(|number| (Segment { start: number * SEGMENT, timeline }, minute(number + delay))),
            );
            self
        }

        fn backup(mut self, timeline: u32, segment: u64, at: u64) -> Self {
            let (start, stop) = (segment * SEGMENT + 40, segment * SEGMENT + 256);
            let label = at.to_string();
            self.0.backups.push(Backup {
                label,
                is_full: true,
                timeline,
                start,
                stop,
                finished_at: minute(at),
                bytes: 1,
            });
            self
        }

        fn fork(mut self, timeline: u32, ancestors: &[(u32, u64)], at: u64) -> Self {
            let ancestors =
                ancestors.iter().map(|(ancestor, segment)| (*ancestor, segment * SEGMENT + 999)).collect();
            self.0.histories.insert(timeline, History { ancestors, archived_at: minute(at) });
            self
        }

        fn catalogue(self) -> Catalogue {
            Catalogue { archives: vec![self.0] }
        }
    }

    fn minutes(catalogue: &Catalogue) -> Vec<(u64, u64)> {
        catalogue.spans(&[]).iter().map(|span| (span.from.0 / 60_000, span.to.unwrap().0 / 60_000)).collect()
    }

    fn best(catalogue: &Catalogue, at: Option<u64>) -> Option<(&str, u32)> {
        catalogue
            .routes_to(at.map(minute), 15, None)
            .first()
            .map(|route| (route.backup.label.as_str(), route.timeline))
    }

    #[test]
    fn failovers_continue_one_span_even_if_a_history_is_lost() {
        let story = Story::new().backup(1, 1, 1).wal(1, 1..=4, 0).wal(2, 5..=6, 0).wal(3, 7..=9, 0);
        let catalogue = story.fork(3, &[(1, 5), (2, 7)], 7).catalogue();
        assert_eq!(minutes(&catalogue), [(1, 9)]);
        assert_eq!([3, 8].map(|at| best(&catalogue, Some(at))), [Some(("1", 3)); 2]);
        assert_eq!(best(&catalogue, Some(0)), None);
        assert!(catalogue.routes_to(None, 16, None).is_empty());
    }

    #[test]
    fn a_gap_ends_a_span_and_the_next_backup_begins_another() {
        let catalogue =
            Story::new().backup(1, 1, 1).wal(1, 1..=3, 0).wal(1, 6..=9, 0).backup(1, 7, 7).catalogue();
        assert_eq!(minutes(&catalogue), [(1, 3), (7, 9)]);
        assert_eq!([Some(2), Some(8), None].map(|at| best(&catalogue, at).unwrap().0), ["1", "7", "7"]);
    }

    #[test]
    fn a_time_before_a_restore_is_on_the_timeline_that_was_left() {
        // In minute 10 the database returns to segment 3.
        let story = Story::new().backup(1, 1, 1).wal(1, 1..=9, 0).backup(1, 6, 6);
        let catalogue = story.fork(3, &[(1, 3), (2, 3)], 10).wal(3, 3..=5, 8).catalogue();
        assert_eq!([5, 8].map(|at| best(&catalogue, Some(at))), [Some(("1", 1)), Some(("6", 1))]);
        assert_eq!([Some(12), None].map(|at| best(&catalogue, at)), [Some(("1", 3)); 2]);
        assert_eq!(
            catalogue.routes_to(Some(minute(5)), 15, None).len(),
            1,
            "the new timeline lacks the rows of minute 5"
        );
    }

    #[test]
    fn a_timeline_that_a_restore_has_left_is_not_the_latest_state() {
        let is_abandoned = |segment, at| {
            let story = Story::new().backup(1, 1, 1).wal(1, 1..=9, 0).fork(2, &[(1, segment)], at);
            story.catalogue().routes_to(None, 15, None)[0].is_abandoned(None)
        };
        assert!(is_abandoned(3, 10));
        assert!(!is_abandoned(10, 10), "a failover continues it");
        assert!(!is_abandoned(3, 5), "another cluster has restored it, and this one has continued");
    }

    #[test]
    fn the_timelines_after_a_rollback_are_not_used_again() {
        let archive = |system, timeline| Archive { system, ..Story::new().wal(timeline, 1..=2, 0).0 };
        let catalogue = Catalogue { archives: vec![archive(1, 7), archive(2, 20), archive(1, 9)] };
        assert_eq!(catalogue.highest_timeline_of(1), 9);
    }

    #[test]
    fn a_missing_segment_or_history_is_not_the_end_of_the_archive() {
        let ends_at_gap = |story: Story| story.catalogue().routes_to(None, 15, None)[0].ends_at_gap(None);
        let begun = || Story::new().backup(1, 1, 1).wal(1, 1..=3, 0);
        assert!(ends_at_gap(begun().wal(1, 5..=6, 0)));
        assert!(ends_at_gap(begun().wal(2, 4..=6, 0)));
        assert!(!ends_at_gap(begun().wal(2, 4..=6, 0).fork(2, &[(1, 4)], 4)));
        assert!(!ends_at_gap(begun().wal(1, 5..=6, 0).backup(1, 5, 5)));
    }

    #[test]
    fn a_primary_keeps_its_own_history_apart_from_that_of_another_cluster() {
        // Another cluster restores the repository in minute 4, and then has the newer backup and the newer WAL.
        let story = Story::new().backup(1, 1, 1).wal(1, 1..=8, 0);
        let catalogue = story.fork(2, &[(1, 4)], 4).wal(2, 4..=9, 0).backup(2, 5, 5).catalogue();
        let first = |at: Option<u64>, timeline| {
            let present = Some(Branch { system: 1, timeline });
            let route = catalogue.routes_to(at.map(minute), 15, present)[0];
            (route.timeline, route.ends_at_gap(present) && at.is_none())
        };
        assert_eq!([Some(2), Some(7), None].map(|at| first(at, 1)), [(1, false); 3]);
        assert_eq!([Some(2), Some(7), None].map(|at| first(at, 2)), [(1, false), (2, false), (2, false)]);
        assert_eq!([1, 2].map(|own| catalogue.archives[0].last_foreign_write(own)), [Some(minute(9)), None]);

        let story = Story::new().backup(1, 1, 1).wal(1, 1..=5, 0).fork(2, &[(1, 4)], 4).wal(2, 4..=9, 0);
        let after_failover = story.fork(3, &[(1, 6)], 6).wal(3, 6..=7, 0).0;
        assert_eq!(after_failover.last_foreign_write(3), Some(minute(9)));
    }

    #[test]
    fn latest_is_the_end_of_the_newest_version() {
        let old = || Story::new().backup(1, 1, 1).wal(1, 1..=3, 0).0;
        let upgraded =
            |new: Story| Catalogue { archives: vec![old(), Archive { system: 2, version: 16, ..new.0 }] };
        let catalogue = upgraded(Story::new().backup(1, 5, 5).wal(1, 5..=6, 0));
        catalogue.check_end_is_reached(16, None).unwrap();
        assert!(matches!(catalogue.check_end_is_reached(15, None), Err(Fault::OtherVersion(16))));
        let without_backup = upgraded(Story::new());
        assert!(matches!(without_backup.check_end_is_reached(15, None), Err(Fault::Gap(_))));
    }

    #[test]
    fn only_a_history_that_nobody_continues_may_end_before_the_time() {
        let catalogue = Story::new().backup(1, 1, 1).wal(1, 1..=3, 0).catalogue();
        let is_closed = |at, system: Option<u64>| {
            let present = system.map(|system| Branch { system, timeline: 1 });
            catalogue.is_closed_after(&catalogue.routes()[0], minute(at), present)
        };
        assert!(is_closed(3, None) && is_closed(3, Some(2)));
        assert!(!is_closed(3, Some(1)) && !is_closed(4, None));
    }

    #[test]
    fn an_older_backup_substitutes_only_without_a_gap() {
        let story = Story::new().backup(1, 1, 1).wal(1, 1..=2, 0).wal(1, 4..=9, 0);
        let catalogue = story.backup(1, 4, 4).backup(1, 6, 6).backup(1, 8, 8).catalogue();
        let substitutes = catalogue.substitutes_for(&catalogue.routes_to(None, 15, None)[0]);
        assert_eq!(Vec::from_iter(substitutes.iter().map(|route| &route.backup.label)), ["6", "4"]);
    }

    #[test]
    fn older_or_other_data_does_not_continue_a_repository() {
        let catalogue = Story::new().backup(1, 1, 1).wal(1, 1..=3, 0).wal(2, 4..=5, 0).catalogue();
        let continues = |(system, timeline, number): (u64, u32, u64)| {
            catalogue.is_continued_by(system, Segment { start: number * SEGMENT, timeline })
        };
        assert_eq!([(1, 2, 6), (1, 2, 4), (1, 1, 9), (7, 2, 6)].map(continues), [true, false, false, false]);
    }

    #[test]
    fn a_backup_without_its_wal_restores_nothing() {
        assert_eq!(minutes(&Story::new().backup(1, 1, 1).wal(1, 2..=3, 0).catalogue()), []);
    }
}
