//! `bessemer allocation`: reserves nodes by their characteristics.

use bessemer_client::{Error, PAGE_SIZE, pages};
use bessemer_domain::ErrorCode;
use bessemer_domain::selector::{NodeKey, Selector};
use bessemer_proto::message;
use bessemer_proto::v1::{
    AddressRange, AllocateNodesRequest, Allocation, AllocationGroup, AllocationSpec,
    AllocationStatus, CreateAllocationRequest, DeleteAllocationRequest, GetAllocationRequest,
    ListAllocationsRequest, RenewAllocationsRequest, ReplaceAllocationRequest,
};
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use crate::arguments::{ArgumentError, KeyValue, Mutation, duration, object};
use crate::failure::Failure;
use crate::output::{Column, View, escaped, quantity};
use crate::session::Session;

const ALLOCATIONS: View<Allocation> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |it, _| name(it) },
        Column { title: "RESOURCE CLASS", wide: false, cell: |it, _| spec(it).resource_class },
        Column { title: "STATE", wide: false, cell: |it, _| status(it).state },
        Column { title: "NODE", wide: false, cell: |it, _| node(it) },
        Column { title: "ADDRESS", wide: true, cell: |it, _| status(it).address },
        Column { title: "OWNER", wide: true, cell: |it, _| spec(it).owner },
        Column { title: "ID", wide: true, cell: |it, _| id(it) },
        Column {
            title: "AGE",
            wide: false,
            cell: |it, now| {
                quantity::age(it.metadata.as_ref().and_then(|data| data.created_at.as_ref()), now)
            },
        },
        Column { title: "GROUP", wide: true, cell: |it, _| group(it).name },
        Column { title: "EXPIRES", wide: true, cell: |it, _| expiry(it) },
        Column { title: "ERROR", wide: false, cell: |it, _| status(it).last_error },
    ],
    name: label,
    fields: |it, _| {
        vec![
            ("Name", name(it)),
            ("ID", id(it)),
            ("State", status(it).state),
            ("Node", node(it)),
            ("Address", status(it).address),
            ("Error", status(it).last_error),
            ("Resource class", spec(it).resource_class),
            ("Traits", spec(it).traits.join(", ")),
            ("Candidate nodes", spec(it).candidate_nodes.join("\n")),
            ("Owner", spec(it).owner),
            ("Group", group(it).name),
            ("Selector", group(it).selector),
            ("Same", group(it).same),
            ("Spread", group(it).spread),
            ("Expires", expiry(it)),
        ]
    },
};

fn spec(allocation: &Allocation) -> AllocationSpec {
    allocation.spec.clone().unwrap_or_default()
}

fn status(allocation: &Allocation) -> AllocationStatus {
    allocation.status.clone().unwrap_or_default()
}

fn group(allocation: &Allocation) -> AllocationGroup {
    status(allocation).group.unwrap_or_default()
}

fn node(allocation: &Allocation) -> String {
    let AllocationStatus { node_name, node_id, .. } = status(allocation);
    if node_name.is_empty() { node_id } else { node_name }
}

fn expiry(allocation: &Allocation) -> String {
    status(allocation).expires_at.map(|at| quantity::instant(Some(&at))).unwrap_or_default()
}

/// The cluster checks the range.
fn ttl_seconds(text: &str) -> Result<u32, ArgumentError> {
    Ok(duration(text)?.as_secs().try_into().unwrap_or(u32::MAX))
}

fn id(allocation: &Allocation) -> String {
    allocation.metadata.as_ref().map(|metadata| metadata.id.clone()).unwrap_or_default()
}

fn name(allocation: &Allocation) -> String {
    allocation.metadata.as_ref().map(|metadata| metadata.name.clone()).unwrap_or_default()
}

/// The display name: the name, or the id if there is no name.
fn label(allocation: &Allocation) -> String {
    Some(name(allocation)).filter(|name| !name.is_empty()).unwrap_or_else(|| id(allocation))
}

#[derive(Debug, Subcommand)]
pub(crate) enum AllocationCommand {
    /// Allocate a matching node, or a group of nodes: all of them, or none.
    Create(Box<Create>),
    /// Move an allocation to a spare node, and raise a critical alert on the one that it had
    Replace(Replace),
    /// Postpone the expiry of allocations.
    Renew(Renew),
    /// List allocations
    List(List),
    /// Show an allocation.
    Show(Show),
    /// Delete an allocation and release its node.
    Delete(Delete),
}

