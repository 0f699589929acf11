//! Orders the versions of packages, which have the form `[EPOCH:]VERSION[-RELEASE]`.

use crate::packages::Manager;
use std::cmp::Ordering;

/// The variants are in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Token<'a> {
    Tilde,
    End,
    Caret,
    Letter(char),
    Symbol(char),
    /// Without leading zeros, so that a longer number is a larger one.
    Number {
        length: usize,
        digits: &'a str,
    },
}

pub fn compare(manager: Manager, one: &str, other: &str) -> Ordering {
    let tokens = match manager {
        Manager::Dpkg => dpkg_tokens,
        Manager::Rpm => rpm_tokens,
    };
    parts(one).map(tokens).cmp(&parts(other).map(tokens))
}

fn parts(version: &str) -> [&str; 3] {
    let (epoch, rest) = version.split_once(':').unwrap_or(("0", version));
    let (upstream, release) = rest.rsplit_once('-').unwrap_or((rest, "0"));
    [epoch, upstream, release]
}

/// Removes the characters at the beginning of `rest` that match, and returns them.
fn take<'a>(rest: &mut &'a str, matches: impl Fn(char) -> bool) -> &'a str {
    let (taken, left) = rest.split_at(rest.find(|character| !matches(character)).unwrap_or(rest.len()));
    *rest = left;
    taken
}

fn take_number<'a>(rest: &mut &'a str) -> Token<'a> {
    let digits = take(rest, |character| character.is_ascii_digit()).trim_start_matches('0');
    Token::Number { length: digits.len(), digits }
}

/// Texts and numbers alternate, and each may be empty.
fn dpkg_tokens(mut rest: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    while !rest.is_empty() {
        let text = take(&mut rest, |character| !character.is_ascii_digit());
        tokens.extend(text.chars().map(|character| match character {
            '~' => Token::Tilde,
            letter if letter.is_ascii_alphabetic() => Token::Letter(letter),
            symbol => Token::Symbol(symbol),
        }));
        tokens.extend([Token::End, take_number(&mut rest)]);
    }
    tokens.push(Token::End);
    tokens
}

/// Words and numbers count, and other symbols than `~` and `^` only separate them.
fn rpm_tokens(mut rest: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        if first.is_ascii_digit() {
            tokens.push(take_number(&mut rest));
        } else if first.is_ascii_alphabetic() {
            tokens.extend(
                take(&mut rest, |character| character.is_ascii_alphabetic()).chars().map(Token::Letter),
            );
            tokens.push(Token::End);
        } else {
            match first {
                '~' => tokens.push(Token::Tilde),
                '^' => tokens.push(Token::Caret),
                _ => {}
            }
            rest = &rest[first.len_utf8()..];
        }
    }
    tokens.push(Token::End);
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_as_by_their_package_manager() {
        for (manager, ascending) in [
            (
                Manager::Dpkg,
                "1.0~rc1 1.0 1.0-1~bpo1 1.0-1 1.0-1+deb12u2 1.0-1+deb12u10 1.0a 1.0+git 1.0.1 1.9 1.10 1:0.1",
            ),
            (
                Manager::Rpm,
                "0:1.0~rc1-1 0:1.0-1.el9 0:1.0-1.el9_2 0:1.0-1.1 0:1.0^git-1 0:1.0a-1 0:1.0.1-1 0:1.10-1 3:0.1-1",
            ),
        ] {
            for (position, one) in ascending.split(' ').enumerate() {
                for (other_position, other) in ascending.split(' ').enumerate() {
                    assert_eq!(compare(manager, one, other), position.cmp(&other_position), "{one} {other}");
                }
            }
        }
        assert_eq!(compare(Manager::Dpkg, "0:1.01-0", "1.1"), Ordering::Equal);
    }
}
