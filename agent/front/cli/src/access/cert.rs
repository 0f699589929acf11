//! The commands `holdfast cert`: certificates for people and programs. Private keys are made here and never sent.

use super::token::{TokenRole, with_key};
use crate::{
    client::CliClient,
    error::{CliError, failure},
    session::Session,
};
use clap::{Args, Subcommand};
use cluster_core::any_error::format_err;
use holdfast_certificates::{
    authority::new_key,
    credentials::{is_issued_by_any, is_old as is_old_at, renews},
};
use holdfast_common::{TlsFiles, clock, files};
use holdfast_config::duration::milliseconds;
use holdfast_proto::v1::{
    GetAccessRequest, GetAccessResponse, GetStatusRequest, IssueCertificateRequest, RenewCertificateRequest,
    RevokeCertificatesRequest,
};
use rustls_pki_types::CertificateDer;
use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum CertCommand {
    /// Make a certificate for a person or a program: writes NAME.pem, NAME.key and ca.pem
    Issue(IssueArgs),
    /// Replace the certificate in --cert and --key by a new one with the same name and role
    Renew,
    /// Refuse all certificates that a person or a program has now
    Revoke {
        /// The name in the certificates
        name: String,
        /// Revoke the name even if the cluster has no record of a certificate for it
        #[arg(long)]
        force: bool,
    },
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct IssueArgs {
    /// What its holder may do
    #[arg(long, value_enum)]
    pub role: TokenRole,
    /// When it ends for good (default: it lasts 30d, and is renewed when it is used)
    #[arg(long = "for", value_name = "TIME")]
    pub lasts: Option<String>,
    /// The directory for the files
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub dir: PathBuf,
    /// The name of the person or the program
    #[arg(value_name = "NAME")]
    pub name: String,
}

pub async fn run(session: &Session, command: CertCommand) -> Result<u8, CliError> {
    match command {
        CertCommand::Issue(args) => issue(session, args).await?,
        CertCommand::Renew => {
            let Some(files) = session.own_certificate()? else {
                let what = "name the certificate to renew with --ca, --cert and --key";
                return Err(CliError::Usage(what.into()));
            };
            renew(&session.connect().await?, &files).await?;
            session.done(&format!("The new certificate is in {}.", files.cert.display()))?;
        }
        CertCommand::Revoke { name, force } => revoke(session, &name, force).await?,
    }
    Ok(0)
}

async fn revoke(session: &Session, name: &str, force: bool) -> Result<(), CliError> {
    let client = session.connect().await?;
    let access = client.get_access(GetAccessRequest {}).await?;
    for token in access.tokens.iter().filter(|token| token.created_by == name) {
        eprintln!(
            "holdfast: a token that {name} created is still valid: `holdfast token delete {}`",
            token.id
        );
    }
    if !force && is_unknown(&access, name) {
        return Err(CliError::NotFound(format!(
            "no certificate of \"{name}\" is known, so nothing was revoked; `holdfast access show` lists all, and \
             --force revokes a name that isn't listed"
        )));
    }
    let request_id = crate::client::request_ids::next();
    client.revoke_certificates(RevokeCertificatesRequest { request_id, name: name.to_owned() }).await?;
    session.done(&format!("The certificates that {name} has now are refused from now on."))
}

/// Whether the name may be misspelt. A cluster without an authority keeps no names, and its agent says what to do.
fn is_unknown(access: &GetAccessResponse, name: &str) -> bool {
    !access.authorities.is_empty()
        && !access.certificates.iter().any(|certificate| certificate.name == name)
        && !access.revocations.iter().any(|revocation| revocation.name == name)
}

async fn issue(session: &Session, args: IssueArgs) -> Result<(), CliError> {
    let lasts_ms = args.lasts.as_deref().map(milliseconds).transpose();
    let lasts_ms = lasts_ms.map_err(|why| CliError::Usage(format!("--for: {why}")))?.unwrap_or(0);
    if args.role == TokenRole::Node {
        let what = "nodes get their certificates by themselves: `holdfast token create --role node`";
        return Err(CliError::Usage(what.into()));
    }
    let name = &args.name;
    if name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']) {
        return Err(CliError::Usage(format!("\"{}\" can't be a file's name", name.escape_debug())));
    }
    // Absolute, as the variables are printed for use in any directory.
    let dir = std::path::absolute(&args.dir)?;
    let at = |end: &str| dir.join(format!("{name}{end}"));
    let files = TlsFiles { ca: dir.join("ca.pem"), cert: at(".pem"), key: at(".key") };
    if name == "ca" {
        return Err(CliError::Usage("ca.pem is the authority's file; choose another name".into()));
    }
    if let Some(taken) = [&files.cert, &files.key].into_iter().find(|path| path.exists()) {
        return Err(failure!(Exists, "{} exists already; choose another --dir", taken.display()));
    }
    let (key, public_key) = new_key().map_err(CliError::other)?;
    let request = IssueCertificateRequest {
        request_id: crate::client::request_ids::next(),
        name: name.clone(),
        role: args.role.to_wire().into(),
        lasts_ms,
        public_key,
    };
    std::fs::create_dir_all(&dir)?;
    let client = session.connect().await?;
    let made = with_key(async || client.issue_certificate(request.clone()).await).await?;
    let status = client.get_status(GetStatusRequest {}).await?;
    let agent = status.nodes.iter().find(|node| node.name == status.observed_by);
    let agent = agent.map(|node| node.address.clone()).unwrap_or_default();
    save(&files, &key, &made.certificate, &made.authorities)?;
    let TlsFiles { ca, cert, key } = files;
    let [ca, cert, key] = [ca, cert, key].map(|path| path.display().to_string());
    let report = serde_json::json!({ "ca": &ca, "cert": &cert, "key": &key, "address": &agent });
    session.report(&report, |_| {
        let lasts = args.lasts.map(|lasts| format!(" for {lasts}")).unwrap_or_default();
        let [ca, cert, key] = [&ca, &cert, &key].map(|path| quoted(path));
        format!(
            "{name} can connect with these files{lasts}. Copy them, and set:\n  export HOLDFAST_ADDR={agent} \
             HOLDFAST_CA={ca} HOLDFAST_CERT={cert} HOLDFAST_KEY={key}\n"
        )
    })
}

