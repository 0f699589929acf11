//! The progress of exports to log systems.

mod apply;
#[cfg(test)]
mod tests;
