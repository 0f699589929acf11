//! Numbers of bytes as text.

const UNITS: [&str; 5] = ["bytes", "KiB", "MiB", "GiB", "TiB"];

/// `4.0 GiB`
#[must_use]
pub fn size(bytes: u64) -> String {
    let unit = unit_of(bytes);
    format!("{} {}", in_unit(bytes, unit), UNITS[unit])
}

/// `1.2 of 4.0 GiB`
#[must_use]
pub fn part(done: u64, total: u64) -> String {
    let unit = unit_of(total);
    format!("{} of {} {}", in_unit(done, unit), in_unit(total, unit), UNITS[unit])
}

fn unit_of(bytes: u64) -> usize {
    (1..UNITS.len()).rev().find(|unit| bytes >> (10 * unit) > 0).unwrap_or(0)
}

fn in_unit(bytes: u64, unit: usize) -> String {
    if unit == 0 {
        return bytes.to_string();
    }
    let tenths = (u128::from(bytes) * 10) >> (10 * unit);
    format!("{}.{}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_one_decimal_and_one_unit() {
        assert_eq!(part(1_288_490_189, 4 << 30), "1.2 of 4.0 GiB");
        assert_eq!(part(0, 0), "0 of 0 bytes");
        assert_eq!(size(1023), "1023 bytes");
        assert_eq!(size(1024), "1.0 KiB");
        assert_eq!(size(u64::MAX), "16777215.9 TiB");
    }
}
