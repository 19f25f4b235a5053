//! Tenures: whose data a node holds.
//!
//! A [`Tenure`] is a tenant and an owner. Each [`Item`] gets the node's tenure as its [`Label`]
//! when it is written. Five rules use the labels:
//!
//! 1. **Access.** A project reads, inherits or enters an item only if it is the tenant or the owner
//!    of all of its tenures.
//! 2. **Rebuild.** A deployment keeps the labels of the private parts that it inherits.
//! 3. **Sweep.** An item is removed once its tenant has neither the node nor a deployment on it.
//! 4. **Hand-over.** Only a [`Transfer`] changes a label.
//! 5. **Erasure.** A machine serves a tenant only once its disks hold no other tenant's data.
//!
//! The names of all types here are stored.

pub(crate) mod decide;
pub(crate) mod fold;
pub mod queries;
pub mod rules;

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::model::ids::{CommandId, PortId, VolumeTargetId};
use crate::node::NodeSpec;

/// A tenant or an owner.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Party {
    /// A project, by its name.
    Project(String),
    /// A project that an earlier version has not recorded.
    Unknown,
    /// The operators, who have no project.
    Site,
}

/// The parties of a node at one time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Tenure {
    /// The lessee, or else the owner.
    pub tenant: Party,
    /// The owner.
    pub owner: Party,
}

/// The tenures whose data an item holds, in sorted order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Label(Arc<[Tenure]>);

/// The labels that a deployment gets from the parts that it inherits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InheritedLabels {
    /// The label of its request.
    pub request: Label,
    /// The label of its system, which a lease can have handed over without the request.
    pub system: Label,
}

/// A part of a node that has a label.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Item {
    /// A key of `instance_info`.
    InstanceInfo(String),
    /// The `instance_name`.
    InstanceName,
    /// A key of `extra` that a lessee has written.
    Extra(String),
    /// The request of a deployment.
    Deployment(CommandId),
    /// The system that a deployment installs.
    System(CommandId),
    /// The file systems that ended systems and lessees' media have left, until a cleaning.
    Disks,
    /// The bytes that all systems and media have written to the disks, until a full erasure. A write
    /// adds to this label.
    Data,
    /// The staged images and the media with which an owner has prepared the machine.
    Preparation,
    /// The last plan.
    Plan,
    /// The last error.
    Error,
    /// The attached virtual medium.
    Medium,
    /// The last request to attach a virtual medium.
    MediumRequest,
    /// The error of the last management request.
    ManagementError,
    /// A Neutron port, by its UUID.
    Vif(String),
    /// The `switchport` of a port.
    Switchport(PortId),
    /// A volume target.
    Volume(VolumeTargetId),
    /// The node's allocation.
    Allocation,
    /// The node's past events and operations.
    History,
}

/// The replacement of one tenure by another in the labels of some items.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Transfer {
    /// The tenure that gives the items.
    pub from: Tenure,
    /// The tenure that gets them.
    pub to: Tenure,
    /// The items.
    pub items: BTreeSet<Item>,
}

impl Party {
    /// The party of an `owner` or `lessee` field.
    pub(crate) fn named(name: &str) -> Self {
        if name.is_empty() { Self::Site } else { Self::Project(name.to_owned()) }
    }

    /// The name in the records of networks.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Project(name) => name,
            Self::Unknown => "*",
            Self::Site => "",
        }
    }

    pub(crate) fn is(&self, project: &str) -> bool {
        matches!(self, Self::Project(name) if name == project)
    }
}

impl Tenure {
    pub(crate) const SITE: Self = Self { tenant: Party::Site, owner: Party::Site };
    pub(crate) const UNKNOWN: Self = Self { tenant: Party::Unknown, owner: Party::Unknown };

    pub(crate) fn of(spec: &NodeSpec) -> Self {
        Self { tenant: Party::named(spec.tenant()), owner: Party::named(&spec.owner) }
    }

    /// The tenure of the same owner without a lease.
    pub(crate) fn of_owner(&self) -> Self {
        Self { tenant: self.owner.clone(), owner: self.owner.clone() }
    }

    /// The tenure of what an operator prepares for the owner's next lease or deployment.
    pub(crate) fn prepared(&self) -> Self {
        Self { tenant: Party::Site, owner: self.owner.clone() }
    }

    pub(crate) fn is_lease(&self) -> bool {
        self.tenant != self.owner && self.tenant != Party::Site
    }

    /// The site counts as another tenant for each owner.
    pub(crate) fn has_tenant_of(&self, other: &Self) -> bool {
        self.tenant == other.tenant && (self.tenant != Party::Site || self.owner == other.owner)
    }

    pub(crate) fn admits(&self, project: &str) -> bool {
        self.tenant.is(project) || self.owner.is(project)
    }
}

impl Label {
    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Tenure> {
        self.0.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The access rule.
    #[must_use]
    pub fn admits(&self, project: &str) -> bool {
        self.iter().all(|it| it.admits(project))
    }

    /// Whether the item holds data of no other tenant.
    pub(crate) fn belongs_to(&self, tenure: &Tenure) -> bool {
        self.iter().all(|it| it.has_tenant_of(tenure))
    }

    /// The label of `item` after the transfers, which all apply at once.
    pub(crate) fn after(&self, item: &Item, transfers: &[Transfer]) -> Self {
        let transfer =
            |from| transfers.iter().find(|it| it.from == from && it.items.contains(item));
        self.iter().map(|from| transfer(from.clone()).map_or(from, |it| &it.to)).collect()
    }
}

impl From<Tenure> for Label {
    fn from(tenure: Tenure) -> Self {
        Self(Arc::new([tenure]))
    }
}

impl<'a> FromIterator<&'a Tenure> for Label {
    fn from_iter<T: IntoIterator<Item = &'a Tenure>>(tenures: T) -> Self {
        Self(BTreeSet::from_iter(tenures).into_iter().cloned().collect())
    }
}

impl Item {
    /// The label while none is recorded, so that a site without projects records none.
    pub(crate) fn default_label(&self) -> &'static Label {
        static NOBODY: LazyLock<Label> = LazyLock::new(Label::default);
        static SITE: LazyLock<Label> = LazyLock::new(|| Tenure::SITE.into());
        if matches!(self, Self::Extra(_) | Self::Disks | Self::Preparation) {
            &NOBODY
        } else {
            &SITE
        }
    }

    /// Whether an operator can set the item up before the node has its tenant.
    pub(crate) const fn can_be_prepared(&self) -> bool {
        matches!(
            self,
            Self::InstanceInfo(_) | Self::InstanceName | Self::Switchport(_) | Self::Volume(_)
        )
    }

    /// Whether the item is needed to use a running system.
    pub(crate) const fn is_of_system(&self) -> bool {
        matches!(self, Self::System(_) | Self::Disks | Self::Volume(_)) || self.is_network()
    }

    pub(crate) const fn is_network(&self) -> bool {
        matches!(self, Self::Vif(_) | Self::Switchport(_))
    }
}
