//! Stores something for each device, interface or similar part of a host.

use std::{collections::BTreeMap, sync::Arc};

/// The most parts of a kind that are measured. A host of containers may have thousands.
const PARTS_MAX: usize = 256;

#[derive(Debug)]
pub struct Parts<T> {
    parts: BTreeMap<Arc<str>, Part<T>>,
}

#[derive(Debug)]
struct Part<T> {
    name: Arc<str>,
    seen: bool,
    state: T,
}

impl<T> Default for Parts<T> {
    fn default() -> Self {
        Self { parts: BTreeMap::new() }
    }
}

impl<T> Parts<T> {
    /// The stored state of a part, which `new` makes for a new one. `None` if there are too many.
    pub fn get(&mut self, name: &str, new: impl FnOnce() -> T) -> Option<(&Arc<str>, &mut T)> {
        if !self.parts.contains_key(name) {
            if self.parts.len() >= PARTS_MAX {
                return None;
            }
            let name: Arc<str> = name.into();
            self.parts.insert(name.clone(), Part { name, seen: true, state: new() });
        }
        let part = self.parts.get_mut(name)?;
        part.seen = true;
        Some((&part.name, &mut part.state))
    }

    /// Forgets the parts that weren't asked for since the last call.
    pub fn forget_others(&mut self) {
        self.parts.retain(|_, part| std::mem::take(&mut part.seen));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_parts_are_forgotten() {
        let mut parts = Parts::default();
        *parts.get("a", || 1).unwrap().1 = 5;
        parts.get("b", || 2);
        parts.forget_others();
        assert_eq!(parts.get("a", || 1).map(|(name, state)| (&**name, *state)), Some(("a", 5)));
        parts.forget_others();
        assert_eq!(parts.get("b", || 3).map(|(_, state)| *state), Some(3));
    }

    #[test]
    fn their_number_is_limited() {
        let mut parts = Parts::default();
        for i in 0..PARTS_MAX {
            assert!(parts.get(&i.to_string(), || ()).is_some());
        }
        assert!(parts.get("one more", || ()).is_none());
        assert!(parts.get("7", || ()).is_some());
    }
}
