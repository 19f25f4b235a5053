//! `node create`, `node set` and `node delete`.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bessemer_client::Error;
use bessemer_proto::message;
use bessemer_proto::v1::preview_changes_request::change::Request;
use bessemer_proto::v1::{
    CreateNodeRequest, DeleteNodeRequest, GetNodeRequest, Node, NodeSpec, PreviewChangesRequest,
    UpdateNodeRequest, preview_changes_request,
};
use prost_types::FieldMask;
use uuid::Uuid;

use super::columns::NODES;
use super::fan_out::{Change, NodeRequest};
use super::name::label;
use super::protect;
use super::selection::SelectedNodes;
use super::spec::{SpecArguments, unset_path};
use super::wait::print_warnings;
use crate::arguments::Mutation;
use crate::commands::disk_argument::{Disk, protected};
use crate::confirm;
use crate::failure::Failure;
use crate::session::Session;

/// The API's limit for one request.
const PREVIEWS_MAX: usize = 1000;

const KEEP_DISKS: &str =
    "to delete it and leave its disks as they are, first run `bessemer node maintenance on NODE`";

/// `node create`.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Node name; must be unique.
    #[arg(long, default_value = "", hide_default_value = true)]
    name: String,
    /// Node UUID. Default: a random one.
    #[arg(long, value_name = "UUID")]
    id: Option<Uuid>,
    /// MAC address of a network interface; repeatable. The agent looks up its node by these
    /// addresses.
    #[arg(long = "port", value_name = "MAC")]
    ports: Vec<String>,
    #[command(flatten)]
    spec: SpecArguments,
    #[command(flatten)]
    mutation: Mutation,
}

impl Create {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let node = session
            .client
            .create_node(CreateNodeRequest {
                command_id: self.mutation.command_id(),
                id: self.id.map(|id| id.to_string()).unwrap_or_default(),
                name: self.name,
                spec: Some(self.spec.spec()),
                port_addresses: self.ports,
                has_system: false,
            })
            .await?;
        print_warnings(&node, node.status.iter().flat_map(|it| &it.order_warnings));
        super::columns::answer(
            session.format,
            &node,
            &format!("enrolled, `{}`", super::name::state(&node)),
        )
    }
}

/// `node set`.
#[derive(Debug, clap::Args)]
pub(crate) struct Set {
    #[command(flatten)]
    change: Change,
    /// A new name, for one node
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    spec: SpecArguments,
    /// A field or key to remove, such as `owner`, `name` or `properties.memory_mb`; repeatable
    #[arg(long, value_name = "FIELD")]
    unset: Vec<String>,
    /// Keep a disk from being erased or written: its serial number, or a hint such as
    /// `wwn=0x5000c500a1b2c3d4`; repeatable. Adds to `properties.skip_block_devices`
    #[arg(long, value_name = "DISK", value_parser = protected, conflicts_with = "keep_system")]
    protect_disk: Vec<Disk>,
    /// With --lessee or --owner: give the new project all that the old one had, the running system
    /// and its data included. Changes all nodes or none
    #[arg(long)]
    keep_system: bool,
    /// Whether the lease ends when the node is undeployed
    #[arg(long, value_name = "true|false")]
    automatic_lessee: Option<bool>,
}

impl Set {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let update = self.update()?;
        if self.keep_system {
            return super::hand_over::run(session, &self.change, update).await;
        }
        if self.change.selection.is_dry_run() {
            let meant = self.change.selection.resolve(session).await?;
            let set = |node: &Node| {
                let mut request =
                    UpdateNodeRequest { node: label(node).to_owned(), ..update.clone() };
                protect::add(&mut request, node, &self.protect_disk);
                Request::UpdateNode(request)
            };
            return preview_edit(session, &meant, set).await;
        }
        let ask = async |NodeRequest { node, command_id, version }| {
            let mut request = UpdateNodeRequest { command_id, node, version, ..update.clone() };
            if !self.protect_disk.is_empty() {
                let get = message!(GetNodeRequest { node: request.node.clone() });
                let node = session.client.get_node(get).await?;
                let is_new = protect::add(&mut request, &node, &self.protect_disk);
                let only_protects = update.update_mask.iter().all(|it| it.paths == [protect::PATH]);
                // Without --version, a retry would send a newer version under the same command id.
                if !is_new && only_protects && version == 0 {
                    return Ok(node);
                }
            }
            Ok(session.client.update_node(request).await?)
        };
        let sentence = |node: &Node| format!("changed, version {}", node.version);
        self.change.each(session, ask, sentence).await
    }

    /// The update request, without a node.
    fn update(&self) -> Result<UpdateNodeRequest, Failure> {
        if self.name.is_some() && self.change.selection.single().is_none() {
            return Err(Failure::refused("--name requires a single node"));
        }
        let mut paths = self.spec.mask();
        paths.extend(self.name.as_ref().map(|_| "name".to_owned()));
        paths.extend(self.automatic_lessee.map(|_| "spec.automatic_lessee".to_owned()));
        if !self.protect_disk.is_empty() {
            if paths.iter().any(|it| it == protect::PATH) {
                return Err(Failure::refused(
                    "--protect-disk adds to skip_block_devices, which --property replaces; give only one of them",
                ));
            }
            paths.push(protect::PATH.to_owned());
        }
        for field in &self.unset {
            let path = unset_path(field);
            if paths.contains(&path) {
                return Err(Failure::refused(format!("`{field}` is both set and unset")));
            }
            paths.push(path);
        }
        if paths.is_empty() && !self.keep_system {
            return Err(Failure::refused("nothing to change")
                .hint("name a field, for example --property memory_mb=4096 or --unset owner"));
        }
        Ok(UpdateNodeRequest {
            name: self.name.clone().unwrap_or_default(),
            spec: Some(NodeSpec {
                automatic_lessee: self.automatic_lessee == Some(true),
                ..self.spec.spec()
            }),
            update_mask: Some(FieldMask { paths }),
            ..UpdateNodeRequest::default()
        })
    }
}

