//! Compose projects: how they are read, stored and supervised. `holdfast-docker` carries that out with an engine.
//!
//! At `apply`, Docker's own Compose interprets the files (`config`), and `translate` makes a `Project` of the result. On
//! the host, `plan` makes a complete Compose file of that, `storage` provides what it mounts, and `supervisor` decides
//! when each container starts.

pub mod config;
pub mod differences;
mod env_errors;
mod error;
pub mod listing;
pub mod mask;
pub mod networks;
mod packing;
pub mod plan;
pub mod program;
pub mod project;
pub mod shell;
pub mod storage;
pub mod supervisor;
#[cfg(test)]
mod testing;
pub mod translate;

pub use error::Error;

/// A checksum that tells contents apart, in hexadecimal digits.
#[must_use]
pub fn checksum(content: &[u8]) -> String {
    hmac_sha256::Hash::hash(content)[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// `text` with only the characters that the names of workloads, ports and hosts may have.
#[must_use]
pub fn plain_name(text: &str, bytes_max: usize) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let name: String = text.chars().map(plain).skip_while(|c| *c == '-').take(bytes_max).collect();
    name.trim_end_matches('-').to_owned()
}

/// An image's name without its tag, and the digest or tag. Without a tag, an engine would download all of them.
#[must_use]
pub fn image_reference(image: &str) -> (&str, &str) {
    let (name, digest) = image.split_once('@').map_or((image, None), |(name, digest)| (name, Some(digest)));
    // A colon before a slash belongs to the registry's port.
    let (name, tag) = match name.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => (name, tag),
        _ => (name, "latest"),
    };
    (name, digest.unwrap_or(tag))
}
