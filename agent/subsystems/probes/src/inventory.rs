//! Keeps the ledger informed about the images and data directories of this host.

use crate::thread;
use cluster_core::{
    ids::RequestId,
    ledger::{Body, Inventory, Ledger, Role},
    lineage::{Brief, Novelty},
};
use holdfast_node::LocalNode;
use holdfast_volume::Surveyor;
use std::{pin::pin, time::Duration};
use tokio::time::{Instant, sleep, sleep_until, timeout};

const SURVEY_EVERY: Duration = Duration::from_secs(10);
/// The same on a host that has nothing to do with any volume.
const IDLE_SURVEY_EVERY: Duration = Duration::from_secs(300);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// While there are volumes, a busy ledger is read at most this often.
const FOLLOW_EVERY: Duration = Duration::from_millis(100);
/// Changed figures are reported after a pause that doubles up to this.
const FIGURES_EVERY_MAX: Duration = Duration::from_secs(600);
/// After this time, a volume that waits for the answer says so, and an operator can continue without this host.
const HANGS_AFTER: Duration = Duration::from_secs(300);

/// Runs until the agent exits. At most one survey runs, even if that hangs.
pub async fn watch(local: LocalNode) {
    if local.identity.role != Role::Member {
        return;
    }
    let directory = local.identity.data_dir.join("volumes");
    let mut applied = local.applied.clone();
    let mut watcher = Watcher {
        surveyor: None,
        brief: None,
        due_at: Instant::now(),
        figures_every: SURVEY_EVERY,
        reported_at: Instant::now(),
        local,
    };
    loop {
        let brief = watcher.local.read(|ledger| watcher.brief_of(ledger));
        if let Some(new) =
            brief.as_ref().filter(|_| brief != watcher.brief || Instant::now() >= watcher.due_at)
        {
            let surveyor = watcher.surveyor.take().unwrap_or_else(|| Surveyor::new(directory.clone()));
            let pause = watcher.survey(surveyor, new).await;
            watcher.due_at = Instant::now() + pause;
        }
        if brief.as_ref().is_some_and(|brief| !brief.lineages.is_empty()) {
            sleep(FOLLOW_EVERY).await;
        }
        watcher.brief = brief;
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = sleep_until(watcher.due_at), if watcher.brief.is_some() => {}
        }
    }
}

struct Watcher {
    local: LocalNode,
    surveyor: Option<Surveyor>,
    /// That of the last survey.
    brief: Option<Brief>,
    due_at: Instant,
    figures_every: Duration,
    reported_at: Instant,
}

impl Watcher {
    /// `None` while this copy of the ledger may be old.
    fn brief_of(&self, ledger: &Ledger) -> Option<Brief> {
        let identity = &self.local.identity;
        let is_current =
            ledger.nodes.get(&identity.node).is_some_and(|node| node.session == identity.session);
        is_current.then(|| Brief::of(ledger, identity.node))
    }

    fn known(&self) -> Option<Box<Inventory>> {
        self.local.read(|ledger| ledger.nodes.get(&self.local.identity.node)?.inventory.clone())
    }

    /// Returns the pause before the next survey.
    async fn survey(&mut self, mut surveyor: Surveyor, brief: &Brief) -> Duration {
        let own_brief = brief.clone();
        let mut work = pin!(thread::run(move || (surveyor.survey(&own_brief), surveyor)));
        let result = loop {
            if let Ok(result) = timeout(HANGS_AFTER, &mut work).await {
                break result;
            }
            self.report_hang().await;
        };
        let Ok((found, surveyor)) = result else { return SURVEY_EVERY };
        self.surveyor = Some(surveyor);
        let is_idle = found == Inventory::default();
        match self.report(brief, found).await {
            false => RETRY_AFTER,
            true if is_idle => IDLE_SURVEY_EVERY,
            true => SURVEY_EVERY,
        }
    }

    async fn report_hang(&mut self) {
        let Some(brief) = self.local.read(|ledger| self.brief_of(ledger)) else { return };
        let found = Inventory {
            searches: brief.searches.iter().map(|(service, search)| (service.clone(), search.id)).collect(),
            problem: Some(
                "it is still reading its images and directories, or a file system hangs".to_owned(),
            ),
            ..*self.known().unwrap_or_default()
        };
        self.report(&brief, found).await;
    }

    /// Returns false if the ledger should get it, and hasn't.
    async fn report(&mut self, brief: &Brief, found: Inventory) -> bool {
        self.figures_every = match brief.novelty(&found, self.known().as_deref()) {
            Novelty::Facts => SURVEY_EVERY,
            Novelty::Figures if self.reported_at.elapsed() >= self.figures_every => {
                (self.figures_every * 2).min(FIGURES_EVERY_MAX)
            }
            Novelty::Figures | Novelty::None => return true,
        };
        self.reported_at = Instant::now();
        let identity = &self.local.identity;
        let body = Body::DataFound { node: identity.node, inventory: Box::new(found) };
        let written =
            self.local.raft.propose(format!("node:{}", identity.name).into(), RequestId(0), body).await;
        let Ok((at, _)) = written else { return false };
        // The next survey is compared with this node's copy of the ledger.
        let mut applied = self.local.applied.clone();
        timeout(SURVEY_EVERY, async { applied.wait_for(|applied| *applied >= at.index).await.is_ok() }).await
            == Ok(true)
    }
}
