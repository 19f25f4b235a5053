//! The invariants of tenant isolation, checked against the switch ports and the running code.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::State;
use bessemer_domain::machine::rules::tenancy::Inherited;
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::model::node::{Node, ProvisionState, Step, StepStatus};

use crate::invariants::{Verdict, Violation};
use crate::search::fleet::{Machine, Running, Segment, machine_of};

const ONE_PROJECT: &str = "one_project_per_network";
const OWN_NETWORK: &str = "code_stays_on_its_network";
const CLOSED_DISKS: &str = "used_disks_stay_closed";

/// The project whose code and data are on a machine's disks.
#[derive(Debug, Default)]
struct Occupant {
    project: String,
    is_owner: bool,
    /// The node's last owner while the project had it.
    owner: String,
    /// The networks that it was given while it had the node.
    networks: BTreeSet<Segment>,
    is_adopted_after_restore: bool,
    /// The last deployment that was requested while the project had the node.
    deployment: Option<CommandId>,
}

#[derive(Debug, Default)]
pub(in crate::search) struct Isolation {
    occupants: BTreeMap<usize, Occupant>,
    /// The project for which each VIF was attached to a machine.
    vif_projects: BTreeMap<(usize, String), String>,
    /// The machines that break each invariant now. Only the start of a violation is reported.
    broken: BTreeSet<(&'static str, usize)>,
    has_changed_hands: bool,
}

impl Isolation {
    pub(in crate::search) fn vif_attached(&mut self, id: &str, node: &Node) {
        let attached = machine_of(node).map(|it| ((it, id.to_owned()), tenant(node).to_owned()));
        self.vif_projects.extend(attached);
    }

    /// An adoption gives the disks to the node's tenant. If they were that project's already, its
    /// system may stay on the networks that it was given.
    pub(in crate::search) fn adopted(&mut self, node: &Node, is_after_restore: bool) {
        let Some(machine) = machine_of(node) else { return };
        let earlier = self.occupants.remove(&machine).filter(|it| it.project == tenant(node));
        let occupant = Occupant {
            networks: earlier.map(|it| it.networks).unwrap_or_default(),
            project: tenant(node).to_owned(),
            is_owner: node.spec.lessee.is_empty(),
            owner: node.spec.owner.clone(),
            is_adopted_after_restore: is_after_restore,
            ..Occupant::default()
        };
        self.occupants.insert(machine, occupant);
    }

    /// A project is given a way to the disks.
    pub(in crate::search) fn entered(&self, project: &str, node: &Node) -> Verdict {
        let Some(occupant) = machine_of(node).and_then(|it| self.occupants.get(&it)) else {
            return Ok(());
        };
        // An owner controls the BMC of a machine that it leases out.
        if project == occupant.owner || ["", project].contains(&occupant.project.as_str()) {
            return Ok(());
        }
        Err(Violation::new(CLOSED_DISKS, "a project reaches the disks that another one has used"))
    }

    /// Follows an accepted command.
    pub(in crate::search) fn follow(&mut self, state: &State) {
        self.has_changed_hands = false;
        for node in state.nodes() {
            let Some(machine) = machine_of(node) else { continue };
            if node.deployment.is_some() {
                self.follow_deployed(state, node, machine);
            } else if node.provision.state == ProvisionState::Available {
                self.occupants.remove(&machine);
            }
            let occupant = self.occupants.get_mut(&machine);
            if let Some(occupant) = occupant.filter(|it| it.project == tenant(node)) {
                occupant.owner.clone_from(&node.spec.owner);
            }
        }
    }

    /// The system of an operator or of the owner is handed over with its networks.
    fn follow_deployed(&mut self, state: &State, node: &Node, machine: usize) {
        if self.occupants.get(&machine).is_some_and(|it| is_replaced(state, node, it)) {
            self.occupants.remove(&machine);
        }
        let is_new = !self.occupants.contains_key(&machine);
        let occupant = self.occupants.entry(machine).or_default();
        let vifs = &state.attachment(node.id).vifs;
        if occupant.project.is_empty() || (occupant.is_owner && occupant.project == node.spec.owner)
        {
            let earlier = std::mem::replace(&mut occupant.project, tenant(node).to_owned());
            occupant.is_owner = node.spec.lessee.is_empty();
            self.has_changed_hands |= !is_new && earlier != occupant.project;
            for vif in vifs.iter().filter(|_| !is_new) {
                let project = self.vif_projects.entry((machine, vif.id.clone())).or_default();
                if project.is_empty() || *project == earlier {
                    project.clone_from(&occupant.project);
                }
            }
        }
        if occupant.project == tenant(node) {
            occupant.is_owner = node.spec.lessee.is_empty();
            occupant.networks.extend(configured(state, node));
            occupant.deployment = node.deployment.as_ref().map(|it| it.id);
        }
    }

