//! `bessemer port`: the network interfaces of nodes.

use bessemer_client::{PAGE_SIZE, pages};
use bessemer_domain::network::{SWITCHPORT, Switchport};
use bessemer_proto::v1::{
    CreatePortRequest, DeletePortRequest, GetPortgroupRequest, ListPortsRequest, Port, PortSpec,
    UpdatePortRequest,
};
use bessemer_wire::json;
use clap::Subcommand;
use prost_types::FieldMask;
use serde::Deserialize;

use crate::arguments::{ArgumentError, KeyValue, Mutation, Version, object};
use crate::failure::Failure;
use crate::output::{Column, View, quantity};
use crate::session::Session;

const PORTS: View<Port> = View {
    columns: &[
        Column { title: "ADDRESS", wide: false, cell: |port, _| address(port) },
        Column {
            title: "NODE",
            wide: false,
            cell: |port, _| match (port.node_name.as_str(), spec(port)) {
                ("", Some(spec)) => spec.node_id.clone(),
                (name, _) => name.to_owned(),
            },
        },
        Column { title: "PXE", wide: false, cell: |port, _| pxe(port) },
        Column { title: "ID", wide: true, cell: |port, _| id(port) },
        Column {
            title: "PHYSICAL NETWORK",
            wide: true,
            cell: |port, _| {
                spec(port).map(|spec| spec.physical_network.clone()).unwrap_or_default()
            },
        },
        Column { title: "SWITCH PORT", wide: true, cell: |port, _| link(port) },
        Column { title: "TENANT VLAN", wide: true, cell: |port, _| switchport(port) },
        Column {
            title: "AGE",
            wide: false,
            cell: |port, now| {
                quantity::age(port.metadata.as_ref().and_then(|data| data.created_at.as_ref()), now)
            },
        },
    ],
    name: address,
    fields: |port, _| {
        let spec = spec(port).cloned().unwrap_or_default();
        vec![
            ("Address", address(port)),
            ("ID", id(port)),
            ("Name", spec.name),
            ("Node", spec.node_id),
            ("Boots the agent", pxe(port)),
            ("Port group", spec.portgroup_id),
            ("Physical network", spec.physical_network),
            ("Switch port", link(port)),
            ("Tenant VLAN", switchport(port)),
        ]
    },
};

fn spec(port: &Port) -> Option<&PortSpec> {
    port.spec.as_ref()
}

fn address(port: &Port) -> String {
    spec(port).map(|spec| spec.address.clone()).unwrap_or_default()
}

fn id(port: &Port) -> String {
    port.metadata.as_ref().map(|metadata| metadata.id.clone()).unwrap_or_default()
}

fn link(port: &Port) -> String {
    let link = spec(port).and_then(|spec| spec.local_link_connection.as_ref());
    let link = json::from_proto("", link).unwrap_or_default();
    let keys = ["switch_info", "switch_id", "hostname", "port_id", "network_type"];
    keys.iter().filter_map(|key| link.get(*key)?.as_str()).collect::<Vec<_>>().join(" ")
}

fn switchport(port: &Port) -> String {
    let extra = json::from_proto("", spec(port).and_then(|spec| spec.extra.as_ref()));
    let Some(given) = extra.unwrap_or_default().remove(SWITCHPORT) else { return String::new() };
    Switchport::deserialize(&given).map_or_else(|_| given.to_string(), |it| it.to_string())
}

/// The value of `extra.switchport`. Null stands for none.
fn parse_switchport(text: &str) -> Result<serde_json::Value, ArgumentError> {
    let setting = (!text.is_empty()).then(|| text.parse::<Switchport>()).transpose();
    Ok(serde_json::json!(setting.map_err(ArgumentError::Value)?))
}

fn pxe(port: &Port) -> String {
    let enabled = spec(port).and_then(|spec| spec.pxe_enabled).unwrap_or(true);
    if enabled { "yes" } else { "no" }.to_owned()
}

#[derive(Debug, Subcommand)]
pub(crate) enum PortCommand {
    /// List ports.
    List(List),
    /// Add a port to a node.
    Create(Create),
    /// Update a port.
    Set(Set),
    /// Delete a port.
    Delete(Delete),
}

/// `port list`.
#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Filter by node name or id.
    #[arg(long, default_value = "", hide_default_value = true)]
    node: String,
}

/// A port's fields other than its address.
#[derive(Debug, clap::Args)]
pub(crate) struct Fields {
    /// Whether the node can network-boot from this port.
    #[arg(long, value_name = "true|false")]
    pxe_enabled: Option<bool>,
    /// Physical network.
    #[arg(long)]
    physical_network: Option<String>,
    /// Port name; must be unique.
    #[arg(long)]
    name: Option<String>,
    /// Free-form description.
    #[arg(long)]
    description: Option<String>,
    /// Name or id of the port group; an empty value removes the port from its group.
    #[arg(long)]
    portgroup: Option<String>,
    /// Switch connection: `port_id` with `switch_id` or `hostname`; repeatable. Replaces all
    /// existing keys.
    #[arg(long, value_name = "KEY=VALUE")]
    local_link_connection: Vec<KeyValue>,
    /// The tenant's VLANs for `ironic-networking`, such as `access/native_vlan=100`; an empty value
    /// removes them.
    #[arg(long, value_name = "MODE/native_vlan=N", value_parser = parse_switchport)]
    switchport: Option<serde_json::Value>,
    /// Whether the port belongs to a smart NIC.
    #[arg(long, value_name = "true|false")]
    is_smartnic: Option<bool>,
    /// Vendor of the network card.
    #[arg(long)]
    vendor: Option<String>,
    /// Site-defined category.
    #[arg(long)]
    category: Option<String>,
    /// Custom metadata; repeatable. Other keys are kept.
    #[arg(long, value_name = "KEY=VALUE")]
    extra: Vec<KeyValue>,
}

