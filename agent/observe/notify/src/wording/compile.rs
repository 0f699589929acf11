//! Compiles users' templates.
//!
//! minijinja limits the depth of brackets, but not the length of a chain such as `a|b|c` or of `elif`, and it recurses
//! once for each link. A stack overflow would abort the agent, so the compiler gets a stack that fits the template.

use minijinja::{Environment, Error, ErrorKind, Template};
use std::thread;

const STACK_BYTES_MIN: usize = 2 << 20;
/// A link has at least two bytes. This is enough for a build without optimisation, and only the used part costs memory.
const STACK_BYTES_PER_BYTE: usize = 4 << 10;

pub(super) fn compile<'e, 's>(
    environment: &'e Environment<'s>,
    text: &'s str,
) -> Result<Template<'e, 's>, Error> {
    thread::scope(|scope| {
        let compiler = thread::Builder::new()
            .stack_size(STACK_BYTES_MIN + STACK_BYTES_PER_BYTE * text.len())
            .spawn_scoped(scope, || environment.template_from_named_str("template", text))
            .map_err(|error| {
                Error::new(ErrorKind::InvalidOperation, format!("can't start a thread: {error}"))
            })?;
        compiler.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
