//! What the role of one server does to its simulated host.

use super::{Image, SIZE_BYTES, filesystem::Filesystem};
use crate::sim::{
    Break,
    blocks::disk::{Disk, ImageFile},
    world::{World, ran},
};
use cluster_core::{
    ids::{CopyId, Generation, InstanceId, NodeId},
    instance::Cause,
    ledger::{DirectorySummary, ImageRank, MountState, ServerReport, ServerState, VolumeReport},
    volume::{
        Content, Event, Order, Status, WaitFor,
        role::{Action, Assignment, Found, Mishap, Mount, OpenImage, Platform, Role, Start, Stream},
    },
};
use core::convert::Infallible;

pub(super) struct Site<'w> {
    pub world: &'w mut World,
    /// The position of its volume in `SERVICES`.
    pub which: usize,
    pub node: NodeId,
    pub instance: InstanceId,
}

impl Site<'_> {
    pub fn report(&self, role: &Role, orders: &Assignment, state: ServerState) -> ServerReport {
        let image = self.image();
        let filesystem = self.world.volumes[self.which].processes[&self.instance]
            .filesystem
            .as_ref()
            .filter(|_| role.is_primary());
        let has_own_image = image.as_ref().is_some_and(|image| Some(image.system) == orders.volume.system);
        let volume = VolumeReport {
            mount: if filesystem.is_some_and(Filesystem::is_mounted) {
                MountState::Mounted
            } else {
                MountState::Unmounted
            },
            is_copied: filesystem.is_some() && orders.volume.system.is_none(),
            capacity_bytes: if has_own_image { SIZE_BYTES } else { 0 },
            directory: orders.volume.system.is_none().then(DirectorySummary::default),
            undoes_to: image.as_ref().filter(|_| has_own_image).and_then(OpenImage::undoes_to),
            ..VolumeReport::default()
        };
        ServerReport {
            state,
            data: image.as_ref().and_then(OpenImage::data),
            copy: image.map(|image| image.copy),
            rebuilt: role.rebuilt(),
            version: orders.general.version,
            volume: Some(volume),
            ..ServerReport::default()
        }
    }

    fn filesystem(&mut self) -> &mut Option<Filesystem> {
        &mut self.world.volumes[self.which].process(self.instance).filesystem
    }

    pub fn kill_user(&mut self) {
        let Some(filesystem) = self.filesystem() else { return };
        filesystem.refuses_users = true;
        if let Some(user) = filesystem.user {
            self.world.guard_ends(self.node, user, ran(Cause::Deadline));
        }
    }

    pub fn close_image(&mut self) {
        if self.image().is_some() {
            self.world.stop_io(self.which, self.node);
        }
    }

    fn create(&mut self, system: u64, content: Content) {
        self.world.stop_io(self.which, self.node);
        let (copy, disk) = (CopyId(self.world.rng.next()), Disk::new(ImageFile::new(content)));
        self.world.volumes[self.which]
            .images
            .insert(self.node, Image { system, copy, led: Generation(0), disk, io: None });
        self.world.start_io(self.which, self.node, self.instance);
    }

    fn order(&mut self, mut order: Order) {
        if let (Order::Lead { wait_for, .. }, Break::UnconfirmedFlushes) =
            (&mut order, self.world.options.put_back)
        {
            *wait_for = WaitFor::Nobody;
        }
        let io = self.world.volumes[self.which].io(self.node).filter(|io| io.owner == self.instance);
        if io.is_some_and(|io| io.order.replace(order) != Some(order)) {
            self.world.dispatch(self.which, self.node, Event::Ordered(order));
        }
    }
}

