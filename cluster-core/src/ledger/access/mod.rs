//! Access control: certificate authorities, tokens, roles and the audit trail.

pub(super) mod apply;
mod audit;
#[cfg(test)]
mod audit_tests;
pub(super) mod state;
#[cfg(test)]
mod tests;
