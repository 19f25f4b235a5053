//! The rebuild rule: a deployment keeps the labels of the private parts that it inherits.

use crate::deployment::{Deployment, DeploymentSpec};
use crate::machine::State;
use crate::node::Node;
use crate::order::{Action, Part, Reset, is_signed};
use crate::tenant::{InheritedLabels, Item, Label, Party, Tenure};

/// The origins of a new deployment's parts.
#[derive(Debug, Clone, Default)]
pub struct Derivation {
    inherited: Vec<Item>,
    /// The systems whose config drive the order has not given up.
    continued: Vec<Item>,
    /// Whether the caller has brought private values of its own.
    has_new_values: bool,
}

impl Derivation {
    /// Notes the caller's own request.
    pub fn request(&mut self, requested: &DeploymentSpec) {
        self.has_new_values = !requested.private_values().is_empty();
    }

    /// Notes that the deployment has a private part of `basis`.
    pub fn inherit(&mut self, basis: &Deployment) {
        self.inherited.push(Item::Deployment(basis.id));
    }

    /// Notes the completion of `requested` to `merged`.
    pub fn complete(
        &mut self,
        basis: &Deployment,
        reset: &Reset,
        requested: &DeploymentSpec,
        merged: &DeploymentSpec,
    ) {
        let own = requested.private_values();
        let drive = merged.drive_contents();
        // A client may send the whole drive back. Without a reset, that changes nothing in it.
        let is_sent_back = !drive.is_empty() && drive == basis.spec.drive_contents();
        let keeps_drive = reset.keeps(Part::ConfigDrive) && is_sent_back;
        let continues = reset.keeps(Part::ConfigDrive) || is_sent_back;
        self.continued.extend(continues.then_some(Item::System(basis.id)));
        self.has_new_values &= !keeps_drive || own.iter().any(|it| !drive.contains(it));
        if keeps_drive || merged.private_values().iter().any(|it| !own.contains(it)) {
            self.inherit(basis);
        } else if requested.drive_contents().is_empty() && reset.keeps(Part::ConfigDrive) {
            // An update of a project's image gives nobody else access.
            self.inherited.push(Item::System(basis.id));
        }
    }

    /// Notes the private keys of the `instance_info` from which `spec` was made.
    pub fn read_instance_info(&mut self, node: &Node, spec: &DeploymentSpec, has_its_drive: bool) {
        let boots_kernel = spec.network_boot.is_some() || spec.installation.is_some();
        let used = node.spec.instance_info.iter().filter(|(key, value)| match key.as_str() {
            "configdrive" => has_its_drive,
            "bootc_authorized_keys" => spec.bootc.is_some(),
            "ks_template" => spec.installation.is_some(),
            "kernel_append_params" | "ramdisk_kernel_arguments" => boots_kernel,
            "image_source" | "image_checksum" | "boot_iso" | "kernel" | "ramdisk" => {
                value.as_str().is_some_and(is_signed)
            }
            _ => false,
        });
        self.inherited.extend(used.map(|(key, _)| Item::InstanceInfo(key.clone())));
        self.has_new_values = !has_its_drive && !spec.drive_contents().is_empty();
    }
}

impl State {
    /// Whether a new deployment could inherit from another tenure than the present one.
    #[must_use]
    pub fn has_changed_hands(&self, node: &Node) -> bool {
        let current = Label::from(Tenure::of(&node.spec));
        let requests = self.requests(node).flat_map(|id| [Item::Deployment(id), Item::System(id)]);
        let mut items =
            requests.chain(node.spec.instance_info.keys().cloned().map(Item::InstanceInfo));
        node.deployment.is_some() && items.any(|it| *self.label(node, &it) != current)
    }

    /// The labels of an order's deployment. A rebuild that has none was completed before the node
    /// changed hands, or is a repeat, so all of it counts as inherited.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other actions inherit nothing")]
    pub(crate) fn labels_of(
        &self,
        node: &Node,
        project: Option<&str>,
        action: &Action,
    ) -> Option<InheritedLabels> {
        match action {
            Action::Rebuild(order) if order.labels.is_none() && self.has_changed_hands(node) => {
                let mut from = Derivation::default();
                node.deployment.iter().for_each(|own| from.inherit(own));
                Some(self.inherited_labels(node, project, &from))
            }
            Action::Deploy(order) | Action::ProvideAndDeploy(order) | Action::Rebuild(order) => {
                order.labels.clone()
            }
            _ => None,
        }
    }

    /// The labels of a deployment with these origins, for a caller with this project.
    #[must_use]
    pub fn inherited_labels(
        &self,
        node: &Node,
        project: Option<&str>,
        from: &Derivation,
    ) -> InheritedLabels {
        let current = Tenure::of(&node.spec);
        // Between two leases, a rebuild maintains a system for its last lessee.
        let is_lapsed = |it: &Tenure| it.is_lease() && it.of_owner() == current;
        let maintained =
            from.continued.iter().filter(|it| self.label(node, it).iter().any(is_lapsed));
        let items = from.inherited.iter().chain(maintained);
        let request: Label = items.clone().flat_map(|it| self.label(node, it).iter()).collect();
        let system = items.flat_map(|it| self.users_of(node, it).iter());
        let is_maintenance = project.is_none()
            && !current.is_lease()
            && (current.owner == Party::Site || request.admits(&node.spec.owner));
        let own =
            (from.has_new_values && !request.is_empty() && !is_maintenance).then_some(&current);
        InheritedLabels {
            request: request.iter().chain(own).collect(),
            system: system.chain(own).collect(),
        }
    }

    /// The label of the system that has the item's data already.
    fn users_of(&self, node: &Node, item: &Item) -> &Label {
        let label = self.label(node, item);
        let system = if let Item::Deployment(id) | Item::System(id) = item {
            Some(*id)
        } else {
            self.deployments(node).find(|id| self.label(node, &Item::Deployment(*id)) == label)
        };
        system.map_or(label, |id| self.label(node, &Item::System(id)))
    }
}
