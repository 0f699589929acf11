//! "Did you mean …?": finds the known word that is closest to a misspelt one.

/// The maximum edit distance for each three letters of the longer word.
const EDITS_PER_THREE_LETTERS: usize = 1;

/// The word of `known` that is closest to `word`. `None` if none is close enough.
pub fn nearest<'k>(word: &str, known: impl Iterator<Item = &'k str>) -> Option<&'k str> {
    let most_edits = |k: &str| EDITS_PER_THREE_LETTERS * k.len().max(word.len()).div_ceil(3);
    let letters = word.chars().count();
    known
        // Each further letter is an edit, so a long text needs no comparison.
        .filter(|k| k.chars().count().abs_diff(letters) <= most_edits(k))
        .map(|k| (distance(word, k), k))
        .filter(|(d, k)| *d <= most_edits(k))
        .min_by_key(|(d, _)| *d)
        .map(|(_, k)| k)
}

/// The edit distance: how many letters must be inserted, removed, replaced, or swapped with their neighbour.
#[must_use]
pub fn distance(a: &str, b: &str) -> usize {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().collect(), b.chars().collect());
    let mut rows = vec![vec![0; b.len() + 1]; a.len() + 1];
    for (i, row) in rows.iter_mut().enumerate() {
        row[0] = i;
    }
    for (j, cell) in rows[0].iter_mut().enumerate() {
        *cell = j;
    }
    for i in 1..=a.len() {
        for j in 1..=b.len() {
            let substitution = usize::from(a[i - 1] != b[j - 1]);
            let mut best =
                (rows[i - 1][j - 1] + substitution).min(rows[i - 1][j] + 1).min(rows[i][j - 1] + 1);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                best = best.min(rows[i - 2][j - 2] + 1);
            }
            rows[i][j] = best;
        }
    }
    rows[a.len()][b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_words_are_close_and_other_words_are_not() {
        let known = ["seeds", "expect", "zone"];
        assert_eq!(nearest("seds", known.into_iter()), Some("seeds"));
        assert_eq!(nearest("exepct", known.into_iter()), Some("expect"));
        assert_eq!(nearest("colour", known.into_iter()), None);
        assert_eq!(distance("abcd", "abdc"), 1);
    }
}
