//! Changes the image in an order that keeps its header and its stamps true, whenever the power fails.

use super::{Effect, Extent, Header, IoId, Layout, LinkId, Operation, Stamp};
use std::collections::VecDeque;

/// Why an operation was started, which decides what follows its success.
#[derive(Debug)]
pub(super) enum Purpose {
    Internal,
    DurableHeader(Header),
    ServiceWrite(IoId),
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
}

impl Image {
    pub fn open<D>(
        layout: Layout,
        header: Header,
        stamps: Vec<Option<Stamp>>,
        effects: &mut Vec<Effect<D>>,
    ) -> Self {
        assert_eq!(stamps.len(), layout.regions());
        let mut image = Self {
            layout,
            header,
            stamps,
            durable_header: header,
            unsynced_headers: 0,
            started: VecDeque::new(),
        };
        if header.had_io_error {
            image.mark_dirty(&(0..layout.blocks), effects);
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
        self.mark_dirty(&extent, effects);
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
    }

    /// Notes the success of the oldest operation.
    pub fn finish_oldest(&mut self) -> Purpose {
        let purpose = self.started.pop_front().expect("each result belongs to an operation");
        if let Purpose::DurableHeader(header) = purpose {
            self.durable_header = header;
            self.unsynced_headers -= 1;
        }
        purpose
    }

    /// Makes results of operations that an earlier role has started meaningless to the next role.
    pub fn forget_purposes(&mut self) {
        for purpose in self.started.iter_mut().filter(|purpose| !matches!(purpose, Purpose::DurableHeader(_)))
        {
            *purpose = Purpose::Internal;
        }
    }

    /// Tries once to record an I/O error. A header that wasn't durable yet may rest on the failed operation.
    pub fn record_error<D>(&self, effects: &mut Vec<Effect<D>>) {
        let header = Header { had_io_error: true, ..self.durable_header };
        effects.extend([Operation::SetHeader(header), Operation::Sync].map(Effect::Disk));
    }

    fn mark_dirty<D>(&mut self, extent: &Extent, effects: &mut Vec<Effect<D>>) {
        let mut needs_sync = false;
        for region in self.layout.regions_of(extent) {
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
