//! Values of the last week, by time of day.

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;
/// The lengths that a slot can have, in minutes. All divide a day.
const SLOT_MINUTES: [i64; 6] = [5, 10, 15, 20, 30, 60];
/// How many days are looked at: a week, so that a Sunday is compared with a Sunday.
const DAYS: i64 = 7;

/// The mean value of each slot of time. Slots without values are NaN.
#[derive(Clone, Debug)]
pub(super) struct History {
    slot_ms: i64,
    /// How many slots earlier or later the same thing may happen on another day.
    tolerance: i64,
    slots: Box<[f32]>,
    /// The number of the newest slot, counted from 1970, and how many values it has.
    newest: Option<i64>,
    count: u32,
}

impl History {
    /// A history with slots of about this length. The tolerance is a time, too.
    pub(super) fn new(length_ms: i64, tolerance_ms: i64) -> History {
        // A slot may be a little shorter than a step, so that steps of 5.1 minutes fit those of 5.
        let fits = |minutes: &&i64| **minutes * MINUTE_MS * 3 / 2 > length_ms;
        let slot_ms = SLOT_MINUTES.iter().find(fits).unwrap_or(&60) * MINUTE_MS;
        let tolerance = (tolerance_ms / slot_ms).min(DAY_MS / slot_ms / 8);
        let slots = DAYS * DAY_MS / slot_ms + tolerance + 1;
        History {
            slot_ms,
            tolerance,
            slots: vec![f32::NAN; slots as usize].into_boxed_slice(),
            newest: None,
            count: 0,
        }
    }

    /// Among the values at about this time on the days before, the one nearest to `value`.
    pub(super) fn nearest(&self, at_ms: i64, value: f64) -> Option<f64> {
        let newest = self.newest?;
        let (length, a_day) = (self.slots.len() as i64, DAY_MS / self.slot_ms);
        let mut nearest: Option<f64> = None;
        for day in 1..=DAYS {
            let middle = at_ms.div_euclid(self.slot_ms) - day * a_day;
            let first = (middle - self.tolerance).max(newest - length + 1);
            let last = (middle + self.tolerance).min(newest);
            let mut place = first.rem_euclid(length) as usize;
            for _ in first..=last {
                let other = f64::from(self.slots[place]);
                if !other.is_nan()
                    && nearest.is_none_or(|nearest| (value - other).abs() < (value - nearest).abs())
                {
                    nearest = Some(other);
                }
                place = if place + 1 == self.slots.len() { 0 } else { place + 1 };
            }
        }
        nearest
    }

    pub(super) fn learn(&mut self, at_ms: i64, value: f64) {
        let length = self.slots.len() as i64;
        let slot = at_ms.div_euclid(self.slot_ms);
        let newest = *self.newest.get_or_insert(slot);
        if slot > newest {
            for empty in 0..(slot - newest).min(length) {
                self.slots[(slot - empty).rem_euclid(length) as usize] = f32::NAN;
            }
            (self.newest, self.count) = (Some(slot), 0);
        }
        self.count += 1;
        let mean = &mut self.slots[slot.max(newest).rem_euclid(length) as usize];
        *mean = if mean.is_nan() { value as f32 } else { *mean + (value as f32 - *mean) / self.count as f32 };
    }

    pub(super) fn bytes(&self) -> usize {
        self.slots.len() * size_of::<f32>()
    }
}
