//! One planted mistake for each rule of the protocol, which shows that the rule is needed and that the checker notices its
//! absence. The mistakes distort what goes into a server and what comes out, so the product has no switches for them.

use super::{
    Data, Violation,
    disk::{Handling, ImageFile},
    side::{SYNC_OF_MARKS, SYNC_OF_PIECES},
    world::World,
};
use cluster_core::{
    ids::Generation,
    volume::{
        CatchUpMode, CloseReason, Content, Effect, Event, Header, Operation, Order, Output, Settings, Side,
        SideOperation, ToPrimary, ToStandby, Undo,
    },
};

macro_rules! mistakes {
    ($($variant:ident $name:literal $harm:ident)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mistake {
            $($variant),*
        }

        /// Each mistake with its name for `--break`, and the harm that it does.
        pub const MISTAKES: &[(Mistake, &str, Violation)] = &[$((Mistake::$variant, $name, Violation::$harm)),*];
    };
}

mistakes! {
    ReordersOverlaps "reorders-overlaps" LostFlush
    WritePassesFlush "write-passes-flush" ImpossibleImage
    PrimarySkipsSync "primary-skips-sync" LostFlush
    StandbySkipsSync "standby-skips-sync" LostFlush
    FlushIgnoresStandby "flush-ignores-standby" LostFlush
    KeepsSlowStandby "keeps-slow-standby" UnboundedQueue
    ForgetsRefusals "forgets-refusals" UnusableSuccessor
    AcceptsAnyGeneration "accepts-any-generation" ImpossibleImage
    MixesStreams "mixes-streams" LostFlush
    RecordsUnprovenStandby "records-unproven-standby" LostFlush
    DirtyMarkUnsynced "dirty-mark-unsynced" WrongStamp
    StampBeforeSync "stamp-before-sync" WrongStamp
    StampsRepeat "stamps-repeat" WrongStamp
    StampsInOwnFile "stamps-in-own-file" WrongStamp
    StampsUnequalRegion "stamps-unequal-region" WrongStamp
    SkipsComparison "skips-comparison" ImpossibleImage
    SendsOutdatedRead "sends-outdated-read" WrongStamp
    NeverMarks "never-marks" ImpossibleImage
    MarkUnsynced "mark-unsynced" ImpossibleImage
    UnmarksBeforeSync "unmarks-before-sync" ImpossibleImage
    CatchUpTogether "catch-up-together" ConcurrentCatchUps
    MarksConfirmingStandby "marks-confirming-standby" UnusableSuccessor
    KeepsUnmarkedStandby "keeps-unmarked-standby" ImpossibleImage
    RetriesAfterError "retries-after-error" LostFlush
    KeepsStampsAfterError "keeps-stamps-after-error" WrongStamp
    WritePassesViewSave "write-passes-view-save" WrongView
    WritePassesUndoSave "write-passes-undo-save" WrongUndo
    MarksUnsyncedPieces "marks-unsynced-pieces" WrongUndo
    UndoMarksUnsynced "undo-marks-unsynced" WrongUndo
    InvalidationUnsynced "invalidation-unsynced" WrongUndo
    ResumesUnsyncedLog "resumes-unsynced-log" WrongUndo
    UndoIdsRepeat "undo-ids-repeat" WrongUndo
    RollbackKeepsStamps "rollback-keeps-stamps" WrongStamp
}

/// The kind of event that effects are the answer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Start,
    ServiceFlush,
    StreamedFlush,
    Write,
    Begin,
    CaughtUp,
    RollBack,
    Other,
}

impl Cause {
    pub fn of(event: &Event<Data>) -> Self {
        match event {
            Event::Flush(_) => Self::ServiceFlush,
            Event::Write { .. } | Event::FromPrimary(_, ToStandby::Write { .. }) => Self::Write,
            Event::FromPrimary(_, ToStandby::Flush { .. }) => Self::StreamedFlush,
            Event::FromPrimary(_, ToStandby::Begin(_)) => Self::Begin,
            Event::FromPrimary(_, ToStandby::CaughtUp) => Self::CaughtUp,
            Event::Ordered(Order::RollBack) => Self::RollBack,
            _ => Self::Other,
        }
    }
}

