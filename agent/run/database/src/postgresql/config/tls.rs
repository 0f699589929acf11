//! Turns TLS on with the certificate that the agent sends, unless the administrator has made another choice.

use super::{choice::Choice, parse::Values};
use crate::{
    postgresql::{host::Host, process},
    protocol::Message,
};
use cluster_core::ledger::{ClientTls, DatabaseSpec, ServerTls};
use std::{path::PathBuf, sync::OnceLock};

/// Files that nobody has tried while TLS was off. A server doesn't start if one of them is missing.
const OTHER_FILES: [&str; 4] = ["ssl_ca_file", "ssl_crl_file", "ssl_crl_dir", "ssl_dh_params_file"];

/// With the private key.
fn certificate_file(host: &Host) -> PathBuf {
    host.run.join("server.pem")
}

pub fn authorities_file(host: &Host) -> PathBuf {
    host.run.join("authorities.pem")
}

/// The file with the agent's certificate, and its text.
pub fn certificate(host: &Host, message: &Message) -> Option<(PathBuf, String)> {
    Some((certificate_file(host), message.certificate.as_ref()?.pem.clone()))
}

/// PostgreSQL can be built without it, and then refuses to start with TLS.
fn is_supported(host: &Host) -> bool {
    static SUPPORTED: OnceLock<bool> = OnceLock::new();
    *SUPPORTED.get_or_init(|| {
        let mut command = host.command("postgres");
        command.arg("-D").arg(&host.run).args(["--config-file=/dev/null", "--ssl=on", "-C", "ssl"]);
        process::output(&mut command).is_ok()
    })
}

fn wants_default(spec: &DatabaseSpec, choice: &Choice) -> bool {
    let names_file = |name: &&str| choice.get(name).is_some_and(|file| !file.is_empty());
    let has_own_plans = choice.get("ssl").is_some()
        || ["ssl_cert_file", "ssl_key_file"].iter().chain(&OTHER_FILES).any(names_file);
    !choice.is_on("ssl") && (spec.tls == ClientTls::Required || !has_own_plans)
}

/// The certificate that the server shows, and the settings that Holdfast adds for it.
pub fn choose(host: &Host, message: &Message, choice: &Choice) -> (ServerTls, Values) {
    let certificate = message
        .certificate
        .as_ref()
        .filter(|_| wants_default(&message.orders.spec, choice) && is_supported(host));
    let Some(certificate) = certificate else {
        return (if choice.is_on("ssl") { ServerTls::Unverifiable } else { ServerTls::Off }, Values::new());
    };
    let file = certificate_file(host).display().to_string();
    let own = [("ssl", "on".to_owned()), ("ssl_cert_file", file.clone()), ("ssl_key_file", file)];
    let settings = own.into_iter().chain(OTHER_FILES.map(|name| (name, String::new())));
    // PostgreSQL 13 doesn't know ssl_crl_dir.
    let settings = settings.filter(|(name, value)| !value.is_empty() || choice.get(name).is_some());
    let kind = if certificate.is_of_cluster { ServerTls::OfCluster } else { ServerTls::Unverifiable };
    (kind, settings.map(|(name, value)| (name.to_owned(), value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_choice_of_the_administrator_stays_unless_it_would_lock_out_all_clients() {
        let wants = |tls, settings: &[(&str, &str)]| {
            let files =
                settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            wants_default(
                &DatabaseSpec { tls, ..DatabaseSpec::default() },
                &Choice { files, ..Choice::default() },
            )
        };
        assert!(wants(ClientTls::Allowed, &[("ssl_min_protocol_version", "TLSv1.3")]));
        for own in [("ssl", "on"), ("ssl", "off"), ("ssl_ca_file", "gone.pem")] {
            assert!(!wants(ClientTls::Allowed, &[own]), "{own:?}");
            assert_eq!(wants(ClientTls::Required, &[own]), own != ("ssl", "on"), "{own:?}");
        }
    }
}
