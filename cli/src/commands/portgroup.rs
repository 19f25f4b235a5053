//! `bessemer portgroup`: bonded network interfaces.

use bessemer_client::{PAGE_SIZE, pages};
use bessemer_proto::v1::{
    CreatePortgroupRequest, DeletePortgroupRequest, GetPortgroupRequest, ListPortgroupsRequest,
    Portgroup, PortgroupSpec, UpdatePortgroupRequest,
};
use clap::Subcommand;

use crate::arguments::{KeyValue, Mutation, Version, add, put};
use crate::failure::Failure;
use crate::output::{Column, View};
use crate::session::Session;

const PORTGROUPS: View<Portgroup> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |it, _| label(it) },
        Column { title: "NODE", wide: false, cell: |it, _| spec(it).node_id },
        Column { title: "ADDRESS", wide: false, cell: |it, _| spec(it).address },
        Column { title: "MODE", wide: false, cell: |it, _| spec(it).mode },
        Column { title: "PHYSICAL NETWORK", wide: true, cell: |it, _| spec(it).physical_network },
        Column { title: "ID", wide: true, cell: |it, _| id(it) },
    ],
    name: label,
    fields: |it, _| {
        let alone = spec(it).standalone_ports_supported.unwrap_or(true);
        vec![
            ("Name", spec(it).name),
            ("ID", id(it)),
            ("Node", spec(it).node_id),
            ("Address", spec(it).address),
            ("Mode", spec(it).mode),
            ("Standalone ports", if alone { "yes" } else { "no" }.to_owned()),
            ("Physical network", spec(it).physical_network),
            ("Category", spec(it).category),
            ("Version", it.version.to_string()),
        ]
    },
};

fn spec(group: &Portgroup) -> PortgroupSpec {
    group.spec.clone().unwrap_or_default()
}

fn id(group: &Portgroup) -> String {
    group.metadata.as_ref().map(|metadata| metadata.id.clone()).unwrap_or_default()
}

fn label(group: &Portgroup) -> String {
    Some(spec(group).name).filter(|name| !name.is_empty()).unwrap_or_else(|| id(group))
}

#[derive(Debug, Subcommand)]
pub(crate) enum PortgroupCommand {
    /// List port groups
    List {
        /// Filter by node name or id.
        #[arg(long, default_value = "", hide_default_value = true)]
        node: String,
    },
    /// Show a port group; `port list` shows its ports.
    Show {
        /// Name, MAC address or id
        portgroup: String,
    },
    /// Create a port group; `port set --portgroup` adds ports to it.
    Create {
        /// Name or id of the node
        node: String,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// Update the given fields, and keep the others.
    Set {
        /// Name, MAC address or id
        portgroup: String,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        version: Version,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// Delete a port group that has no ports.
    Delete {
        /// Name, MAC address or id
        portgroup: String,
        #[command(flatten)]
        mutation: Mutation,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Fields {
    /// Port group name; must be unique.
    #[arg(long)]
    name: Option<String>,
    /// MAC address, unique among port groups
    #[arg(long)]
    address: Option<String>,
    /// Linux bonding mode, such as 802.3ad.
    #[arg(long)]
    mode: Option<String>,
    /// Whether its ports can also be used individually.
    #[arg(long, value_name = "true|false")]
    standalone_ports: Option<bool>,
    /// Bonding option, such as xmit_hash_policy=layer3+4; repeatable.
    #[arg(long = "property", value_name = "KEY=VALUE")]
    properties: Vec<KeyValue>,
    /// Physical network; also applied to its ports.
    #[arg(long)]
    physical_network: Option<String>,
    /// Site-defined category.
    #[arg(long)]
    category: Option<String>,
    /// Custom metadata; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    extra: Vec<KeyValue>,
}

impl Fields {
    /// Overrides the fields of `spec` that were given.
    fn over(self, mut spec: PortgroupSpec) -> PortgroupSpec {
        put(&mut spec.name, self.name);
        put(&mut spec.address, self.address);
        put(&mut spec.mode, self.mode);
        put(&mut spec.standalone_ports_supported, self.standalone_ports.map(Some));
        put(&mut spec.physical_network, self.physical_network);
        put(&mut spec.category, self.category);
        add(&mut spec.properties, &self.properties);
        add(&mut spec.extra, &self.extra);
        spec
    }
}

impl PortgroupCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        let client = &session.client;
        let get = async |portgroup| {
            client.get_portgroup(GetPortgroupRequest { portgroup, stale_ok: false }).await
        };
        let group = match self {
            Self::List { node } => {
                let page = async |page_token| {
                    let (page_size, node) = (PAGE_SIZE, node.clone());
                    let request =
                        ListPortgroupsRequest { page_size, page_token, node, stale_ok: false };
                    let page = client.list_portgroups(request).await?;
                    Ok((page.portgroups, page.next_page_token))
                };
                return session.format.list(&pages(page).await?, &PORTGROUPS);
            }
            Self::Delete { portgroup, mutation } => {
                let what = format!("port group {portgroup}");
                let command_id = mutation.command_id();
                client.delete_portgroup(DeletePortgroupRequest { command_id, portgroup }).await?;
                return session.deleted(&what);
            }
            Self::Show { portgroup } => get(portgroup).await?,
            Self::Create { node, fields, mutation } => {
                let request = CreatePortgroupRequest {
                    command_id: mutation.command_id(),
                    id: String::new(),
                    node,
                    spec: Some(fields.over(PortgroupSpec::default())),
                };
                client.create_portgroup(request).await?
            }
            Self::Set { portgroup, fields, version, mutation } => {
                let found = get(portgroup).await?;
                let request = UpdatePortgroupRequest {
                    command_id: mutation.command_id(),
                    portgroup: id(&found),
                    version: version.or(found.version),
                    spec: Some(fields.over(spec(&found))),
                };
                client.update_portgroup(request).await?
            }
        };
        session.format.show(&group, &PORTGROUPS)
    }
}
