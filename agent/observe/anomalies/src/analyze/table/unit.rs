//! The units of formatted values: `1.2 GiB`, `350 ms`, `3.4 K req/s`.

const DURATIONS: [(&str, f64); 8] = [
    ("ns", 1e-9),
    ("µs μs us", 1e-6),
    ("ms", 1e-3),
    ("s sec secs second seconds", 1.0),
    ("min mins minute minutes", 60.0),
    ("h hr hour hours", 3600.0),
    ("d day days", 86_400.0),
    ("week weeks", 604_800.0),
];
/// Each is tried before the prefixes that it begins with.
const PREFIXES: [(&str, f64); 17] = [
    ("Ki", 1024.0),
    ("Mil", 1e6),
    ("Mi", 1_048_576.0),
    ("Gi", 1_073_741_824.0),
    ("Ti", 1_099_511_627_776.0),
    ("Pi", 1_125_899_906_842_624.0),
    ("Bil", 1e9),
    ("Tri", 1e12),
    ("k", 1e3),
    ("K", 1e3),
    ("M", 1e6),
    ("G", 1e9),
    ("T", 1e12),
    ("P", 1e15),
    ("万", 1e4),
    ("亿", 1e8),
    ("m", 1e-3),
];
/// Units that take a prefix without a space.
const BASES: &str =
    "B b o B/s b/s Bps bps bit bits bit/s Byte Bytes bytes Hz W Wh V A p/s pps req/s ops/s io/s rps";
const OTHERS: &str = "% ‰ ° °C °F ℃ € $ £ ¥";

/// A unit as a multiple of its base. A plain number has the base `""`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Unit<'t> {
    pub base: &'t str,
    pub factor: f64,
}

impl<'t> Unit<'t> {
    /// A unit that isn't known is its own base.
    pub(super) fn of(text: &'t str) -> Self {
        Self::known(text).unwrap_or(Self { base: text, factor: 1.0 })
    }

    pub(super) fn known(text: &'t str) -> Option<Self> {
        let has = |list: &str, word: &str| list.split(' ').any(|known| known == word);
        let of_base = |base: &'t str, factor| Self {
            base: if has("Byte Bytes bytes", base) { "B" } else { base },
            factor,
        };
        if text.is_empty() || has(BASES, text) || has(OTHERS, text) {
            return Some(of_base(text, 1.0));
        }
        if let Some((_, factor)) = DURATIONS.iter().find(|(names, _)| has(names, text)) {
            return Some(of_base("s", *factor));
        }
        PREFIXES.into_iter().find_map(|(prefix, factor)| {
            let base = text.strip_prefix(prefix)?;
            // `m` alone may be minutes, metres or millions.
            let is_alone = (base.is_empty() || base.starts_with(' ')) && prefix != "m";
            (is_alone || has(BASES, base)).then(|| of_base(base.trim_start(), factor))
        })
    }
}
