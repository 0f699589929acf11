//! Finds `${secret:NAME}` in the content of a file. Nothing else in it has a meaning.

use crate::{
    ledger::is_secret_name,
    text::{Text, catalogue::files},
};

const OPENING: &[u8] = b"${secret:";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'c> {
    Literal(&'c [u8]),
    Secret(&'c str),
}

/// Divides the content at its placeholders.
///
/// # Errors
/// A placeholder is incomplete. The text names its line.
pub fn pieces(content: &[u8]) -> Result<Vec<Piece<'_>>, Text> {
    let mut found = Vec::new();
    let mut rest = content;
    while let Some(start) = rest.windows(OPENING.len()).position(|window| window == OPENING) {
        let inside = &rest[start + OPENING.len()..];
        let name =
            inside.iter().position(|byte| *byte == b'}').and_then(|end| str::from_utf8(&inside[..end]).ok());
        let Some(name) = name.filter(|name| is_secret_name(name)) else {
            let line = content[..content.len() - inside.len()].split(|byte| *byte == b'\n').count();
            return Err(files::INVALID_PLACEHOLDER.with(&[&line]));
        };
        found.extend([Piece::Literal(&rest[..start]), Piece::Secret(name)]);
        rest = &inside[name.len() + 1..];
    }
    found.push(Piece::Literal(rest));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::{Piece::*, *};

    #[test]
    fn only_placeholders_of_secrets_are_found() {
        let found = pieces(b"\xff${host} $${secret:db}${secret:a.b}\r\n").unwrap();
        assert_eq!(
            found,
            [Literal(b"\xff${host} $"), Secret("db"), Literal(b""), Secret("a.b"), Literal(b"\r\n")]
        );
        for wrong in ["\n${secret:db", "\n${secret:}", "\n${secret: db}", "${secret:a}\n${secret:../b}"] {
            assert!(pieces(wrong.as_bytes()).unwrap_err().starts_with("line 2 "), "{wrong}");
        }
    }
}
