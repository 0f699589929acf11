//! A standby applies the stream of one primary to its image.

use super::{
    CatchUpMode, CloseReason, Content, Effect, Header, Layout, LinkId, Output, ToPrimary, ToStandby,
    image::{Image, Purpose},
    layout::block_count,
};
use crate::ids::Generation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Greeted,
    CatchingUp,
    CaughtUp,
}

#[derive(Debug)]
pub(super) struct Standby {
    pub generation: Generation,
    stream: Option<(LinkId, Phase)>,
}

impl Standby {
    pub fn new(generation: Generation) -> Self {
        Self { generation, stream: None }
    }

    pub fn link(&self) -> Option<LinkId> {
        self.stream.map(|(link, _)| link)
    }

    pub fn has_caught_up(&self) -> bool {
        matches!(self.stream, Some((_, Phase::CaughtUp)))
    }

    pub fn disconnected(&mut self, link: LinkId) {
        self.stream.take_if(|(present, _)| *present == link);
    }

    pub fn receive<D: AsRef<[u8]>>(
        &mut self,
        link: LinkId,
        message: ToStandby<D>,
        image: &mut Image,
        effects: &mut Vec<Effect<D>>,
    ) {
        let result = match (self.stream, message) {
            (Some((present, phase)), message) if present == link => {
                self.apply(link, phase, message, image, effects)
            }
            (_, ToStandby::Hello { generation, layout }) => {
                self.accept(link, generation, layout, image, effects)
            }
            _ => Err(CloseReason::Replaced),
        };
        match result {
            Ok(phase) => self.stream = Some((link, phase)),
            Err(reason) => {
                self.disconnected(link);
                effects.push(Effect::Close(link, reason));
            }
        }
    }

    pub fn disk_done<D>(&self, purpose: Purpose, output: Output<D>, effects: &mut Vec<Effect<D>>) {
        let (link, answer) = match (purpose, output) {
            (Purpose::StreamedWrite { link, blocks }, _) => (link, ToPrimary::Written { blocks }),
            (Purpose::StreamedFlush { link, number }, _) => (link, ToPrimary::Synced { number }),
            (Purpose::Comparison(link), Output::Digests(digests)) => (link, ToPrimary::Digests(digests)),
            _ => return,
        };
        if self.link() == Some(link) {
            effects.push(Effect::ToPrimary(link, answer));
        }
    }

    /// Replaces the stream. The operations of the old one are ahead of all new ones in the disk's order.
    fn accept<D>(
        &self,
        link: LinkId,
        generation: Generation,
        layout: Layout,
        image: &Image,
        effects: &mut Vec<Effect<D>>,
    ) -> Result<Phase, CloseReason> {
        if generation != self.generation {
            return Err(CloseReason::OtherRole);
        }
        if !image.layout().fits(&layout) {
            return Err(CloseReason::OtherLayout);
        }
        effects.extend(self.link().map(|old| Effect::Close(old, CloseReason::Replaced)));
        let inventory =
            ToPrimary::Inventory { content: image.header().content, stamps: image.stamps().to_vec() };
        effects.push(Effect::ToPrimary(link, inventory));
        Ok(Phase::Greeted)
    }

    /// Returns the phase after the message.
    fn apply<D: AsRef<[u8]>>(
        &self,
        link: LinkId,
        phase: Phase,
        message: ToStandby<D>,
        image: &mut Image,
        effects: &mut Vec<Effect<D>>,
    ) -> Result<Phase, CloseReason> {
        let layout = image.layout();
        match (phase, message) {
            (Phase::Greeted, ToStandby::Begin(mode)) => {
                if mode == CatchUpMode::Marked {
                    image.mark_inconsistent(effects);
                }
                return Ok(Phase::CatchingUp);
            }
            (Phase::Greeted, _) => return Err(CloseReason::InvalidMessage),
            (Phase::CatchingUp, ToStandby::CaughtUp) => {
                let content = Content::Consistent(self.generation);
                image.set_header(
                    Header { content, had_io_error: false, undo: None, ..image.header() },
                    effects,
                );
                return Ok(Phase::CaughtUp);
            }
            (Phase::CatchingUp, ToStandby::Compare { first_block }) => {
                let chunk = layout.chunk_from(first_block).ok_or(CloseReason::InvalidMessage)?;
                image.hash(link, chunk, effects);
            }
            (_, ToStandby::Write { first_block, data }) => {
                let extent =
                    layout.extent_of(first_block, data.as_ref()).ok_or(CloseReason::InvalidMessage)?;
                let purpose = Purpose::StreamedWrite { link, blocks: block_count(&extent) };
                image.write(extent, data, purpose, effects);
            }
            (_, ToStandby::Flush { number }) => image.sync(Purpose::StreamedFlush { link, number }, effects),
            (_, ToStandby::Stamp { regions, stamp })
                if regions.iter().all(|region| *region < layout.regions()) =>
            {
                image.stamp(&regions, stamp, effects);
            }
            _ => return Err(CloseReason::InvalidMessage),
        }
        Ok(phase)
    }
}
