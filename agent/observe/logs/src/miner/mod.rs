//! Groups messages that one statement of a program wrote, and finds their common text.
//!
//! Most variables are found by their characters (see `shape`), so a message whose shape is known takes one look-up.
//! Words that vary, such as names of users, are found when a shape is new (see `variation`): a word is a variable if
//! other messages that are equal but for this word have a number or address in its place, or several different words.
//! Parts that only some messages have are found in the same way (see `optional`). A word that tells of a failure never
//! joins others in a variable.
//! Now and then, templates that differ in several words are compared (see `similar`).

mod optional;
mod similar;
mod template;
mod variation;

use std::collections::HashMap;
use std::hash::BuildHasherDefault;

pub use template::Template;
use variation::{Variation, variations};

use crate::Level;
use crate::shape::{self, Kind, Parts, Token, VARIABLE};

/// Templates are compared when there are this many, and each time when their number has grown by a half.
const FIRST_COMPARISON: usize = 64;
/// How many templates with variables found by comparison are kept in mind for new shapes.
const MAX_GENERAL: usize = 1024;
/// How many templates with the same difference are kept in mind, until a message shows that it is optional.
const MAX_VARIANTS: usize = 64;

/// Names a template. Ids aren't used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TemplateId(pub u64);

/// What messages that don't fit into the limits belong to.
pub const OTHER: TemplateId = TemplateId(0);

/// Bounds the memory of a [`Miner`].
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How many templates are kept. When there are more, the quarter with the fewest messages joins [`OTHER`]; of
    /// equals, those that were seen longest ago.
    pub templates: usize,
    /// How many shapes are kept: each template has one, and one more for each word seen in place of a variable.
    /// When there are more, the latter are forgotten, which costs time but changes no template.
    pub shapes: usize,
    /// How many ids of templates that joined others are still understood by [`Miner::current`].
    pub old_ids: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { templates: 4096, shapes: 1 << 16, old_ids: 1 << 16 }
    }
}

/// Keys are hashes already.
#[derive(Default)]
struct AsIs(u64);

impl std::hash::Hasher for AsIs {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|&b| self.write_u64(self.0 << 8 | u64::from(b)));
    }
    fn write_u64(&mut self, value: u64) {
        self.0 = value;
    }
    fn finish(&self) -> u64 {
        self.0
    }
}

type Map<V> = HashMap<u64, V, BuildHasherDefault<AsIs>>;

/// Index in `Miner::slots`.
type Slot = u32;

/// Finds templates in a stream of messages.
pub struct Miner {
    limits: Limits,
    slots: Vec<Option<Template>>,
    free: Vec<Slot>,
    live: usize,
    shapes: Map<Slot>,
    /// By the hash that templates have without one difference: those that differ in this only.
    variants: Map<Vec<Slot>>,
    /// Templates with variables that were found by comparison.
    general: Vec<Slot>,
    next_comparison: usize,
    /// Ids of templates that joined another one, and the id of that.
    joined: HashMap<TemplateId, TemplateId>,
    /// How often a template joined another one.
    pub(crate) joins: u64,
    next_id: u64,
    messages: u64,
}

impl Default for Miner {
    fn default() -> Miner {
        Miner::new(Limits::default())
    }
}

impl Miner {
    pub fn new(limits: Limits) -> Miner {
        let mut miner = Miner {
            limits: Limits { templates: limits.templates.max(4), shapes: limits.shapes.max(16), ..limits },
            slots: Vec::new(),
            free: Vec::new(),
            live: 0,
            shapes: Map::default(),
            variants: Map::default(),
            general: Vec::new(),
            next_comparison: FIRST_COMPARISON,
            joined: HashMap::new(),
            joins: 0,
            next_id: 0,
            messages: 0,
        };
        let any = Token::new(Kind::Variable, VARIABLE, "", "", true);
        miner.create(vec![any], "".into());
        miner
    }

    /// Adds a message without its header, and returns its template.
    pub fn add(&mut self, message: &str) -> TemplateId {
        self.add_at(message, None, None)
    }

