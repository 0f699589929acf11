//! Ends the rendering of a user's template once it has written enough.
//!
//! A template's fuel limits its steps, but one step can write a hundred megabytes.

use minijinja::{Error, Template, Value};
use std::io;

struct Bounded {
    bytes: Vec<u8>,
    limit: usize,
}

impl io::Write for Bounded {
    /// Accepts nothing when it is full, which is an error for the caller.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let accepted = bytes.len().min(self.limit - self.bytes.len());
        self.bytes.extend_from_slice(&bytes[..accepted]);
        Ok(accepted)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The whole characters in the first `limit` bytes of the result.
pub(super) fn render(template: &Template<'_, '_>, context: Value, limit: usize) -> Result<String, Error> {
    let mut output = Bounded { bytes: Vec::new(), limit };
    let rendered = template.render_captured_to(context, &mut output).map(drop);
    if output.bytes.len() < limit {
        rendered?;
    }
    Ok(output.bytes.utf8_chunks().map(|chunk| chunk.valid()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use minijinja::{Environment, context};

    fn rendered(text: &str, limit: usize) -> Result<String, Error> {
        render(&Environment::new().template_from_str(text).unwrap(), context! {}, limit)
    }

    #[test]
    fn rendering_ends_at_the_limit() {
        let text = "{% for a in range(3) %}节{% endfor %}{{ 'a' - 1 }}";
        assert_eq!(rendered(text, 7).unwrap(), "节节");
        assert!(rendered(text, 10).is_err(), "an error before the limit is reported");
    }
}
