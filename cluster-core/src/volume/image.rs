//! Changes the image in an order that keeps its header, its stamps and its side files true, whenever the power fails.

use super::{
    Content, Effect, Extent, Header, Layout, LinkId, Operation, Output, Pieces, Settings, Side,
    SideOperation, Stamp, Undo, UndoLog, preserved::Preserved,
};
use std::collections::VecDeque;

/// Why an operation was started, which decides what follows its success.
#[derive(Debug)]
pub(super) enum Purpose {
    Internal,
    DurableHeader(Header),
    SideFile { number: u64 },
    ServiceWrite { blocks: u64 },
    ServiceFlush { number: u64 },
    StreamedWrite { link: LinkId, blocks: u64 },
    StreamedFlush { link: LinkId, number: u64 },
    Comparison(LinkId),
    Repair(LinkId, Extent),
}

/// `header` and `stamps` are what the file will have when all started operations are done.
#[derive(Debug)]
pub(super) struct Image {
    layout: Layout,
    header: Header,
    stamps: Vec<Option<Stamp>>,
    durable_header: Header,
    unsynced_headers: usize,
    started: VecDeque<Purpose>,
    piece_blocks: u64,
    /// At most one of each side. An undo log is here exactly while `header` names it.
    preserved: Vec<Preserved>,
    /// Wraps around. That of an undo log is its id.
    next_number: u64,
    pub keeps_undo_log: bool,
}

impl Image {
    pub fn open<D>(
        settings: &Settings,
        mut header: Header,
        stamps: Vec<Option<Stamp>>,
        log: Option<UndoLog>,
        effects: &mut Vec<Effect<D>>,
    ) -> Self {
        let layout = settings.layout;
        assert_eq!(stamps.len(), layout.regions());
        header.undo.take_if(|undo| log.as_ref().is_none_or(|log| log.id != undo.id));
        let mut image = Self {
            layout,
            header,
            stamps,
            durable_header: header,
            unsynced_headers: 0,
            started: VecDeque::new(),
            piece_blocks: settings.piece_blocks,
            preserved: Vec::new(),
            next_number: settings.first_undo_id,
            keeps_undo_log: false,
        };
        match log {
            Some(log) if header.undo.is_some() => {
                image.begin_side_file(Side::Undo, log.marked, SideOperation::ResumeUndo, effects);
            }
            Some(_) => {
                // The header that no longer needs this log may be only in the disk's cache.
                image.sync(Purpose::Internal, effects);
                image.start(Operation::Side(SideOperation::End(Side::Undo)), Purpose::Internal, effects);
            }
            None => {}
        }
        if header.had_io_error {
            image.mark_dirty(0..layout.regions(), effects);
        }
        image
    }

    pub fn layout(&self) -> Layout {
        self.layout
    }

    pub fn grow(&mut self, blocks: u64) {
        let grown = Layout { blocks, ..self.layout };
        assert!(blocks >= self.layout.blocks && self.layout.fits(&grown));
        self.layout = grown;
        self.stamps.resize(grown.regions(), Some(Stamp::ZEROS));
    }

    pub fn header(&self) -> Header {
        self.header
    }

    pub fn stamps(&self) -> &[Option<Stamp>] {
        &self.stamps
    }

    pub fn is_header_durable(&self) -> bool {
        self.unsynced_headers == 0
    }

    pub fn write<D>(&mut self, extent: Extent, data: D, purpose: Purpose, effects: &mut Vec<Effect<D>>) {
        self.preserve(&extent, effects);
        self.mark_dirty(self.layout.regions_of(&extent), effects);
        self.start(Operation::Write(extent, data), purpose, effects);
    }

    pub fn read<D>(&mut self, link: LinkId, extent: Extent, effects: &mut Vec<Effect<D>>) {
        self.start(Operation::Read(extent.clone()), Purpose::Repair(link, extent), effects);
    }

    pub fn hash<D>(&mut self, link: LinkId, extent: Extent, effects: &mut Vec<Effect<D>>) {
        self.start(Operation::Hash(extent), Purpose::Comparison(link), effects);
    }

    pub fn sync<D>(&mut self, purpose: Purpose, effects: &mut Vec<Effect<D>>) {
        self.start(Operation::Sync, purpose, effects);
    }

    /// The blocks are durable before their stamp. The stamp needs no sync, because its loss only costs a comparison.
    pub fn stamp<D>(&mut self, regions: &[usize], stamp: Stamp, effects: &mut Vec<Effect<D>>) {
        self.sync(Purpose::Internal, effects);
        for &region in regions {
            self.stamps[region] = Some(stamp);
            self.start(Operation::SetStamp { region, stamp: Some(stamp) }, Purpose::Internal, effects);
        }
    }

    /// The header becomes durable after all earlier writes, and before all later ones.
    pub fn set_header<D>(&mut self, header: Header, effects: &mut Vec<Effect<D>>) {
        assert!(header.oldest_accepted >= self.header.oldest_accepted);
        self.header = header;
        self.unsynced_headers += 1;
        self.sync(Purpose::Internal, effects);
        self.start(Operation::SetHeader(header), Purpose::Internal, effects);
        self.sync(Purpose::DurableHeader(header), effects);
        if header.undo.is_none() {
            self.end_side_file(Side::Undo, effects);
        }
    }

    /// An image that is inconsistent already continues its undo log.
    pub fn mark_inconsistent<D>(&mut self, effects: &mut Vec<Effect<D>>) {
        let mut header = Header { content: Content::Inconsistent, ..self.header };
        if let Content::Consistent(generation) = self.header.content
            && self.keeps_undo_log
        {
            let id = self.next_number;
            self.begin_side_file(Side::Undo, Pieces::default(), SideOperation::BeginUndo { id }, effects);
            header.undo = Some(Undo { id, generation });
        }
        self.set_header(header, effects);
    }

