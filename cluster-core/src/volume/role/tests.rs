//! The order of a role's steps, on a host that only notes them.

use super::*;
use crate::{
    database::{Database, copies::Admission},
    ids::{CopyId, InstanceId, LeaseEpoch},
    ledger::{
        Fork, ServerTls, Storage, WorkloadSpec,
        tests::{Script, id, singleton},
        volume_name,
    },
    volume::{Content, Header, Undo},
};
use core::{convert::Infallible, time::Duration};

const SYSTEM: u64 = 7;
const OLD: Generation = Generation(4);
const NEW: Generation = Generation(5);

/// Without an image, it can't open one.
#[derive(Default)]
struct Noting {
    image: Option<OpenImage>,
    mount: Option<Mount>,
    actions: Vec<Action>,
    has_kept_image: bool,
}

impl Platform for Noting {
    type Error = Infallible;

    fn say(&self, _: &str) {}

    fn maintain(&mut self, _: &Assignment, _: bool) -> Result<(), Infallible> {
        Ok(())
    }

    fn act(&mut self, action: Action, _: &Assignment) {
        self.mount.take_if(|_| action == Action::ForgetMount);
        self.actions.push(action);
    }

    fn find(&mut self, _: Option<u64>) -> Found {
        self.image().map_or(Found::Unknown, Found::Open)
    }

    fn image(&self) -> Option<OpenImage> {
        self.image.clone()
    }

    fn mishap(&self) -> Option<Mishap> {
        None
    }

    fn mount(&self) -> Option<Mount> {
        self.mount
    }

    fn begin_tenure(&mut self) -> String {
        String::new()
    }

    fn create_for_adoption(&mut self, _: &Assignment) -> Option<u64> {
        panic!("the volume has its data")
    }

    fn create_for_standby(&mut self, _: u64, _: u64) -> Result<(), Infallible> {
        panic!("the host may have an image")
    }

    fn keep_aside(&mut self) -> Result<(), Infallible> {
        self.has_kept_image = true;
        Ok(())
    }

    fn discard(&mut self) -> Result<(), Infallible> {
        panic!("no rebuild is ordered")
    }

    fn fail(&mut self, _: Infallible) {}
}

#[derive(Default)]
struct Server {
    role: Role,
    host: Noting,
}

impl Server {
    fn with(status: Status) -> Self {
        let header = Header { oldest_accepted: OLD, ..Header::new(Content::Consistent(OLD)) };
        let image = OpenImage {
            system: SYSTEM,
            copy: CopyId(1),
            header,
            rank: crate::ledger::ImageRank::Followed,
            status,
            stream: Stream::Absent,
            waits_for: Duration::ZERO,
        };
        Self { role: Role::default(), host: Noting { image: Some(image), ..Noting::default() } }
    }

    fn leading(mount: Mount) -> Self {
        let mut server =
            Self::with(Status::Leading { generation: OLD, proven_round: None, caught_up: [].into() });
        server.step(lead(OLD));
        assert!(server.host.actions.contains(&Action::Mount(Start::Existing)));
        server.host.mount = Some(mount);
        server
    }

    fn step(&mut self, duty: Duty) -> ServerState {
        let mut script = Script::with(&["n1"]);
        script.apply(WorkloadSpec {
            storage: Storage::of_volume(VolumeSpec::new("/srv/db", 2)),
            ..singleton("db")
        });
        let orders =
            Database::named(&script.ledger, &volume_name("db")).unwrap().orders(id("n1"), InstanceId(1));
        let mut orders = Assignment::of(Orders { duty, ..orders }).unwrap();
        orders.volume.system = Some(SYSTEM);
        orders.volume.allocate_bytes = 1;
        self.host.actions.clear();
        self.role.step(&orders, &mut self.host)
    }
}

const IN_USE: Mount = Mount { is_filled: true, was_mounted: true, has_users: true, has_ended: false };
const STEPPED_DOWN: ServerState = ServerState::SteppedDown { generation: OLD, stopped_at: None };

fn lead(generation: Generation) -> Duty {
    Duty::Lead(Lead {
        generation,
        epoch: LeaseEpoch(1),
        may_create: false,
        round: 1,
        confirmer: None,
        prepares_switch: false,
        restores: None,
        may_lack_commits: false,
        archive: Default::default(),
    })
}