    /// Checks the current state of the machines.
    pub(in crate::search) fn check(&mut self, state: &State, machines: &[Machine]) -> Verdict {
        let mut found = BTreeMap::new();
        for machine in machines {
            let shared = self.shared_network(state, machine, machines);
            found.extend(shared.map(|message| ((ONE_PROJECT, machine.index), message)));
            let wrong = self.wrong_network(machine);
            found.extend(wrong.map(|message| ((OWN_NETWORK, machine.index), message)));
        }
        let earlier = std::mem::replace(&mut self.broken, found.keys().copied().collect());
        let new = found.into_iter().find(|(key, _)| !earlier.contains(key));
        new.map_or(Ok(()), |((invariant, _), message)| Err(Violation::new(invariant, message)))
    }

    fn project_of(&self, machine: &Machine) -> Option<&Occupant> {
        self.occupants.get(&machine.index).filter(|it| !it.project.is_empty())
    }

    fn shared_network(
        &self,
        state: &State,
        machine: &Machine,
        all: &[Machine],
    ) -> Option<&'static str> {
        let own = self.project_of(machine)?;
        let networks = machine.tenant_networks();
        let (other, occupant) = all.iter().find_map(|other| {
            let occupant = self.project_of(other).filter(|it| it.project != own.project)?;
            (!networks.is_disjoint(&other.tenant_networks())).then_some((other, occupant))
        })?;
        let is_leaving = |machine: &Machine| {
            let node = state.nodes().find(|node| machine_of(node) == Some(machine.index));
            node.is_some_and(|node| !machine.tenant_networks().is_subset(&configured(state, node)))
        };
        Some(if self.has_changed_hands {
            "a change of lessee or owner puts two projects on one network"
        } else if own.is_adopted_after_restore || occupant.is_adopted_after_restore {
            "the network of an adopted system is given to another project"
        } else if is_leaving(machine) || is_leaving(other) {
            "a network is given to another project before a port has left it"
        } else {
            "two projects are on one network"
        })
    }

    fn wrong_network(&self, machine: &Machine) -> Option<&'static str> {
        let networks = machine.tenant_networks();
        if machine.running == Running::Agent && !machine.is_rescuing && !networks.is_empty() {
            return Some("the agent runs on a tenant's network");
        }
        let occupant = self.project_of(machine).filter(|_| machine.running == Running::System)?;
        let is_of_another = |id: &String| {
            self.vif_projects
                .get(&(machine.index, id.clone()))
                .is_some_and(|it| !it.is_empty() && *it != occupant.project)
        };
        if machine.is_on_service_network() {
            Some("a tenant's system runs on a service network")
        } else if !networks.is_subset(&occupant.networks) {
            Some("a former tenant's system is given a new network")
        } else {
            machine.vifs.iter().any(is_of_another).then_some("a system has another project's VIF")
        }
    }
}

/// Whether an operator has overwritten or adopted a former tenant's system for the present tenant,
/// or for the owner who hands it to that tenant.
fn is_replaced(state: &State, node: &Node, occupant: &Occupant) -> bool {
    let Some((deployment, plan)) = node.deployment.as_ref().zip(node.plan.as_ref()) else {
        return false;
    };
    let is_written = plan.id == deployment.id
        && plan.steps.iter().any(|it| {
            it.step == Step::TearDownAgent && matches!(it.status, StepStatus::Done { .. })
        });
    (is_written || node.provision.state == ProvisionState::Adopting)
        && occupant.project != tenant(node)
        && occupant.deployment != Some(deployment.id)
        && state.inherited(node) != Some(Inherited::FromLessee)
}

fn tenant(node: &Node) -> &str {
    if node.spec.lessee.is_empty() { &node.spec.owner } else { &node.spec.lessee }
}

/// The networks that the node's ports and VIFs name.
pub(in crate::search) fn configured(state: &State, node: &Node) -> BTreeSet<Segment> {
    let ports = state.ports().of(node.id);
    let vlans = ports.filter_map(|it| it.spec.extra.get("switchport")?["native_vlan"].as_u64());
    let vifs = state.attachment(node.id).vifs.iter().map(|vif| Segment::Vif(vif.id.clone()));
    vlans.map(|vlan| Segment::Vlan(vlan as u16)).chain(vifs).collect()
}
