//! Splits one written date or time of day into its parts.

use crate::analyze::DateOrder;
use jiff::{Timestamp, civil::Date, tz::Offset};

pub(super) const HOUR_MS: i64 = 3_600_000;
pub(super) const DAY_MS: i64 = 24 * HOUR_MS;
/// A longer text isn't a time.
const MAX_BYTES: usize = 120;

/// English, German, French, Spanish, Italian, Portuguese, Dutch, Swedish, Polish, Turkish and Russian. Three letters or
/// more of a name's beginning stand for it.
const MONTHS: [&str; 12] = [
    "january januar jänner janvier enero gennaio janeiro januari styczeń stycznia ocak январь января",
    "february februar février fevrier febrero febbraio fevereiro februari luty lutego şubat февраль февраля",
    "march märz maerz mrz mars marzo março maart mrt marzec marca mart марта",
    "april avril abril aprile kwiecień kwietnia nisan апрель апреля",
    "mayo maio maggio mei maja mayıs май мая",
    "june juni juin junio giugno junho czerwiec czerwca haziran июнь июня",
    "july juli juillet julio luglio julho lipiec lipca temmuz июль июля",
    "augustus augusti août aout agosto sierpień sierpnia ağustos августа",
    "september septembre septiembre settembre setembro wrzesień września eylül сентябрь сентября",
    "october oktober octobre octubre ottobre outubro październik października ekim октябрь октября",
    "november novembre noviembre novembro listopada kasım ноябрь ноября",
    "december dezember décembre decembre diciembre dicembre dezembro grudzień grudnia aralık декабрь декабря",
];
/// Two letters or more of a name's beginning stand for it.
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday montag dienstag mittwoch donnerstag \
                        freitag samstag sonntag lundi mardi mercredi jeudi vendredi samedi dimanche lunes martes \
                        miércoles jueves viernes sábado domingo lunedì martedì mercoledì giovedì venerdì sabato domenica";
const FILLERS: &str = "t at of st nd rd th er um uhr à a las de del alle г 年 月 日 号 년 월 일";
/// Zones with one meaning, and their hours east of UTC.
const ZONES: [(&str, i64); 13] = [
    ("z utc gmt ut wet", 0),
    ("cet mez bst west", 1),
    ("cest mesz eet", 2),
    ("eest msk", 3),
    ("hkt sgt", 8),
    ("jst kst", 9),
    ("aest", 10),
    ("aedt", 11),
    ("edt", -4),
    ("est", -5),
    ("mdt", -6),
    ("mst pdt", -7),
    ("pst", -8),
];
/// Zones that several countries use with different meanings.
const UNCLEAR_ZONES: &str = "cst cdt ist idt ast adt";

/// A number of a date.
#[derive(Clone, Copy, Debug, Default)]
struct Field {
    value: i16,
    digits: u8,
}

/// A date, a time of day, or both. The order of the date's numbers is still open.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Parts {
    fields: [Field; 3],
    count: u8,
    /// The month, if it is given by name.
    month: Option<i8>,
    /// The character after the date's first number.
    pub separator: Option<char>,
    /// Milliseconds since midnight.
    pub clock_ms: Option<i64>,
    pub is_pm: Option<bool>,
    offset_ms: i64,
    pub has_unclear_zone: bool,
}

impl Parts {
    /// `None` if the text has anything that doesn't belong to a time.
    pub(super) fn of(text: &str) -> Option<Self> {
        if text.len() > MAX_BYTES {
            return None;
        }
        // JavaScript and Java add the zone's name to its offset.
        let mut rest = text.trim_start_matches(['[', '(']).split(['(', '[', ']']).next()?;
        let mut parts = Self::default();
        while let Some(next) = rest.chars().next() {
            let after = &rest[next.len_utf8()..];
            let is_offset = parts.clock_ms.is_some() && after.starts_with(|c: char| c.is_ascii_digit());
            rest = match next {
                '0'..='9' => parts.read_number(rest)?,
                '+' if is_offset => parts.read_offset(after, 1)?,
                '-' | '−' if is_offset && (parts.has_date() || parts.is_clock()) => {
                    parts.read_offset(after, -1)?
                }
                ' ' | ',' | '.' | '/' | '-' | '@' | '_' | ':' | '\'' | '\u{a0}' | '\u{202f}' => after,
                _ if next.is_alphabetic() => parts.read_word(rest)?,
                _ => return None,
            };
        }
        if let Some(is_pm) = parts.is_pm {
            let clock = parts.clock_ms.filter(|clock| is_pm || *clock < 13 * HOUR_MS)?;
            parts.clock_ms = Some(clock % (12 * HOUR_MS) + if is_pm { 12 * HOUR_MS } else { 0 });
        }
        Some(parts)
    }

