//! Tests what the simulator doesn't judge: invalid input, growth, and how much work a catch-up is.

use super::*;
use crate::time::Instant;

type Data = Vec<u8>;

const LAYOUT: Layout = Layout { block_bytes: 2, chunk_blocks: 4, region_blocks: 8, blocks: 24 };
const SETTINGS: Settings = Settings {
    layout: LAYOUT,
    quiet_after: Duration::from_secs(1),
    backlog_max: 8,
    buffered_max: 3,
    piece_blocks: 2,
    first_undo_id: 1,
};
const OLD: Generation = Generation(4);
const PRESENT: Generation = Generation(7);
const STAMP: Option<Stamp> = Some(Stamp { generation: OLD, number: 1 });
const LINK: LinkId = LinkId(1);
const STANDBY: NodeId = NodeId(2);
const SAME: Digest = [0; 32];
const OTHER: Digest = [1; 32];

/// Takes a step with a disk of zeros that answers at once. Returns all effects.
fn step(server: &mut Server, event: Event<Data>) -> Vec<Effect<Data>> {
    let mut effects = Vec::new();
    server.step(Instant::ZERO, event, &mut effects);
    let mut next = 0;
    while let Some(effect) = effects.get(next) {
        next += 1;
        let output = match effect {
            Effect::Disk(Operation::Hash(extent)) => Output::Digests(extent.clone().map(|_| SAME).collect()),
            Effect::Disk(Operation::Read(extent)) => {
                Output::Data(extent.clone().flat_map(|_| [0, 0]).collect())
            }
            Effect::Disk(_) => Output::Done,
            _ => continue,
        };
        server.step(Instant::ZERO, Event::DiskDone(output), &mut effects);
    }
    effects
}

fn sent(server: &mut Server, event: Event<Data>) -> Vec<ToStandby<Data>> {
    let message = |effect| if let Effect::ToStandby(_, message) = effect { Some(message) } else { None };
    step(server, event).into_iter().filter_map(message).collect()
}

fn opened(content: Content) -> Server {
    let header = Header { oldest_accepted: OLD, ..Header::new(content) };
    Server::open::<Data>(SETTINGS, header, vec![STAMP; 3], None, &mut Vec::new())
}

fn lead(round: u64, wait_for: WaitFor) -> Event<Data> {
    Event::Ordered(Order::Lead { generation: PRESENT, round, wait_for })
}

fn connected_primary(wait_for: WaitFor) -> Server {
    let mut server = opened(Content::Consistent(OLD));
    step(&mut server, lead(1, wait_for));
    step(&mut server, Event::Connected { link: LINK, node: STANDBY });
    server
}

fn greeted_standby() -> Server {
    let mut server = opened(Content::Consistent(OLD));
    step(&mut server, Event::Ordered(Order::Follow(PRESENT)));
    step(&mut server, Event::FromPrimary(LINK, ToStandby::Hello { generation: PRESENT, layout: LAYOUT }));
    server
}

fn inventory(stamps: &[Option<Stamp>]) -> Event<Data> {
    Event::FromStandby(
        LINK,
        ToPrimary::Inventory { content: Content::Consistent(OLD), stamps: stamps.to_vec() },
    )
}

fn digests(digests: &[Digest]) -> Event<Data> {
    Event::FromStandby(LINK, ToPrimary::Digests(digests.to_vec()))
}

#[test]
fn only_regions_with_other_stamps_are_compared_and_only_other_blocks_are_sent() {
    let mut primary = connected_primary(WaitFor::Nobody);
    assert_eq!(
        sent(&mut primary, inventory(&[STAMP, None, STAMP])),
        [ToStandby::Begin(CatchUpMode::Marked), ToStandby::Compare { first_block: 8 }]
    );
    assert_eq!(
        sent(&mut primary, digests(&[SAME, OTHER, OTHER, SAME])),
        [ToStandby::Write { first_block: 9, data: vec![0; 4] }, ToStandby::Compare { first_block: 12 }]
    );
    assert_eq!(
        sent(&mut primary, digests(&[SAME; 4])),
        [
            ToStandby::Stamp { regions: vec![1], stamp: STAMP.unwrap() },
            ToStandby::CaughtUp,
            ToStandby::Flush { number: 1 }
        ]
    );
}