fn follow(loss: Loss, admission: Admission) -> Duty {
    let forks = vec![Fork { generation: OLD, position: 1, loss }];
    Duty::Follow(Source {
        generation: NEW,
        system: SYSTEM,
        address: String::new(),
        port: 1,
        can_rewind: false,
        forks,
        rebuild: 0,
        admission,
        tls: ServerTls::Off,
    })
}

#[test]
fn a_deposed_primary_kills_its_service_before_the_image_fails_and_never_leads_that_generation_again() {
    let mut server = Server::leading(IN_USE);
    assert_eq!(server.step(Duty::Hold { after: OLD }), STEPPED_DOWN);
    assert_eq!(server.host.actions, [Action::KillUsers, Action::Unmount, Action::CloseImage]);
    assert_eq!(server.step(lead(OLD)), STEPPED_DOWN);
    assert_eq!(server.step(lead(NEW)), ServerState::Starting, "the old file system is still mounted");
    assert!(server.host.actions.is_empty() && server.role.is_outdated(&lead(OLD)));
}

#[test]
fn a_switch_waits_for_the_service_and_then_for_the_file_system() {
    let mut server = Server::leading(IN_USE);
    for has_users in [true, false] {
        server.host.mount = Some(Mount { has_users, ..IN_USE });
        assert!(matches!(server.step(Duty::StepDown { generation: OLD }), ServerState::Leads { .. }));
        assert_eq!(server.host.actions.contains(&Action::Unmount), !has_users);
    }
    server.host.mount = Some(Mount { has_users: false, has_ended: true, ..IN_USE });
    assert_eq!(server.step(Duty::StepDown { generation: OLD }), STEPPED_DOWN);
}

#[test]
fn a_failed_mount_ends_the_role_only_if_the_service_may_have_used_it() {
    for was_mounted in [false, true] {
        let mut server = Server::leading(Mount { was_mounted, has_ended: true, ..IN_USE });
        assert_eq!(server.step(lead(OLD)) == STEPPED_DOWN, was_mounted);
    }
}

#[test]
fn a_position_is_reported_only_for_an_image_that_is_known_and_final() {
    assert_eq!(Server::default().step(Duty::Hold { after: OLD }), ServerState::Starting);
    assert_eq!(Server::default().step(follow(Loss::Nothing, Admission::AnyCopy)), ServerState::Waits);
    let mut server = Server::with(Status::Pending);
    assert_eq!(server.step(Duty::Hold { after: OLD }), ServerState::Starting);
    let image = server.host.image.as_mut().unwrap();
    image.status = Status::Holding { after: OLD, header: image.header };
    assert_eq!(server.step(Duty::Hold { after: OLD }), ServerState::Holds { after: OLD, position: 1 });
}

#[test]
fn an_image_follows_only_if_it_is_admitted_and_has_no_writes_of_its_own() {
    let cases = [
        (Loss::Nothing, Admission::AnyCopy, true),
        (Loss::Nothing, Admission::NotYet, false),
        (Loss::Accepted, Admission::AnyCopy, false),
    ];
    for (loss, admission, follows) in cases {
        let mut server = Server::with(Status::Pending);
        server.step(follow(loss, admission));
        assert_eq!(server.host.actions.contains(&Action::Order(Order::Follow(NEW))), follows);
        assert_eq!(server.host.has_kept_image, loss == Loss::Accepted);
    }
}

#[test]
fn an_image_is_rolled_back_only_after_an_accepted_loss() {
    for may_lack_commits in [false, true] {
        let mut server = Server::with(Status::Pending);
        let undo = Some(Undo { id: 1, generation: OLD });
        server.host.image.as_mut().unwrap().header = Header { undo, ..Header::new(Content::Inconsistent) };
        let Duty::Lead(lead) = lead(NEW) else { unreachable!() };
        let state = server.step(Duty::Lead(Lead { may_lack_commits, ..lead }));
        assert_eq!(server.host.actions == [Action::Order(Order::RollBack)], may_lack_commits);
        assert_eq!(state == ServerState::Starting, may_lack_commits, "otherwise it resigns");
    }
}