/// `node delete`.
#[derive(Debug, clap::Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    yes: confirm::Yes,
}

impl Delete {
    /// With several nodes, prints the last state of the deleted ones.
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let meant = self.change.selection.resolve_for(session, "delete").await?;
        if self.change.selection.is_dry_run() {
            let delete = |node: &Node| {
                let node = label(node).to_owned();
                Request::DeleteNode(DeleteNodeRequest { node, ..Default::default() })
            };
            return preview_edit(session, &meant, delete).await;
        }
        let asks = self.yes.at_terminal(session) == confirm::Confirm::Always;
        let shown = if asks { confirm_deletion(session, &meant).await? } else { [].into() };
        let delete = async |NodeRequest { node, command_id, version }| {
            let mut request = DeleteNodeRequest { command_id, node, version };
            if let Some(shown) = shown.get(&request.node) {
                request.node = shown.metadata.clone().unwrap_or_default().id;
                request.version = if version == 0 { shown.version } else { version };
            }
            session.client.delete_node(request).await.map_err(|error| {
                let outdated = confirm::as_outdated(&error).filter(|_| !shown.is_empty());
                outdated.unwrap_or_else(|| match error.reason() {
                    Some("ILLEGAL_TRANSITION") => Failure::from(error).hint(KEEP_DISKS),
                    _ => error.into(),
                })
            })
        };
        match meant {
            // Do not read the node first: a retry with the same command id must succeed after it is
            // gone.
            SelectedNodes::One(node) => {
                let what = format!("node {node}");
                delete(self.change.asked(node)).await?;
                session.deleted(&what)
            }
            SelectedNodes::Many(nodes) => {
                let read_and_delete = async |asked: NodeRequest| {
                    let node = asked.node.clone();
                    let request = GetNodeRequest { node, ..GetNodeRequest::default() };
                    let node = session.client.get_node(request).await?;
                    delete(asked).await?;
                    Ok(node)
                };
                self.change.all(session, &nodes, read_and_delete).await?;
                session.deleted(&format!("{} nodes", nodes.names.len()))
            }
        }
    }
}

/// Lists the nodes that would accept the request, and fails if others would refuse it.
async fn preview_edit(
    session: &Session,
    meant: &SelectedNodes,
    request: impl Fn(&Node) -> Request,
) -> Result<(), Failure> {
    let mut nodes = meant.read(session).await?;
    let mut refusals = Vec::new();
    for batch in nodes.chunks(PREVIEWS_MAX) {
        let change = |node: &Node| {
            let request = Some(request(node));
            message!(preview_changes_request::Change { request })
        };
        let request =
            message!(PreviewChangesRequest { changes: batch.iter().map(change).collect() });
        match session.client.preview_changes(request).await {
            Ok(preview) => refusals.extend(preview.outcomes.into_iter().map(|it| it.refusal)),
            // A reader may not preview a change.
            Err(Error::Refused(it)) => {
                eprintln!("warning: the change was not checked: {}", it.message);
                break;
            }
            Err(error) => return Err(error.into()),
        }
    }
    let mut refused = refusals.iter();
    nodes.retain(|_| refused.next().is_none_or(String::is_empty));
    session.format.list(&nodes, &NODES)?;
    refusals.retain(|it| !it.is_empty());
    refusals.dedup();
    if refusals.is_empty() { Ok(()) } else { Err(Failure::refused(refusals.join("; "))) }
}

/// Shows the nodes, and asks once. Returns the node for each selected name.
async fn confirm_deletion(
    session: &Session,
    meant: &SelectedNodes,
) -> Result<BTreeMap<String, Node>, Failure> {
    let nodes = meant.read(session).await?;
    let table = format!("{}\n", NODES.table(&nodes, false, SystemTime::now()).render());
    confirm::action(&table, "delete", &Vec::from_iter(nodes.iter().map(super::name::label)))?;
    Ok(meant.clone().names().into_iter().zip(nodes).collect())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        set: Set,
    }

    fn update(arguments: &[&str]) -> Result<UpdateNodeRequest, Failure> {
        Line::parse_from([&["set", "m1"], arguments].concat()).set.update()
    }

    #[test]
    fn unset_adds_field_to_mask_only() {
        let arguments = ["--name", "m2", "--property", "a=1", "--unset", "properties.b"];
        let update = update(&arguments).unwrap();
        let mask = update.update_mask.unwrap().paths;
        assert_eq!(mask, ["spec.properties.a", "name", "spec.properties.b"]);
        assert_eq!(update.name, "m2");
        let properties = update.spec.unwrap().properties.unwrap();
        assert_eq!(properties.fields.keys().collect::<Vec<_>>(), ["a"]);
    }

    #[test]
    fn rejects_empty_and_conflicting_updates() {
        assert!(
            update(&[]).unwrap_err().to_string().starts_with("error: nothing to change\nhint:")
        );
        let error = update(&["--owner", "x", "--unset", "owner"]).unwrap_err();
        assert_eq!(error.to_string(), "error: `owner` is both set and unset");
    }

    #[test]
    fn rejects_name_for_several_nodes() {
        for nodes in ["m1 m2", "m[1-2]", "--select owner=x"] {
            let line = format!("set --name m3 {nodes}");
            let set = Line::parse_from(line.split(' ')).set;
            let error = set.update().unwrap_err().to_string();
            assert!(error.contains("--name requires a single node"), "{line}: {error}");
        }
    }
}
