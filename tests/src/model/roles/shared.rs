//! Values that many states have in common.

use core::{fmt, ops::Deref};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    rc::Rc,
};

pub fn fingerprint(value: &impl fmt::Debug) -> u64 {
    let mut hasher = DefaultHasher::new();
    format!("{value:?}").hash(&mut hasher);
    hasher.finish()
}

/// A value that is compared by a fingerprint. The types of the core have no `Hash`.
pub struct Shared<T> {
    pub fingerprint: u64,
    value: Rc<T>,
}

impl<T: fmt::Debug> Shared<T> {
    pub fn new(value: T) -> Self {
        Self { fingerprint: fingerprint(&value), value: Rc::new(value) }
    }
}

impl<T> Shared<T> {
    pub fn with_fingerprint(value: T, fingerprint: u64) -> Self {
        Self { fingerprint, value: Rc::new(value) }
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self { fingerprint: self.fingerprint, value: Rc::clone(&self.value) }
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl<T> Eq for Shared<T> {}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.fingerprint);
    }
}

impl<T: fmt::Debug> fmt::Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}
