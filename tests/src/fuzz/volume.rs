//! The frames between the servers of a volume, as a standby and a primary receive them.

use super::Target;
use cluster_core::{
    ids::{Generation, NodeId},
    time::Instant,
    volume::{
        CatchUpMode, Content, Digest, Effect, Event, Extent, Header, IoId, Layout, LinkId, Operation, Order,
        Output, Server, Settings, SideOperation, Stamp, ToPrimary, ToStandby, WaitFor,
    },
};
use core::time::Duration;
use holdfast_volume::wire::{self, FRAME_MAX, Frame, Greeting};

pub const FRAMES: Target = Target { name: "volume", run: frames, examples };

const LAYOUT: Layout = Layout { block_bytes: 2, chunk_blocks: 4, region_blocks: 8, blocks: 24 };
const SETTINGS: Settings = Settings {
    layout: LAYOUT,
    quiet_after: Duration::ZERO,
    backlog_max: 8,
    buffered_max: 3,
    piece_blocks: 3,
    first_undo_id: 1,
};
const GENERATION: Generation = Generation(7);
const STAMP: Stamp = Stamp { generation: Generation(4), number: 1 };
const CONTENT: Content = Content::Consistent(STAMP.generation);
const STANDBY: NodeId = NodeId(2);
const ZEROS: Digest = [0; 32];

/// A server whose disk answers at once.
struct Host {
    server: Server,
    link: LinkId,
}

impl Host {
    fn new(order: Order) -> Self {
        let header = Header { oldest_accepted: STAMP.generation, ..Header::new(CONTENT) };
        let stamps = vec![Some(STAMP); LAYOUT.regions()];
        let server = Server::open::<Vec<u8>>(SETTINGS, header, stamps, None, &mut Vec::new());
        let mut host = Self { server, link: LinkId(1) };
        host.step(Event::KeepsUndoLog(true));
        host.step(Event::Ordered(order));
        host
    }

    fn step(&mut self, event: Event<Vec<u8>>) {
        self.step_with(event, |bytes| vec![0; bytes]);
    }

    /// `read` returns this many bytes of the image. Once a link is closed, further frames arrive on the next one.
    fn step_with<D: Clone + AsRef<[u8]>>(&mut self, event: Event<D>, read: fn(usize) -> D) {
        let mut effects = Vec::new();
        self.server.step(Instant::ZERO, event, &mut effects);
        while !effects.is_empty() {
            for effect in std::mem::take(&mut effects) {
                match effect {
                    Effect::Disk(operation) => {
                        self.server.step(
                            Instant::ZERO,
                            Event::DiskDone(carry_out(operation, read)),
                            &mut effects,
                        );
                    }
                    Effect::Close(..) => self.link.0 += 1,
                    _ => {}
                }
            }
        }
    }
}

/// Panics if the operation reaches outside of the image.
fn carry_out<D: AsRef<[u8]>>(operation: Operation<D>, read: fn(usize) -> D) -> Output<D> {
    let blocks = |extent: Extent| {
        assert!(!extent.is_empty() && extent.end <= LAYOUT.blocks, "{extent:?}");
        extent.count()
    };
    let block_bytes = LAYOUT.block_bytes as usize;
    match operation {
        Operation::Read(extent) => return Output::Data(read(blocks(extent) * block_bytes)),
        Operation::Hash(extent) => return Output::Digests(vec![ZEROS; blocks(extent)]),
        Operation::Write(extent, data) => assert_eq!(data.as_ref().len(), blocks(extent) * block_bytes),
        Operation::SetStamp { region, .. } => assert!(region < LAYOUT.regions()),
        Operation::Side(SideOperation::Save(_, extent)) => _ = blocks(extent),
        Operation::SetHeader(_) | Operation::Sync | Operation::Side(_) => {}
    }
    Output::Done
}

fn frames(mut input: &[u8]) {
    let mut standby = Host::new(Order::Follow(GENERATION));
    let mut primary =
        Host::new(Order::Lead { generation: GENERATION, round: 1, wait_for: WaitFor::Standby(STANDBY) });
    let mut connected = None;
    for number in 0.. {
        let before = input;
        let Ok(Some(frame)) = wire::decode(&mut input, FRAME_MAX) else { return };
        assert_eq!(encoded(&frame), before[..before.len() - input.len()], "a frame has only one encoding");
        if connected.replace(primary.link) != Some(primary.link) {
            primary.step(Event::Connected { link: primary.link, node: STANDBY });
        }
        match frame {
            Frame::ToStandby(message) => {
                standby.step_with(Event::FromPrimary(standby.link, message), |_| {
                    unreachable!("only a primary reads")
                });
            }
            Frame::ToPrimary(message) => primary.step(Event::FromStandby(primary.link, message)),
            // The other frames never reach a server. Here they stand for the service's requests and for time.
            Frame::Verify { first_block } => {
                primary.step(Event::Write { io: IoId(number), first_block, data: vec![1; 2] });
            }
            Frame::Verified(_) => primary.step(Event::Flush(IoId(number))),
            Frame::Greeting(_) | Frame::Heartbeat => primary.step(Event::Tick),
        }
    }
}

fn encoded(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::encode(frame, &mut bytes);
    bytes
}

/// A catch-up of the second region from both sides, and each of its frames alone.
fn examples() -> Vec<Vec<u8>> {
    let to_standby = |message| encoded(&Frame::ToStandby(message));
    let to_primary = |message| encoded(&Frame::ToPrimary(message));
    let write_of_block_9 = b"\0\0\0\x0b\x0d\0\0\0\0\0\0\0\x09ab".to_vec();
    let stream = [
        encoded(&Frame::Greeting(Greeting {
            system: 1,
            from: NodeId(1),
            to: STANDBY,
            secret: "word".into(),
        })),
        to_standby(ToStandby::Hello { generation: GENERATION, layout: LAYOUT }),
        to_standby(ToStandby::Begin(CatchUpMode::Marked)),
        to_standby(ToStandby::Compare { first_block: 8 }),
        write_of_block_9,
        to_standby(ToStandby::Stamp { regions: vec![1], stamp: STAMP }),
        to_standby(ToStandby::CaughtUp),
        to_standby(ToStandby::Flush { number: 1 }),
    ];
    let answers = [
        to_primary(ToPrimary::Inventory { content: CONTENT, stamps: vec![Some(STAMP), None, Some(STAMP)] }),
        encoded(&Frame::Verify { first_block: 10 }),
        to_primary(ToPrimary::Digests(vec![ZEROS, [1; 32], ZEROS, ZEROS])),
        to_primary(ToPrimary::Written { blocks: 2 }),
        encoded(&Frame::Heartbeat),
        to_primary(ToPrimary::Digests(vec![ZEROS; 4])),
        encoded(&Frame::Verified(vec![ZEROS])),
        to_primary(ToPrimary::Synced { number: 1 }),
        to_primary(ToPrimary::Synced { number: 2 }),
    ];
    [stream.concat(), answers.concat()].into_iter().chain(stream).chain(answers).collect()
}
