//! The commands `holdfast token`: words with which nodes join, and scripts send requests.

use crate::{
    action::IfExists,
    client::{CliClient, ClientError},
    error::{CliError, EXIT_NO_AGENT},
    session::{Session, print},
    table::Table,
    text::{RenderContext, absolute, count, millis, or_dash, word},
};
use clap::{Args, Subcommand, ValueEnum};
use holdfast_config::duration::milliseconds;
use holdfast_proto::{
    ErrorReason,
    v1::{
        AccessRole, CreateTokenRequest, CreateTokenResponse, DeleteTokenRequest, GetAccessRequest,
        PlanAction, Token,
    },
};
use std::time::{Duration, Instant};

/// How long the leader may take to get the authority's key.
const KEY_WITHIN: Duration = Duration::from_secs(10);
/// How long an agent may take until it answers.
const STARTS_WITHIN: Duration = Duration::from_secs(5);
const ASK_AGAIN: Duration = Duration::from_millis(250);
/// How many nodes may join with a token, unless the command says it.
const USES: u32 = 10;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum TokenCommand {
    /// Create a token; it is printed only once
    Create(CreateArgs),
    /// The tokens that exist, without their secrets
    List,
    /// Delete a token; nodes that have joined with it stay
    Delete {
        /// The token's id, from `token list`, or the token itself
        id: String,
        #[command(flatten)]
        if_exists: IfExists,
    },
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct CreateArgs {
    /// What its holder may do
    #[arg(long, value_enum)]
    pub role: TokenRole,
    /// How long it can be used
    #[arg(long = "for", value_name = "TIME", default_value = "1h")]
    pub lasts: String,
    /// How many nodes may join with it
    #[arg(long, value_name = "N", default_value_t = USES)]
    pub uses: u32,
    /// A name for lists and the audit trail (default: the role)
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TokenRole {
    Node,
    Viewer,
    Operator,
    Admin,
}

impl TokenRole {
    pub const fn to_wire(self) -> AccessRole {
        match self {
            Self::Node => AccessRole::Node,
            Self::Viewer => AccessRole::Viewer,
            Self::Operator => AccessRole::Operator,
            Self::Admin => AccessRole::Admin,
        }
    }
}

/// The name of a role, as users write it.
pub fn role_name(role: AccessRole) -> String {
    match role {
        AccessRole::Unspecified => "none".to_owned(),
        role => word(role.as_str_name(), "ACCESS_ROLE"),
    }
}

pub async fn run(session: &Session, command: TokenCommand) -> Result<u8, CliError> {
    match command {
        TokenCommand::Create(args) => create(session, args).await?,
        TokenCommand::List => {
            let access = session.connect().await?.get_access(GetAccessRequest {}).await?;
            session.answer_list("tokens", &access.tokens, |tokens| listed(tokens, session.view))?;
        }
        TokenCommand::Delete { id, if_exists } => {
            let request =
                DeleteTokenRequest { request_id: crate::client::request_ids::next(), id: id.clone() };
            match session.connect().await?.delete_token(request).await.map_err(CliError::from) {
                Ok(_) => session.acted(PlanAction::Delete, &format!("Token {id} can't be used any more."))?,
                Err(error) if if_exists.excuses(&error) => session.absent("token", &id)?,
                Err(error) => return Err(error),
            }
        }
    }
    Ok(0)
}

async fn create(session: &Session, args: CreateArgs) -> Result<(), CliError> {
    let lasts_ms = milliseconds(&args.lasts).map_err(|why| CliError::Usage(format!("--for: {why}")))?;
    let role = args.role.to_wire();
    if args.role != TokenRole::Node && args.uses != USES {
        return Err(CliError::Usage("--uses is only for tokens of nodes".into()));
    }
    let client = connect(session).await?;
    let request = CreateTokenRequest {
        request_id: crate::client::request_ids::next(),
        name: args.name.unwrap_or_else(|| role_name(role)),
        role: role.into(),
        lasts_ms,
        uses: if args.role == TokenRole::Node { args.uses } else { 0 },
    };
    let answer = with_key(async || client.create_token(request.clone()).await).await?;
    if session.json() {
        return session.answer(&answer, |_| String::new());
    }
    // Only the token goes to standard output, so that scripts can read it.
    print(&format!("{}\n", answer.secret))?;
    eprint!("{}", advice(&answer, &args.lasts));
    Ok(())
}

/// Waits for an agent that was started a moment ago, as the first token is often created right after its start.
async fn connect(session: &Session) -> Result<CliClient, CliError> {
    let begun = Instant::now();
    loop {
        match session.connect().await {
            Err(error) if error.exit_code() == EXIT_NO_AGENT && begun.elapsed() < STARTS_WITHIN => {
                tokio::time::sleep(ASK_AGAIN).await;
            }
            connected => return connected,
        }
    }
}

/// Repeats a request while the leader doesn't have the authority's key yet, as right after its first start.
pub async fn with_key<T>(ask: impl AsyncFn() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let begun = Instant::now();
    loop {
        match ask().await {
            Err(error) if error.reason() == Some(ErrorReason::NoKey) && begun.elapsed() < KEY_WITHIN => {
                tokio::time::sleep(ASK_AGAIN).await;
            }
            answer => return answer,
        }
    }
}

fn advice(answer: &CreateTokenResponse, lasts: &str) -> String {
    let token = answer.token.clone().unwrap_or_default();
    let how = match token.role() {
        AccessRole::Node => format!(
            "{} can join with it: on each, run `holdfast join HOST --token -`, which asks for it. HOST is this host.\n\
             Keep it as secret as an admin's token: a node may do all that an admin may.",
            count(token.uses, "node")
        ),
        role => format!(
            "Requests with it have the role {}: set HOLDFAST_TOKEN, or for gRPC the header \"authorization: \
             Bearer TOKEN\"",
            role_name(role)
        ),
    };
    format!("The token is valid for {lasts}, and isn't shown again. {how}\n")
}

fn listed(tokens: &[Token], view: RenderContext) -> String {
    if tokens.is_empty() {
        return "No token.\n".into();
    }
    let mut table = Table::new(&["ID", "NAME", "ROLE", "USED", "EXPIRES", "BY"]);
    for token in tokens {
        let used = match token.role() {
            AccessRole::Node => format!("{} of {}", token.used, token.uses),
            _ => "-".to_owned(),
        };
        let expires = match &token.expires_at {
            Some(at) if millis(at) <= view.now_ms => format!("{} (expired)", absolute(at)),
            Some(at) => absolute(at),
            None => "-".to_owned(),
        };
        table.row([
            or_dash(&token.id).into(),
            or_dash(&token.name).into(),
            role_name(token.role()).into(),
            used.into(),
            expires.into(),
            or_dash(&token.created_by).into(),
        ]);
    }
    table.render(0, view.color)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost_types::Timestamp;

    #[test]
    fn tokens_are_listed_with_their_uses() {
        let token = Token {
            id: "0a1b2c3d".into(),
            name: "rack 7".into(),
            role: AccessRole::Node.into(),
            created_by: "root".into(),
            expires_at: Some(Timestamp { seconds: 60, nanos: 0 }),
            uses: 20,
            used: 3,
            ..Token::default()
        };
        assert!(
            listed(std::slice::from_ref(&token), RenderContext { now_ms: 60_000, color: false })
                .contains("(expired)")
        );
        assert_eq!(
            listed(&[token], RenderContext { now_ms: 0, color: false }),
            "\
ID        NAME    ROLE  USED     EXPIRES                      BY
0a1b2c3d  rack 7  node  3 of 20  1970-01-01 00:01:00.000 UTC  root
"
        );
        assert_eq!(listed(&[], RenderContext { now_ms: 0, color: false }), "No token.\n");
    }
}
