//! Tells whether what `pg_authid` stores for a user belongs to a password.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac_sha256::HMAC;
use postgres_protocol::authentication::sasl::{ChannelBinding, ScramSha256};

/// Plays the server's side of a login, so that the library prepares the password as each client does.
pub fn is_scram_of(verifier: &str, password: &str) -> bool {
    let log_in = || {
        let parts: Vec<&str> = verifier.split(['$', ':']).collect();
        let ["SCRAM-SHA-256", iterations, salt, _stored_key, server_key] = parts[..] else { return None };
        let mut client = ScramSha256::new(password.as_bytes(), ChannelBinding::unsupported());
        let greeting = str::from_utf8(client.message()).ok()?.strip_prefix("n,,")?.to_owned();
        let challenge = format!("r={},s={salt},i={iterations}", greeting.split_once(",r=")?.1);
        client.update(challenge.as_bytes()).ok()?;
        let (answer, _proof) = str::from_utf8(client.message()).ok()?.rsplit_once(",p=")?;
        let signature =
            HMAC::mac(format!("{greeting},{challenge},{answer}"), STANDARD.decode(server_key).ok()?);
        client.finish(format!("v={}", STANDARD.encode(signature)).as_bytes()).ok()
    };
    log_in().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use postgres_protocol::password::scram_sha_256;

    #[test]
    fn a_verifier_matches_only_its_password() {
        for password in ["pear", "a,p=b $c:", "ｐｅａｒ\u{a0}梨"] {
            let verifier = scram_sha_256(password.as_bytes());
            assert!(is_scram_of(&verifier, password) && !is_scram_of(&verifier, "plum"), "{password}");
        }
        assert!(!is_scram_of("md5abc", "pear"));
    }
}