impl World<'_> {
    pub fn makes(&self, mistake: Mistake) -> bool {
        self.options.mistake == Some(mistake)
    }

    pub fn distort_start(&self, file: &mut ImageFile, settings: &mut Settings) {
        match self.options.mistake {
            Some(Mistake::ForgetsRefusals) => file.header.oldest_accepted = Generation(0),
            Some(Mistake::KeepsSlowStandby) => settings.backlog_max = u64::MAX,
            _ => {}
        }
    }

    /// How the disk treats the operation at this position.
    pub fn handling(&self, cause: Cause, effects: &[Effect<Data>], position: usize) -> Handling {
        let (Some(mistake), Effect::Disk(operation)) = (self.options.mistake, &effects[position]) else {
            return Handling::Correct;
        };
        let is_before_stamp =
            matches!(effects.get(position + 1), Some(Effect::Disk(Operation::SetStamp { .. })));
        match (mistake, cause, operation) {
            (Mistake::ReordersOverlaps, _, Operation::Write(..))
            | (Mistake::WritePassesFlush, Cause::StreamedFlush, Operation::Sync) => Handling::Passable,
            (Mistake::PrimarySkipsSync, Cause::ServiceFlush, Operation::Sync)
            | (Mistake::StandbySkipsSync, Cause::StreamedFlush, Operation::Sync)
            | (Mistake::DirtyMarkUnsynced, Cause::Write, Operation::Sync)
            | (Mistake::MarkUnsynced, Cause::Begin, Operation::Sync)
            | (Mistake::KeepsStampsAfterError, Cause::Start, _) => Handling::Skipped,
            (Mistake::StampBeforeSync, _, Operation::Sync) if is_before_stamp => Handling::Skipped,
            (Mistake::UnmarksBeforeSync, Cause::CaughtUp, Operation::Sync) if position == 0 => {
                Handling::Skipped
            }
            (Mistake::RollbackKeepsStamps, Cause::RollBack, Operation::SetStamp { .. }) => Handling::Skipped,
            (_, _, Operation::Side(operation)) => handling_of_side(mistake, operation),
            _ => Handling::Correct,
        }
    }

    pub fn distort_event(&mut self, host: usize, event: &mut Event<Data>) {
        let Some(mistake) = self.options.mistake else { return };
        let file = &self.hosts[host].disk.cached;
        match (mistake, event) {
            (Mistake::FlushIgnoresStandby, Event::FromPrimary(link, ToStandby::Flush { number })) => {
                self.link(*link).primary.inbox.push_back(ToPrimary::Synced { number: *number });
            }
            (Mistake::AcceptsAnyGeneration, Event::FromPrimary(_, ToStandby::Hello { generation, .. })) => {
                *generation = file.header.oldest_accepted;
            }
            (Mistake::NeverMarks, Event::FromPrimary(_, ToStandby::Begin(mode))) => {
                *mode = CatchUpMode::WhileFlushesWait
            }
            (Mistake::MarksConfirmingStandby, Event::FromPrimary(_, ToStandby::Begin(mode))) => {
                *mode = CatchUpMode::Marked
            }
            (Mistake::SkipsComparison, Event::FromStandby(_, ToPrimary::Inventory { content, stamps }))
                if *content == file.header.content =>
            {
                stamps.clone_from(&file.stamps);
            }
            (Mistake::CatchUpTogether, Event::FromStandby(_, ToPrimary::Inventory { content, .. }))
                if *content != file.header.content =>
            {
                *content = Content::Inconsistent;
            }
            (Mistake::KeepsUnmarkedStandby, Event::Write { first_block, data, .. }) => {
                for link in self
                    .links
                    .iter_mut()
                    .filter(|link| link.closed_for == Some(CloseReason::NoLongerConfirming))
                {
                    link.standby
                        .inbox
                        .push_back(ToStandby::Write { first_block: *first_block, data: data.clone() });
                }
            }
            (Mistake::MixesStreams, Event::FromPrimary(link, ToStandby::CaughtUp)) => {
                let leftovers = core::mem::take(&mut self.hosts[host].unread_writes);
                self.link(*link).standby.inbox.extend(leftovers);
            }
            _ => {}
        }
    }

    pub fn distort_effect(&mut self, host: usize, mut effect: Effect<Data>) -> Effect<Data> {
        let Some(mistake) = self.options.mistake else { return effect };
        match (mistake, &mut effect) {
            // The answer was sent when the flush arrived.
            (Mistake::FlushIgnoresStandby, Effect::ToPrimary(_, answer @ ToPrimary::Synced { .. })) => {
                *answer = ToPrimary::Written { blocks: 0 }
            }
            (
                Mistake::UndoIdsRepeat,
                Effect::Disk(
                    Operation::Side(SideOperation::BeginUndo { id })
                    | Operation::SetHeader(Header { undo: Some(Undo { id, .. }), .. }),
                ),
            ) => *id = 0,
            (Mistake::StampsRepeat, Effect::Disk(Operation::SetStamp { stamp: Some(stamp), .. })) => {
                stamp.generation = Generation(0)
            }
            (
                Mistake::StampsUnequalRegion,
                Effect::Disk(Operation::SetStamp { region, stamp: Some(stamp) }),
            ) => {
                self.send_to_marked_standbys(
                    host,
                    &ToStandby::Stamp { regions: vec![*region], stamp: *stamp },
                );
            }
            (Mistake::MixesStreams, Effect::Close(link, CloseReason::Replaced)) => {
                let unread = self.link(*link).standby.inbox.drain(..);
                self.hosts[host].unread_writes =
                    unread.filter(|message| matches!(message, ToStandby::Write { .. })).collect();
            }
            _ => {}
        }
        effect
    }

    pub fn distort_result(&mut self, host: usize, operation: &Operation<Data>, output: &Output<Data>) {
        if let (Some(Mistake::SendsOutdatedRead), Operation::Read(extent), Output::Data(data)) =
            (self.options.mistake, operation, output)
        {
            self.send_to_marked_standbys(
                host,
                &ToStandby::Write { first_block: extent.start, data: data.clone() },
            );
        }
    }

    fn send_to_marked_standbys(&mut self, host: usize, message: &ToStandby<Data>) {
        for link in self.links.iter_mut().filter(|link| link.is_open_from(host) && link.is_marked) {
            link.standby.inbox.push_back(message.clone());
        }
    }
}

fn handling_of_side(mistake: Mistake, operation: &SideOperation) -> Handling {
    match (mistake, operation) {
        (Mistake::WritePassesViewSave, SideOperation::Save(Side::View, _))
        | (Mistake::WritePassesUndoSave, SideOperation::Save(Side::Undo, _)) => Handling::Passable,
        (Mistake::MarksUnsyncedPieces, SideOperation::Save(Side::Undo, _)) => {
            Handling::SkipsStep(SYNC_OF_PIECES)
        }
        (Mistake::UndoMarksUnsynced, SideOperation::Save(Side::Undo, _)) => {
            Handling::SkipsStep(SYNC_OF_MARKS)
        }
        (Mistake::InvalidationUnsynced, _) => Handling::FailsWithoutSync,
        (Mistake::ResumesUnsyncedLog, SideOperation::ResumeUndo) => Handling::Skipped,
        _ => Handling::Correct,
    }
}