/// `allocation create`.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// The resource class that the node must have
    #[arg(long, required_unless_present_any = ["node", "select", "add_to"], default_value = "", hide_default_value = true)]
    resource_class: String,
    /// Allocation name; must be unique. A node of the same name is preferred.
    #[arg(long, default_value = "", hide_default_value = true)]
    name: String,
    /// A trait that the node must have; repeatable
    #[arg(long = "trait", value_name = "TRAIT")]
    traits: Vec<String>,
    /// Name or id of a candidate node; repeatable. If given, only candidates are considered.
    #[arg(long = "candidate-node", value_name = "NODE")]
    candidate_nodes: Vec<String>,
    /// The project that gets the nodes. Those of the site are leased to it until the allocation ends
    #[arg(long, default_value = "", hide_default_value = true)]
    owner: String,
    /// Custom metadata; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    extra: Vec<KeyValue>,
    /// Allocate this node, by name or id, regardless of its state.
    #[arg(long, default_value = "", hide_default_value = true)]
    node: String,
    #[command(flatten)]
    group: Option<Group>,
    #[command(flatten)]
    mutation: Mutation,
}

// With any of these options, a shortage is a refusal, and leaves no failed allocation.
#[derive(Debug, clap::Args)]
#[group(conflicts_with = "node")]
struct Group {
    /// Allocate this many nodes, or none. The allocations are named NAME-1, NAME-2 and so on.
    #[arg(long, value_name = "N")]
    count: Option<u32>,
    /// A selector that each node must match, such as `extra.rack in (r1,r2),trait!=CUSTOM_GPU`.
    #[arg(long, value_name = "SELECTOR")]
    select: Option<Selector>,
    /// A node key, such as `extra.rack`, for which all nodes must have the same value.
    #[arg(long, value_name = "KEY", requires = "count")]
    same: Option<NodeKey>,
    /// A node key over whose values the nodes are distributed evenly.
    #[arg(long, value_name = "KEY", requires = "count")]
    spread: Option<NodeKey>,
    /// Maximum number of nodes with one value of --spread. Default: an equal share.
    #[arg(long, value_name = "N", requires = "spread")]
    max_per_value: Option<u32>,
    /// Free each node after this time, such as `10m`, unless it is deployed or renewed.
    #[arg(long, value_name = "DURATION", value_parser = ttl_seconds)]
    ttl: Option<u32>,
    /// Add --count members to this group, under the conditions that it was created with
    #[arg(long = "group", value_name = "GROUP", value_parser = NonEmptyStringValueParser::new(),
        conflicts_with_all = ["name", "resource_class", "traits", "candidate_nodes", "owner", "extra", "select", "same", "spread", "addresses"])]
    add_to: Option<String>,
    /// Give each member the lowest free address of a range, such as `10.1.0.10-99/24`
    #[arg(long, value_name = "FIRST-LAST/PREFIX")]
    addresses: Option<String>,
    /// The default route of the members
    #[arg(long, value_name = "ADDRESS", requires = "addresses")]
    gateway: Option<String>,
    /// Their DNS servers
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', requires = "addresses")]
    dns: Vec<String>,
    /// Put the address on a port of this physical network
    #[arg(long, value_name = "NAME", requires = "addresses")]
    physical_network: Option<String>,
}

/// `allocation replace`.
#[derive(Debug, clap::Args)]
pub(crate) struct Replace {
    /// Name or id
    allocation: String,
    /// The message of the old node's alert
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    mutation: Mutation,
}

/// `allocation renew`.
#[derive(Debug, clap::Args)]
pub(crate) struct Renew {
    /// Names or ids
    #[arg(value_name = "ALLOCATION", required_unless_present = "group")]
    allocations: Vec<String>,
    /// Renew all allocations that remain of this group.
    #[arg(long, conflicts_with = "allocations")]
    group: Option<String>,
    /// The new period, from now. Default: the allocation's own.
    #[arg(long, value_name = "DURATION", value_parser = ttl_seconds)]
    ttl: Option<u32>,
    #[command(flatten)]
    mutation: Mutation,
}

/// `allocation list`.
#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Filter by node name or id.
    #[arg(long, default_value = "", hide_default_value = true)]
    node: String,
    /// Filter by resource class.
    #[arg(long, default_value = "", hide_default_value = true)]
    resource_class: String,
    /// Filter by owner.
    #[arg(long, default_value = "", hide_default_value = true)]
    owner: String,
    /// Filter by state: `active` or `error`.
    #[arg(long, default_value = "", hide_default_value = true)]
    state: String,
    /// Filter by group.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
}

/// `allocation show`.
#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// Name or id
    allocation: String,
}

/// `allocation delete`.
#[derive(Debug, clap::Args)]
pub(crate) struct Delete {
    /// Name or id
    #[arg(required_unless_present = "group")]
    allocation: Option<String>,
    /// Delete all allocations of this group, or none if a node is deployed.
    #[arg(long, conflicts_with = "allocation", value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    #[command(flatten)]
    mutation: Mutation,
}

