//! Sends the orders that can destroy data or stop a running system.

use std::collections::BTreeMap;

use bessemer_client::{Client, Error, Goal};
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{ImageSpec, Node, NodeOrder, PowerTarget};

use super::fan_out::{NodeRequest, Verb};
use super::name::label;
use super::preview;
use super::refusal::with_options;
use super::selection::SelectedNodes;
use crate::commands::upload;
use crate::confirm::{self, Confirm};
use crate::failure::Failure;
use crate::output::escaped;
use crate::session::Session;

/// Sends an order without terms by its action's own RPC. A command id is bound to the RPC that first
/// used it, so this choice must never change: a retry would count as another request.
pub(crate) async fn send(client: &Client, order: NodeOrder) -> Result<Node, Error> {
    let Some(action) = order.action.clone() else { return client.submit_order(order).await };
    let mut plain = NodeOrder::new(action.clone(), &[]);
    plain.command_id.clone_from(&order.command_id);
    macro_rules! dispatch {
        ($($action:ident $method:ident),+) => {
            match action {
                $(Action::$action(mut it) if plain == order => {
                    it.command_id = order.command_id;
                    client.$method(it).await
                })+
                _ => client.submit_order(order).await,
            }
        };
    }
    bessemer_proto::with_orders!(dispatch)
}

/// The nodes of a destructive verb.
#[derive(Debug, clap::Args)]
pub(crate) struct Order {
    #[command(flatten)]
    pub(super) verb: Verb,
    /// The value that --dry-run printed; one for each node. The operation is refused if the
    /// machine, who uses it, its disks or the image have changed since
    #[arg(long, value_name = "FACTS", value_delimiter = ',')]
    expect: Vec<String>,
    /// Refuse the operation unless the node has this allocation
    #[arg(long, value_name = "NAME|ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    allocation: Option<String>,
    #[command(flatten)]
    yes: confirm::Yes,
    #[arg(skip)]
    pub(super) reset: Vec<String>,
    #[arg(skip)]
    pub(super) options: OrderOptions,
    #[arg(skip)]
    pub(super) exact_boot_timeout: bool,
}

impl Order {
    /// Previews the action on each node, or sends it and waits if `--wait` is given.
    pub(super) async fn run(
        &self,
        session: &Session,
        action: impl Fn(NodeRequest) -> Action,
        goal: impl Fn(&Node) -> Goal,
    ) -> Result<(), Failure> {
        let change = &self.verb.change;
        let example = action(change.asked(String::new()));
        let selection = match self.allocation {
            Some(_) => &change.selection.with_allocated(),
            None => &change.selection,
        };
        let meant = selection.resolve_for(session, name_of(&example)).await?;
        // A node can be allocated between the list and its order.
        let unallocated = matches!(&meant, SelectedNodes::Many(batch) if batch.unallocated);
        let order = |action| {
            let mut order = NodeOrder::new(action, &self.reset);
            order.expected_facts.clone_from(&self.expect);
            order.allocation = self.allocation.clone().unwrap_or_default();
            order.unallocated = unallocated;
            order.node_network_data = self.options.node_network_data;
            order.kexec = self.options.kexec;
            order.exact_boot_timeout = self.exact_boot_timeout;
            order
        };
        if change.selection.is_dry_run() {
            let nodes = meant.read(session).await?;
            return Box::pin(preview::show(session, &nodes, |node| {
                order(action(change.asked(node)))
            }))
            .await;
        }
        if !self.expect.is_empty() && meant.clone().names().len() > self.expect.len() {
            return Err(Failure::refused("--expect has fewer facts than there are nodes"));
        }
        let mut confirmed = BTreeMap::new();
        let asks = self.asks(session);
        if let Some(verb) = question_for(&example, asks) {
            let order = |node| order(action(change.asked(node)));
            confirmed = Box::pin(confirm(session, &meant, (verb, asks), order)).await?;
        }
        let ask = async |asked: NodeRequest| {
            let facts = confirmed.get(&asked.node).cloned().transpose().map_err(with_options)?;
            let mut order = order(action(asked));
            order.expected_facts.extend(facts);
            let node = Box::pin(send(&session.client, order)).await.map_err(|error| {
                let outdated = confirm::as_outdated(&error).filter(|_| !confirmed.is_empty());
                outdated.unwrap_or_else(|| with_options(error))
            })?;
            let goal = goal(&node);
            Ok((node, goal))
        };
        Box::pin(self.verb.each_of(session, Some(meant), ask)).await
    }

