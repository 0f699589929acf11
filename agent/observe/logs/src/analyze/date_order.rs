//! Finds whether the dates of a file have the day or the month first, as in `04/03/2024`.
//!
//! A date such as `14/03/2024` proves the order. The lines before it are held back until then.

use crate::line::timestamp::ShortDate;
use crate::{Line, Time};

/// Bytes of lines that wait for a proof. After that, the month is assumed to be first.
const MAX_HELD: usize = 32 << 20;

#[derive(Clone, Copy, Default, PartialEq)]
enum Order {
    #[default]
    Unknown,
    DayFirst,
    MonthFirst,
    AssumedMonthFirst,
}

/// A line, and whether a line break ends it.
type Held = (String, bool);

#[derive(Default)]
pub(super) struct DateOrder {
    order: Order,
    held: Vec<Held>,
    held_bytes: usize,
}

impl DateOrder {
    /// Returns whether the line is held back. If it isn't, the lines of `release` come before it.
    pub fn hold(&mut self, text: &str, ends_line: bool) -> bool {
        if matches!(self.order, Order::DayFirst | Order::MonthFirst) {
            return false;
        }
        let date = ShortDate::all(text).next().and_then(|_| ShortDate::of(text, Line::parse(text).time?));
        match date {
            Some(date) if date.first > 12 && self.order == Order::Unknown => self.order = Order::DayFirst,
            Some(date) if date.second > 12 => self.order = Order::MonthFirst,
            _ if self.held_bytes > MAX_HELD => self.order = Order::AssumedMonthFirst,
            _ if self.held.is_empty() && date.and_then(ShortDate::day_first_shift).is_none() => {}
            _ => {
                self.held_bytes += text.len() + size_of::<Held>();
                self.held.push((text.to_owned(), ends_line));
                return true;
            }
        }
        false
    }

    pub fn release(&mut self) -> Vec<Held> {
        std::mem::take(&mut self.held)
    }

    /// The time of a line in the file's order, and whether that order is only assumed.
    pub fn apply(&self, text: &str, time: Time) -> (Time, bool) {
        if self.order == Order::MonthFirst || self.order == Order::Unknown && self.held_bytes == 0 {
            return (time, false);
        }
        match (ShortDate::of(text, time).and_then(ShortDate::day_first_shift), self.order, time) {
            (Some(shift), Order::DayFirst, Time::Local(at)) => (Time::Local(at + shift), false),
            (Some(shift), Order::DayFirst, Time::Utc(at)) => (Time::Utc(at + shift), false),
            (shift, ..) => (time, shift.is_some()),
        }
    }
}
