//! `node vif`: the tenant's Neutron ports.

use bessemer_proto::v1::{AttachVifRequest, DetachVifRequest, GetNodeRequest, Vif};
use clap::Subcommand;

use super::columns::answer;
use crate::arguments::Mutation;
use crate::failure::Failure;
use crate::output::{Column, View};
use crate::session::Session;

const VIFS: View<Vif> = View {
    columns: &[
        Column { title: "VIF", wide: false, cell: |vif, _| vif.id.clone() },
        Column { title: "PORT", wide: false, cell: |vif, _| vif.port_id.clone() },
        Column { title: "PORT GROUP", wide: false, cell: |vif, _| vif.portgroup_id.clone() },
    ],
    name: |vif| vif.id.clone(),
    fields: |vif, _| vec![("VIF", vif.id.clone())],
};

#[derive(Debug, Subcommand)]
pub(crate) enum VifCommand {
    /// Attach a Neutron port. On an active node it is connected at once.
    Attach {
        /// Name or id of the node
        node: String,
        /// UUID of the Neutron port
        vif: String,
        /// MAC address, name or id of the node's port to use. Default: a free one.
        #[arg(long)]
        port: Option<String>,
        /// Name or id of the node's port group to use.
        #[arg(long, conflicts_with = "port")]
        portgroup: Option<String>,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// Detach a Neutron port.
    Detach {
        /// Name or id of the node
        node: String,
        /// UUID of the Neutron port
        vif: String,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// List a node's Neutron ports.
    List {
        /// Name or id of the node
        node: String,
    },
}

impl VifCommand {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let (node, change) = match self {
            Self::Attach { node, vif, port, portgroup, mutation } => {
                let mut request = AttachVifRequest::default();
                request.command_id = mutation.command_id();
                request.node = node;
                request.vif.clone_from(&vif);
                request.port = port.unwrap_or_default();
                request.portgroup = portgroup.unwrap_or_default();
                (session.client.attach_vif(request).await?, format!("has VIF {vif}"))
            }
            Self::Detach { node, vif, mutation } => {
                let mut request = DetachVifRequest::default();
                request.command_id = mutation.command_id();
                request.node = node;
                request.vif.clone_from(&vif);
                (session.client.detach_vif(request).await?, format!("no longer has VIF {vif}"))
            }
            Self::List { node } => {
                let node = session.client.get_node(GetNodeRequest { node, ..Default::default() });
                let network = node.await?.status.and_then(|status| status.network);
                return session.format.list(&network.unwrap_or_default().vifs, &VIFS);
            }
        };
        let network = node.status.as_ref().and_then(|status| status.network.as_ref());
        let is_moving = network.is_some_and(|it| !it.moving_to.is_empty());
        let rest = if is_moving { "; its ports have not been moved yet" } else { "" };
        answer(session.format, &node, &format!("{change}{rest}"))
    }
}