#[test]
fn a_catch_up_yields_to_the_service_unless_flushes_wait_for_it() {
    for (wait_for, yields) in [(WaitFor::Nobody, true), (WaitFor::Standby(STANDBY), false)] {
        let mut primary = connected_primary(wait_for);
        step(&mut primary, inventory(&[None; 3]));
        step(&mut primary, Event::Write { io: IoId(1), first_block: 20, data: vec![1; 2] });
        let next_chunk = ToStandby::Compare { first_block: 4 };
        assert_eq!(sent(&mut primary, digests(&[SAME; 4])).contains(&next_chunk), !yields);
        assert_eq!(sent(&mut primary, Event::Tick).contains(&next_chunk), yields);
    }
}

/// A primary that may have three chunks open, and whose standby may differ in all regions.
fn catching_up_three_chunks() -> Server {
    let header = Header { oldest_accepted: OLD, ..Header::new(Content::Consistent(OLD)) };
    let settings = Settings { backlog_max: 24, ..SETTINGS };
    let mut primary = Server::open::<Data>(settings, header, vec![STAMP; 3], None, &mut Vec::new());
    step(&mut primary, lead(1, WaitFor::Standby(STANDBY)));
    step(&mut primary, Event::Connected { link: LINK, node: STANDBY });
    let compared = [0, 4, 8].map(|first_block| ToStandby::Compare { first_block });
    assert_eq!(sent(&mut primary, inventory(&[None; 3]))[1..], compared);
    primary
}

#[test]
fn open_chunks_get_their_digests_in_order_and_a_region_its_stamp_after_the_last_one() {
    let mut primary = catching_up_three_chunks();
    let repair = |first_block| ToStandby::Write { first_block, data: vec![0; 2] };
    let compare = |first_block| ToStandby::Compare { first_block };
    step(&mut primary, Event::Write { io: IoId(1), first_block: 9, data: vec![1; 2] });
    assert_eq!(sent(&mut primary, digests(&[OTHER, SAME, SAME, SAME])), [repair(0), compare(12)]);
    assert_eq!(
        sent(&mut primary, digests(&[SAME, SAME, SAME, OTHER])),
        [repair(7), ToStandby::Stamp { regions: vec![0], stamp: STAMP.unwrap() }, compare(16)]
    );
    assert_eq!(
        sent(&mut primary, digests(&[SAME, OTHER, OTHER, SAME])),
        [repair(10), compare(20)],
        "the service has written block 9"
    );
}

#[test]
fn a_service_that_fills_the_connection_leaves_room_for_one_chunk() {
    let mut primary = catching_up_three_chunks();
    step(&mut primary, Event::Write { io: IoId(1), first_block: 8, data: vec![1; 26] });
    let mut compared_after_digests = || {
        let messages = sent(&mut primary, digests(&[SAME; 4]));
        messages.iter().filter(|message| matches!(message, ToStandby::Compare { .. })).count()
    };
    assert_eq!([(); 4].map(|()| compared_after_digests()), [0, 0, 1, 1]);
}

#[test]
fn a_strict_volume_completes_no_flush_without_a_standby() {
    let mut primary = connected_primary(WaitFor::FutureStandby);
    assert_eq!(step(&mut primary, Event::Flush(IoId(1))), [Effect::Disk(Operation::Sync)]);
    assert_eq!(step(&mut primary, lead(0, WaitFor::Nobody)), [], "the order is late");
    assert_eq!(step(&mut primary, lead(2, WaitFor::Nobody)), [Effect::Complete(IoId(1))]);
}

#[test]
fn writes_are_answered_before_the_disk_up_to_a_limit_and_a_flush_after_it() {
    let mut primary = connected_primary(WaitFor::Nobody);
    // Marks the region dirty, so that each further request is one operation.
    step(&mut primary, Event::Write { io: IoId(1), first_block: 0, data: vec![1; 2] });
    let mut answers_to = |event: Event<Data>| {
        let mut effects = Vec::new();
        primary.step(Instant::ZERO, event, &mut effects);
        let answer = |effect| if let Effect::Complete(io) = effect { Some(io.0) } else { None };
        Vec::from_iter(effects.into_iter().filter_map(answer))
    };
    let write = |io, blocks: usize| Event::Write { io: IoId(io), first_block: 0, data: vec![1; 2 * blocks] };
    let requests = [write(2, 2), write(3, 1), write(4, 1), write(5, 4), Event::Flush(IoId(6))];
    assert_eq!(requests.map(&mut answers_to), [vec![2], vec![3], vec![], vec![], vec![]]);
    let results = [(); 5].map(|()| Event::DiskDone(Output::Done));
    assert_eq!(results.map(&mut answers_to), [vec![4], vec![], vec![], vec![5], vec![6]]);
}

