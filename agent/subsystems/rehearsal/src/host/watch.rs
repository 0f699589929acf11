//! Ends a rehearsal, whatever it is doing: when it has a result, the agent is gone, a view has ended, or memory runs short.

use super::{control_group::ControlGroup, memory};
use crate::{
    error::NotTried,
    plan::{self, Outcome},
};
use cluster_core::text::catalogue::rehearsals;
use holdfast_volume::StandbyView;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    io,
    process::{Child, ChildStdin, ChildStdout, Command},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
};

const CHECK_EVERY: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };

#[derive(Default)]
struct Parts {
    group: Option<ControlGroup>,
    /// With the names of their workloads.
    views: Vec<(String, Arc<StandbyView>)>,
    init: Option<Child>,
}

#[derive(Clone, Default)]
pub struct Watch(Arc<Mutex<Parts>>);

impl Watch {
    pub fn start() -> Self {
        let watch = Self::default();
        let own = watch.clone();
        thread::spawn(move || own.finish(own.await_obstacle().into()));
        watch
    }

    pub fn add_group(&self, group: ControlGroup) {
        self.parts().group = Some(group);
    }

    pub fn add_view(&self, workload: &str, view: Arc<StandbyView>) {
        self.parts().views.push((workload.to_owned(), view));
    }

    /// The kernel kills all processes of the sandbox with this one.
    pub fn spawn_init(&self, mut command: Command) -> io::Result<(ChildStdin, ChildStdout)> {
        let mut parts = self.parts();
        let init = parts.init.insert(command.spawn()?);
        init.stdin.take().zip(init.stdout.take()).ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }

    /// Kills the sandbox, reports, and exits. Of two callers, the second one waits for that exit.
    pub fn finish(&self, outcome: Outcome) -> ! {
        let mut parts = self.parts();
        if let Some(init) = &mut parts.init {
            let _has_exited = init.kill().and_then(|()| init.wait());
        }
        if let Some(group) = &parts.group {
            let _next_rehearsal_retries = group.remove();
        }
        let _agent_is_gone = plan::send(io::stdout().lock(), &outcome);
        std::process::exit(0)
    }

    fn await_obstacle(&self) -> NotTried {
        let input = io::stdin();
        loop {
            let (views, group) = {
                let parts = self.parts();
                (parts.views.clone(), parts.group.clone())
            };
            let mut ends = vec![PollFd::new(&input, PollFlags::IN)];
            ends.extend(views.iter().map(|(_, view)| PollFd::new(view, PollFlags::RDHUP)));
            let _interrupted = poll(&mut ends, Some(&CHECK_EVERY));
            let mut ended = views.iter().zip(&ends[1..]).filter(|(_, end)| !end.revents().is_empty());
            if let Some(((workload, view), _)) = ended.next() {
                view.abandon();
                let why = view.confirm().err().map(|error| error.to_string()).unwrap_or_default();
                return NotTried(rehearsals::VIEW_FAILED.with(&[workload, &why]));
            }
            if !ends[0].revents().is_empty() {
                return NotTried(rehearsals::HOST_AWAY.text());
            }
            if let Err(error) = memory::check_reserve() {
                return error;
            }
            group.iter().for_each(ControlGroup::offer_to_oom_killer);
        }
    }

    fn parts(&self) -> MutexGuard<'_, Parts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
