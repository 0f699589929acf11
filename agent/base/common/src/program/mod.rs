//! Program files: which version is installed, and which pages of this program stay in memory.

pub mod pages;
pub mod version;
