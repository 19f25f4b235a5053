//! `bessemer volume`: connectors and targets for remote storage.

use bessemer_client::{PAGE_SIZE, pages};
use bessemer_proto::v1::{
    CreateVolumeConnectorRequest, CreateVolumeTargetRequest, DeleteVolumeConnectorRequest,
    DeleteVolumeTargetRequest, GetVolumeConnectorRequest, GetVolumeTargetRequest,
    ListVolumeConnectorsRequest, ListVolumeTargetsRequest, UpdateVolumeConnectorRequest,
    UpdateVolumeTargetRequest, VolumeConnector, VolumeConnectorSpec, VolumeTarget,
    VolumeTargetSpec,
};
use clap::Subcommand;

use crate::arguments::{KeyValue, Mutation, Version, add, put};
use crate::failure::Failure;
use crate::output::{Column, View};
use crate::session::Session;

const CONNECTORS: View<VolumeConnector> = View {
    columns: &[
        Column { title: "ID", wide: false, cell: |it, _| connector_id(it) },
        Column { title: "NODE", wide: false, cell: |it, _| connector(it).node_id },
        Column { title: "TYPE", wide: false, cell: |it, _| connector(it).r#type },
        Column { title: "CONNECTOR ID", wide: false, cell: |it, _| connector(it).connector_id },
    ],
    name: connector_id,
    fields: |it, _| {
        vec![
            ("ID", connector_id(it)),
            ("Node", connector(it).node_id),
            ("Type", connector(it).r#type),
            ("Connector ID", connector(it).connector_id),
            ("Version", it.version.to_string()),
        ]
    },
};

const TARGETS: View<VolumeTarget> = View {
    columns: &[
        Column { title: "ID", wide: false, cell: |it, _| target_id(it) },
        Column { title: "NODE", wide: false, cell: |it, _| target(it).node_id },
        Column {
            title: "BOOT INDEX",
            wide: false,
            cell: |it, _| target(it).boot_index.to_string(),
        },
        Column { title: "TYPE", wide: false, cell: |it, _| target(it).volume_type },
        Column { title: "VOLUME", wide: false, cell: |it, _| target(it).volume_id },
    ],
    name: target_id,
    fields: |it, _| {
        vec![
            ("ID", target_id(it)),
            ("Node", target(it).node_id),
            ("Boot index", target(it).boot_index.to_string()),
            ("Type", target(it).volume_type),
            ("Volume", target(it).volume_id),
            ("Version", it.version.to_string()),
        ]
    },
};

fn connector(it: &VolumeConnector) -> VolumeConnectorSpec {
    it.spec.clone().unwrap_or_default()
}

fn connector_id(it: &VolumeConnector) -> String {
    it.metadata.as_ref().map(|metadata| metadata.id.clone()).unwrap_or_default()
}

fn target(it: &VolumeTarget) -> VolumeTargetSpec {
    it.spec.clone().unwrap_or_default()
}

fn target_id(it: &VolumeTarget) -> String {
    it.metadata.as_ref().map(|metadata| metadata.id.clone()).unwrap_or_default()
}

#[derive(Debug, Subcommand)]
pub(crate) enum VolumeCommand {
    /// Manage volume connectors: a node's identifiers on a storage network.
    #[command(subcommand)]
    Connector(PartCommand<ConnectorFields>),
    /// Manage volume targets: a node's remote volumes.
    #[command(subcommand)]
    Target(PartCommand<TargetFields>),
}

/// Subcommands that connectors and targets share.
#[derive(Debug, Subcommand)]
pub(crate) enum PartCommand<F: clap::Args> {
    /// List all entries.
    List {
        /// Filter by node name or id.
        #[arg(long, default_value = "", hide_default_value = true)]
        node: String,
    },
    /// Show one entry.
    Show {
        /// Id of the entry.
        id: String,
    },
    /// Create an entry.
    Create {
        /// Name or id of the node
        node: String,
        #[command(flatten)]
        fields: F,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// Update the given fields, and keep the others.
    Set {
        /// Id of the entry.
        id: String,
        #[command(flatten)]
        fields: F,
        #[command(flatten)]
        version: Version,
        #[command(flatten)]
        mutation: Mutation,
    },
    /// Delete an entry.
    Delete {
        /// Id of the entry.
        id: String,
        #[command(flatten)]
        mutation: Mutation,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct ConnectorFields {
    /// iqn, ip, mac, wwnn, wwpn, port or portgroup
    #[arg(long = "type")]
    kind: Option<String>,
    /// The identifier; must be unique within its type.
    #[arg(long)]
    connector_id: Option<String>,
    /// Custom metadata; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    extra: Vec<KeyValue>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct TargetFields {
    /// Volume type, such as `iscsi` or `fibre_channel`.
    #[arg(long = "type")]
    kind: Option<String>,
    /// Boot index; 0 is the boot volume.
    #[arg(long, value_name = "N")]
    boot_index: Option<u32>,
    /// Id of the volume in the storage system.
    #[arg(long)]
    volume_id: Option<String>,
    /// Connection property; repeatable. KEY=@FILE keeps a password off the command line.
    #[arg(long = "property", value_name = "KEY=VALUE")]
    properties: Vec<KeyValue>,
    /// Custom metadata; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    extra: Vec<KeyValue>,
}

impl ConnectorFields {
    /// Overrides the fields of `spec` that were given.
    fn over(self, mut spec: VolumeConnectorSpec) -> VolumeConnectorSpec {
        put(&mut spec.r#type, self.kind);
        put(&mut spec.connector_id, self.connector_id);
        add(&mut spec.extra, &self.extra);
        spec
    }
}

impl TargetFields {
    /// Overrides the fields of `spec` that were given.
    fn over(self, mut spec: VolumeTargetSpec) -> VolumeTargetSpec {
        put(&mut spec.volume_type, self.kind);
        put(&mut spec.boot_index, self.boot_index);
        put(&mut spec.volume_id, self.volume_id);
        add(&mut spec.properties, &self.properties);
        add(&mut spec.extra, &self.extra);
        spec
    }
}

impl VolumeCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Connector(command) => run_on_connectors(command, session).await,
            Self::Target(command) => run_on_targets(command, session).await,
        }
    }
}

async fn run_on_connectors(
    command: PartCommand<ConnectorFields>,
    session: &Session,
) -> Result<(), Failure> {
    let client = &session.client;
    let get = async |connector| {
        client.get_volume_connector(GetVolumeConnectorRequest { connector, stale_ok: false }).await
    };
    let found = match command {
        PartCommand::List { node } => {
            let page = async |page_token| {
                let (page_size, node) = (PAGE_SIZE, node.clone());
                let request =
                    ListVolumeConnectorsRequest { page_size, page_token, node, stale_ok: false };
                let page = client.list_volume_connectors(request).await?;
                Ok((page.connectors, page.next_page_token))
            };
            return session.format.list(&pages(page).await?, &CONNECTORS);
        }
        PartCommand::Delete { id, mutation } => {
            let (what, command_id) = (format!("volume connector {id}"), mutation.command_id());
            let request = DeleteVolumeConnectorRequest { command_id, connector: id };
            client.delete_volume_connector(request).await?;
            return session.deleted(&what);
        }
        PartCommand::Show { id } => get(id).await?,
        PartCommand::Create { node, fields, mutation } => {
            let request = CreateVolumeConnectorRequest {
                command_id: mutation.command_id(),
                id: String::new(),
                node,
                spec: Some(fields.over(VolumeConnectorSpec::default())),
            };
            client.create_volume_connector(request).await?
        }
        PartCommand::Set { id, fields, version, mutation } => {
            let found = get(id).await?;
            let request = UpdateVolumeConnectorRequest {
                command_id: mutation.command_id(),
                connector: connector_id(&found),
                version: version.or(found.version),
                spec: Some(fields.over(connector(&found))),
            };
            client.update_volume_connector(request).await?
        }
    };
    session.format.show(&found, &CONNECTORS)
}

/// All volume targets, page by page.
async fn all_targets(
    session: &Session,
    node: &str,
) -> Result<Vec<VolumeTarget>, bessemer_client::Error> {
    pages(async |page_token| {
        let (page_size, node) = (PAGE_SIZE, node.to_owned());
        let request = ListVolumeTargetsRequest { page_size, page_token, node, stale_ok: false };
        let page = session.client.list_volume_targets(request).await?;
        Ok((page.targets, page.next_page_token))
    })
    .await
}

async fn run_on_targets(
    command: PartCommand<TargetFields>,
    session: &Session,
) -> Result<(), Failure> {
    let client = &session.client;
    let get = async |target| {
        client.get_volume_target(GetVolumeTargetRequest { target, stale_ok: false }).await
    };
    let found = match command {
        PartCommand::List { node } => {
            return session.format.list(&all_targets(session, &node).await?, &TARGETS);
        }
        PartCommand::Delete { id, mutation } => {
            let (what, command_id) = (format!("volume target {id}"), mutation.command_id());
            let request = DeleteVolumeTargetRequest { command_id, target: id };
            client.delete_volume_target(request).await?;
            return session.deleted(&what);
        }
        PartCommand::Show { id } => get(id).await?,
        PartCommand::Create { node, fields, mutation } => {
            let request = CreateVolumeTargetRequest {
                command_id: mutation.command_id(),
                id: String::new(),
                node,
                spec: Some(fields.over(VolumeTargetSpec::default())),
            };
            client.create_volume_target(request).await?
        }
        PartCommand::Set { id, fields, version, mutation } => {
            let found = get(id).await?;
            let request = UpdateVolumeTargetRequest {
                command_id: mutation.command_id(),
                target: target_id(&found),
                version: version.or(found.version),
                spec: Some(fields.over(target(&found))),
            };
            client.update_volume_target(request).await?
        }
    };
    session.format.show(&found, &TARGETS)
}
