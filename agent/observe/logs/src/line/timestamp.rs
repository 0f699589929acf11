//! Recognises the time at the start of a text.

/// When a line was written, as far as it says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Time {
    /// Milliseconds since the epoch.
    Utc(i64),
    /// The same for a time without a time zone, read as if it were UTC.
    Local(i64),
    /// A time without a year, as syslog writes it.
    Yearless { month: u8, day: u8, day_ms: u32 },
    /// Milliseconds since midnight of an unknown day.
    OfDay(u32),
    /// Milliseconds since the host or process started.
    SinceStart(i64),
}

impl Time {
    /// Milliseconds since the epoch, if the date is complete or only lacks the year. `latest` is when the line was read
    /// at the latest: of the possible years, the last one counts in which the line isn't a day newer than this.
    pub fn millis(self, latest: Option<i64>) -> Option<i64> {
        match self {
            Time::Utc(at) | Time::Local(at) => Some(at),
            Time::Yearless { month, day, day_ms } => {
                let latest = latest? + DAY;
                let year = 1970 + latest.div_euclid(365 * DAY + DAY / 4);
                let years = (year - 4..=year + 1).rev();
                let mut times = years.filter_map(|year| Some(date(year, month, day)? + i64::from(day_ms)));
                times.find(|&at| at <= latest)
            }
            Time::OfDay(_) | Time::SinceStart(_) => None,
        }
    }

    /// How much of a date it has, to choose among several times in one header.
    pub(super) fn precision(self) -> u8 {
        match self {
            Time::Utc(_) => 4,
            Time::Local(_) => 3,
            Time::Yearless { .. } => 2,
            Time::OfDay(_) => 1,
            Time::SinceStart(_) => 0,
        }
    }
}

const DAY: i64 = 86_400_000;

/// Milliseconds from the epoch to the start of a day of the Gregorian calendar.
fn date(year: i64, month: u8, day: u8) -> Option<i64> {
    if !(1970..=9999).contains(&year) || !(1..=12).contains(&month) || !(1..=31).contains(&day) {
        return None;
    }
    // Counts years from March, so that the leap day is the last one.
    let (year, month) =
        if month > 2 { (year, i64::from(month) - 3) } else { (year - 1, i64::from(month) + 9) };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (month * 153 + 2) / 5 + i64::from(day) - 1;
    Some((days - 719_468) * DAY)
}

/// The number of a month by the first three letters of its English name.
pub(crate) fn month(name: &[u8]) -> Option<u8> {
    let &[first, second, third] = name else { return None };
    Some(match [first, second, third] {
        [b'J', b'a', b'n'] => 1,
        [b'F', b'e', b'b'] => 2,
        [b'M', b'a', b'r'] => 3,
        [b'A', b'p', b'r'] => 4,
        [b'M', b'a', b'y'] => 5,
        [b'J', b'u', b'n'] => 6,
        [b'J', b'u', b'l'] => 7,
        [b'A', b'u', b'g'] => 8,
        [b'S', b'e', b'p'] => 9,
        [b'O', b'c', b't'] => 10,
        [b'N', b'o', b'v'] => 11,
        [b'D', b'e', b'c'] => 12,
        _ => return None,
    })
}

pub(crate) fn is_weekday(name: &[u8]) -> bool {
    matches!(
        name,
        [b'M', b'o', b'n']
            | [b'T', b'u', b'e']
            | [b'W', b'e', b'd']
            | [b'T', b'h', b'u']
            | [b'F', b'r', b'i']
            | [b'S', b'a', b't']
            | [b'S', b'u', b'n']
    )
}

/// A date such as `01/05/2023` or `01-05-2023`, which some countries write with the day first.
#[derive(Clone, Copy)]
pub(crate) struct ShortDate {
    pub first: u8,
    pub second: u8,
    year: i64,
}

impl ShortDate {
    /// Bytes of a plain line in which its date stands.
    const MAX_OFFSET: usize = 80;

    /// The dates that may be the time of a line.
    pub fn all(line: &str) -> impl Iterator<Item = ShortDate> {
        // The time of a line of JSON may follow its message.
        let line =
            if line.starts_with('{') { line } else { &line[..line.floor_char_boundary(Self::MAX_OFFSET)] };
        let words = line.split(|c: char| !c.is_ascii_digit() && c != '/' && c != '-');
        words.filter(|word| word.len() >= "1/1/1970".len()).filter_map(|word| {
            let mut parts = word.split(['/', '-']);
            let (first, second) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            Some(ShortDate { first, second, year: parts.next()?.parse().ok().filter(|&year| year >= 1970)? })
        })
    }

