//! `/proc/PID/stat`: what the kernel says of a process.

use std::str::FromStr;

/// A field by its number in proc(5), which counts from 1. The process id and the name, fields 1 and 2, aren't available:
/// the name may contain any character, so fields are counted from its end.
#[must_use]
pub fn field<T: FromStr>(stat: &str, number: usize) -> Option<T> {
    stat.rsplit_once(')')?.1.split_whitespace().nth(number.checked_sub(3)?)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_counted_from_the_end_of_an_unusual_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 0";
        assert_eq!((field(stat, 3), field(stat, 4), field(stat, 8)), (Some('S'), Some(1), Some(-1)));
        assert_eq!(field::<u32>(stat, 2), None);
        assert_eq!(field::<u32>(stat, 10), None);
        assert_eq!(field::<char>("7 (a", 3), None);
    }
}
