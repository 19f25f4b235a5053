//! `bessemer token`: access tokens. Members store only their hashes.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bessemer_access::{Identity, NewToken, token_hash};
use bessemer_proto::{message, v1};
use serde_json::json;

use crate::arguments::duration;
use crate::failure::Failure;
use crate::files::join_token::JoinToken;
use crate::output::{Column, Format, View, print, quantity};
use crate::session::Session;

/// A token's id is the start of its hash.
const ID_DIGITS: usize = 12;

const TOKENS: View<v1::AccessToken> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |it, _| it.name.clone() },
        Column {
            title: "ID",
            wide: false,
            cell: |it, _| it.sha256.chars().take(ID_DIGITS).collect(),
        },
        Column { title: "ROLE", wide: false, cell: |it, _| it.role.clone() },
        Column { title: "PROJECT", wide: false, cell: |it, _| it.project.clone() },
        Column { title: "STATE", wide: false, cell: |it, _| it.state.clone() },
        Column {
            title: "EXPIRES",
            wide: false,
            cell: |it, _| quantity::instant(it.expires_at.as_ref()),
        },
        Column {
            title: "IN FILE OF",
            wide: true,
            cell: |it, _| super::hosts::ids(&it.file_members),
        },
    ],
    name: |it| it.name.clone(),
    fields: |_, _| Vec::new(),
};

/// `bessemer token`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TokenCommand {
    /// Issue a token that all hosts accept; it is shown only once. With --offline, print its line
    /// for `token_file` instead.
    Issue(Issue),
    /// List the site's tokens, and those that an API service accepts from its `token_file`.
    List {
        /// List the tokens with which a host can join, by the name of their issuer.
        #[arg(long)]
        join: bool,
    },
    /// Revoke tokens on all hosts.
    Revoke {
        /// A holder's name, for all their tokens and the join tokens issued with those; or an id
        /// from `token list` or `token list --join`.
        token: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Issue {
    /// Name of the holder, recorded in the event history.
    name: String,
    /// Role: admin, operator, auditor or reader.
    #[arg(long)]
    role: String,
    /// Limit the token to the nodes that this project owns or leases.
    #[arg(long, value_name = "NAME")]
    project: Option<String>,
    /// Validity period, such as 90d. Default: until it is revoked.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    valid_for: Option<Duration>,
    /// Contact no site, and only print the line for `token_file`.
    #[arg(long)]
    offline: bool,
}

impl TokenCommand {
    pub(crate) async fn run(
        self,
        session: Result<Session, Failure>,
        format: Format,
    ) -> Result<(), Failure> {
        let tokens = match self {
            Self::Issue(issue) => return issue.run(session, format).await,
            Self::List { join } => {
                let all = session?.client.list_tokens(v1::ListTokensRequest::default()).await?;
                let open = all.join_tokens.iter().filter(|it| it.state == "valid").count();
                if open > 0 && !join && !format.is_data() {
                    eprintln!(
                        "note: valid join tokens: {open}; `bessemer token list --join` shows them"
                    );
                }
                if join { all.join_tokens } else { all.tokens }
            }
            Self::Revoke { token } => {
                let token = token.parse::<JoinToken>().map_or(token, |it| token_hash(&it.secret));
                let request = message!(v1::RevokeTokenRequest { token });
                let revoked = session?.client.revoke_token(request).await?;
                [revoked.tokens, revoked.join_tokens].concat()
            }
        };
        format.list(&tokens, &TOKENS)
    }
}

impl Issue {
    async fn run(self, session: Result<Session, Failure>, format: Format) -> Result<(), Failure> {
        let Self { name, role, project, valid_for, offline } = self;
        let refused = |error: bessemer_access::InvalidIdentity| Failure::refused(error.to_string());
        let identity = Identity::parse(&role, &name, project.as_deref()).map_err(refused)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let expires = valid_for.map(|valid_for| now.saturating_add(valid_for).as_secs());
        let new =
            NewToken::issue(&identity, expires, bessemer_random::bytes()).ok_or_else(|| {
                Failure::refused(format!(
                    "role {role} authenticates with a certificate, not a token"
                ))
                .hint("`bessemer pki issue` issues certificates")
            })?;
        let live_note = format!(
            "note: the token is live: all API services accept it now, {}. `bessemer token revoke {}` \
             ends it, and --offline only prints a line for token_file",
            valid_for.map_or_else(
                || "with no expiry".to_owned(),
                |it| format!("for {}", quantity::duration(it))
            ),
            &token_hash(&new.token)[..ID_DIGITS],
        );
        let token = message!(v1::AccessToken {
            sha256: token_hash(&new.token),
            name,
            role,
            project: project.unwrap_or_default(),
            expires_at: expires
                .and_then(|it| UNIX_EPOCH.checked_add(Duration::from_secs(it)))
                .map(Into::into),
        });
        let is_recorded = !offline;
        if is_recorded {
            let hint = "no token was issued; --offline only prints a line for token_file";
            record(session, token).await.map_err(|it| it.hint(hint))?;
            eprintln!("{live_note}");
        }
        if format.is_data() {
            return format
                .data(&json!({ "token": new.token, "line": new.line, "recorded": is_recorded }));
        }
        print(&format!("{}\n", new.token))?;
        let note = if is_recorded {
            "The site has recorded it, so it is valid now. This is its hash, which you need not add to a token_file"
        } else {
            "It is valid only after you add this line to the token_file of every API service"
        };
        eprintln!("\n{note}:\n\n{}", new.line);
        Ok(())
    }
}

async fn record(session: Result<Session, Failure>, token: v1::AccessToken) -> Result<(), Failure> {
    let session = session?;
    if !session.is_secure {
        return Err(Failure::refused("only a site with TLS records tokens"));
    }
    session.client.issue_token(message!(v1::IssueTokenRequest { token: Some(token) })).await?;
    Ok(())
}
