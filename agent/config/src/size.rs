//! Sizes as people write them: `512MB`, `256MiB`, `2GiB`.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\"{}\" isn't a size; write one like \"512MB\", \"256MiB\" or \"2GiB\"", .0.escape_debug())]
pub struct NotASize(String);

/// Bytes of one size: digits and a unit.
pub fn bytes(text: &str) -> Result<u64, NotASize> {
    let wrong = || NotASize(text.to_owned());
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let unit = match text[digits..].trim_start().to_ascii_lowercase().as_str() {
        "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "k" | "kib" => 1 << 10,
        "m" | "mib" => 1 << 20,
        "g" | "gib" => 1 << 30,
        "t" | "tib" => 1 << 40,
        _ => return Err(wrong()),
    };
    let count: u64 = text[..digits].parse().map_err(|_| wrong())?;
    count.checked_mul(unit).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_digits_and_a_unit() {
        for (text, expected) in [
            ("256MiB", 256 << 20),
            ("2GiB", 2 << 30),
            ("512MB", 512_000_000),
            ("64m", 64 << 20),
            ("1 GiB", 1 << 30),
        ] {
            assert_eq!(bytes(text), Ok(expected), "{text}");
        }
        for wrong in ["", "MiB", "256", "1.5GiB", "-1MiB", "256MiBs", "ä", "99999999999TiB"] {
            assert!(bytes(wrong).unwrap_err().to_string().contains("isn't a size"), "{wrong}");
        }
    }
}
