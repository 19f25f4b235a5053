//! `node password`.

use bessemer_proto::message;
use bessemer_proto::v1::{RecoverNodePasswordRequest, RevealNodePasswordRequest};

use super::columns::answer;
use crate::arguments::Mutation;
use crate::failure::Failure;
use crate::output::{escaped, json, print};
use crate::session::Session;

/// `node password`.
#[derive(Debug, clap::Args)]
pub(crate) struct Password {
    /// Name or id
    node: String,
    /// Print nothing, and have the conductor try the password that the BMC has after this many
    /// changes that the site has lost, as in a restore. A wrong number costs one failed login
    #[arg(long, value_name = "CHANGES")]
    recover: Option<u32>,
    /// The sealing key that was the newest at those changes. Default: today's newest
    #[arg(long, value_name = "NAME", requires = "recover")]
    key: Option<String>,
    /// The length of the password, if the BMC does not allow 16 characters
    #[arg(long, requires = "recover")]
    length: Option<u32>,
    /// Do not wait for 15 minutes after a failed login, although a wrong number may lock the account
    #[arg(long, requires = "recover")]
    force: bool,
    #[command(flatten)]
    mutation: Mutation,
}

impl Password {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let Some(changes) = self.recover else { return reveal(session, self.node).await };
        let request = message!(RecoverNodePasswordRequest {
            command_id: self.mutation.command_id(),
            node: self.node,
            changes,
            force: self.force,
            key: self.key.unwrap_or_default(),
            length: self.length.unwrap_or_default(),
        });
        let node = session.client.recover_node_password(request).await?;
        answer(
            session.format,
            &node,
            "tries that password at the next request to its BMC, such as `bessemer node health`",
        )
    }
}

async fn reveal(session: &Session, node: String) -> Result<(), Failure> {
    let login =
        session.client.reveal_node_password(message!(RevealNodePasswordRequest { node })).await?;
    if session.format.is_data() {
        return session.format.data(&json(&login));
    }
    eprintln!(
        "user {}; the node's history records that you have read the password",
        escaped(&login.username)
    );
    if !login.next_password.is_empty() {
        eprintln!("warning: the BMC may have another password by now; `-o json` shows both");
    }
    print(&format!("{}\n", login.password))
}
