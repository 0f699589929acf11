//! Shares in per mille, as the kernel's texts have them.

/// `12.34` times a power of ten, without floats; further digits are cut off.
pub fn decimal(text: &str, times: u64) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut value = whole.parse::<u64>().ok()?.checked_mul(times)?;
    let mut unit = times;
    for digit in fraction.chars() {
        unit /= 10;
        value += u64::from(digit.to_digit(10)?) * unit;
    }
    Some(value)
}

pub fn capped(per_mille: u64) -> u16 {
    u16::try_from(per_mille).unwrap_or(u16::MAX)
}