#[test]
fn an_inconsistent_image_is_never_mounted() {
    let mut server = opened(Content::Inconsistent);
    assert_eq!(step(&mut server, lead(1, WaitFor::Nobody)), []);
    assert_eq!(server.status(), Status::Pending);
}

#[test]
fn a_hold_is_reported_when_it_is_durable() {
    let mut server = greeted_standby();
    let mut effects: Vec<Effect<Data>> = Vec::new();
    server.step(Instant::ZERO, Event::Ordered(Order::Hold(PRESENT)), &mut effects);
    assert_eq!(effects.remove(0), Effect::Close(LINK, CloseReason::OtherRole));
    assert_eq!(effects.last(), Some(&Effect::Disk(Operation::Sync)));
    for _ in effects {
        assert_eq!(server.status(), Status::Pending);
        step(&mut server, Event::DiskDone(Output::Done));
    }
    assert!(matches!(server.status(), Status::Holding { after: PRESENT, .. }));
    assert_eq!(step(&mut server, Event::Ordered(Order::Follow(PRESENT))), []);
    assert_eq!(step(&mut server, lead(1, WaitFor::Nobody)), []);
}

#[test]
fn a_write_must_fill_blocks_of_the_volume() {
    for (first_block, bytes) in [(0, 0), (0, 3), (23, 4), (24, 2), (u64::MAX, 2)] {
        let write = Event::Write { io: IoId(1), first_block, data: vec![1; bytes] };
        assert_eq!(step(&mut connected_primary(WaitFor::Nobody), write), [Effect::Reject(IoId(1))]);
    }
}

#[test]
fn an_invalid_message_closes_the_stream_and_leaves_the_image_alone() {
    let closed = [Effect::Close(LINK, CloseReason::InvalidMessage)];
    let before_begin = ToStandby::Write { first_block: 0, data: vec![1; 2] };
    assert_eq!(step(&mut greeted_standby(), Event::FromPrimary(LINK, before_begin)), closed);
    for message in [
        ToStandby::Write { first_block: 23, data: vec![1; 4] },
        ToStandby::Compare { first_block: u64::MAX },
        ToStandby::Stamp { regions: vec![0, 3], stamp: STAMP.unwrap() },
        ToStandby::Begin(CatchUpMode::Marked),
    ] {
        let mut standby = greeted_standby();
        step(&mut standby, Event::FromPrimary(LINK, ToStandby::Begin(CatchUpMode::Marked)));
        assert_eq!(step(&mut standby, Event::FromPrimary(LINK, message)), closed);
    }
}

#[test]
fn another_layout_is_refused_and_the_present_stream_stays() {
    let hello = ToStandby::Hello { generation: PRESENT, layout: Layout { blocks: 25, ..LAYOUT } };
    assert_eq!(
        step(&mut greeted_standby(), Event::FromPrimary(LinkId(2), hello)),
        [Effect::Close(LinkId(2), CloseReason::OtherLayout)]
    );
}

#[test]
fn an_invalid_answer_closes_the_stream() {
    let closed = [Effect::Close(LINK, CloseReason::InvalidMessage)];
    assert_eq!(step(&mut connected_primary(WaitFor::Nobody), digests(&[SAME; 4])), closed);
    for answer in
        [ToPrimary::Synced { number: 1 }, ToPrimary::Written { blocks: 1 }, ToPrimary::Digests(vec![SAME])]
    {
        let mut primary = connected_primary(WaitFor::Nobody);
        step(&mut primary, inventory(&[None; 3]));
        assert_eq!(step(&mut primary, Event::FromStandby(LINK, answer)), closed);
    }
}

#[test]
fn strictness_changes_within_a_round() {
    let mut primary = connected_primary(WaitFor::Nobody);
    step(&mut primary, lead(1, WaitFor::FutureStandby));
    assert_eq!(step(&mut primary, Event::Flush(IoId(1))), [Effect::Disk(Operation::Sync)]);
    assert_eq!(step(&mut primary, lead(1, WaitFor::Nobody)), [Effect::Complete(IoId(1))]);
}

#[test]
fn the_confirming_standby_does_not_change_within_a_round() {
    let standby = WaitFor::Standby(STANDBY);
    for (first, second, completes) in [(standby, WaitFor::Nobody, false), (WaitFor::Nobody, standby, true)] {
        let mut primary = connected_primary(first);
        step(&mut primary, lead(1, second));
        assert_eq!(step(&mut primary, Event::Flush(IoId(1))).contains(&Effect::Complete(IoId(1))), completes);
    }
}

