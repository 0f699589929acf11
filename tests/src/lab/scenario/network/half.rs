//! One node reaches only half of the others. It may stay or be removed, but the cluster must become stable, and no
//! other node may be affected.

use crate::lab::{
    Lab, LabError,
    cost::{Cost, Meter},
    event_watchers::EventWatchers,
    report::{Report, Run},
    scenario::{SETTLES, in_lab, of},
};
use std::time::{Duration, Instant, SystemTime};

const USUAL: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_secs(8);
const CALM: Duration = Duration::from_secs(4);
/// How many times more than before the other nodes may send, because reconnecting has a cost.
const MOST_INCREASE: f64 = 3.0;
/// How many bytes per second each of them may send in any case.
const BYTES_ALLOWED: f64 = 16_000.0;
/// The same limit in frames, of somewhat more than a hundred bytes each.
const FRAMES_ALLOWED: f64 = 150.0;
const MOST_VIEWS: u64 = 2;

type Figure = fn(&Cost) -> f64;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let watched = report.ask.watch(SHORT, USUAL);
    for hosts in report.ask.sizes(&[7], &[10]) {
        in_lab(of(hosts), |lab| {
            let mut event_watchers = EventWatchers::on(lab, 0..hosts)?;
            for round in 0..count {
                event_watchers.restart_ended(lab)?;
                let done = cut(lab, &event_watchers, round, watched)?;
                report.add(done);
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn cut(
    lab: &mut Lab,
    event_watchers: &EventWatchers,
    round: usize,
    watched: Duration,
) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let hosts = lab.hosts.len();
    let leader = lab.leader(0)?;
    let half = (leader + 1 + round % (hosts - 1)) % hosts;
    let name = lab.hosts[half].name.clone();
    let others: Vec<usize> = (0..hosts).filter(|h| *h != half).collect();
    // In turn, the leader is among the nodes that it reaches, and among those that it doesn't.
    let mut unreached: Vec<usize> = others.iter().copied().filter(|h| *h != leader).collect();
    if !round.is_multiple_of(2) {
        unreached.insert(0, leader);
    }
    unreached.truncate(others.len() / 2);
    let calm = sent(lab, CALM)?;
    let began = SystemTime::now();
    lab.net().drop_between(&[half], &unreached)?;
    lab.net().drop_between(&unreached, &[half])?;
    let busy = sent(lab, watched)?;
    let during = lab.status(leader).map_err(LabError::Failed)?;
    lab.net().heal()?;
    let healed = Instant::now();
    let after = lab.until_healthy(SETTLES)?;
    let of_others = |costs: &[Cost], figure: Figure| others.iter().map(|h| figure(&costs[*h])).sum::<f64>();
    let frames: Figure = |c| c.sent_frames;
    let bytes: Figure = |c| c.sent_bytes;
    let views = during.view_epoch - before.view_epoch;
    let suspicions: usize = event_watchers.suspicions(began).values().sum();
    let mut run = Run::new(format!(
        "{name} of {hosts} reaches {} of {} for {} s, the leader {}: {views} views, {suspicions} suspicions, {} elections; \
         the others sent {:.0} → {:.0} frames/s, {:.1} → {:.1} KB/s; {name} {:.0} → {:.0} frames/s",
        others.len() - unreached.len(),
        others.len(),
        watched.as_secs(),
        if unreached.contains(&leader) { "not" } else { "too" },
        after.term - before.term,
        of_others(&calm, frames),
        of_others(&busy, frames),
        of_others(&calm, bytes) / 1e3,
        of_others(&busy, bytes) / 1e3,
        calm[half].sent_frames,
        busy[half].sent_frames,
    ));
    run.took("healthy", Some(healed.elapsed()));
    run.check(views <= MOST_VIEWS, || format!("the view changed {views} times"));
    for (figure, allowed) in [(frames, FRAMES_ALLOWED), (bytes, BYTES_ALLOWED)] {
        let (was, is) = (of_others(&calm, figure), of_others(&busy, figure));
        let most = (allowed * others.len() as f64).max(was * MOST_INCREASE);
        run.check(is <= most, || {
            format!("a traffic storm: {was:.0} a second before, {is:.0} during the fault")
        });
    }
    let mut deaths = event_watchers.deaths(began);
    deaths.remove(&name);
    run.check(deaths.is_empty(), || format!("others were declared dead: {deaths:?}"));
    Ok(run)
}

/// Measures for `time` what each host sends per second.
fn sent(lab: &Lab, time: Duration) -> Result<Vec<Cost>, LabError> {
    let before = lab.meters()?;
    std::thread::sleep(time);
    let after: Vec<Meter> = lab.meters()?;
    Ok(before.iter().zip(&after).map(|(was, is)| was.until(is)).collect())
}