    /// The date from which the time of a line was read.
    pub fn of(line: &str, time: Time) -> Option<ShortDate> {
        let (at, zone) = match time {
            Time::Local(at) => (at, 0),
            Time::Utc(at) => (at, DAY * 15 / 24),
            _ => return None,
        };
        ShortDate::all(line).find(|&ShortDate { first, second, year }| {
            let day = date(year, first, second).or_else(|| date(year, second, first));
            day.is_some_and(|day| (day - zone..day + DAY + zone).contains(&at))
        })
    }

    /// Milliseconds to add if the day is first. `None` if the date has one reading only.
    pub fn day_first_shift(self) -> Option<i64> {
        let shift = date(self.year, self.second, self.first)? - date(self.year, self.first, self.second)?;
        (shift != 0).then_some(shift)
    }
}

/// Reads a time at the start of `text`. Returns it with its length.
pub(crate) fn read(text: &[u8]) -> Option<(Time, usize)> {
    let mut r = Reader { text, at: 0 };
    let time = match text.first()? {
        b'0'..=b'9' => r.numeric()?,
        b'A'..=b'Z' => r.named()?,
        _ => return None,
    };
    // What follows must end the word.
    match r.peek() {
        Some(c) if c.is_ascii_alphanumeric() => None,
        _ => Some((time, r.at)),
    }
}

struct Reader<'t> {
    text: &'t [u8],
    at: usize,
}

