//! `node rescue`.

use std::path::PathBuf;

use bessemer_client::Goal;
use bessemer_proto::v1::RescueNodeRequest;

use super::fan_out::{Asked, Verb};
use crate::failure::Failure;
use crate::files::input;
use crate::session::Session;

/// `node rescue`. The password is in no argument: those are seen by everybody on the host.
#[derive(Debug, clap::Args)]
pub(crate) struct Rescue {
    #[command(flatten)]
    verb: Verb,
    /// File with the password of user `rescue` in its first line; `-` reads standard input
    #[arg(long, value_name = "FILE")]
    password_file: PathBuf,
}

impl Rescue {
    /// Asks for it, and waits if told to.
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let rescue_password = self.password()?;
        let ask = async |Asked { node, command_id, version }| {
            let rescue_password = rescue_password.clone();
            let request = RescueNodeRequest { command_id, node, version, rescue_password };
            Ok((session.client.rescue_node(request).await?, Goal::State("rescue")))
        };
        self.verb.each(session, ask).await
    }

    fn password(&self) -> Result<String, Failure> {
        input::password(&self.password_file)
    }
}
