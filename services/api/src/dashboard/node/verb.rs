//! The actions on a node's page.

use bessemer_domain::node::{ProvisionState, Verb};
use bessemer_domain::selector::queries::Impact;
use bessemer_proto::v1;
use strum::VariantArray;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Provision(Verb),
    ProvideAndDeploy,
    Delete,
    PowerOn,
    SoftOff,
    PowerOff,
    Reboot,
    Maintain,
    EndMaintenance,
}

impl Action {
    const FIXED: [Self; 8] = [
        Self::ProvideAndDeploy,
        Self::PowerOn,
        Self::SoftOff,
        Self::PowerOff,
        Self::Reboot,
        Self::Maintain,
        Self::EndMaintenance,
        Self::Delete,
    ];

    /// Its name in URLs.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Provision(verb) => verb.into_str(),
            Self::ProvideAndDeploy => "provide-and-deploy",
            Self::Delete => "delete",
            Self::PowerOn => "power-on",
            Self::SoftOff => "shut-down",
            Self::PowerOff => "power-off",
            Self::Reboot => "reboot",
            Self::Maintain => "maintenance",
            Self::EndMaintenance => "end-maintenance",
        }
    }

    /// The button's label.
    pub(super) fn title(self) -> String {
        match self {
            Self::EndMaintenance => "End maintenance".to_owned(),
            Self::Maintain => "Set maintenance".to_owned(),
            _ => {
                let mut title = self.name().replace('-', " ");
                if let Some(first) = title.get_mut(..1) {
                    first.make_ascii_uppercase();
                }
                title
            }
        }
    }

    /// The action's irreversible effect.
    pub(super) const fn consequence(self) -> Option<&'static str> {
        Some(match self {
            Self::Provision(Verb::Provide) => {
                "The disks are erased, unless cleaning is disabled for the node."
            }
            Self::ProvideAndDeploy => {
                "The image is checked. Then the disks are erased, and the root disk is overwritten."
            }
            Self::Provision(Verb::Deploy) => "The root disk is overwritten with the image.",
            Self::Provision(Verb::Rebuild) => {
                "The root disk is overwritten with the image again; its current data is lost."
            }
            Self::Provision(Verb::Undeploy) => {
                "The machine is powered off, and its disks are erased unless cleaning is disabled \
                 for the node. What runs on it is lost."
            }
            Self::Provision(Verb::Clean) => "The data on the disks is lost.",
            Self::Provision(Verb::Rescue | Verb::Inspect) | Self::Reboot => {
                "The running system is stopped; its disks are not changed."
            }
            Self::Provision(Verb::Service) => "The running system may be interrupted.",
            Self::PowerOff => "The machine is powered off at once, without a shutdown.",
            Self::Delete => {
                "The node, its ports and its BMC login are removed. The machine is left as it is."
            }
            Self::Provision(
                Verb::Manage | Verb::Adopt | Verb::Abort | Verb::Unrescue | Verb::Unhold,
            )
            | Self::PowerOn
            | Self::SoftOff
            | Self::Maintain
            | Self::EndMaintenance => return None,
        })
    }

    /// Decides which of several nodes the action leaves out.
    pub(super) fn impact(self) -> Impact {
        self.name().parse().unwrap_or(Impact::Stops)
    }

    /// Whether a node in this state is offered the action.
    pub(super) fn applies(self, state: ProvisionState, is_in_maintenance: bool) -> bool {
        match self {
            Self::Provision(verb) => state.verbs().contains(&verb),
            Self::ProvideAndDeploy => state == ProvisionState::Manageable,
            Self::Delete => state.allows_delete(is_in_maintenance),
            Self::EndMaintenance => is_in_maintenance,
            Self::PowerOn | Self::SoftOff | Self::PowerOff | Self::Reboot | Self::Maintain => true,
        }
    }

    pub(super) fn all() -> impl Iterator<Item = Self> {
        Verb::VARIANTS.iter().copied().map(Self::Provision).chain(Self::FIXED)
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        Self::all().find(|action| action.name() == name)
    }

    /// The actions that the node's state allows. This only hides buttons; the cluster validates
    /// each request.
    pub(super) fn allowed(status: &v1::NodeStatus) -> Vec<Self> {
        let state = status.provision_state.parse::<ProvisionState>();
        let applies = |action: &Self| {
            state.as_ref().is_ok_and(|state| action.applies(*state, status.maintenance))
                || (status.can_revert && *action == Self::Provision(Verb::Abort))
        };
        let power = match status.power_state() {
            v1::PowerState::On => [Self::SoftOff, Self::PowerOff, Self::Reboot].as_slice(),
            v1::PowerState::Off => &[Self::PowerOn],
            v1::PowerState::Unspecified => &[Self::PowerOn, Self::PowerOff],
        };
        let maintenance = if status.maintenance { Self::EndMaintenance } else { Self::Maintain };
        let verbs =
            Verb::VARIANTS.iter().copied().map(Self::Provision).chain([Self::ProvideAndDeploy]);
        verbs
            .chain(power.iter().copied())
            .chain([maintenance, Self::Delete])
            .filter(applies)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_action_is_found_by_its_name() {
        for action in Verb::VARIANTS.iter().copied().map(Action::Provision).chain(Action::FIXED) {
            assert_eq!(Action::named(action.name()), Some(action));
        }
        assert_eq!(Action::named("explode"), None);
        assert_eq!(Action::PowerOff.title(), "Power off");
    }

    #[test]
    fn offers_only_actions_that_the_state_allows() {
        let status = |state: &str| v1::NodeStatus {
            provision_state: state.to_owned(),
            power_state: v1::PowerState::On.into(),
            ..v1::NodeStatus::default()
        };
        let names = |state| {
            Action::allowed(&status(state)).into_iter().map(Action::name).collect::<Vec<_>>()
        };
        let expected =
            ["manage", "deploy", "shut-down", "power-off", "reboot", "maintenance", "delete"];
        assert_eq!(names("available"), expected);
        assert_eq!(names("deploying")[0], "abort");
    }
}
