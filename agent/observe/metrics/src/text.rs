//! Reads numbers from the kernel's texts.

/// The first word as a number. Text that goes on after the digits, such as a unit, must be another word.
pub fn number(text: &str) -> Option<u64> {
    text.split_ascii_whitespace().next()?.parse().ok()
}

/// The number in the line that begins with `name`, which includes the character between them.
pub fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| number(line.strip_prefix(name)?))
}

/// `part` as a percentage of `whole`. `None` if there is no whole.
pub fn percent(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 * 100.0 / whole as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_found_by_its_whole_name() {
        let text = "oom_kill_disable 0\nunder_oom 1\noom_kill 3\n";
        assert_eq!(field(text, "oom_kill "), Some(3));
        assert_eq!(field(text, "oom "), None);
        assert_eq!(field("MemTotal:     12 kB\n", "MemTotal:"), Some(12));
    }

    #[test]
    fn nothing_has_no_shares() {
        assert_eq!((percent(1, 4), percent(0, 0)), (Some(25.0), None));
    }
}
