//! Compresses a large project, so that it fits into one entry of the ledger.

use crate::Error;
use cluster_core::{
    any_error::{AnyError, bail},
    limits::{PROJECT_BYTES, PROJECT_SECRET_BYTES, SECRET_BYTES},
};
use miniz_oxide::{deflate::compress_to_vec_zlib, inflate::decompress_to_vec_zlib_with_limit};
use std::borrow::Cow;

/// A zlib stream follows. Every later release must read this format.
const HEADER: &[u8] = b"holdfast-project-zlib-1\n";
const COMPRESSION_LEVEL: u8 = 6;
const WAY_OUT: &str =
    "store large files with `holdfast secret set`, and declare them as secrets with `external: true`";

/// Only a project with `as_compose` may be large, because the ledger takes no large secret for another one.
pub fn pack(encoded: Vec<u8>, as_compose: bool) -> Result<Vec<u8>, AnyError> {
    let too_large = |bytes: usize, how: &str, limit: usize| {
        format!("the project has {} KiB {how}, and may have {} KiB", bytes.div_ceil(1 << 10), limit >> 10)
    };
    if encoded.len() <= SECRET_BYTES {
        return Ok(encoded);
    }
    if !as_compose {
        let why = too_large(encoded.len(), "with its confidential files", SECRET_BYTES);
        bail!("{why}; for more, add --as-compose");
    }
    if encoded.len() > PROJECT_BYTES {
        bail!("{}; {WAY_OUT}", too_large(encoded.len(), "with its confidential files", PROJECT_BYTES));
    }
    let packed = [HEADER, &compress_to_vec_zlib(&encoded, COMPRESSION_LEVEL)].concat();
    if packed.len() > PROJECT_SECRET_BYTES {
        bail!("{}; {WAY_OUT}", too_large(packed.len(), "after compression", PROJECT_SECRET_BYTES));
    }
    Ok(packed)
}

pub fn unpack(stored: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    let Some(stream) = stored.strip_prefix(HEADER) else { return Ok(Cow::Borrowed(stored)) };
    decompress_to_vec_zlib_with_limit(stream, PROJECT_BYTES)
        .map(Cow::Owned)
        .map_err(|_| Error::Format { what: "the project".to_owned(), why: "it is damaged".to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::Project;
    use base64::{Engine as _, prelude::BASE64_STANDARD};
    use serde_json::Value;

    /// Base64, like a confidential file that doesn't compress.
    fn random_text(bytes: usize) -> Vec<u8> {
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let next = |_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes()
        };
        BASE64_STANDARD.encode(Vec::from_iter((0..bytes * 3 / 32).flat_map(next))).into_bytes()
    }

    #[test]
    fn any_project_of_one_mib_fits_and_a_larger_one_is_refused_with_its_size() {
        let encoded = random_text(1 << 20);
        let packed = pack(encoded.clone(), true).unwrap();
        assert!(*unpack(&packed).unwrap() == *encoded);
        assert!(unpack(&packed[..packed.len() - 1]).is_err());
        assert!(pack(encoded, false).unwrap_err().to_string().contains("--as-compose"));
        assert!(pack(random_text(1_400 << 10), true).unwrap_err().to_string().contains("after compression"));
        assert!(pack(vec![b' '; PROJECT_BYTES + 1], true).unwrap_err().to_string().contains("8193 KiB"));
    }

    #[test]
    fn a_project_of_format_2_is_read_whole_also_if_it_is_compressed() {
        let stored = include_bytes!("../fixtures/project-2.json");
        let project = Project::decode(stored).unwrap();
        let parse = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).unwrap();
        assert_eq!(parse(&project.pack().unwrap()), parse(stored));
        assert_eq!(Project::decode(include_bytes!("../fixtures/project-2.zlib")).unwrap(), project);
    }
}
