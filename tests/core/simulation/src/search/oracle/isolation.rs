//! The invariants of tenant networks that need several machines, or their running code. The
//! exhaustive search in [`crate::tenures`] has those of one node.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::node::{Node, ProvisionState};
use bessemer_domain::{CommandBody, State};

use crate::invariants::{Verdict, Violation};
use crate::search::fleet::{Machine, Running, Segment, machine_of};

const ONE_PROJECT: &str = "one_project_per_network";
const OWN_NETWORK: &str = "code_stays_on_its_network";

/// The project whose system is on a machine.
#[derive(Debug, Default)]
struct Occupant {
    project: String,
    is_adopted_after_restore: bool,
}

#[derive(Debug, Default)]
pub(in crate::search) struct Isolation {
    occupants: BTreeMap<usize, Occupant>,
    /// The owner and the lessee of each machine after the last command.
    projects: BTreeMap<usize, (String, String)>,
    /// The machines that break each invariant now. Only the start of a violation is reported.
    broken: BTreeSet<(&'static str, usize)>,
    has_changed_hands: bool,
}

impl Isolation {
    /// An adoption gives the system to the node's tenant.
    pub(in crate::search) fn adopted(&mut self, node: &Node, is_adopted_after_restore: bool) {
        let occupant = Occupant { project: tenant(node).to_owned(), is_adopted_after_restore };
        self.occupants.extend(machine_of(node).map(|it| (it, occupant)));
    }

    /// Follows an accepted command.
    pub(in crate::search) fn follow(&mut self, state: &State, body: &CommandBody) {
        self.has_changed_hands = false;
        for node in state.nodes() {
            let Some(machine) = machine_of(node) else { continue };
            let now = (node.spec.owner.clone(), node.spec.lessee.clone());
            let (owner, lessee) = self.projects.insert(machine, now).unwrap_or_default();
            if node.deployment.is_none() && node.provision.state == ProvisionState::Available {
                self.occupants.remove(&machine);
            } else if node.deployment.is_some() && !self.occupants.contains_key(&machine) {
                self.adopted(node, false);
            }
            let Some(occupant) = self.occupants.get_mut(&machine) else { continue };
            let earlier = if lessee.is_empty() { &owner } else { &lessee };
            let is_running = node.deployment.is_some()
                && ![ProvisionState::Deleting, ProvisionState::Error]
                    .contains(&node.provision.state);
            let is_handed_over = match body {
                CommandBody::HandOverNodes { nodes, .. } if nodes.contains(&node.id) => {
                    occupant.project == *earlier || (is_running && earlier == tenant(node))
                }
                _ => {
                    is_running
                        && lessee.is_empty()
                        && occupant.project == owner
                        && owner == node.spec.owner
                }
            };
            if is_handed_over && occupant.project != tenant(node) {
                tenant(node).clone_into(&mut occupant.project);
                self.has_changed_hands = true;
            }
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
        let runs_system = self.project_of(machine).is_some() && machine.running == Running::System;
        (runs_system && machine.is_on_service_network())
            .then_some("a tenant's system runs on a service network")
    }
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
