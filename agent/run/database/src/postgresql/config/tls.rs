//! Turns TLS on with the certificate that the agent sends, unless the administrator has made another choice.

use super::{choice::Choice, parse::Values};
use crate::{
    postgresql::{host::Host, process},
    protocol::Message,
};
use cluster_core::ledger::{ClientTls, DatabaseSpec, ServerTls};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::OnceLock,
};

const OWN_CERTIFICATE: [&str; 2] = ["ssl_cert_file", "ssl_key_file"];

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

fn names_certificate(settings: &Values) -> bool {
    OWN_CERTIFICATE.iter().any(|name| settings.get(*name).is_some_and(|file| !file.is_empty()))
}

fn wants_default(spec: &DatabaseSpec, choice: &Choice) -> bool {
    // In the workload's file, a certificate without `ssl` is reported. It must not turn TLS off under the clients.
    let has_own_plans =
        choice.get("ssl").is_some() || names_certificate(&choice.files) || names_certificate(&choice.altered);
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
    (if certificate.is_of_cluster { ServerTls::OfCluster } else { ServerTls::Unverifiable }, of_default(host))
}

/// A server doesn't begin TLS while one of its files is unusable. These settings turn all of them off, because without its
/// list of revoked certificates, an authority would admit too many.
pub fn without_unusable_files(data: &Path, choice: &Choice) -> Values {
    let files = unusable_file(data, choice).map(|_| choice.tls_files(data)).unwrap_or_default();
    files.into_iter().map(|(name, _)| (name.to_owned(), String::new())).collect()
}

fn of_default(host: &Host) -> Values {
    let file = certificate_file(host).display().to_string();
    let files = OWN_CERTIFICATE.map(|name| (name.to_owned(), file.clone()));
    files.into_iter().chain([("ssl".to_owned(), "on".to_owned())]).collect()
}

/// With these settings, a trial reads the administrator's files that are used beside Holdfast's certificate.
pub fn for_trial(host: &Host, spec: &DatabaseSpec, choice: &Choice) -> Values {
    let is_shown = wants_default(spec, choice) && certificate_file(host).exists() && is_supported(host);
    if is_shown { of_default(host) } else { Values::new() }
}

fn unusable_file(data: &Path, choice: &Choice) -> Option<(&'static str, PathBuf)> {
    let is_pem =
        |file: &Path| fs::read(file).is_ok_and(|bytes| is_whole_pem(&String::from_utf8_lossy(&bytes)));
    let is_usable =
        |name: &str, file: &Path| if name == "ssl_crl_dir" { file.is_dir() } else { is_pem(file) };
    choice.tls_files(data).into_iter().find(|(name, file)| !is_usable(name, file))
}

/// A file that was written only in part lacks the end of its last section.
fn is_whole_pem(text: &str) -> bool {
    let count = |start| {
        text.lines().filter(|line| line.contains(start) && line.trim_end().ends_with("-----")).count()
    };
    count("-----BEGIN ") > 0 && count("-----BEGIN ") == count("-----END ")
}

/// Names a setting that has no effect beside Holdfast's certificate.
pub fn problem(data: &Path, spec: &DatabaseSpec, choice: &Choice) -> Option<String> {
    if !wants_default(spec, choice) {
        return None;
    }
    if names_certificate(&choice.workload) {
        return Some(
            "ssl_cert_file and ssl_key_file aren't used without ssl = \"on\" in `settings`".to_owned(),
        );
    }
    let (name, file) = unusable_file(data, choice)?;
    Some(format!(
        "{name} is unusable, so after a start no client can log in with a certificate: {} can't be read as PEM",
        file.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authority_that_can_not_be_read_is_reported() {
        let data = tempfile::tempdir().unwrap();
        let choice = Choice {
            workload: [("ssl_ca_file".to_owned(), "ca.pem".to_owned())].into(),
            ..Choice::default()
        };
        let found = || problem(data.path(), &DatabaseSpec::default(), &choice);
        assert!(found().unwrap().starts_with("ssl_ca_file is unusable"));
        let whole = "-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n";
        fs::write(data.path().join("ca.pem"), [whole, &whole[..50]].concat()).unwrap();
        assert!(found().is_some(), "its second certificate is cut off");
        fs::write(data.path().join("ca.pem"), whole).unwrap();
        assert_eq!(found(), None);
    }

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
        assert!(wants(
            ClientTls::Allowed,
            &[("ssl_min_protocol_version", "TLSv1.3"), ("ssl_ca_file", "ca.pem")]
        ));
        for own in [("ssl", "on"), ("ssl", "off"), ("ssl_cert_file", "gone.pem")] {
            assert!(!wants(ClientTls::Allowed, &[own]), "{own:?}");
            assert_eq!(wants(ClientTls::Required, &[own]), own != ("ssl", "on"), "{own:?}");
        }
    }
}
