//! Carries out the duty of a copy, a step at a time.

use super::{
    Assignment,
    affected_files::AffectedFiles,
    capacity_limit::CapacityLimit,
    contacts::Peers,
    io_process::IoProcess,
    job::{Job, Setback},
    primary::{Primary, Tenure},
    store::{Found, Store},
};
use crate::{
    control::Stream,
    error::Error,
    filesystem::{Filesystem, mount},
    host, say,
    settings::{RunDirectory, Settings},
};
use cluster_core::{
    database::{
        duty::{Duty, Lead, Source, Way},
        volume::orders::Task,
    },
    ids::Generation,
    ledger::{DirectorySummary, Loss, ServerReport, ServerState, VolumeReport},
    volume::{Order, Status},
};
use holdfast_common::mounts;
use std::{
    net::TcpListener,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// After a failed mount, other copies are preferred for this long.
const IMPAIRED_FOR: Duration = Duration::from_secs(60);
/// A person may change the directories while the ledger can't choose between them.
const EXAMINE_EVERY: Duration = Duration::from_secs(10);

/// A dead mount can't be removed while another one covers it.
const CLEAN_UP_EVERY: Duration = Duration::from_secs(5);

pub struct Role {
    store: Store,
    primary: Option<Primary>,
    /// The file system of the last role, until it is unmounted.
    unmounting: Option<Filesystem>,
    mount_setback: Setback,
    /// The newest generation that a duty has named.
    newest: Generation,
    /// The newest generation that this server will neither lead nor follow again.
    ended: Generation,
    /// The last order for a new image that it has carried out.
    rebuilt: u64,
    examination: Job<DirectorySummary>,
    directory: Option<(DirectorySummary, Instant)>,
    cleaned_up_at: Option<Instant>,
    affected_files: AffectedFiles,
    capacity_limit: CapacityLimit,
}

impl Role {
    pub fn new(settings: Settings, run: RunDirectory, listener: TcpListener) -> Self {
        Self {
            store: Store::new(settings, run, listener),
            primary: None,
            unmounting: None,
            mount_setback: Setback::default(),
            newest: Generation(0),
            ended: Generation(0),
            rebuilt: 0,
            examination: Job::default(),
            directory: None,
            cleaned_up_at: None,
            affected_files: AffectedFiles::default(),
            capacity_limit: CapacityLimit::default(),
        }
    }

    /// An agent that has just started may have an older ledger than its predecessor.
    pub fn is_outdated(&self, duty: &Duty) -> bool {
        generation_of(duty).map_or(self.primary.is_some(), |generation| generation < self.newest)
    }

    pub const fn may_exit(&self) -> bool {
        self.primary.is_none() && self.unmounting.is_none()
    }

    pub fn step(&mut self, orders: &Assignment, is_to_stop: bool) -> ServerReport {
        self.newest = generation_of(&orders.general.duty).unwrap_or(self.newest);
        self.unmounting.take_if(|filesystem| filesystem.has_ended());
        let state =
            self.maintain(orders).and_then(|()| self.carry_out(orders, is_to_stop)).unwrap_or_else(|error| {
                let state = self.resign();
                self.store.fail(error);
                state
            });
        self.report(orders, state)
    }

    /// What every role does.
    fn maintain(&mut self, orders: &Assignment) -> Result<(), Error> {
        if self.may_exit() && self.cleaned_up_at.is_none_or(|at| at.elapsed() >= CLEAN_UP_EVERY) {
            let _absent = std::fs::remove_file(self.store.run.disk());
            mount::detach_own(&self.store.run, &mounts::resolve(Path::new(&orders.spec.path)))?;
            self.cleaned_up_at = Some(Instant::now());
        }
        self.store.confirm_adoption(orders.volume.system)?;
        if orders.volume.task == Task::Retire && orders.volume.system.is_none() {
            self.store.discard_adoption()?;
        }
        let path = self.store.path();
        let Some(process) = &mut self.store.process else { return Ok(()) };
        if process.has_shrunk() {
            return Err(Error::DamagedImage(path));
        }
        process.update()?;
        if orders.volume.system == Some(process.label.system) {
            process.set_peers(Peers {
                addresses: orders.volume.peers.clone(),
                secret: orders.general.secret.clone(),
            });
            process.grow(&path, orders.volume.allocate_bytes);
        }
        Ok(())
    }

    fn carry_out(&mut self, orders: &Assignment, is_to_stop: bool) -> Result<ServerState, Error> {
        let duty = &orders.general.duty;
        if let Duty::Lead(lead) = duty
            && lead.generation > self.ended
            && self.may_exit()
        {
            say(format_args!("this copy becomes the primary, generation {}", lead.generation));
            self.primary = Some(Primary::new(lead.generation, orders));
        }
        if let Some(primary) = &mut self.primary {
            let tenure = match duty {
                _ if generation_of(duty) != Some(primary.generation) => Tenure::Over,
                Duty::Lead(lead) => {
                    primary.pass_on(lead, orders, &mut self.store);
                    if is_to_stop {
                        primary.wind_down(&self.store)
                    } else {
                        primary.step(orders, &mut self.store, &mut self.mount_setback)
                    }
                }
                Duty::StepDown { .. } => primary.wind_down(&self.store),
                _ => Tenure::Over,
            };
            return Ok(if tenure == Tenure::Over {
                self.resign()
            } else {
                primary.state(orders, &self.store)
            });
        }
        match duty {
            Duty::Lead(lead) if lead.generation > self.ended => Ok(ServerState::Starting),
            Duty::Lead(Lead { generation, .. }) | Duty::StepDown { generation } => {
                self.ended = *generation;
                Ok(ServerState::SteppedDown { generation: *generation, stopped_at: None })
            }
            Duty::Hold { after } => Ok(self.hold(*after, orders)),
            Duty::Follow(source) if source.generation > self.ended => self.follow(source, orders),
            Duty::Follow(_) | Duty::Wait => Ok(ServerState::Waits),
        }
    }

    /// The service is killed before its I/O fails, so that it never acts on such an error.
    fn resign(&mut self) -> ServerState {
        let Some(Primary { generation, filesystem, .. }) = self.primary.take() else {
            return ServerState::Starting;
        };
        say("this copy stops as the primary");
        if let Some(filesystem) = &filesystem {
            filesystem.state().users.kill();
            filesystem.cancel();
        }
        self.store.close();
        self.unmounting = filesystem;
        self.ended = generation;
        ServerState::SteppedDown { generation, stopped_at: None }
    }

    fn hold(&mut self, after: Generation, orders: &Assignment) -> ServerState {
        self.ended = after;
        if orders.volume.system.is_none()
            && self.directory.is_none_or(|(_, at)| at.elapsed() >= EXAMINE_EVERY)
        {
            let path = PathBuf::from(&orders.spec.path);
            if let Some(found) =
                self.examination.poll(move || Ok(holdfast_mirror::summarize(&host::check_directory(&path)?)?))
            {
                self.directory = Some((found, Instant::now()));
            }
        }
        let process = match self.store.find(orders.volume.system) {
            Found::Open(process) => process,
            Found::Missing => return ServerState::Holds { after, position: 0 },
            Found::Unknown => return ServerState::Starting,
        };
        // The image of a workload that was deleted knows later generations than its new roles.
        let held = after.max(Generation(process.label.header.oldest_accepted.0.saturating_sub(1)));
        process.order(Order::Hold(held));
        match process.report.status {
            Status::Holding { after: durable, .. } if durable >= after => {
                ServerState::Holds { after, position: process.label.rank() as u64 }
            }
            _ => ServerState::Starting,
        }
    }

    fn follow(&mut self, source: &Source, orders: &Assignment) -> Result<ServerState, Error> {
        if source.rebuild > self.rebuilt {
            if orders.volume.keeps_image {
                self.store.keep_aside()?;
            } else {
                self.store.discard()?;
            }
            self.rebuilt = source.rebuild;
        }
        if self.store.is_deleted() {
            say("the image was deleted, so a new one is made");
            self.store.close();
        }
        if matches!(self.store.setback.error(), Some(Error::DamagedImage(_))) {
            self.store.keep_aside()?;
        }
        match self.store.find(Some(source.system)) {
            Found::Open(process) if has_own_writes(process, source) => self.store.keep_aside()?,
            Found::Open(process) if source.admission.admits(Some(process.label.copy)) => {
                process.order(Order::Follow(source.generation));
                return Ok(state_of_standby(process, source.generation));
            }
            Found::Missing if orders.volume.allocate_bytes > 0 => {
                self.store.create_for_standby(source.system, orders.volume.allocate_bytes)?
            }
            Found::Open(_) | Found::Missing | Found::Unknown => {}
        }
        Ok(ServerState::Waits)
    }

    fn report(&mut self, orders: &Assignment, state: ServerState) -> ServerReport {
        let progress = self.primary.as_ref().map(Primary::progress).unwrap_or_default();
        self.store.kept = progress.kept.or(self.store.kept.take());
        let process = self.store.process.as_ref();
        let is_new = orders.volume.system.is_none();
        let is_impaired = self.mount_setback.is_younger_than(IMPAIRED_FOR);
        let deletion = self.store.is_deleted().then(|| Error::DeletedImage(self.store.path()));
        let errors = [
            deletion.as_ref(),
            self.store.setback.error(),
            self.mount_setback.error().filter(|_| is_impaired),
            self.primary.as_ref().and_then(|primary| primary.measurement.setback.error()),
            self.examination.setback.error().filter(|_| is_new && self.primary.is_none()),
            process.and_then(|process| process.growth.setback.error()),
        ];
        let problems: Vec<String> =
            errors.into_iter().flatten().map(Error::to_string).chain(progress.problem).collect();
        let own_image = process.filter(|process| orders.volume.system == Some(process.label.system));
        ServerReport {
            state,
            data: process.and_then(IoProcess::data),
            copy: process.map(|process| process.label.copy),
            rebuilt: self.rebuilt,
            // The leader switches to another copy before it restarts a primary.
            needs_restart: deletion.is_some() && self.primary.is_some(),
            trouble: problems.join("; "),
            version: orders.general.version,
            kept: self.store.kept.as_ref().map(|path| path.display().to_string()).unwrap_or_default(),
            is_stalled: process.is_some_and(IoProcess::is_stalled),
            is_impaired,
            volume: Some(VolumeReport {
                mount: progress.mount,
                is_copied: progress.is_copied,
                capacity_bytes: own_image.map_or(0, |process| process.report.capacity_bytes),
                usage: progress.usage,
                directory: self.directory.map(|(found, _)| found).filter(|_| is_new),
                verification: process
                    .and_then(|process| self.affected_files.complete(&process.report, self.store.run.disk())),
                is_corrupt: is_impaired
                    && matches!(self.mount_setback.error(), Some(Error::CorruptFilesystem)),
                users_of_original: progress.users_of_original,
                space_request: progress.space_request,
                capacity_limit_bytes: own_image
                    .filter(|_| orders.spec.size_bytes.is_none())
                    .map_or(0, |_| self.capacity_limit.of(self.store.path())),
                cannot_grow: process.is_some_and(|process| process.growth.setback.error().is_some()),
            }),
            ..ServerReport::default()
        }
    }
}

const fn generation_of(duty: &Duty) -> Option<Generation> {
    match duty {
        Duty::Wait => None,
        Duty::Hold { after: generation }
        | Duty::StepDown { generation }
        | Duty::Lead(Lead { generation, .. })
        | Duty::Follow(Source { generation, .. }) => Some(*generation),
    }
}

/// Whether catching up could overwrite confirmed writes that the primary lacks.
fn has_own_writes(process: &IoProcess, source: &Source) -> bool {
    let diverges =
        |data| matches!(source.way_from(Some(data)), Way::Copy | Way::FollowUpTo(_, Loss::Accepted));
    // An image that is newer than the order refuses it anyway.
    let older = process.data().filter(|data| data.generation < source.generation);
    process.label.system != source.system || older.is_some_and(diverges)
}

fn state_of_standby(process: &IoProcess, generation: Generation) -> ServerState {
    let follows = matches!(process.report.status, Status::Following { generation: followed, .. } if followed == generation);
    match process.report.stream {
        Stream::CatchingUp { percent } => ServerState::Copies { percent },
        stream => ServerState::Follows { generation, streams: follows && stream == Stream::CaughtUp },
    }
}