    /// The header names the log until the end, so an interrupted rollback can be repeated.
    pub fn roll_back<D>(&mut self, effects: &mut Vec<Effect<D>>) {
        let Some((undo, log)) = self.header.undo.zip(self.side_file(Side::Undo)) else { return };
        let mut regions: Vec<usize> = Vec::new();
        for start in log.saved.iter().map(|piece| piece * self.piece_blocks) {
            let touched = self.layout.regions_of(&(start..self.layout.blocks.min(start + self.piece_blocks)));
            let last = regions.last().copied();
            regions.extend(touched.filter(|region| Some(*region) > last));
        }
        self.mark_dirty(regions.into_iter(), effects);
        self.start(Operation::Side(SideOperation::RollBack), Purpose::Internal, effects);
        let content = Content::Consistent(undo.generation);
        self.set_header(Header { content, undo: None, ..self.header }, effects);
    }

    pub fn has_view(&self) -> bool {
        self.side_file(Side::View).is_some()
    }

    pub fn begin_view<D>(&mut self, effects: &mut Vec<Effect<D>>) {
        assert!(self.header.content != Content::Inconsistent, "a view shows a consistent state");
        self.begin_side_file(Side::View, Pieces::default(), SideOperation::BeginView, effects);
    }

    pub fn end_view<D>(&mut self, effects: &mut Vec<Effect<D>>) {
        self.end_side_file(Side::View, effects);
    }

    /// Notes the success of the oldest operation.
    pub fn finish_oldest<D>(&mut self, output: &Output<D>, effects: &mut Vec<Effect<D>>) -> Purpose {
        let purpose = self.started.pop_front().expect("each result belongs to an operation");
        match (&purpose, output) {
            (Purpose::DurableHeader(header), _) => {
                self.durable_header = *header;
                self.unsynced_headers -= 1;
            }
            (Purpose::SideFile { number }, Output::Abandoned) => {
                match self.preserved.iter().find(|file| file.number == *number).map(|file| file.side) {
                    Some(Side::View) => self.end_view(effects),
                    Some(Side::Undo) => self.drop_undo_log(effects),
                    None => {}
                }
            }
            _ => {}
        }
        purpose
    }

    /// Makes results of operations that an earlier role has started meaningless to the next role.
    pub fn forget_purposes(&mut self) {
        let is_own =
            |purpose: &Purpose| matches!(purpose, Purpose::DurableHeader(_) | Purpose::SideFile { .. });
        for purpose in self.started.iter_mut().filter(|purpose| !is_own(purpose)) {
            *purpose = Purpose::Internal;
        }
    }

    /// Tries once to record an I/O error. A header that wasn't durable yet may rest on the failed operation.
    pub fn record_error<D>(&self, effects: &mut Vec<Effect<D>>) {
        let header = Header { had_io_error: true, ..self.durable_header };
        effects.extend([Operation::SetHeader(header), Operation::Sync].map(Effect::Disk));
    }

    /// Saves what a write will replace.
    fn preserve<D>(&mut self, write: &Extent, effects: &mut Vec<Effect<D>>) {
        let mut saves = Vec::new();
        for file in &mut self.preserved {
            let runs = file.add(write, self.piece_blocks);
            saves.extend(runs.into_iter().map(|run| (file.side, file.number, run)));
        }
        for (side, number, run) in saves {
            if side == Side::Undo && !self.keeps_undo_log {
                self.drop_undo_log(effects);
                continue;
            }
            let save = SideOperation::Save(side, run.start..run.end.min(self.layout.blocks));
            self.start(Operation::Side(save), Purpose::SideFile { number }, effects);
        }
    }

    fn drop_undo_log<D>(&mut self, effects: &mut Vec<Effect<D>>) {
        if self.header.undo.is_some() {
            self.set_header(Header { undo: None, ..self.header }, effects);
        }
    }

    fn side_file(&self, side: Side) -> Option<&Preserved> {
        self.preserved.iter().find(|file| file.side == side)
    }

    fn begin_side_file<D>(
        &mut self,
        side: Side,
        saved: Pieces,
        first: SideOperation,
        effects: &mut Vec<Effect<D>>,
    ) {
        assert!(self.side_file(side).is_none());
        let number = self.next_number;
        self.next_number = number.wrapping_add(1);
        self.preserved.push(Preserved { side, number, saved });
        self.start(Operation::Side(first), Purpose::SideFile { number }, effects);
    }

    fn end_side_file<D>(&mut self, side: Side, effects: &mut Vec<Effect<D>>) {
        if self.side_file(side).is_some() {
            self.preserved.retain(|file| file.side != side);
            self.start(Operation::Side(SideOperation::End(side)), Purpose::Internal, effects);
        }
    }

    fn mark_dirty<D>(&mut self, regions: impl Iterator<Item = usize>, effects: &mut Vec<Effect<D>>) {
        let mut needs_sync = false;
        for region in regions {
            if self.stamps[region].take().is_some() {
                self.start(Operation::SetStamp { region, stamp: None }, Purpose::Internal, effects);
                needs_sync = true;
            }
        }
        if needs_sync {
            self.sync(Purpose::Internal, effects);
        }
    }

    fn start<D>(&mut self, operation: Operation<D>, purpose: Purpose, effects: &mut Vec<Effect<D>>) {
        self.started.push_back(purpose);
        effects.push(Effect::Disk(operation));
    }
}
