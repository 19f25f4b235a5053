//! The consequences of an order that its caller may not expect.

use uuid::Uuid;

use crate::boot::{StaticNetwork, drive_network_problem};
use crate::deployment::{ConfigDrive, DeployInterface, DeploymentSpec};
use crate::disk::queries::installer::has_id;
use crate::disk::selection::selected;
use crate::machine::State;
use crate::model::ids::PlanId;
use crate::network::port::{LinkKey, MacAddress};
use crate::node::Node;
use crate::order::Action;
use crate::plan::Step;
use crate::plan::rules::{interface_of, is_cleaned};

/// The warnings for an order that is given to the node now. They are not stored.
#[must_use]
pub fn of_order(state: &State, node: &Node, action: &Action) -> Vec<String> {
    let cleans = matches!(action, Action::Provide | Action::Clean(_) | Action::ProvideAndDeploy(_));
    let is_in_band = !node.spec.interface("inspect").ends_with("redfish");
    let inspects = *action == Action::Inspect && is_in_band;
    let mut warnings = Vec::new();
    // A selection skips such a node, so the caller has named it.
    if (cleans || inspects) && state.system(node).is_some() {
        let effect =
            if cleans { "cleaning or a deployment erases it" } else { "the inspection stops it" };
        warnings.push(format!(
            "the machine has a system that is not adopted, and {effect}; `node abort` stops \
             this operation, and `node adopt` keeps the system"
        ));
    }
    if *action == Action::Undeploy
        && interface_of(node) == DeployInterface::Noop
        && is_cleaned(state, node)
    {
        warnings.push(
            "the machine is powered off and cleaned, which erases its disks: its deployment is \
             `noop`, but the node's own deploy_interface is not, and automated_clean is on"
                .to_owned(),
        );
    }
    if let (Action::Deploy(_) | Action::ProvideAndDeploy(_), Some(source)) =
        (action, node.critical_source())
    {
        warnings.push(format!("the node has a critical alert from `{source}`"));
    }
    if let (Action::Deploy(_) | Action::ProvideAndDeploy(_), Some((old, address))) =
        (action, state.rival_for_address(node))
    {
        let old = old.label();
        warnings.push(format!("the replaced node {old} still has a system with the address {address}; undeploy it or power it off"));
    }
    if let Action::Clean(steps) = action {
        warnings.extend(of_step_order(state, node, steps));
    }
    warnings
}

/// The warning for built-in clean steps that run in another order than they are listed in.
fn of_step_order(state: &State, node: &Node, steps: &[Step]) -> Option<String> {
    let built_in = steps.iter().filter(|it| it.asked().is_none());
    let listed: Vec<_> = built_in.map(|it| it.on(node)).collect();
    let plan = state.manual_cleaning_plan(PlanId::new(Uuid::nil()), &listed);
    let planned = plan.steps.iter().map(|it| &it.step).filter(|it| listed.contains(it));
    let names: Vec<_> = planned.clone().map(Step::name).collect();
    planned.ne(&listed).then(|| format!("the clean steps run in this order: {}", names.join(", ")))
}

/// The warning for the preview of a deployment that gives nobody a way to log in.
#[must_use]
pub fn of_login(spec: &DeploymentSpec) -> Option<String> {
    let has_login = spec.config_drive.as_ref().is_some_and(ConfigDrive::may_give_login);
    (spec.deploy_interface == DeployInterface::Direct && !has_login).then(|| {
        "the deployment has no SSH key and no user data, so nobody can log in unless the image has \
         an account of its own; add one (in a command, --ssh-key or --user-data)"
            .to_owned()
    })
}

/// Why cloud-init cannot use the network data of the deployment's config drive.
#[must_use]
pub fn of_network_format(spec: &DeploymentSpec) -> Option<String> {
    let problem = drive_network_problem(spec.config_drive.as_ref()?.network_data.as_ref()?)?;
    Some(format!("cloud-init cannot use the config drive's network data: it {problem}"))
}

/// The warning for a deployment without network data, on nodes that may have no DHCP.
#[must_use]
pub fn of_network(spec: &DeploymentSpec, nodes: &[&Node]) -> Option<String> {
    let drive = spec.config_drive.as_ref();
    if drive.and_then(|it| it.network_data.as_ref()).is_some_and(|it| !it.is_empty()) {
        return None;
    }
    let mut paths = drive.iter().flat_map(|it| &it.files).flat_map(|it| &it.paths);
    let has_file = paths.any(|it| it.ends_with("network_data.json") || it == "network-config");
    let is_static = |node: &&Node| {
        StaticNetwork::read(&node.spec.network_data).is_ok_and(|network| network.is_some())
    };
    (spec.image.is_some() && !has_file && nodes.iter().any(is_static)).then(|| {
        "a node's network_data is only for the deploy ramdisk, and this deployment has none; \
         unless the image or DHCP configures the network, add network_data.json to the config \
         drive, or ask for the node's own"
            .to_owned()
    })
}

/// The warning for network data that names only the network cards of other machines.
#[must_use]
pub fn of_network_cards(state: &State, spec: &DeploymentSpec, nodes: &[&Node]) -> Option<String> {
    let links = spec.config_drive.as_ref()?.network_data.as_ref()?.get("links")?.as_array()?;
    let cards = links.iter().filter(|it| it["type"] != "bond" && it["type"] != "vlan");
    let named: Vec<MacAddress> =
        cards.filter_map(|it| it["ethernet_mac_address"].as_str()?.parse().ok()).collect();
    let first = named.first()?;
    let is_port = |it: &MacAddress| state.ports().find(&LinkKey::Address(*it)).is_some();
    let is_foreign = |node: &&&Node| {
        let seen = node.inventory.iter().flat_map(|it| &it.interfaces);
        let mut own: Vec<MacAddress> = seen.filter_map(|it| it.mac_address.parse().ok()).collect();
        // A node may have a port for only one of its cards.
        let is_known = !own.is_empty() || named.iter().any(is_port);
        own.extend(state.ports().of(node.id).map(|it| it.spec.address));
        is_known && !named.iter().any(|it| own.contains(it))
    };
    let mut foreign = nodes.iter().filter(is_foreign);
    let label = foreign.next()?.label();
    let more = match foreign.count() {
        0 => String::new(),
        count => format!(" or of {count} more nodes"),
    };
    Some(format!(
        "the config drive's network data is for {first}, which is no network card of {label}{more}, \
         so such a system will have no network; give each node its own network data, or record a \
         new card with `port create`"
    ))
}

/// The warning for a rebuild by an installer whose hints have the id of no known disk.
#[must_use]
pub fn of_installer_disk(state: &State, node: &Node, spec: &DeploymentSpec) -> Option<String> {
    let known = state.known_disks(node);
    let is_new = has_id(&spec.root_device) && selected(&spec.root_device, &known).is_empty();
    (spec.installation.is_some() && node.deployment.is_some() && !known.is_empty() && is_new).then(|| {
        "root_device matches no known disk, and is taken for a new one; if the machine lacks it, \
         the system is stopped and the deployment fails"
            .to_owned()
    })
}

/// The warning for a deployment on a node that another caller may have allocated. `project` is the
/// caller's.
#[must_use]
pub fn of_allocation(state: &State, node: &Node, project: Option<&str>) -> Option<String> {
    let allocation = state.allocation(node.allocation?)?;
    (project != Some(allocation.spec.owner.as_str())).then(|| {
        format!(
            "the node is allocated to {}, whose owner may expect to deploy it; if that is you, \
             name the allocation in the request",
            state.allocation_label(allocation.id)
        )
    })
}
