use super::TemplateId;
use super::variation::is_outcome;
use crate::Level;
use crate::shape::{self, FAILURE, Kind, Meaning, Parts, Token};

/// How many messages must have the same value before the text shows it.
const MIN_SAME: u64 = 10;
/// The values of this many first messages are compared, and of each `SAMPLE`th after them.
const COMPARED: u64 = 256;
const SAMPLE: u64 = 64;

/// A group of messages, and their common text.
#[derive(Clone, Debug)]
pub struct Template {
    pub id: TemplateId,
    pub count: u64,
    /// Milliseconds since the epoch, as given to [`Miner::add_at`](super::Miner::add_at).
    pub first_at: Option<i64>,
    pub last_at: Option<i64>,
    /// The highest level.
    pub level: Option<Level>,
    /// How many messages have each level, in the order of [`Level::ALL`].
    pub levels: [u64; Level::ALL.len()],
    pub(super) tokens: Vec<Token>,
    tail: Box<str>,
    /// Hash of the tokens.
    pub(super) hash: u64,
    /// Hashes of other shapes that belong to it.
    pub(super) aliases: Vec<u64>,
    /// Number of the last message.
    pub(super) last_seen: u64,
    /// Whether some variable has had one value only.
    has_same: bool,
}

impl Template {
    pub(super) fn new(id: TemplateId, tokens: Vec<Token>, tail: Box<str>) -> Template {
        Template {
            id,
            count: 0,
            first_at: None,
            last_at: None,
            level: None,
            levels: [0; Level::ALL.len()],
            hash: shape::hash_tokens(&tokens),
            aliases: Vec::new(),
            last_seen: 0,
            has_same: tokens.iter().any(|token| token.kind == Kind::Variable && !token.varies),
            tokens,
            tail,
        }
    }

    /// The text, with `<*>` for each variable. A value that many messages share is shown as it is.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for token in &self.tokens {
            text.push_str(token.gap());
            let same = !token.varies && self.count >= MIN_SAME;
            text.push_str(if token.kind == Kind::Variable && !same { "<*>" } else { token.word() });
        }
        text + &self.tail
    }

    /// Counts a message.
    pub(super) fn add(&mut self, message: &str, at: Option<i64>, level: Option<Level>) {
        if self.has_same && (self.count < COMPARED || self.count.is_multiple_of(SAMPLE)) {
            self.compare(message);
        }
        self.count += 1;
        if let Some(at) = at {
            self.first_at = Some(self.first_at.map_or(at, |first| first.min(at)));
            self.last_at = Some(self.last_at.map_or(at, |last| last.max(at)));
        }
        self.level = self.level.max(level);
        if let Some(level) = level {
            self.levels[level as usize] += 1;
        }
    }

    /// Finds variables whose value differs from the first one.
    fn compare(&mut self, message: &str) {
        let parts = Parts::of(message).0;
        let aligned = parts.len() == self.tokens.len();
        self.has_same = false;
        for (at, token) in
            self.tokens.iter_mut().enumerate().filter(|(_, token)| token.kind == Kind::Variable)
        {
            let value = parts.get(at).and_then(|&(_, _, start, end)| message.get(start..end));
            token.varies |= !aligned || value != Some(token.word());
            self.has_same |= !token.varies;
        }
    }

    /// Takes the messages of another template.
    pub(super) fn absorb(&mut self, other: &Template) {
        self.count += other.count;
        self.first_at = self.first_at.into_iter().chain(other.first_at).min();
        self.last_at = self.last_at.max(other.last_at);
        self.level = self.level.max(other.level);
        self.levels.iter_mut().zip(other.levels).for_each(|(own, other)| *own += other);
        self.last_seen = self.last_seen.max(other.last_seen);
        let aligned = self.tokens.len() == other.tokens.len();
        for (at, token) in self.tokens.iter_mut().enumerate() {
            token.varies |= !aligned || other.tokens[at].varies || other.tokens[at].word() != token.word();
        }
    }

    pub(super) fn set_tokens(&mut self, tokens: Vec<Token>) {
        self.aliases.push(self.hash);
        self.hash = shape::hash_tokens(&tokens);
        self.tokens = tokens;
    }

    /// Whether a message with these tokens belongs to it.
    pub(super) fn accepts(&self, tokens: &[Token]) -> bool {
        self.tokens.len() == tokens.len()
            && self.tokens.iter().zip(tokens).enumerate().all(|(at, (own, token))| match own.kind {
                Kind::Variable if own.hash == FAILURE => token.meaning == Meaning::Failure,
                Kind::Variable => token.kind != Kind::Punctuation && !is_outcome(tokens, at),
                _ => own.hash == token.hash,
            })
    }
}