    /// The same with the time of the message, in milliseconds since the epoch, and its level.
    pub fn add_at(&mut self, message: &str, at: Option<i64>, level: Option<Level>) -> TemplateId {
        let mut hasher = shape::Hasher::default();
        shape::scan(message, &mut hasher);
        self.messages += 1;
        let slot = match self.shapes.get(&hasher.hash) {
            Some(&slot) => slot,
            None => self.learn(message, hasher.hash),
        };
        let messages = self.messages;
        let Some(template) = self.template_mut(slot) else { return OTHER };
        template.last_seen = messages;
        template.add(message, at, level);
        template.id
    }

    /// All templates that have messages.
    pub fn templates(&self) -> impl Iterator<Item = &Template> {
        self.slots.iter().flatten().filter(|template| template.count > 0)
    }

    pub fn get(&self, id: TemplateId) -> Option<&Template> {
        let id = self.current(id);
        self.slots.iter().flatten().find(|template| template.id == id)
    }

    /// The template that `id` belongs to now. Templates join others when a word turns out to vary.
    pub fn current(&self, mut id: TemplateId) -> TemplateId {
        while let Some(&next) = self.joined.get(&id) {
            id = next;
        }
        id
    }

    /// Joins templates that differ in several words which vary. It also happens by itself as templates get more.
    pub fn join_similar(&mut self) {
        let (slots, templates): (Vec<Slot>, Vec<&[Token]>) = (1..)
            .zip(self.slots.iter().skip(1))
            .filter_map(|(slot, template)| Some((slot, &*template.as_ref()?.tokens)))
            .unzip();
        for (members, tokens) in similar::group(&templates) {
            let members: Vec<_> = members.into_iter().map(|index| slots[index]).collect();
            let slot = self.join_all(&members, tokens);
            self.general.push(slot);
        }
        self.general.sort_unstable();
        self.general.dedup();
        self.general.truncate(MAX_GENERAL);
        self.next_comparison = FIRST_COMPARISON.max(self.live + self.live / 2);
    }

    fn template(&self, slot: Slot) -> Option<&Template> {
        self.slots.get(slot as usize)?.as_ref()
    }

    fn template_mut(&mut self, slot: Slot) -> Option<&mut Template> {
        self.slots.get_mut(slot as usize)?.as_mut()
    }