#[test]
fn a_primary_uses_the_regions_that_were_added_before_or_after_its_promotion() {
    let (grown, promoted) = (Event::Grown { blocks: 32 }, lead(1, WaitFor::Nobody));
    for [first, second] in [[grown.clone(), promoted.clone()], [promoted, grown]] {
        let mut primary = opened(Content::Consistent(OLD));
        step(&mut primary, first);
        step(&mut primary, second);
        assert_eq!(
            step(&mut primary, Event::Write { io: IoId(1), first_block: 31, data: vec![1; 2] }),
            [
                Effect::Disk(Operation::SetStamp { region: 3, stamp: None }),
                Effect::Disk(Operation::Sync),
                Effect::Disk(Operation::Write(31..32, vec![1; 2])),
                Effect::Complete(IoId(1))
            ]
        );
        assert_eq!(
            sent(&mut primary, Event::Connected { link: LINK, node: STANDBY }),
            [ToStandby::Hello { generation: PRESENT, layout: Layout { blocks: 32, ..LAYOUT } }]
        );
    }
}

#[test]
fn a_standby_grows_without_losing_its_stream() {
    let mut standby = greeted_standby();
    step(&mut standby, Event::FromPrimary(LINK, ToStandby::Begin(CatchUpMode::Marked)));
    assert_eq!(step(&mut standby, Event::Grown { blocks: 32 }), []);
    let write = Event::FromPrimary(LINK, ToStandby::Write { first_block: 31, data: vec![1; 2] });
    assert!(step(&mut standby, write).contains(&Effect::ToPrimary(LINK, ToPrimary::Written { blocks: 1 })));
}

#[test]
fn a_standby_answers_a_primary_with_another_number_of_regions() {
    for blocks in [16, 32] {
        let hello = ToStandby::Hello { generation: PRESENT, layout: Layout { blocks, ..LAYOUT } };
        let effects = step(&mut greeted_standby(), Event::FromPrimary(LinkId(2), hello));
        assert!(
            matches!(effects[..], [.., Effect::ToPrimary(_, ToPrimary::Inventory { .. })]),
            "{effects:?}"
        );
    }
}

#[test]
fn images_of_different_sizes_are_equal_if_the_additional_regions_are_unused() {
    let unused = Some(Stamp::ZEROS);
    for stamps in [&[STAMP; 3][..], &[STAMP, STAMP, STAMP, unused, unused]] {
        let mut primary = connected_primary(WaitFor::Nobody);
        step(&mut primary, Event::Grown { blocks: 32 });
        assert!(sent(&mut primary, inventory(stamps)).contains(&ToStandby::CaughtUp));
    }
}

#[test]
fn a_standby_is_refused_if_only_one_image_has_a_used_region() {
    for stamps in [&[STAMP; 2][..], &[STAMP; 4], &[STAMP, STAMP, STAMP, None]] {
        assert_eq!(
            step(&mut connected_primary(WaitFor::Nobody), inventory(stamps)),
            [Effect::Close(LINK, CloseReason::OtherLayout)]
        );
    }
}

#[test]
fn a_reserve_delays_neither_writes_nor_the_catch_up_of_another_standby() {
    for is_reserve in [false, true] {
        let mut primary = connected_primary(WaitFor::Nobody);
        step(&mut primary, Event::Reserves(is_reserve.then_some(STANDBY).into_iter().collect()));
        step(&mut primary, inventory(&[None; 3]));
        let beyond_backlog = Event::Write { io: IoId(1), first_block: 0, data: vec![1; 20] };
        assert_eq!(step(&mut primary, beyond_backlog).contains(&Effect::Complete(IoId(1))), is_reserve);

        step(&mut primary, Event::Connected { link: LinkId(2), node: NodeId(3) });
        let inventory = ToPrimary::Inventory { content: Content::Consistent(OLD), stamps: vec![STAMP; 3] };
        let messages = sent(&mut primary, Event::FromStandby(LinkId(2), inventory));
        assert_eq!(messages.contains(&ToStandby::Begin(CatchUpMode::Marked)), is_reserve);
    }
}