/// The path as a shell reads it.
fn quoted(path: &str) -> String {
    let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+@".contains(c));
    if is_plain { path.to_owned() } else { format!("'{}'", path.replace('\'', "'\\''")) }
}

/// Replaces the files by a new certificate.
pub async fn renew(client: &CliClient, files: &TlsFiles) -> Result<(), CliError> {
    let (key, public_key) = new_key().map_err(CliError::other)?;
    let made = client.renew_certificate(RenewCertificateRequest { public_key }).await?;
    save(files, &key, &made.certificate, &made.authorities)
}

/// Whether Holdfast's authority made this certificate for renewal, and it is time: it is old, or another authority has
/// signed the certificate that the agent shows.
pub fn is_old(files: &TlsFiles, shown: Option<&CertificateDer<'_>>) -> bool {
    let (Ok(own), Ok(authorities)) =
        (std::fs::read_to_string(&files.cert), std::fs::read_to_string(&files.ca))
    else {
        return false;
    };
    let is_replaced = shown.is_some_and(|shown| !is_issued_by_any(shown, &authorities));
    renews(&own) && (is_old_at(&own, clock::wall()) || is_replaced)
}

fn save(files: &TlsFiles, key: &str, certificate: &str, authorities: &str) -> Result<(), CliError> {
    write(&files.ca, authorities)?;
    if files.cert == files.key {
        return write(&files.cert, &format!("{key}{certificate}"));
    }
    write(&files.key, key)?;
    write(&files.cert, certificate)
}

/// Writes a file. If it exists, it keeps its owner and its permissions, as other programs may read it, and a link still
/// leads to it.
fn write(path: &Path, text: &str) -> Result<(), CliError> {
    let failed = |error: String| CliError::Other(format_err!("{}: {error}", path.display()));
    let target = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let before = std::fs::metadata(&target).ok();
    files::replace(&target, &[text.as_bytes()]).map_err(|error| failed(error.to_string()))?;
    let Some(before) = before else { return Ok(()) };
    std::os::unix::fs::chown(&target, Some(before.uid()), Some(before.gid()))
        .and_then(|()| std::fs::set_permissions(&target, before.permissions()))
        .map_err(|error| failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Authority, Certificate, Revocation};
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_replaced_file_keeps_its_permissions_and_its_link() {
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join("anna.key"), dir.path().join("link"));
        write(&file, "one").unwrap();
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o640)).unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        write(&link, "two").unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "two");
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);
        assert!(std::fs::symlink_metadata(&link).unwrap().is_symlink());
    }

    #[test]
    fn a_misspelt_name_is_unknown_and_a_revocation_can_be_repeated() {
        let access = GetAccessResponse {
            authorities: vec![Authority::default()],
            certificates: vec![Certificate { name: "anna".into(), ..Certificate::default() }],
            revocations: vec![Revocation { name: "otto".into(), at: None }],
            ..GetAccessResponse::default()
        };
        assert_eq!(["anna", "otto", "ana"].map(|name| is_unknown(&access, name)), [false, false, true]);
        assert!(!is_unknown(&GetAccessResponse::default(), "ana"));
    }
}
