//! The holders of each written value, by the manual. Uses nothing of the core.

use std::collections::{BTreeMap, BTreeSet};

/// A project's name, or [`SITE`].
pub(super) type Party = &'static str;
pub(super) const SITE: Party = "";
pub(super) const PARTIES: [Party; 4] = [SITE, "@a", "@b", "@c"];
pub(super) const OF_SITE: Holders = Holders { tenant: SITE, owner: SITE };

/// A number that identifies a value. It is a valid VLAN too.
pub(super) type Mark = u16;
pub(super) type Marks = BTreeSet<Mark>;
const MARKS: std::ops::Range<Mark> = 3000..3009;
/// All errors have the same text.
pub(super) const ERROR: Mark = 3009;

/// A kind of value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Kind {
    /// A config drive, and the system that has it.
    System,
    /// A key of `instance_info`.
    Request,
    /// A lessee's key of `extra`.
    Note,
    /// A volume target.
    Volume,
    /// A port's `switchport`.
    Vlan,
    /// A Neutron port.
    Vif,
    /// A virtual medium.
    Medium,
    /// An allocation.
    Allocation,
    /// A deployment's error.
    Error,
}

/// What a node is doing when it changes hands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// It has no deployment.
    Free,
    /// Its deployment has yet to erase the disks.
    Erasing,
    Deployed,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Projects {
    pub(super) owner: Party,
    pub(super) lessee: Party,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holders {
    pub(super) tenant: Party,
    pub(super) owner: Party,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Value {
    pub(super) kind: Kind,
    pub(super) readers: Holders,
    /// The parties that may reach the disks while those have the value.
    pub(super) users: Holders,
    /// Whether it was written for whoever leases the node next.
    pub(super) is_for_next: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Oracle {
    pub(super) projects: Projects,
    /// The project to which an allocation has leased the node, until that and its system have ended.
    pub(super) leased_to: Option<Party>,
    pub(super) values: BTreeMap<Mark, Value>,
    pub(super) disks: Marks,
    /// The tenants whose bytes are still on the disks after an erasure of metadata.
    pub(super) remains: BTreeSet<Holders>,
    /// The tenants whose bytes were passed on without a cleaning. They remain after the next one.
    pub(super) uncleaned: BTreeSet<Holders>,
    /// Those of `disks` that were really written, since the last full erasure.
    pub(super) written: Marks,
}

pub(super) fn text(mark: Mark) -> String {
    format!("mark-{mark}")
}

/// The marks in a JSON document.
pub(super) fn marks_in(json: &str) -> Marks {
    let tails = ["mark-", "\"native_vlan\":"].into_iter().flat_map(|it| json.split(it).skip(1));
    tails.filter_map(|it| it.get(..4)?.parse().ok()).collect()
}

impl Projects {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        PARTIES.into_iter().flat_map(|owner| PARTIES.map(|lessee| Self { owner, lessee }))
    }

    pub(super) fn holders(self) -> Holders {
        let tenant = if self.lessee == SITE { self.owner } else { self.lessee };
        Holders { tenant, owner: self.owner }
    }
}

impl Holders {
    /// The values that an operator has prepared for one owner are not for the next.
    fn have_tenant_of(self, other: Self) -> bool {
        self.tenant == other.tenant && (self.tenant != SITE || self.owner == other.owner)
    }

    pub(super) fn include(self, party: Party) -> bool {
        self.tenant == party || self.owner == party
    }
}

impl Oracle {
    pub(super) fn tenant(&self) -> Party {
        self.projects.holders().tenant
    }

    pub(super) fn write(&mut self, kind: Kind, is_for_next: bool) -> Mark {
        let mark = MARKS.clone().find(|it| !self.values.contains_key(it)).expect("few values");
        let mut readers = self.projects.holders();
        if is_for_next && kind != Kind::Medium {
            readers.tenant = SITE;
        }
        self.values.insert(mark, Value { kind, readers, users: readers, is_for_next });
        mark
    }

    /// An owner's medium prepares the machine for all of its lessees.
    pub(super) fn may_enter(&self, party: Party) -> bool {
        self.disks.iter().map(|it| self.values[it]).all(|it| {
            it.users.include(party)
                || (it.is_for_next && [SITE, self.projects.owner].contains(&it.users.owner))
        })
    }

    /// Whether a system with these marks can be written. An owner may find the site's bytes. A system
    /// of the site serves the project of the node's allocation, which is `job`.
    pub(super) fn may_serve(&self, system: &Marks, job: &str) -> bool {
        let old = self.written.difference(system);
        let old: Vec<_> =
            old.map(|it| self.values[it]).filter(|it| it.kind == Kind::System).collect();
        system.iter().map(|it| self.values[it].users).all(|users| {
            let is_own = |it: Party| {
                it == users.tenant
                    || (it == job && users.tenant == SITE)
                    || (it == SITE && users.tenant == users.owner)
            };
            self.remains.iter().all(|it| is_own(it.tenant))
                && (old.is_empty() || old.iter().any(|it| is_own(it.users.tenant)))
        })
    }

    /// Follows the end of a cleaning.
    pub(super) fn cleaned(&mut self) {
        self.remains.extend(self.written.iter().map(|it| self.values[it].users));
    }

    /// Gives the tenant what an operator has prepared.
    pub(super) fn use_prepared(&mut self) {
        let now = self.projects.holders();
        for value in self.values.values_mut().filter(|it| it.kind != Kind::Medium) {
            if value.is_for_next && value.readers.owner == now.owner {
                *value = Value { readers: now, users: now, is_for_next: false, ..*value };
            }
        }
    }

    /// Follows each action that leaves the node without a deployment.
    ///
    /// All that the site still has on a node without an owner counts as prepared.
    pub(super) fn undeployed(&mut self) {
        for value in self.values.values_mut() {
            value.is_for_next |= [Kind::Request, Kind::Vlan, Kind::Volume].contains(&value.kind)
                && value.readers == OF_SITE;
        }
        if self.tenant() != self.projects.owner {
            self.use_prepared();
        }
    }

    /// Follows each action that leaves the node with a deployment, which has all of the site's.
    pub(super) fn deployed(&mut self) {
        for value in self.values.values_mut().filter(|it| it.kind != Kind::Medium) {
            value.is_for_next &= value.readers != OF_SITE;
        }
    }

    /// A network that is set for a running system, or a VLAN for a failed one, is that system's.
    pub(super) fn connect(&mut self, network: Mark, system: Mark) {
        let users = self.values[&system].users;
        self.values.entry(network).and_modify(|it| *it = Value { readers: users, users, ..*it });
    }

    /// The networks that a tenant's new system runs on are those of the present tenure.
    pub(super) fn placed(&mut self) {
        let now = self.projects.holders();
        for value in
            self.values.values_mut().filter(|it| [Kind::Vlan, Kind::Vif].contains(&it.kind))
        {
            if value.readers.tenant == now.tenant && now.tenant != SITE {
                *value = Value { readers: now, users: now, is_for_next: false, ..*value };
            }
        }
    }

    /// A running system of the site takes along the VLAN that it is on, whoever that was set for.
    pub(super) fn follow_system(&mut self, system: Mark) {
        let users = self.values[&system].users;
        for value in self.values.values_mut().filter(|it| it.kind == Kind::Vlan) {
            if users.tenant != SITE {
                *value = Value { readers: users, users, is_for_next: false, ..*value };
            }
        }
    }

    /// A plain change. `running` has the marks of the node's deployments, and `job` is the project
    /// that has allocated the node.
    pub(super) fn change(&mut self, to: Projects, running: &Marks, usage: Usage, job: &str) {
        let is_free = usage == Usage::Free;
        let from = std::mem::replace(&mut self.projects, to);
        let old = from.holders();
        let new = to.holders();
        let is_leased_out = old != new
            && from.lessee == SITE
            && to.lessee != SITE
            && [SITE, to.owner].contains(&from.owner);
        let is_for_third = from.owner == SITE && ![SITE, to.owner, to.lessee].contains(&job);
        let gives_system = is_leased_out
            && !(is_for_third && to.lessee != to.owner)
            && running.iter().any(|it| self.values[it].users.have_tenant_of(old));
        let heir = |it: &Holders| {
            // A deployment that is leased out ends as if it had finished a moment earlier.
            let is_given =
                gives_system && usage != Usage::Erasing && [SITE, old.tenant].contains(&it.tenant);
            if is_given || (it.tenant == old.tenant && old.tenant == new.tenant) {
                new
            } else if old.owner == SITE && it.tenant == SITE {
                // The first owner may find the site's bytes, so they are its own from then on.
                Holders { tenant: new.owner, owner: new.owner }
            } else {
                *it
            }
        };
        self.remains = self.remains.iter().map(heir).collect();
        for value in self.values.values_mut() {
            let is_attached = [Kind::Vlan, Kind::Vif, Kind::Volume].contains(&value.kind);
            let is_left =
                is_free && [Kind::System, Kind::Vif, Kind::Allocation].contains(&value.kind);
            let is_owners_medium = value.kind == Kind::Medium && value.is_for_next;
            let goes_with_system = [is_attached, !is_owners_medium];
            let users = value.users;
            for (it, goes) in
                [&mut value.readers, &mut value.users].into_iter().zip(goes_with_system)
            {
                // A lessee's medium has left data on the disks, as a system has.
                let is_left = is_left || (value.kind == Kind::Medium && goes);
                let stays = old != new && old.tenant == new.tenant;
                if it.have_tenant_of(old) && (stays || (gives_system && goes)) {
                    *it = new;
                } else if old.owner == SITE && *it == OF_SITE && !is_left {
                    it.owner = new.owner;
                    it.tenant =
                        if value.is_for_next && !is_owners_medium { SITE } else { new.owner };
                }
            }
            // The data that an owner's medium has left belongs to no lessee.
            if is_owners_medium {
                let keeps_use = old.tenant == new.tenant || old.owner == SITE;
                let goes = keeps_use && users.owner == old.owner;
                let owner = if goes { new.owner } else { users.owner };
                value.users = Holders { tenant: owner, owner };
            }
        }
    }

    /// An allocation leases a free node of the site to its project.
    pub(super) fn allocate(&mut self, project: Party) {
        if self.tenant() == SITE {
            self.change(
                Projects { owner: SITE, lessee: project },
                &Marks::new(),
                Usage::Free,
                SITE,
            );
            self.leased_to = Some(project);
        }
    }

    /// Follows each action that leaves the node without a deployment and an allocation.
    pub(super) fn end_lease(&mut self) {
        if self.leased_to.take() == Some(self.projects.lessee) {
            self.change(
                Projects { lessee: SITE, ..self.projects },
                &Marks::new(),
                Usage::Free,
                SITE,
            );
        }
    }

    /// A change with `--keep-system`: each new project takes the place of the old one.
    pub(super) fn hand_over(&mut self, to: Projects, running: &Marks) {
        let old = self.projects.holders();
        let new = to.holders();
        let systems = running.iter().map(|it| self.values[it]).filter(|_| old == new);
        let named: Vec<_> = systems.flat_map(|it| [it.readers, it.users]).collect();
        for value in self.values.values_mut() {
            let is_prepared = value.is_for_next && value.kind != Kind::Medium;
            // The data that an owner's medium has left goes only to that owner's successor.
            for (it, goes) in [(&mut value.readers, true), (&mut value.users, !value.is_for_next)] {
                if is_prepared {
                    it.owner = if it.owner == old.owner { new.owner } else { it.owner };
                } else if named.iter().any(|other| it.have_tenant_of(*other))
                    || (goes && old != new && it.have_tenant_of(old))
                {
                    *it = new;
                } else if it.owner == old.owner && (old.owner != SITE || it.tenant == SITE) {
                    it.tenant = if it.tenant == old.owner { new.owner } else { it.tenant };
                    it.owner = new.owner;
                }
            }
        }
        // The bytes that an owner has left as an earlier lessee stay its own.
        let heir = |it: &Holders| match it.tenant {
            tenant if tenant == old.tenant || named.iter().any(|it| it.tenant == tenant) => new,
            _ if it.owner != old.owner => *it,
            tenant if tenant == old.owner => Holders { tenant: new.owner, owner: new.owner },
            tenant if old.owner != SITE => Holders { tenant, owner: new.owner },
            _ => *it,
        };
        self.remains = self.remains.iter().map(heir).collect();
        if self.leased_to == Some(self.projects.lessee) {
            self.leased_to = Some(to.lessee).filter(|it| *it != SITE);
        }
        self.projects = to;
    }
}