    /// `--expect` is a confirmation already.
    fn asks(&self, session: &Session) -> Confirm {
        if self.expect.is_empty() { self.yes.at_terminal(session) } else { Confirm::Never }
    }

    /// Uploads the file that `argument` names, if the caches cannot read it. A preview only hashes
    /// it.
    pub(super) async fn supply(
        &self,
        session: &Session,
        argument: &str,
        image: &mut ImageSpec,
    ) -> Result<(), Failure> {
        let is_dry_run = self.verb.change.selection.is_dry_run();
        if is_dry_run || self.asks(session) != Confirm::Never || !self.expect.is_empty() {
            upload::add_digest(argument, image)?;
        }
        if is_dry_run { Ok(()) } else { upload::if_needed(session, argument, image).await }
    }
}

/// Shows the previews, and asks once. Returns the facts or the refusal for each selected name. If
/// there is nothing to ask, it returns only the refusals.
async fn confirm(
    session: &Session,
    meant: &SelectedNodes,
    (verb, asks): (&str, Confirm),
    order: impl Fn(String) -> NodeOrder,
) -> Result<BTreeMap<String, Result<String, Error>>, Failure> {
    let nodes = meant.read(session).await?;
    let names = meant.clone().names();
    let requests = names.iter().map(|name| session.client.preview_order(order(name.clone())));
    let previews = preview::fetch(requests).await;
    if let [Err(error)] = &previews[..] {
        return Err(with_options(error.clone()));
    }
    if asks == Confirm::OnLoss && !previews.iter().flatten().any(|it| it.loses_data) {
        let refusals = names.into_iter().zip(previews);
        return Ok(refusals.filter_map(|(name, it)| Some((name, Err(it.err()?)))).collect());
    }
    let (mut shown, mut labels) = (String::new(), Vec::new());
    for (node, preview) in nodes.iter().zip(&previews) {
        match preview {
            Ok(preview) => {
                shown += &preview::text(preview, false);
                labels.push(label(node));
            }
            Err(error) => {
                eprintln!("{} is left out: {}\n", label(node), escaped(&error.to_string()))
            }
        }
    }
    if !labels.is_empty() {
        confirm::action(&shown, verb, &labels)?;
    }
    let facts = previews.into_iter().map(|it| it.map(|it| preview::confirmed_facts(&it)));
    Ok(names.into_iter().zip(facts).collect())
}

/// The verb of the question. `None` if the action needs no preview to rule a question out.
fn question_for(action: &Action, asks: Confirm) -> Option<&'static str> {
    let only_stops = matches!(action, Action::Power(_) | Action::Rescue(_) | Action::Inspect(_));
    if asks == Confirm::Never || (asks == Confirm::OnLoss && only_stops) {
        return None;
    }
    Some(match action {
        Action::ProvideAndDeploy(_) => "clean and deploy",
        Action::Provide(_) => "clean and provide",
        Action::Stage(_) => "stage the image on",
        Action::Power(it) => match it.target() {
            PowerTarget::On => return None,
            PowerTarget::Reboot | PowerTarget::SoftReboot => "reboot",
            PowerTarget::Nmi => "send an NMI to",
            _ => "power off",
        },
        other => name_of(other),
    })
}

/// The action's name in `SelectNodes`.
fn name_of(action: &Action) -> &'static str {
    match action {
        Action::ProvideAndDeploy(_) => "provide-and-deploy",
        Action::Stage(_) => "stage",
        Action::Rebuild(_) => "rebuild",
        Action::Undeploy(_) => "undeploy",
        Action::Provide(_) => "provide",
        Action::Inspect(_) => "inspect",
        Action::Clean(_) => "clean",
        Action::Service(_) => "service",
        Action::Rescue(_) => "rescue",
        Action::Power(it) if it.target() == PowerTarget::On => "power-on",
        Action::Power(_) => "power-off",
        _ => "deploy",
    }
}

/// The options that apply to one order, and that no rebuild inherits.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct OrderOptions {
    /// Put each node's own `network_data` on its config drive
    #[arg(long, help_heading = "Config drive")]
    pub(crate) node_network_data: bool,
    /// Start the system from the agent, without a firmware boot, where that is possible. Needs a
    /// config drive, and cloud-init in the image
    #[arg(long, help_heading = "Image")]
    pub(crate) kexec: bool,
}
