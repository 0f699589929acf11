//! SHA-256 in hexadecimal digits, as workload files write it.

use sha2::{Digest as _, Sha256};
use std::io::{self, Read};

const READ_BYTES: usize = 64 << 10;

pub fn finish(hash: Sha256) -> String {
    hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}

pub fn of_bytes(bytes: &[u8]) -> String {
    finish(Sha256::new_with_prefix(bytes))
}

pub fn of_reader(mut reader: impl Read) -> io::Result<String> {
    let mut hash = Sha256::new();
    let mut buffer = vec![0; READ_BYTES];
    while let length @ 1.. = reader.read(&mut buffer)? {
        hash.update(&buffer[..length]);
    }
    Ok(finish(hash))
}
