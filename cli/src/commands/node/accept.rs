//! `node accept-machine`.

use bessemer_domain::identity::SystemIdentity;
use bessemer_proto::v1::{AcceptMachineRequest, Node};

use super::fan_out::{Change, NodeRequest};
use crate::failure::Failure;
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct AcceptMachine {
    #[command(flatten)]
    change: Change,
    /// MAC address of the new board; repeatable. These replace the node's ports.
    #[arg(long = "port", value_name = "MAC")]
    ports: Vec<String>,
    /// Take the board, and the addresses of --port, from the node that has them.
    #[arg(long)]
    force: bool,
}

impl AcceptMachine {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let ask = async |asked: NodeRequest| {
            let mut request = AcceptMachineRequest::default();
            request.command_id = asked.command_id;
            request.node = asked.node;
            request.version = asked.version;
            request.port_addresses.clone_from(&self.ports);
            request.force = self.force;
            Ok(session.client.accept_machine(request).await?)
        };
        let ports = if self.ports.is_empty() {
            "unchanged; --port replaces them".to_owned()
        } else {
            self.ports.join(", ")
        };
        let sentence = |node: &Node| {
            let status = node.status.clone().unwrap_or_default();
            let identity = SystemIdentity::new(&status.system_uuid, &status.serial_numbers);
            format!("now has {identity}. Its ports are {ports}")
        };
        self.change.each(session, ask, sentence).await
    }
}
