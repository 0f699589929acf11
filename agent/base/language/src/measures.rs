//! Durations, shares and lists of names.

/// The Chinese form of a duration, a share, or a list of names: `2 min 5 s` is `2 分 5 秒`, `95 %` is `95%`, and `n1, n2` is
/// `n1、n2`.
#[must_use]
pub fn translate_measure(text: &str) -> Option<String> {
    let names: Vec<&str> = text.split(", ").collect();
    let is_name = |name: &&str| {
        !name.is_empty()
            && name.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_' | '.' | '/' | ':'))
    };
    if names.len() > 1 && names.iter().all(is_name) {
        return Some(names.join("、"));
    }
    let words: Vec<&str> = text.splitn(5, ' ').collect();
    let (pairs, []) = words.as_chunks::<2>() else { return None };
    let unit = |index: usize, unit: &str| match unit {
        "ms" => Some(" 毫秒"),
        "s" => Some(" 秒"),
        // Before seconds, the short form.
        "min" if index + 1 < pairs.len() => Some(" 分"),
        "min" => Some(" 分钟"),
        "h" => Some(" 小时"),
        "d" => Some(" 天"),
        "%" => Some("%"),
        _ => None,
    };
    let part = |(index, [number, of]): (usize, &[&str; 2])| {
        let is_number = number.parse::<f64>().is_ok_and(f64::is_finite);
        Some(format!("{number}{}", unit(index, of).filter(|_| is_number)?))
    };
    let parts: Option<Vec<String>> = pairs.iter().enumerate().map(part).collect();
    parts.map(|parts| parts.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measures_and_lists_have_a_chinese_form() {
        for (english, chinese) in [
            ("870 ms", Some("870 毫秒")),
            ("2.01 s", Some("2.01 秒")),
            ("5 min", Some("5 分钟")),
            ("2 h 5 min", Some("2 小时 5 分钟")),
            ("4 d 3 h", Some("4 天 3 小时")),
            ("95 %", Some("95%")),
            ("n1, n2, web/0", Some("n1、n2、web/0")),
            ("5", None),
            ("five s", None),
            ("5 apples", None),
            ("2 h 5 min 3 s", None),
            ("the disk, and n2", None),
            ("alert=NodeDead, node=n2", None),
            ("", None),
        ] {
            assert_eq!(translate_measure(english).as_deref(), chinese, "{english}");
        }
    }
}