/// `port create`.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Name or id of the node
    node: String,
    /// MAC address
    address: String,
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    mutation: Mutation,
}

/// `port set`.
#[derive(Debug, clap::Args)]
pub(crate) struct Set {
    /// MAC address, name or id
    port: String,
    /// A new MAC address
    #[arg(long)]
    address: Option<String>,
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    version: Version,
    #[command(flatten)]
    mutation: Mutation,
}

/// `port delete`.
#[derive(Debug, clap::Args)]
pub(crate) struct Delete {
    /// MAC address, name or id
    port: String,
    #[command(flatten)]
    mutation: Mutation,
}

impl PortCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::List(list) => list.run(session).await,
            Self::Create(create) => create.run(session).await,
            Self::Set(set) => set.run(session).await,
            Self::Delete(delete) => delete.run(session).await,
        }
    }
}

impl List {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let page = async |page_token| {
            let (page_size, node) = (PAGE_SIZE, self.node.clone());
            let request = ListPortsRequest { page_size, page_token, node, stale_ok: false };
            let page = session.client.list_ports(request).await?;
            Ok((page.ports, page.next_page_token))
        };
        session.format.list(&pages(page).await?, &PORTS)
    }
}

impl Fields {
    /// The fields that are given, as paths of an update mask.
    fn paths(&self) -> Vec<String> {
        let named = [
            ("pxe_enabled", self.pxe_enabled.is_some()),
            ("physical_network", self.physical_network.is_some()),
            ("name", self.name.is_some()),
            ("description", self.description.is_some()),
            ("portgroup_id", self.portgroup.is_some()),
            ("local_link_connection", !self.local_link_connection.is_empty()),
            ("extra.switchport", self.switchport.is_some()),
            ("is_smartnic", self.is_smartnic.is_some()),
            ("vendor", self.vendor.is_some()),
            ("category", self.category.is_some()),
        ];
        let fields = named.into_iter().filter(|(_, is_set)| *is_set);
        let keys = self.extra.iter().map(|pair| format!("spec.extra.{}", pair.key));
        fields.map(|(field, _)| format!("spec.{field}")).chain(keys).collect()
    }

    async fn spec(mut self, session: &Session, address: String) -> Result<PortSpec, Failure> {
        let switchport = self.switchport.filter(|value| !value.is_null());
        self.extra.extend(switchport.map(|value| KeyValue { key: SWITCHPORT.to_owned(), value }));
        let portgroup_id = match self.portgroup.filter(|group| !group.is_empty()) {
            None => String::new(),
            Some(portgroup) => {
                let request = GetPortgroupRequest { portgroup, stale_ok: false };
                session.client.get_portgroup(request).await?.metadata.unwrap_or_default().id
            }
        };
        Ok(PortSpec {
            node_id: String::new(),
            address,
            pxe_enabled: self.pxe_enabled,
            physical_network: self.physical_network.unwrap_or_default(),
            extra: object(&self.extra),
            name: self.name.unwrap_or_default(),
            description: self.description.unwrap_or_default(),
            portgroup_id,
            local_link_connection: object(&self.local_link_connection),
            is_smartnic: self.is_smartnic.unwrap_or_default(),
            vendor: self.vendor.unwrap_or_default(),
            category: self.category.unwrap_or_default(),
            available_for_dynamic_portgroup: None,
        })
    }
}

impl Create {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let request = CreatePortRequest {
            command_id: self.mutation.command_id(),
            id: String::new(),
            node: self.node,
            spec: Some(self.fields.spec(session, self.address).await?),
        };
        let port = session.client.create_port(request).await?;
        session.format.show(&port, &PORTS)
    }
}

impl Set {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let address = self.address.iter().map(|_| "spec.address".to_owned());
        let paths: Vec<_> = address.chain(self.fields.paths()).collect();
        if paths.is_empty() {
            return Err(Failure::refused("nothing to change").hint("name a field, such as --extra"));
        }
        let request = UpdatePortRequest {
            command_id: self.mutation.command_id(),
            port: self.port,
            version: self.version.version,
            spec: Some(self.fields.spec(session, self.address.unwrap_or_default()).await?),
            update_mask: Some(FieldMask { paths }),
        };
        let port = session.client.update_port(request).await?;
        session.format.show(&port, &PORTS)
    }
}

impl Delete {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let (what, command_id) = (format!("port {}", self.port), self.mutation.command_id());
        session.client.delete_port(DeletePortRequest { command_id, port: self.port }).await?;
        session.deleted(&what)
    }
}
