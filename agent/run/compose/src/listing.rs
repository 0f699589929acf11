//! Says the same thing about many mounts or services in one line, so that the plan of a large project fits a screen.

/// Further items of a routine list are only counted.
const SHOWN_MAX: usize = 4;

/// "a, b and c". A warning needs all of its items.
#[must_use]
pub fn all(items: &[impl AsRef<str>]) -> String {
    let items: Vec<&str> = items.iter().map(AsRef::as_ref).collect();
    match items.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}

/// "a, b, c, d and 3 more".
#[must_use]
pub fn first(items: &[impl AsRef<str>]) -> String {
    first_of(items, items.len())
}

/// The same for the beginning of a list with `count` items.
#[must_use]
pub fn first_of(items: &[impl AsRef<str>], count: usize) -> String {
    if count == items.len() && count <= SHOWN_MAX + 1 {
        return all(items);
    }
    let shown: Vec<&str> = items.iter().take(SHOWN_MAX).map(AsRef::as_ref).collect();
    format!("{} and {} more", shown.join(", "), count.saturating_sub(shown.len()))
}

/// The wording for this many items.
#[must_use]
pub const fn choose<'w>(count: usize, one: &'w str, several: &'w str) -> &'w str {
    if count == 1 { one } else { several }
}

/// Joins the lines that differ only in their subject, such as a service or an image. The first of them keeps its place.
#[must_use]
pub fn join_similar(lines: &[String]) -> Vec<String> {
    struct Group<'l> {
        line: &'l str,
        /// The word of `line` that the others replace.
        subject: Option<&'l str>,
        others: Vec<&'l str>,
    }
    let mut groups: Vec<Group<'_>> = Vec::new();
    for line in lines {
        let similar = groups.iter_mut().find_map(|group| {
            let (subject, other) = only_difference(group.line, line)?;
            group.subject.is_none_or(|known| known == subject).then_some((group, subject, other))
        });
        match similar {
            Some((group, subject, other)) => {
                group.subject = Some(subject);
                group.others.push(other);
            }
            None => groups.push(Group { line, subject: None, others: Vec::new() }),
        }
    }
    let write = |Group { line, others, .. }: Group<'_>| match others.is_empty() {
        true => line.to_owned(),
        false => format!("{line}. The same applies to {}", all(&others)),
    };
    groups.into_iter().map(write).collect()
}

/// The word of `one` that `other` has replaced, and its replacement. `None` unless that is all, and both begin alike.
fn only_difference<'l>(one: &'l str, other: &'l str) -> Option<(&'l str, &'l str)> {
    let words = |line: &'l str| {
        Vec::from_iter(line.split(' ').map(|word| word.trim_matches([':', ',', ';', '(', ')'])))
    };
    let (one, other) = (words(one), words(other));
    if one.len() != other.len() || one[0] != other[0] {
        return None;
    }
    let mut differences = one.into_iter().zip(other).filter(|(one, other)| one != other);
    let first = differences.next()?;
    differences.all(|further| further == first).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_counted() {
        let items = ["a", "b", "c", "d", "e", "f"];
        assert_eq!([first(&items[..1]), first(&items[..2])], ["a", "a and b"]);
        assert_eq!([first(&items[..5]), first(&items)], ["a, b, c, d and e", "a, b, c, d and 2 more"]);
        assert_eq!(first_of(&items[..4], 100), "a, b, c, d and 96 more");
    }

    #[test]
    fn a_repeated_warning_names_all_of_its_subjects() {
        let lines = [
            "warning: service a: load a here",
            "error: service a: load a here",
            "warning: service b: load b here",
            "warning: service a: load a there",
            "warning: service c: load c here",
        ];
        let joined = join_similar(&lines.map(str::to_owned));
        assert_eq!(
            joined,
            ["warning: service a: load a here. The same applies to b and c", lines[1], lines[3]]
        );
    }
}
