//! Keeps a reserve of memory for buffers: a large one while the volume is busy, and a small one otherwise.
//!
//! If memory is short, a thread that needs new pages waits until the kernel has freed some. So another thread enlarges the
//! reserve. Until it has, the volume continues with about as many requests as the small one holds.
//!
//! That makes such waits of the serving thread rare, but not impossible. Where one could last forever, the reserve must stay
//! large (`server::memory_limit`).

#[cfg_attr(not(target_env = "gnu"), path = "other_allocator.rs")]
pub mod allocator;

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, Sender},
    },
    thread,
    time::{Duration, Instant},
};

const SMALL_RESERVE_BYTES: usize = 1 << 20;
const LARGE_RESERVE_BYTES: usize = 19 << 20;
/// Below this, the small reserve has room for the largest request.
const BUSY_FROM_BYTES: usize = SMALL_RESERVE_BYTES / 2;
const SHRINKS_AFTER: Duration = Duration::from_secs(30);
const STACK_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Size {
    Small,
    Large,
}

pub struct Heap {
    requests: Sender<Size>,
    is_large: Arc<AtomicBool>,
    /// When the volume last needed the large reserve. `None` while it is neither there nor requested.
    busy_at: Option<Instant>,
    may_shrink: bool,
}

impl Heap {
    pub fn reserve() -> io::Result<Self> {
        allocator::reserve(SMALL_RESERVE_BYTES);
        Self::resized_by(|size| match size {
            Size::Small => allocator::release_all_but(SMALL_RESERVE_BYTES),
            Size::Large => allocator::reserve_in_huge_pages(LARGE_RESERVE_BYTES),
        })
    }

    fn resized_by(resize: impl Fn(Size) + Send + 'static) -> io::Result<Self> {
        let (requests, received) = mpsc::channel();
        let is_large = Arc::new(AtomicBool::new(false));
        let has_grown = is_large.clone();
        thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
            for size in received {
                resize(size);
                has_grown.store(size == Size::Large, Ordering::Relaxed);
            }
        })?;
        Ok(Self { requests, is_large, busy_at: None, may_shrink: true })
    }

    /// Whether more input may be read while buffers use this much. The large reserve needs no limit beside those of the queues.
    pub fn has_room(&self, used_bytes: usize) -> bool {
        used_bytes < BUSY_FROM_BYTES || self.is_large.load(Ordering::Relaxed)
    }

    pub fn grow_if_needed(&mut self, used_bytes: usize, now: Instant) {
        if used_bytes >= BUSY_FROM_BYTES && self.busy_at.replace(now).is_none() {
            self.request(Size::Large);
        }
    }

    pub fn keep_large(&mut self, now: Instant) {
        self.may_shrink = false;
        self.grow_if_needed(BUSY_FROM_BYTES, now);
    }

    pub fn is_oversized(&self, now: Instant) -> bool {
        self.may_shrink
            && self.is_large.load(Ordering::Relaxed)
            && self.busy_at.is_some_and(|at| now >= at + SHRINKS_AFTER)
    }

    pub fn shrink(&mut self) {
        self.is_large.store(false, Ordering::Relaxed);
        self.busy_at = None;
        self.request(Size::Small);
    }

    fn request(&self, size: Size) {
        self.requests.send(size).expect("the thread runs while it can get work");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn await_growth(heap: &Heap) {
        holdfast_wait::until("the large reserve", || heap.has_room(BUSY_FROM_BYTES));
    }

    #[test]
    fn input_is_limited_until_the_reserve_has_grown_and_again_after_a_quiet_time() {
        // Each change of the size lasts until the test receives it.
        let (resizes, resized) = mpsc::sync_channel(0);
        let mut heap = Heap::resized_by(move |size| resizes.send(size).unwrap()).unwrap();
        let (little, much) = (BUSY_FROM_BYTES - 1, BUSY_FROM_BYTES);
        let start = Instant::now();
        for round in 0..2 {
            let after = |periods: u32| start + SHRINKS_AFTER * (10 * round + periods);
            heap.grow_if_needed(little, after(0));
            heap.grow_if_needed(much, after(0));
            heap.grow_if_needed(much, after(1));
            assert!(heap.has_room(little) && !heap.has_room(much));
            assert!(!heap.is_oversized(after(5)), "it is still growing");

            assert_eq!(resized.recv(), Ok(Size::Large));
            await_growth(&heap);
            heap.grow_if_needed(little, after(2));
            assert!(!heap.is_oversized(after(1)) && heap.is_oversized(after(2)));

            heap.shrink();
            assert!(!heap.has_room(much));
            assert_eq!(resized.recv(), Ok(Size::Small));
        }
        drop(heap);
        assert!(resized.recv().is_err(), "nothing else was requested");
    }

    #[test]
    fn a_reserve_that_must_stay_large_grows_at_once_and_never_shrinks() {
        let mut heap = Heap::resized_by(|size| assert_eq!(size, Size::Large)).unwrap();
        let start = Instant::now();
        heap.keep_large(start);
        await_growth(&heap);
        assert!(!heap.is_oversized(start + 2 * SHRINKS_AFTER));
    }
}
