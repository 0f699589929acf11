//! Decodes MessagePack that comes from other hosts or from files.

use serde::Deserialize;

/// The maximum nesting of lists and maps. Each level takes some kilobytes of the stack, even if the reader ignores the
/// value. The ledger has fewer than 20 levels.
const DEPTH_MAX: usize = 64;

/// # Errors
/// The bytes aren't such a value, or are nested too deeply.
pub fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Result<T, rmp_serde::decode::Error> {
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
    deserializer.set_max_depth(DEPTH_MAX);
    T::deserialize(&mut deserializer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::text::{Text, catalogue::alerts};
    use serde::de::IgnoredAny;

    #[test]
    fn a_text_without_ids_has_the_bytes_of_a_string() {
        let with_ids = alerts::RECOVERED.with(&[&"db"]);
        let plain = Text::from(with_ids.as_str());
        assert_eq!(rmp_serde::to_vec_named(&plain).unwrap(), rmp_serde::to_vec("db recovered").unwrap());
        for text in [plain, with_ids] {
            let read: Text = decode(&rmp_serde::to_vec_named(&text).unwrap()).unwrap();
            assert_eq!((&read, read.encoded()), (&text, text.encoded()));
        }
    }

    #[test]
    fn deeply_nested_values_are_refused() {
        let lists = |depth: usize| [vec![0x91; depth], vec![0xc0]].concat();
        assert!(decode::<IgnoredAny>(&lists(40)).is_ok());
        for depth in [100, 100_000] {
            let refused = decode::<IgnoredAny>(&lists(depth)).unwrap_err().to_string();
            assert!(refused.contains("depth"), "{refused}");
        }
    }
}
