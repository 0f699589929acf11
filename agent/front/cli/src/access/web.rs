//! The commands `holdfast web`: logging in to the dashboard.

use super::token::role_name;
use crate::{
    error::CliError,
    session::Session,
    text::{absolute, or_dash},
};
use clap::Subcommand;
use holdfast_proto::v1::{CreateWebLoginRequest, CreateWebLoginResponse};

#[derive(Clone, Copy, Debug, Subcommand, PartialEq, Eq)]
pub enum WebCommand {
    /// Print a link that logs you in to the dashboard, once
    Login,
}

pub async fn run(session: &Session, command: WebCommand) -> Result<u8, CliError> {
    let WebCommand::Login = command;
    let login = session.connect().await?.create_web_login(CreateWebLoginRequest {}).await?;
    session.answer(&login, text)?;
    Ok(0)
}

fn text(login: &CreateWebLoginResponse) -> String {
    let until = login.expires_at.as_ref().map_or_else(String::new, absolute);
    let (url, name, role) = (or_dash(&login.url), or_dash(&login.name), role_name(login.role()));
    let mut text = format!("{url}\n\nIt logs {name} in ({role}), once, until {until}.\n");
    if login.local_only {
        // The part of the URL after its last colon begins with the port.
        let port: String =
            url.rsplit(':').next().unwrap_or_default().chars().take_while(char::is_ascii_digit).collect();
        let node = or_dash(&login.node);
        text.push_str(&format!(
            "From another computer, first open a tunnel: ssh -L {port}:127.0.0.1:{port} {node}\n"
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_link_comes_first_and_a_tunnel_is_explained() {
        let mut login = CreateWebLoginResponse {
            url: "http://127.0.0.1:7401/login/ab12".into(),
            name: "anna".into(),
            role: holdfast_proto::v1::AccessRole::Operator.into(),
            local_only: true,
            node: "web-1".into(),
            ..CreateWebLoginResponse::default()
        };
        let shown = text(&login);
        assert!(
            shown.starts_with("http://127.0.0.1:7401/login/ab12\n\nIt logs anna in (operator)"),
            "{shown}"
        );
        assert!(shown.ends_with("ssh -L 7401:127.0.0.1:7401 web-1\n"), "{shown}");
        login.local_only = false;
        assert!(!text(&login).contains("ssh"));
    }
}