#[test]
fn a_flush_without_an_answer_shows_in_the_delay_of_its_standby() {
    let mut primary = connected_primary(WaitFor::Nobody);
    step(&mut primary, inventory(&[STAMP; 3]));
    step(&mut primary, Event::FromStandby(LINK, ToPrimary::Synced { number: 1 }));
    step(&mut primary, Event::Flush(IoId(1)));
    for second in 1..=15 {
        primary.step::<Data>(Instant::from_millis(second * 1_000), Event::Tick, &mut Vec::new());
    }
    let Status::Leading { caught_up, .. } = primary.status() else { panic!("it leads") };
    assert_eq!(caught_up[&STANDBY].delay_ms, Some(3_000), "the average of the first period");
}

fn streamed(message: ToStandby<Data>) -> Event<Data> {
    Event::FromPrimary(LINK, message)
}

fn side_operations(server: &mut Server, event: Event<Data>) -> Vec<SideOperation> {
    let side =
        |effect| if let Effect::Disk(Operation::Side(operation)) = effect { Some(operation) } else { None };
    step(server, event).into_iter().filter_map(side).collect()
}

fn header_of(server: &Server) -> Header {
    let (Status::Following { header, .. } | Status::Holding { header, .. }) = server.status() else {
        panic!("it has no header to report");
    };
    header
}

/// It has overwritten the blocks 8 and 9.
fn standby_with_undo_log() -> Server {
    let mut server = greeted_standby();
    step(&mut server, Event::KeepsUndoLog(true));
    let begun = side_operations(&mut server, streamed(ToStandby::Begin(CatchUpMode::Marked)));
    assert_eq!(begun, [SideOperation::BeginUndo { id: 1 }]);
    let write = |first_block| streamed(ToStandby::Write { first_block, data: vec![1; 2] });
    assert_eq!(side_operations(&mut server, write(8)), [SideOperation::Save(Side::Undo, 8..10)]);
    assert_eq!(side_operations(&mut server, write(9)), []);
    server
}

#[test]
fn an_undo_log_lasts_across_connections_until_the_copy_has_caught_up() {
    let mut server = standby_with_undo_log();
    step(&mut server, Event::Disconnected(LINK));
    step(&mut server, streamed(ToStandby::Hello { generation: PRESENT, layout: LAYOUT }));
    assert_eq!(side_operations(&mut server, streamed(ToStandby::Begin(CatchUpMode::Marked))), []);
    assert_eq!(header_of(&server).undo, Some(Undo { id: 1, generation: OLD }));
    assert!(!server.may_begin_view());

    assert_eq!(side_operations(&mut server, streamed(ToStandby::CaughtUp)), [SideOperation::End(Side::Undo)]);
    assert_eq!(header_of(&server).undo, None);
    assert!(server.may_begin_view());
}

#[test]
fn a_copy_that_flushes_wait_for_gives_its_undo_log_up_at_the_first_write_that_the_log_lacks() {
    let mut server = standby_with_undo_log();
    step(&mut server, Event::KeepsUndoLog(false));
    for (first_block, expected) in [(9, vec![]), (10, vec![SideOperation::End(Side::Undo)])] {
        assert!(header_of(&server).undo.is_some());
        let write = streamed(ToStandby::Write { first_block, data: vec![1; 2] });
        assert_eq!(side_operations(&mut server, write), expected);
    }
    assert_eq!(header_of(&server).undo, None);
}

#[test]
fn only_a_copy_that_holds_is_rolled_back_and_it_still_refuses_its_old_primary() {
    let mut server = standby_with_undo_log();
    assert_eq!(step(&mut server, Event::Ordered(Order::RollBack)), []);
    step(&mut server, Event::Ordered(Order::Hold(PRESENT)));
    let operations = side_operations(&mut server, Event::Ordered(Order::RollBack));
    assert_eq!(operations, [SideOperation::RollBack, SideOperation::End(Side::Undo)]);
    let oldest_accepted = Generation(PRESENT.0 + 1);
    assert_eq!(header_of(&server), Header { oldest_accepted, ..Header::new(Content::Consistent(OLD)) });
}

#[test]
fn a_view_ends_with_the_role() {
    let mut server = connected_primary(WaitFor::Nobody);
    assert_eq!(side_operations(&mut server, Event::BeginView), [SideOperation::BeginView]);
    assert_eq!(side_operations(&mut server, Event::BeginView), [], "a copy has one view at a time");
    assert_eq!(
        side_operations(&mut server, Event::Ordered(Order::Hold(PRESENT))),
        [SideOperation::End(Side::View)]
    );
    assert_eq!(side_operations(&mut server, Event::BeginView), []);
}