impl AllocationCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(session).await,
            Self::Replace(Replace { allocation, reason, mutation }) => {
                let command_id = mutation.command_id();
                let request = message!(ReplaceAllocationRequest { command_id, allocation, reason });
                let replaced = session.client.replace_allocation(request).await?;
                replaced.warnings.iter().for_each(|it| eprintln!("warning: {}", escaped(it)));
                session.format.show(&replaced.allocation.unwrap_or_default(), &ALLOCATIONS)
            }
            Self::Renew(renew) => renew.run(session).await,
            Self::List(list) => list.run(session).await,
            Self::Show(Show { allocation }) => {
                let request = GetAllocationRequest { allocation, stale_ok: false };
                let allocation = session.client.get_allocation(request).await?;
                session.format.show(&allocation, &ALLOCATIONS)
            }
            Self::Delete(delete) => delete.run(session).await,
        }
    }
}

impl Create {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let request = CreateAllocationRequest {
            command_id: self.mutation.command_id(),
            id: String::new(),
            name: self.name,
            spec: Some(AllocationSpec {
                resource_class: self.resource_class,
                traits: self.traits,
                candidate_nodes: self.candidate_nodes,
                owner: self.owner,
                extra: object(&self.extra),
            }),
            node: self.node,
        };
        if let Some(group) = self.group {
            return group.allocate(session, request).await;
        }
        let allocation = session.client.create_allocation(request).await?;
        session.format.show(&allocation, &ALLOCATIONS)?;
        match status(&allocation) {
            AllocationStatus { state, last_error, .. } if state == "error" => {
                let delete = format!("bessemer allocation delete {}", label(&allocation));
                Err(Failure::failed(last_error).hint(format!(
                    "`{delete}` deletes it; retry when a matching node is available"
                )))
            }
            _ => Ok(()),
        }
    }
}

impl Group {
    async fn allocate(
        self,
        session: &Session,
        each: CreateAllocationRequest,
    ) -> Result<(), Failure> {
        let request = AllocateNodesRequest {
            command_id: each.command_id,
            name: each.name,
            count: self.count,
            spec: each.spec,
            selector: self.select.unwrap_or_default().to_string(),
            same: self.same.map(|it| it.to_string()).unwrap_or_default(),
            spread: self.spread.map(|it| it.to_string()).unwrap_or_default(),
            max_per_value: self.max_per_value,
            ttl_seconds: self.ttl,
            group: self.add_to.unwrap_or_default(),
            addresses: self.addresses.map(|range| {
                message!(AddressRange {
                    range,
                    gateway: self.gateway.unwrap_or_default(),
                    dns_servers: self.dns,
                    physical_network: self.physical_network.unwrap_or_default(),
                })
            }),
        };
        let is_named = !request.name.is_empty() || !request.group.is_empty();
        let created = session.client.allocate_nodes(request).await?;
        if let ([only], None) = (&created.allocations[..], self.count) {
            return session.format.show(only, &ALLOCATIONS);
        }
        if !is_named {
            eprintln!("note: the group's name is {}", created.group);
        }
        session.format.list(&created.allocations, &ALLOCATIONS)
    }
}

impl Renew {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let is_group = self.group.is_some();
        let request = RenewAllocationsRequest {
            command_id: self.mutation.command_id(),
            allocations: self.allocations,
            group: self.group.unwrap_or_default(),
            ttl_seconds: self.ttl,
        };
        let renewed = session.client.renew_allocations(request).await.map_err(not_renewed)?;
        let count = renewed.allocations.len();
        let size = renewed.allocations.last().map_or(0, |it| group(it).size as usize);
        if is_group && count < size {
            eprintln!("note: {count} of the group's {size} allocations remain");
        }
        session.format.list(&renewed.allocations, &ALLOCATIONS)
    }
}

fn not_renewed(error: Error) -> Failure {
    if error.reason() != Some(ErrorCode::ResourceNotFound.reason()) {
        return error.into();
    }
    Failure::refused(error.to_string())
        .hint("nothing was renewed. An allocation that has expired is deleted; a group's name needs --group")
}

impl List {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let page = async |page_token| {
            let request = ListAllocationsRequest {
                page_size: PAGE_SIZE,
                page_token,
                node: self.node.clone(),
                resource_class: self.resource_class.clone(),
                owner: self.owner.clone(),
                state: self.state.clone(),
                stale_ok: false,
                group: self.group.clone().unwrap_or_default(),
            };
            let page = session.client.list_allocations(request).await?;
            Ok((page.allocations, page.next_page_token))
        };
        session.format.list(&pages(page).await?, &ALLOCATIONS)
    }
}

impl Delete {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let allocation = self.allocation.unwrap_or_default();
        let what = match &self.group {
            Some(group) => format!("allocation group {group}"),
            None => format!("allocation {allocation}"),
        };
        let request = DeleteAllocationRequest {
            command_id: self.mutation.command_id(),
            allocation,
            group: self.group.unwrap_or_default(),
        };
        session.client.delete_allocation(request).await?;
        session.deleted(&what)
    }
}
