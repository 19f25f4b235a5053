//! `node rescue`.

use std::path::PathBuf;

use bessemer_client::Goal;
use bessemer_proto::v1::RescueNodeRequest;
use bessemer_proto::v1::node_order::Action;

use super::fan_out::NodeRequest;
use super::order::Order;
use crate::failure::Failure;
use crate::files::input;
use crate::session::Session;

/// `node rescue`. The password comes from a file, because arguments are visible to all users of the
/// host.
#[derive(Debug, clap::Args)]
pub(crate) struct Rescue {
    #[command(flatten)]
    order: Order,
    /// File with the password of user `rescue` in its first line; `-` reads standard input
    #[arg(long, value_name = "FILE")]
    password_file: PathBuf,
}

impl Rescue {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let rescue_password = self.password()?;
        let action = |NodeRequest { node, command_id, version }| {
            let rescue_password = rescue_password.clone();
            let request = RescueNodeRequest { command_id, node, version, rescue_password };
            Action::Rescue(request)
        };
        self.order.run(session, action, |_| Goal::State("rescue")).await
    }

    fn password(&self) -> Result<String, Failure> {
        input::password(&self.password_file)
    }
}