    fn date_length(&self) -> u8 {
        self.count + u8::from(self.month.is_some())
    }

    pub(super) fn has_date(&self) -> bool {
        self.date_length() == 3
    }

    pub(super) fn is_clock(&self) -> bool {
        self.date_length() == 0 && self.clock_ms.is_some()
    }

    pub(super) fn lacks_year(&self) -> bool {
        self.date_length() == 2
            && self.fields.iter().all(|field| field.digits <= 2)
            && (self.clock_ms.is_some() || self.month.is_some() || self.separator == Some('/'))
    }

    /// The time of day in UTC. It may lie before or after the day.
    pub(super) fn utc_clock_ms(&self) -> i64 {
        self.clock_ms.unwrap_or(0) - self.offset_ms
    }

    fn read_number<'t>(&mut self, text: &'t str) -> Option<&'t str> {
        let (digits, rest) = split_digits(text);
        let begins_clock = digits.len() <= 2 && rest.starts_with([':', 'h', '时', '時', '点', '시']);
        if self.clock_ms.is_none() && (begins_clock || self.has_date()) {
            return self.read_clock(text);
        }
        if self.has_date() || ![1, 2, 4].contains(&digits.len()) {
            return None;
        }
        self.fields[usize::from(self.count)] =
            Field { value: digits.parse().ok()?, digits: digits.len() as u8 };
        self.separator = self.separator.or_else(|| rest.chars().next());
        self.count += 1;
        // An IP address isn't a date with an hour.
        let goes_on = rest.strip_prefix('.').is_some_and(|rest| !split_digits(rest).0.is_empty());
        (!(self.has_date() && goes_on)).then_some(rest)
    }

    fn read_clock<'t>(&mut self, text: &'t str) -> Option<&'t str> {
        const SIGNS: [&[char]; 2] = [&[':', '.', 'h', '时', '時', '点', '시'], &[':', '.', '分', '분']];
        let (hours, mut rest) = split_digits(text);
        let mut ms = hours.parse::<i64>().ok().filter(|_| hours.len() <= 2)? * HOUR_MS;
        let mut read = 0;
        for (signs, unit) in SIGNS.into_iter().zip([60_000, 1000]) {
            let Some((digits, after)) = digits_after(rest, signs) else { break };
            // A second may be a leap second.
            ms +=
                digits.parse::<i64>().ok().filter(|number| digits.len() <= 2 && *number < 60 + read)? * unit;
            (rest, read) = (after, read + 1);
        }
        if let Some((digits, after)) = digits_after(rest, &['.', ',', ':']).filter(|_| read == 2) {
            ms += digits
                .bytes()
                .zip([100, 10, 1])
                .map(|(digit, unit)| i64::from(digit - b'0') * unit)
                .sum::<i64>();
            rest = after;
        }
        self.clock_ms = Some(ms);
        let is_marked = read > 0 || rest.trim_start().starts_with(char::is_alphabetic);
        let rest = rest.trim_start_matches(['时', '時', '点', '分', '秒', '시', '분', '초']);
        (is_marked && ms <= DAY_MS).then_some(rest)
    }

    fn read_offset<'t>(&mut self, text: &'t str, sign: i64) -> Option<&'t str> {
        let (digits, rest) = split_digits(text);
        let (hours, (minutes, rest)) = match digits.len() {
            1 | 2 => (digits, digits_after(rest, &[':']).unwrap_or(("0", rest))),
            4 => (&digits[..2], (&digits[2..], rest)),
            _ => return None,
        };
        let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
        self.offset_ms = sign * (i64::from(hours) * 60 + i64::from(minutes)) * 60_000;
        // Go adds the zone's name, which says nothing more.
        let is_name = self.has_date() && rest.trim_start().bytes().all(|byte| byte.is_ascii_uppercase());
        (hours <= 15 && minutes < 60).then_some(if is_name && rest.len() > 3 { "" } else { rest })
    }

    fn read_word<'t>(&mut self, text: &'t str) -> Option<&'t str> {
        const HALVES: [(&[&str], bool); 2] = [
            (&["a.m.", "a. m.", "a.\u{a0}m.", "上午", "午前", "오전"], false),
            (&["p.m.", "p. m.", "p.\u{a0}m.", "下午", "午後", "오후"], true),
        ];
        for (marks, is_pm) in HALVES {
            if let Some(rest) = marks.iter().find_map(|mark| text.strip_prefix(mark)) {
                self.is_pm = Some(is_pm);
                return Some(rest);
            }
        }
        if let Some(rest) = text.strip_prefix(['年', '月', '日', '号']) {
            return Some(rest);
        }
        if let Some(day) = text.strip_prefix("星期").or_else(|| text.strip_prefix('周')) {
            return day.strip_prefix(['一', '二', '三', '四', '五', '六', '日', '天']);
        }
        let (word, rest) = text.split_at(text.find(|c: char| !c.is_alphabetic()).unwrap_or(text.len()));
        let word = word.to_lowercase();
        let has = |list: &str| list.split(' ').any(|known| known == word);
        if has("am pm") {
            self.is_pm = Some(word == "pm");
        } else if has(FILLERS) {
            return Some(rest);
        } else if let Some((_, hours)) = ZONES.iter().find(|(names, _)| has(names)) {
            self.offset_ms = hours * HOUR_MS;
        } else if has(UNCLEAR_ZONES) {
            self.has_unclear_zone = true;
        } else if let Some(month) = month(&word) {
            // `mar` before another month is a Tuesday.
            if self.month.is_some_and(|before| before != 3) || self.count == 3 {
                return None;
            }
            self.month = Some(month);
        } else if !is_weekday(&word) {
            return None;
        }
        Some(rest)
    }

    /// Whether [`Self::at`] depends on the order.
    pub(super) fn needs_order(&self) -> bool {
        self.month.is_none() && self.fields[0].digits <= 2
    }

    /// The time in ms since 1970. `None` if there is no such date.
    pub(super) fn at(&self, order: DateOrder) -> Option<i64> {
        let [first, second, third] = self.fields;
        let named = self.month.map(|month| Field { value: month.into(), digits: 2 });
        let (year, month, day) = match (named, order) {
            _ if !self.has_date() => return None,
            (Some(month), _) if first.digits == 4 => (first, month, second),
            (Some(month), _) => (second, month, first),
            (None, _) if first.digits == 4 => (first, second, third),
            (None, DateOrder::Ymd) => (first, second, third),
            (None, DateOrder::Dmy) => (third, second, first),
            (None, DateOrder::Mdy) => (third, first, second),
        };
        let year = match (year.digits, year.value) {
            (4, year) => year,
            (2, year @ ..69) => 2000 + year,
            (2, year) => 1900 + year,
            _ => return None,
        };
        let at = midnight(year, month.value, day.value)? + self.utc_clock_ms();
        Timestamp::from_millisecond(at).is_ok().then_some(at)
    }
}

/// The beginning of a day in ms since 1970.
pub(super) fn midnight(year: i16, month: i16, day: i16) -> Option<i64> {
    let date = Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()?;
    Offset::UTC.to_timestamp(date.into()).ok().map(Timestamp::as_millisecond)
}

fn month(word: &str) -> Option<i8> {
    let begins =
        |names: &str| word.chars().count() >= 3 && names.split(' ').any(|name| name.starts_with(word));
    let mut months = (1..).zip(MONTHS).filter(|(_, names)| begins(names));
    // `jui` begins both juin and juillet.
    months.next().filter(|_| months.next().is_none()).map(|(month, _)| month)
}

pub(super) fn is_weekday(word: &str) -> bool {
    word.len() >= 2 && WEEKDAYS.split(' ').any(|name| name.starts_with(word))
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// The digits after one of the signs, and the rest.
fn digits_after<'t>(text: &'t str, signs: &[char]) -> Option<(&'t str, &'t str)> {
    Some(split_digits(text.strip_prefix(signs)?)).filter(|(digits, _)| !digits.is_empty())
}
