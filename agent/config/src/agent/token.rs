//! The setting `join.token`: the token itself, or a file with it.

use super::{
    layers::{ConfigError, Value},
    reader::Reader,
};
use crate::document;
use holdfast_certificates::{credentials::tls_files, token::Token};
use std::path::{Path, PathBuf};

const KEY: &str = "join.token";

pub fn file<'s>(read: &Reader<'s>) -> Option<&'s PathBuf> {
    match read.value(KEY) {
        Some(Value::File(path)) => Some(path),
        _ => None,
    }
}

pub fn token(read: &Reader<'_>, data_dir: &Path) -> Result<Option<Token>, ConfigError> {
    let Some(path) = file(read) else {
        let token = read.text(KEY).map(Token::parse).transpose();
        return token.map_err(|why| read.refuse(KEY, why.to_string()));
    };
    let token = match document::read(path) {
        Ok(text) if text.trim().is_empty() => {
            Err(read.unready(KEY, format!("{} is empty; write the token into it", path.display())))
        }
        Ok(text) => Token::parse(&text).map_err(|why| read.refuse(KEY, format!("{}: {why}", path.display()))),
        Err(error) => Err(read.unready(KEY, error.to_string())),
    };
    // The token is needed once. Afterwards its file may be deleted or overwritten.
    if tls_files(data_dir).cert.exists() { Ok(token.ok()) } else { token.map(Some) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, load_text};

    #[test]
    fn the_file_is_needed_until_the_host_has_joined() {
        let dir = tempfile::tempdir().unwrap();
        let (data, path) = (dir.path().join("data"), dir.path().join("token"));
        let load = |token: &str| {
            let text = format!(
                "name = 'a'\ndata_dir = {data:?}\nlisten.grpc = '127.0.0.1:1'\n[join]\nseeds = ['127.0.0.1']\ntoken = {token}"
            );
            let loaded = load_text(Path::new("agent.toml"), &text, &Context::default());
            loaded.map(|config| config.join.token).map_err(|error| (error.may_pass(), error.to_string()))
        };
        let named = format!("{{ file = {path:?} }}");
        assert!(matches!(load(&named), Err((true, why)) if why.contains(path.to_str().unwrap())));
        let token = Token::generate("shop", None);
        std::fs::write(&path, format!("\u{feff}{}\r\n", token.to_text())).unwrap();
        assert_eq!(load(&named), Ok(Some(token)));
        std::fs::write(&path, "hf1_short").unwrap();
        assert!(matches!(load(&named), Err((false, why)) if why.contains("isn't complete")));
        std::fs::remove_file(&path).unwrap();
        let certificate = tls_files(&data).cert;
        std::fs::create_dir_all(certificate.parent().unwrap()).unwrap();
        std::fs::write(certificate, "").unwrap();
        assert_eq!(load(&named), Ok(None));
        std::fs::write(&path, "removed").unwrap();
        assert_eq!(load(&named), Ok(None));
        assert!(load("{ file = 'token' }").unwrap_err().1.contains("absolute path"));
        assert!(load("{ fiel = '/token' }").unwrap_err().1.contains("unknown key join.token.fiel"));
    }
}
