//! Resolves the request for a rollout.

use std::collections::BTreeMap;

use bessemer_domain::boot::queries::kexec::{FirmwareBoot, Start};
use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{Node, Verb};
use bessemer_domain::order::queries::preview::preview_turn;
use bessemer_domain::order::queries::resolve::Facts;
use bessemer_domain::order::queries::warnings::of_network_cards;
use bessemer_domain::order::{DeployOrder, DeploymentInput, Origin, Part};
use bessemer_domain::rollout::{NODES_MAX, RolloutOptions, RolloutSpec, RolloutWork};
use bessemer_domain::{Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::{deployment, rollout};

use super::options;
use crate::handlers::api::Api;
use crate::handlers::deployment::config_drive::{check_first_boot, parse_deployment};
use crate::handlers::deployment::facts::Found;
use crate::handlers::node::order_message::{make_timeout_exact, parse_reset};
use crate::handlers::reference::NodeReference;

/// A rollout as the ledger takes it.
pub(super) struct ResolvedRollout {
    pub(super) spec: RolloutSpec,
    pub(super) options: RolloutOptions,
    pub(super) nodes: Vec<NodeId>,
    pub(super) image_bytes: Option<u64>,
    pub(super) warning: Option<String>,
}

impl Api {
    pub(super) async fn resolve_rollout(
        &self,
        project: Option<&str>,
        state: &State,
        request: &v1::CreateRolloutRequest,
    ) -> Result<ResolvedRollout, RequestError> {
        if request.nodes.len() > NODES_MAX {
            let reason = format!("are more than {NODES_MAX}");
            return Err(Invalid::new("nodes", &request.nodes.len().to_string(), reason).into());
        }
        let id = |reference: &String| reference.parse::<NodeReference>()?.id(state);
        let nodes = request.nodes.iter().map(id).collect::<Result<Vec<_>, RequestError>>()?;
        let options = options::from_proto(state, request)?;
        if !options.runbooks.is_empty() {
            rollout::check_for_runbooks(request)?;
            let spec = rollout::spec_from_proto(request, RolloutWork::Runbooks)?;
            return Ok(ResolvedRollout { spec, options, nodes, image_bytes: None, warning: None });
        }
        let (work, Found { image, mut warning, .. }) =
            Box::pin(self.resolve_work(project, state, request, &nodes)).await?;
        let spec = rollout::spec_from_proto(request, work)?;
        let (mut image_bytes, mut kexec_warning) = (None, None);
        if let Some(order) = spec.order() {
            let image = match image {
                Some(image) => Some(image),
                None => self.find_prepared(&order.spec).await,
            };
            image_bytes = image.as_ref().and_then(|it| Some(it.resolved.as_ref()?.raw_size_bytes));
            if let Ok(plan) = state.plan_rollout(&spec, &options, &nodes, image_bytes) {
                let canaries = spec.limits.canary as usize;
                self.check_rollout(state, &order.spec, &plan.nodes, canaries, image.as_ref())?;
                kexec_warning = firmware_boot_warning(state, &spec, &options, &plan.nodes);
            }
        }
        warning = warning.or(kexec_warning);
        Ok(ResolvedRollout { spec, options, nodes, image_bytes, warning })
    }

    async fn resolve_work(
        &self,
        project: Option<&str>,
        state: &State,
        request: &v1::CreateRolloutRequest,
        nodes: &[NodeId],
    ) -> Result<(RolloutWork, Found), RequestError> {
        let required = |field| Invalid::new(field, "", "is required");
        let given = request.spec.as_ref().ok_or_else(|| required("spec"))?;
        let deployment = given.deployment.clone().ok_or_else(|| required("spec.deployment"))?;
        let mut input = parse_deployment(deployment).await.map_err(|it| it.under("spec"))?;
        if request.exact_boot_timeout {
            make_timeout_exact(&mut input);
        }
        let is_rebuild = is_rebuild(&given.verb).map_err(|invalid| invalid.under("spec"))?;
        let interface = match input.interface {
            Some(named) => named,
            None => interface_of(state, nodes)?.unwrap_or_default(),
        };
        let mut targets: Vec<_> = nodes.iter().filter_map(|id| state.node(*id)).collect();
        let mut found =
            self.look_up(project, &input, targets.first().copied(), Origin::Caller).await?;
        let mut order = self.order_for_many(state, interface, &input, &found.facts)?;
        order.reset = parse_reset(&request.reset, is_rebuild)?;
        order.options = deployment::options_of_rollout(request);
        if order.options.node_network_data {
            found.warning = check_network_data(state, &order.spec, &targets)?.or(found.warning);
        }
        // The warnings about the network are not for nodes that keep their network data.
        if is_rebuild && order.reset.keeps(Part::ConfigDrive) && !has_network_data(&order.spec) {
            targets.retain(|node| {
                !state.rebuild_basis(node, true).is_some_and(|basis| has_network_data(&basis.spec))
            });
        }
        check_first_boot(state, &mut order, &targets, true).await?;
        self.pin_digest(None, &mut order, false).await?;
        let work =
            if is_rebuild { RolloutWork::Rebuild(order) } else { RolloutWork::Deploy(order) };
        Ok((work, found))
    }

    /// The order for several nodes that have this deploy interface.
    pub(crate) fn order_for_many(
        &self,
        state: &State,
        interface: DeployInterface,
        input: &DeploymentInput,
        facts: &Facts,
    ) -> Result<Box<DeployOrder>, Invalid> {
        let spec = facts.check_for_many(state, interface, input).map_err(|it| it.under("spec"))?;
        self.check_deployment_enabled(&spec).map_err(|invalid| invalid.under("spec"))?;
        Ok(Box::new(DeployOrder { content: facts.content(), ..spec.into() }))
    }

    /// Refuses a rollout that cannot succeed: a canary would fail, or every node would. Any other
    /// node that is not ready fails in its turn, untouched.
    fn check_rollout(
        &self,
        state: &State,
        spec: &DeploymentSpec,
        nodes: &[NodeId],
        canaries: usize,
        image: Option<&v1::Image>,
    ) -> Result<(), RequestError> {
        let nodes = nodes.iter().filter_map(|id| state.node(*id));
        let mut checks = nodes.map(|node| self.require_ready(state, node, spec, image));
        checks.clone().take(canaries).collect::<Result<(), _>>()?;
        match checks.next() {
            Some(Err(first)) if checks.all(|check| check.is_err()) => Err(first),
            _ => Ok(()),
        }
    }
}

fn is_rebuild(verb: &str) -> Result<bool, Invalid> {
    match if verb.is_empty() { Verb::Deploy } else { verb.parse()? } {
        Verb::Deploy => Ok(false),
        Verb::Rebuild => Ok(true),
        _ => Err(Invalid::new("verb", verb, "is neither deploy nor rebuild")),
    }
}

/// Refuses a rollout with a node that has no network data. Returns the first warning about any.
fn check_network_data(
    state: &State,
    spec: &DeploymentSpec,
    nodes: &[&Node],
) -> Result<Option<String>, Invalid> {
    let mut spec = spec.clone();
    spec.config_drive.get_or_insert_default().check_no_network_data()?;
    let mut warning = None;
    for node in nodes {
        spec.config_drive.get_or_insert_default().network_data = Some(node.own_network_data()?);
        warning = warning.or_else(|| of_network_cards(state, &spec, &[node]));
    }
    Ok(warning)
}

fn has_network_data(spec: &DeploymentSpec) -> bool {
    spec.config_drive.as_ref().is_some_and(|it| it.network_data.is_some())
}

/// The deploy interface that the nodes have; none when there is no node.
fn interface_of(state: &State, nodes: &[NodeId]) -> Result<Option<DeployInterface>, RequestError> {
    let known = nodes.iter().filter_map(|id| state.node(*id));
    let found: BTreeMap<_, _> = known
        .map(|node| Ok((node.spec.instance_deploy_interface()?.into_str(), node)))
        .collect::<Result<_, Invalid>>()?;
    let mut found = found.into_iter();
    let (first, second) = (found.next(), found.next());
    if let (Some((one, node)), Some((other, its))) = (first, second) {
        let reason = format!(
            "is required: the nodes have different ones, {} `{one}` and {} `{other}`",
            node.label(),
            its.label()
        );
        return Err(Invalid::new("spec.deployment.deploy_interface", "", reason).into());
    }
    Ok(first.map(|(_, node)| node.spec.instance_deploy_interface()).transpose()?)
}

/// Tells the caller at once if the last node of a rollout with `kexec` will not use it.
fn firmware_boot_warning(
    state: &State,
    spec: &RolloutSpec,
    options: &RolloutOptions,
    nodes: &[NodeId],
) -> Option<String> {
    if !spec.order()?.options.kexec {
        return None;
    }
    let last = *nodes.last()?;
    let start = match nodes.len() <= spec.limits.canary as usize {
        true => Start::Firmware(FirmwareBoot::Canary),
        false => preview_turn(state, spec, options, last).ok()?.start?,
    };
    let label = state.node(last)?.label();
    (start != Start::Kexec).then(|| format!("node {label}: {}", start.note()))
}
