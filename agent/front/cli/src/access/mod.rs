//! The commands `holdfast access`: roles, and what has one.

pub(super) mod ca;
pub(super) mod cert;
pub(super) mod token;
pub(super) mod web;

use super::{
    client::CliClient,
    error::CliError,
    session::Session,
    table::Table,
    text::{RenderContext, absolute, or_dash},
};
use clap::Subcommand;
use holdfast_proto::v1::{
    AccessRole, EnforceAccessRequest, GetAccessRequest, GetAccessResponse, GrantRoleRequest,
};
use token::{TokenRole, role_name};

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum AccessCommand {
    /// Your role, the authorities, and which names have a role
    Show,
    /// Give a role to a name in certificates of another authority
    Grant {
        /// The common name, or one of the subject's alternative names
        name: String,
        /// viewer, operator or admin; node lets a host of this name join
        #[arg(value_enum)]
        role: TokenRole,
    },
    /// Take the role of a name away
    Revoke { name: String },
    /// Refuse certificates of another authority what isn't granted to them
    Enforce,
}

pub async fn run(session: &Session, command: AccessCommand) -> Result<u8, CliError> {
    let client = session.connect().await?;
    let request_id = super::client::request_ids::next();
    match command {
        AccessCommand::Show => {
            let access = client.get_access(GetAccessRequest {}).await?;
            session.answer(&access, |access| shown(access, session.view))?;
        }
        AccessCommand::Grant { name, role } => {
            let role = role.to_wire();
            let request = GrantRoleRequest { request_id, name: name.clone(), role: role.into() };
            let action = client.grant_role(request).await?.action();
            session.acted(
                action,
                &format!("{name} has the role {}.{}", role_name(role), without_effect(&client).await),
            )?;
        }
        AccessCommand::Revoke { name } => {
            let role = AccessRole::Unspecified.into();
            let action =
                client.grant_role(GrantRoleRequest { request_id, name: name.clone(), role }).await?.action();
            session
                .acted(action, &format!("{name} has no role any more.{}", without_effect(&client).await))?;
        }
        AccessCommand::Enforce => {
            let action = client.enforce_access(EnforceAccessRequest { request_id }).await?.action();
            session
                .acted(action, "Certificates have only the roles that are granted to them from now on.")?;
        }
    }
    Ok(0)
}

/// A further sentence if granted roles have no effect in this cluster.
async fn without_effect(client: &CliClient) -> &'static str {
    match client.get_access(GetAccessRequest {}).await {
        Ok(access) if !access.has_tls => " This has no effect, as this cluster has no TLS.",
        Ok(access) if !access.enforced => {
            " This has no effect yet: each certificate may do everything, until you run `holdfast access enforce`."
        }
        _ => "",
    }
}

fn shown(access: &GetAccessResponse, view: RenderContext) -> String {
    let mut text =
        format!("You are {}, with the role {}.\n", or_dash(&access.name), role_name(access.role()));
    if !access.has_tls {
        text.push_str("This cluster has no TLS, so there are no certificates.\n");
    } else if access.authorities.is_empty() {
        text.push_str(if access.enforced {
            "Another authority signs the certificates. They have only the roles below.\n"
        } else {
            "Another authority signs the certificates. Each of them may do everything, until you run `holdfast access \
             enforce`.\n"
        });
    }
    for authority in &access.authorities {
        let state = match &authority.ends_at {
            Some(at) => format!("was replaced, and counts until {}", absolute(at)),
            None if authority.signers.is_empty() => {
                "signs certificates, but no node has its key yet".to_owned()
            }
            None => format!("signs certificates on {}", authority.signers.join(", ")),
        };
        text.push_str(&format!("Authority {} {state}.\n", or_dash(&authority.id)));
    }
    if !access.certificates.is_empty() {
        let mut table = Table::new(&["NAME", "ROLE", "CERTIFICATE ENDS"]);
        for certificate in &access.certificates {
            let ends = certificate.ends_at.as_ref().map_or_else(|| "when revoked".to_owned(), absolute);
            table.row([or_dash(&certificate.name).into(), role_name(certificate.role()).into(), ends.into()]);
        }
        text.push_str(&format!("\n{}", table.render(0, view.color)));
    }
    if !access.grants.is_empty() {
        let mut table = Table::new(&["NAME", "ROLE"]);
        for grant in &access.grants {
            table.row([or_dash(&grant.name).into(), role_name(grant.role()).into()]);
        }
        text.push_str(&format!("\n{}", table.render(0, view.color)));
    }
    if !access.revocations.is_empty() {
        let mut table = Table::new(&["REVOKED", "CERTIFICATES UNTIL"]);
        for revocation in &access.revocations {
            let at = revocation.at.as_ref().map_or_else(|| "all".to_owned(), absolute);
            table.row([or_dash(&revocation.name).into(), at.into()]);
        }
        text.push_str(&format!("\n{}", table.render(0, view.color)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Authority, Grant};

    #[test]
    fn the_caller_and_the_authorities_are_named() {
        let view = RenderContext { now_ms: 0, color: false };
        let mut access = GetAccessResponse {
            name: "anna".into(),
            role: AccessRole::Operator.into(),
            has_tls: true,
            grants: vec![Grant { name: "ci".into(), role: AccessRole::Admin.into() }],
            ..GetAccessResponse::default()
        };
        let text = shown(&access, view);
        assert!(text.starts_with("You are anna, with the role operator.\nAnother authority"), "{text}");
        assert!(text.ends_with("\nNAME  ROLE\nci    admin\n"), "{text}");
        let signers = vec!["n1".into(), "n2".into()];
        access.authorities = vec![Authority { id: "ab".into(), signers, ..Authority::default() }];
        assert!(shown(&access, view).contains("Authority ab signs certificates on n1, n2."));
    }
}