    fn create(&mut self, tokens: Vec<Token>, tail: Box<str>) -> Slot {
        let template = Template::new(TemplateId(self.next_id), tokens, tail);
        self.next_id += 1;
        self.live += 1;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            (self.slots.len() - 1) as Slot
        });
        self.shapes.insert(template.hash, slot);
        self.slots[slot as usize] = Some(template);
        slot
    }

    /// Finds or creates the template for a shape that isn't known.
    fn learn(&mut self, message: &str, hash: u64) -> Slot {
        self.make_room();
        let (tokens, tail) = Parts::of(message).to_tokens(message);
        let known =
            variations(&tokens, hash).into_iter().find_map(|(_, hash)| self.shapes.get(&hash).copied());
        let known = known.or_else(|| {
            let accepts =
                |&&slot: &&Slot| self.template(slot).is_some_and(|template| template.accepts(&tokens));
            self.general.iter().find(accepts).copied()
        });
        if let Some(slot) = known {
            self.add_alias(hash, slot);
            for member in self.variants.remove(&hash).unwrap_or_default() {
                self.join(member, slot);
            }
            return slot;
        }
        let slot = self.create(tokens, tail);
        self.generalize(slot)
    }

    /// Joins the template with those that differ from it in a way that turns out to vary. Returns where it is then.
    fn generalize(&mut self, mut slot: Slot) -> Slot {
        // Each round but the last replaces words by a variable, or drops a part.
        for _ in 0..shape::MAX_TOKENS {
            let Some(template) = self.template(slot) else { break };
            let hash = template.hash;
            // These have a word where this one has a variable.
            for member in self.variants.remove(&hash).unwrap_or_default() {
                self.join(member, slot);
            }
            let Some(template) = self.template(slot) else { break };
            let mut varying = None;
            for (variation, hash) in variations(&template.tokens, hash) {
                if let Some(&other) = self.shapes.get(&hash).filter(|&&other| other != slot) {
                    self.join(slot, other);
                    return other;
                }
                if self.add_variant(slot, variation, hash) {
                    varying = Some((variation, hash));
                    break;
                }
            }
            let Some((variation, hash)) = varying else { break };
            let members = self.variants.remove(&hash).unwrap_or_default();
            let Some(template) = self.template(slot) else { break };
            let tokens = variation.apply(&template.tokens);
            slot = self.join_all(&members, tokens);
        }
        slot
    }

    /// Notes what the template is without a difference. Returns whether enough templates differ in it.
    fn add_variant(&mut self, slot: Slot, variation: Variation, hash: u64) -> bool {
        let members = self.variants.entry(hash).or_default();
        if members.len() < MAX_VARIANTS && !members.contains(&slot) {
            members.push(slot);
        }
        let tokens = |&slot: &Slot| self.template(slot).map_or(&[][..], |template| &template.tokens);
        variation.is_shown(tokens(&slot), self.variants[&hash].iter().map(tokens))
    }

    /// Makes one template of several, with the given tokens. It has the slot of the oldest one.
    fn join_all(&mut self, members: &[Slot], tokens: Vec<Token>) -> Slot {
        let oldest = members.iter().copied().filter(|&member| self.template(member).is_some());
        let Some(oldest) = oldest.min_by_key(|&member| self.template(member).map(|template| template.id))
        else {
            return 0;
        };
        for &member in members {
            self.join(member, oldest);
        }
        self.forget_variants(oldest);
        if let Some(template) = self.template_mut(oldest) {
            template.set_tokens(tokens);
            let hash = template.hash;
            // Another template may have these tokens already.
            if let Some(other) = self.shapes.insert(hash, oldest) {
                self.join(other, oldest);
                self.shapes.insert(hash, oldest);
            }
        }
        oldest
    }

    /// Moves all of template `from` to template `to`.
    fn join(&mut self, from: Slot, to: Slot) {
        if from == to || self.template(to).is_none() {
            return;
        }
        self.forget_variants(from);
        let Some(template) = self.slots[from as usize].take() else { return };
        let Some(target) = self.template_mut(to) else { return };
        target.absorb(&template);
        // The older id stays, so that a new id is a new template.
        let (kept, gone) = (target.id.min(template.id), target.id.max(template.id));
        target.id = kept;
        if self.joined.len() >= self.limits.old_ids {
            self.joined.clear();
        }
        self.joined.insert(gone, kept);
        self.joins += 1;
        self.free.push(from);
        self.live -= 1;
        for hash in template.aliases.into_iter().chain([template.hash]) {
            if to == 0 {
                self.shapes.remove(&hash);
            } else {
                self.add_alias(hash, to);
            }
        }
    }

    fn add_alias(&mut self, hash: u64, slot: Slot) {
        self.shapes.insert(hash, slot);
        if let Some(template) = self.template_mut(slot) {
            template.aliases.push(hash);
        }
    }

    fn forget_variants(&mut self, slot: Slot) {
        let Some(template) = self.template(slot) else { return };
        for (_, hash) in variations(&template.tokens, template.hash) {
            if let Some(members) = self.variants.get_mut(&hash) {
                members.retain(|&member| member != slot);
                if members.is_empty() {
                    self.variants.remove(&hash);
                }
            }
        }
    }

    /// Keeps the limits.
    fn make_room(&mut self) {
        if self.live >= self.next_comparison.min(self.limits.templates) {
            self.join_similar();
        }
        if self.live >= self.limits.templates {
            let slots = 1..self.slots.len() as Slot;
            let mut least: Vec<_> =
                slots.filter_map(|slot| self.template(slot).map(|t| (t.count, t.last_seen, slot))).collect();
            least.sort_unstable();
            least.truncate(self.limits.templates.div_ceil(4));
            for (_, _, slot) in least {
                self.join(slot, 0);
            }
        }
        if self.shapes.len() >= self.limits.shapes.max(self.limits.templates * 2) {
            for template in self.slots.iter_mut().flatten() {
                for hash in template.aliases.drain(..).filter(|&hash| hash != template.hash) {
                    self.shapes.remove(&hash);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