impl Reader<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    fn skip(&mut self, wanted: &[u8]) -> Option<u8> {
        let c = self.peek().filter(|c| wanted.contains(c))?;
        self.at += 1;
        Some(c)
    }

    fn digits(&self) -> usize {
        self.text[self.at..].iter().take(20).take_while(|c| c.is_ascii_digit()).count()
    }

    fn number(&mut self, digits: usize) -> Option<i64> {
        let digits = self.text.get(self.at..self.at + digits)?;
        let mut number = 0;
        for c in digits {
            number = number * 10 + i64::from(c.is_ascii_digit().then(|| c - b'0')?);
        }
        self.at += digits.len();
        Some(number)
    }

    fn numeric(&mut self) -> Option<Time> {
        let digits = self.digits();
        let next = self.text.get(digits).copied();
        match (digits, next) {
            (4, Some(separator @ (b'-' | b'/' | b'.'))) => {
                let year = self.number(4)?;
                self.at += 1;
                let month = self.number(2)? as u8;
                self.skip(&[separator])?;
                let day = self.number(2)? as u8;
                self.after_date(date(year, month, day)?)
            }
            (2, Some(b':')) => Some(Time::OfDay(self.clock()? as u32)),
            (1 | 2, Some(separator @ (b'/' | b'-' | b' ' | b'.'))) => self.short_date(digits, separator),
            (6, Some(b' ')) => {
                let day = date(century(self.number(2)?), self.number(2)? as u8, self.number(2)? as u8)?;
                self.at += 1;
                self.skip(b" ");
                if self.digits() != 6 {
                    return Some(Time::Local(day + self.clock()?));
                }
                Some(Time::Local(day + of_day(self.number(2)?, self.number(2)?, self.number(2)?)?))
            }
            (8, Some(b'-' | b'T' | b' ' | b'_')) => {
                let day = date(self.number(4)?, self.number(2)? as u8, self.number(2)? as u8)?;
                let separator = self.at;
                self.at += 1;
                if self.digits() == 6 {
                    let at = of_day(self.number(2)?, self.number(2)?, self.number(2)?)? + self.fraction();
                    return Some(self.zone(day + at));
                }
                self.at = separator;
                self.after_date(day)
            }
            (10 | 13 | 16 | 19, _) => self.epoch(digits),
            _ => None,
        }
    }

    /// Seconds, milliseconds, microseconds or nanoseconds since the epoch, from 2001 on.
    fn epoch(&mut self, digits: usize) -> Option<Time> {
        let number = self.number(digits)?;
        let at = match digits {
            10 => number * 1000 + self.fraction(),
            13 => number,
            16 => number / 1000,
            _ => number / 1_000_000,
        };
        (1_000_000_000_000..4_000_000_000_000).contains(&at).then_some(Time::Utc(at))
    }

    /// `17/06/09`, `02/Jan/2006`, `02-Jan-2006`, `02 Jan 2006`, `12/31/2006`, `31.12.2006` or `12-31`.
    fn short_date(&mut self, digits: usize, separator: u8) -> Option<Time> {
        let first = self.number(digits)?;
        self.at += 1;
        if let Some(month) = self.text.get(self.at..self.at + 3).and_then(month) {
            self.at += 3;
            self.skip(&[separator])?;
            let year = if self.digits() == 4 { self.number(4)? } else { century(self.number(2)?) };
            return self.after_date(date(year, month, first as u8)?);
        }
        if separator == b' ' || self.digits() > 2 {
            return None;
        }
        let second = self.number(self.digits())?;
        if self.skip(&[separator]).is_none() {
            self.skip(b" ")?;
            let day_ms = self.clock()? as u32;
            return Some(Time::Yearless { month: first as u8, day: second as u8, day_ms });
        }
        let (year, month, day) = match self.digits() {
            4 if separator == b'.' || first > 12 => (self.number(4)?, second, first),
            4 => (self.number(4)?, first, second),
            2 => (century(first), second, self.number(2)?),
            _ => return None,
        };
        let day = date(year, month as u8, day as u8)?;
        self.skip(b",");
        self.after_date(day)
    }

    /// What may follow a complete date: nothing, or a time and a zone.
    fn after_date(&mut self, day: i64) -> Option<Time> {
        let end = self.at;
        if self.skip(b"T _:-,t").is_some() {
            self.skip(b" ");
            if let Some(at) = self.clock() {
                return Some(self.zone(day + at));
            }
        }
        self.at = end;
        Some(Time::Local(day))
    }

    /// `15:04`, `15:04:05`, `15.04.05` with a fraction after `.` or `,`, and `PM`.
    fn clock(&mut self) -> Option<i64> {
        let digits = self.digits();
        let mut hour = self.number(digits.clamp(1, 2))?;
        let separator = self.skip(b":.")?;
        let minute = self.number(2)?;
        let second = match self.skip(&[separator]) {
            Some(_) => self.number(2)?,
            None => 0,
        };
        let fraction = self.fraction();
        if let Some(half @ (b" AM" | b" PM")) = self.text.get(self.at..self.at + 3) {
            hour = hour % 12 + if half == b" PM" { 12 } else { 0 };
            self.at += 3;
        }
        Some(of_day(hour, minute, second)? + fraction)
    }

    /// Reads the fraction of a second, as milliseconds.
    fn fraction(&mut self) -> i64 {
        let next = self.text.get(self.at + 1);
        if !matches!(self.peek(), Some(b'.' | b',' | b':')) || !next.is_some_and(u8::is_ascii_digit) {
            return 0;
        }
        self.at += 1;
        let digits = self.digits();
        let millis = (0..3).map(|i| if i < digits { i64::from(self.text[self.at + i] - b'0') } else { 0 });
        let millis = millis.fold(0, |sum, digit| sum * 10 + digit);
        self.at += digits;
        millis
    }

    fn zone(&mut self, at: i64) -> Time {
        let start = self.at;
        if self.skip(b"Zz").is_some() {
            return Time::Utc(at);
        }
        self.skip(b" ");
        if let Some(b"UTC" | b"GMT") = self.text.get(self.at..self.at + 3) {
            self.at += 3;
            return Time::Utc(at);
        }
        if let Some(sign) = self.skip(b"+-")
            && let Some(hours) = self.number(2)
        {
            self.skip(b":");
            let minutes = if self.digits() == 2 { self.number(2).unwrap_or(0) } else { 0 };
            if hours < 15 && self.digits() == 0 {
                let offset = (hours * 60 + minutes) * 60_000;
                return Time::Utc(if sign == b'+' { at - offset } else { at + offset });
            }
        }
        self.at = start;
        Time::Local(at)
    }

    /// `Jan  2 15:04:05`, `Mon Jan  2 15:04:05 2006` or `Mon, 02 Jan 2006 15:04:05 GMT`.
    fn named(&mut self) -> Option<Time> {
        if is_weekday(self.text.get(..3)?) {
            self.at = 3;
            self.skip(b",");
            self.skip(b" ")?;
            if self.peek()?.is_ascii_digit() {
                return self.short_date(self.digits(), b' ');
            }
        }
        let month = month(self.text.get(self.at..self.at + 3)?)?;
        self.at += 3;
        self.skip(b" ")?;
        self.skip(b" ");
        let day = self.number(self.digits().clamp(1, 2))? as u8;
        self.skip(b",");
        self.skip(b" ")?;
        if self.digits() == 4 {
            let year = self.number(4)?;
            return self.after_date(date(year, month, day)?);
        }
        let day_ms = self.clock()?;
        let end = self.at;
        if self.skip(b" ").is_some() {
            if self
                .text
                .get(self.at..self.at + 4)
                .is_some_and(|zone| zone[3] == b' ' && zone[..3].iter().all(u8::is_ascii_uppercase))
            {
                self.at += 4;
            }
            if self.digits() == 4
                && let Some(day) = self.number(4).and_then(|year| date(year, month, day))
            {
                return Some(Time::Local(day + day_ms));
            }
            self.at = end;
        }
        (1..=31).contains(&day).then_some(Time::Yearless { month, day, day_ms: day_ms as u32 })
    }
}

fn of_day(hour: i64, minute: i64, second: i64) -> Option<i64> {
    (hour < 24 && minute < 60 && second < 61).then_some((hour * 3600 + minute * 60 + second) * 1000)
}

fn century(year: i64) -> i64 {
    if year < 70 { 2000 + year } else { 1900 + year }
}