impl Platform for Site<'_> {
    type Error = Infallible;

    fn say(&self, text: &str) {
        self.world.trace(|| format!("n{} {}: {text}", self.node.0, super::SERVICES[self.which]));
    }

    fn maintain(&mut self, orders: &Assignment, _is_idle: bool) -> Result<(), Infallible> {
        let Some(Image { system, led, io: Some(io), .. }) =
            self.world.volumes[self.which].images.get_mut(&self.node)
        else {
            return Ok(());
        };
        io.status = io.server.status();
        if self.world.options.put_back == Break::UnconfirmedFlushes
            && let (Status::Leading { proven_round, .. }, Some(Order::Lead { round, .. })) =
                (&mut io.status, io.order)
        {
            *proven_round = Some(round);
        }
        match io.status {
            Status::Holding { header, .. } | Status::Following { header, .. } => io.header = header,
            Status::Leading { generation, .. } => {
                io.header.content = Content::Consistent(generation);
                *led = generation;
            }
            Status::Pending | Status::Failed => {}
        }
        if orders.volume.system == Some(*system) {
            io.peers = orders.volume.peers.keys().copied().collect();
        }
        self.world.dispatch(self.which, self.node, Event::KeepsUndoLog(orders.volume.keeps_undo_log));
        Ok(())
    }

    fn act(&mut self, action: Action, _orders: &Assignment) {
        match action {
            Action::Order(order) => self.order(order),
            Action::CloseImage => self.close_image(),
            Action::Mount(start) => {
                let state = Mount { is_filled: start == Start::Existing, ..Mount::default() };
                *self.filesystem() = Some(Filesystem { state, ..Filesystem::default() });
            }
            Action::RefuseNewUsers => {
                self.filesystem().iter_mut().for_each(|filesystem| filesystem.refuses_users = true)
            }
            Action::KillUsers => self.kill_user(),
            Action::Unmount => {
                self.filesystem().iter_mut().for_each(|filesystem| filesystem.is_cancelled = true)
            }
            Action::ForgetMount => *self.filesystem() = None,
            Action::ExamineDirectory | Action::Verify | Action::TendMount | Action::NoteFailureOfMount => {}
        }
    }

    fn find(&mut self, system: Option<u64>) -> Found {
        match self.world.volumes[self.which].images.get(&self.node) {
            Some(Image { io: Some(_), .. }) => {}
            Some(image) if Some(image.system) == system => {
                self.world.start_io(self.which, self.node, self.instance)
            }
            // An adoption that the ledger hasn't recorded has left only a provisional image.
            Some(_) | None => return Found::Missing,
        }
        self.image().map_or(Found::Unknown, Found::Open)
    }

    fn image(&self) -> Option<OpenImage> {
        let image = self.world.volumes[self.which].images.get(&self.node)?;
        let io = image.io.as_ref().filter(|io| io.owner == self.instance)?;
        let rank = if io.header.content == Content::Consistent(image.led) {
            ImageRank::Led
        } else {
            ImageRank::Followed
        };
        Some(OpenImage {
            system: image.system,
            copy: image.copy,
            header: io.header,
            rank,
            status: io.status.clone(),
            stream: if io.caught_up_by.is_some() { Stream::CaughtUp } else { Stream::Absent },
            waits_for: io.waits_since.map(|since| self.world.now.since(since)).unwrap_or_default(),
        })
    }

    fn mishap(&self) -> Option<Mishap> {
        None
    }

    fn mount(&self) -> Option<Mount> {
        let filesystem = self.world.volumes[self.which].processes[&self.instance].filesystem.as_ref()?;
        Some(Mount { has_users: filesystem.user.is_some(), ..filesystem.state })
    }

    fn begin_tenure(&mut self) -> String {
        self.world.rng.next().to_string()
    }

    fn create_for_adoption(&mut self, _orders: &Assignment) -> Option<u64> {
        let system = self.world.rng.next();
        self.create(system, Content::Consistent(Generation(0)));
        Some(system)
    }

    fn create_for_standby(&mut self, system: u64, _bytes: u64) -> Result<(), Infallible> {
        self.create(system, Content::Inconsistent);
        Ok(())
    }

    /// No operator looks at what is kept.
    fn keep_aside(&mut self) -> Result<(), Infallible> {
        self.discard()
    }

    fn discard(&mut self) -> Result<(), Infallible> {
        self.say("gives up its image");
        self.world.stop_io(self.which, self.node);
        self.world.volumes[self.which].images.remove(&self.node);
        Ok(())
    }

    fn fail(&mut self, _: Infallible) {}
}
