//! Firmware images: their way to the BMC, and how they become active.

use futures::stream::BoxStream;
use strum::{EnumString, IntoStaticStr, VariantArray};

use crate::{Role, StagedTask};

/// A BMC's response to a request for an update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// The BMC has the image. This is the path of its task, if it has named one.
    Started(Option<String>),
    /// Nothing was done. The BMC may accept an upload in the form with this number.
    NeedsUpload(usize),
}

/// A firmware image to upload.
pub struct FirmwareFile {
    /// The file name, from which some BMCs infer the format.
    pub name: String,
    pub size_bytes: u64,
    pub content: BoxStream<'static, std::io::Result<Vec<u8>>>,
}

impl std::fmt::Debug for FirmwareFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FirmwareFile").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The marks of earlier updates. A request whose response was lost has added to them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Traces {
    /// The state of an iLO's flash engine; empty on other BMCs.
    pub state: String,
    /// The ids of the BMC's tasks.
    pub tasks: Vec<String>,
}

/// The end of a task, or the point at which it can go no further without a restart.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Written {
    /// The task, if it waits for a restart of the server.
    pub staged: Option<StagedTask>,
    /// Whether the BMC reports success. A task that has only disappeared does not.
    pub is_confirmed: bool,
    /// Whether the BMC shows nothing of the update, so that it may still be writing.
    pub is_unobserved: bool,
    /// The activation that the task asks for.
    pub demand: Option<Activation>,
}

/// The way in which an image becomes active, from the least disruptive to the most.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, EnumString, IntoStaticStr, VariantArray,
)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Activation {
    /// By itself.
    Automatic,
    /// By a restart of the BMC, beside the running system.
    BmcRestart,
    /// By a restart of the server.
    ServerRestart,
    /// By removing all power from the server or its tray.
    PowerCycle,
}

/// What is known of an image after the BMC has written it.
#[derive(Debug, Clone, Copy)]
pub struct Progress<'a> {
    pub role: Role,
    pub written: &'a Written,
    /// Whether the BMC lists the new version.
    pub is_listed: bool,
    /// Whether the BMC has been restarted since.
    pub is_bmc_restarted: bool,
}

/// The rules for updates that a family of BMCs does not advertise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct UpdateRules {
    /// The BMC restarts itself for its own image.
    pub bmc_restarts_itself: bool,
    /// The BMC updates no card between its own update and the next boot.
    pub bmc_goes_last: bool,
    /// An image for a CPLD must not share its restart with other changes.
    pub logic_goes_alone: bool,
    /// A CPLD needs a power cycle, although its task does not say so.
    pub logic_needs_power_cycle: bool,
    /// The BMC cuts the server's power to write the BIOS, so the system is shut down before.
    pub bios_needs_power_off: bool,
}

impl UpdateRules {
    pub(crate) const STANDARD: Self = Self {
        bmc_restarts_itself: false,
        bmc_goes_last: false,
        logic_goes_alone: false,
        logic_needs_power_cycle: false,
        bios_needs_power_off: false,
    };

    /// The next action that an image needs to become active.
    #[must_use]
    pub fn activation(self, image: Progress<'_>) -> Activation {
        let Progress { role, written, is_listed, is_bmc_restarted } = image;
        let restart = written.staged.as_ref().map(|_| Activation::ServerRestart);
        let demand = written.demand.filter(|it| !is_bmc_restarted || *it != Activation::BmcRestart);
        match (role, demand.max(restart)) {
            (Role::Bmc, _) if is_listed => Activation::Automatic,
            (Role::Bmc, Some(demand)) if restart.is_some() || is_bmc_restarted => demand,
            (Role::Bmc, _) if self.bmc_restarts_itself || is_bmc_restarted => Activation::Automatic,
            // NVIDIA's BMC asks for a power cycle, and its own restart does as well.
            (Role::Bmc, _) => Activation::BmcRestart,
            (_, Some(demand)) => demand,
            // Some BMCs list a new BIOS at once, while the old one still runs.
            (Role::Bios, None) => Activation::ServerRestart,
            (Role::Logic | Role::Device, None) if is_listed => Activation::Automatic,
            (Role::Logic, None) if self.logic_needs_power_cycle => Activation::PowerCycle,
            (Role::Logic | Role::Device, None) => Activation::ServerRestart,
        }
    }

    /// Divides images into groups, each of which is written and then activated as one. The result
    /// has the images' positions.
    ///
    /// A restart of the BMC can drop staged images, so each of its own is a group. Those come
    /// first, unless they end the list. All other images then share one restart of the server.
    #[must_use]
    pub fn groups(self, roles: &[Role]) -> Vec<Vec<usize>> {
        let is_alone = |role| role == Role::Bmc || (role == Role::Logic && self.logic_goes_alone);
        let positions = |test: &dyn Fn(usize, Role) -> bool| -> Vec<usize> {
            (0..roles.len()).filter(|at| test(*at, roles[*at])).collect()
        };
        let is_early = |at: usize| {
            let is_blocking = self.bmc_goes_last && roles.contains(&Role::Device);
            !is_blocking && roles[at..].iter().any(|role| *role != Role::Bmc)
        };
        let mut shared = positions(&|_, role| !is_alone(role));
        // Cards are written while the server is on.
        shared.sort_by_key(|at| self.bios_needs_power_off && roles[*at] == Role::Bios);
        let each = |positions: Vec<usize>| positions.into_iter().map(|at| vec![at]);
        each(positions(&|at, role| role == Role::Bmc && is_early(at)))
            .chain(Some(shared).filter(|it| !it.is_empty()))
            .chain(each(positions(&|_, role| role == Role::Logic && is_alone(role))))
            .chain(each(positions(&|at, role| role == Role::Bmc && !is_early(at))))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Activation::{Automatic, BmcRestart, PowerCycle, ServerRestart};
    use super::Role::{Bios, Bmc, Device, Logic};
    use super::*;

    const STANDARD: UpdateRules = UpdateRules::STANDARD;

    #[test]
    fn an_image_gets_the_least_disruption_that_activates_it() {
        let plain = Written::default();
        let cycle = Written { demand: Some(PowerCycle), ..Written::default() };
        let staged = Written { staged: Some(StagedTask::at("/t".into())), ..Written::default() };
        let own = UpdateRules { bmc_restarts_itself: true, ..STANDARD };
        let tray = UpdateRules { logic_needs_power_cycle: true, ..STANDARD };
        let cases = [
            (STANDARD, Bmc, &plain, true, false, Automatic),
            (STANDARD, Bmc, &plain, false, false, BmcRestart),
            (STANDARD, Bmc, &plain, false, true, Automatic),
            (own, Bmc, &plain, false, false, Automatic),
            (STANDARD, Bmc, &cycle, false, false, BmcRestart),
            (STANDARD, Bmc, &cycle, false, true, PowerCycle),
            (STANDARD, Bmc, &staged, false, false, ServerRestart),
            (STANDARD, Bios, &plain, true, false, ServerRestart),
            (STANDARD, Bios, &cycle, false, false, PowerCycle),
            (STANDARD, Device, &plain, true, false, Automatic),
            (STANDARD, Device, &staged, true, false, ServerRestart),
            (STANDARD, Device, &plain, false, false, ServerRestart),
            (tray, Logic, &plain, false, false, PowerCycle),
        ];
        for (rules, role, written, is_listed, is_bmc_restarted, expected) in cases {
            let image = Progress { role, written, is_listed, is_bmc_restarted };
            assert_eq!(rules.activation(image), expected, "{image:?}");
        }
    }

    #[test]
    fn images_share_one_restart_and_none_is_staged_while_the_bmc_restarts() {
        let dell = UpdateRules { logic_goes_alone: true, ..STANDARD };
        let hpe = UpdateRules { bmc_goes_last: true, ..STANDARD };
        let cuts = UpdateRules { bios_needs_power_off: true, ..STANDARD };
        let cases: [(_, &[Role], &[&[usize]]); 7] = [
            (STANDARD, &[Bmc, Bios, Logic], &[&[0], &[1, 2]]),
            (STANDARD, &[Bios, Device, Bmc], &[&[0, 1], &[2]]),
            (STANDARD, &[Bios, Bmc, Device], &[&[1], &[0, 2]]),
            (STANDARD, &[Bmc, Bmc], &[&[0], &[1]]),
            (dell, &[Logic, Bios, Bmc], &[&[1], &[0], &[2]]),
            (hpe, &[Bmc, Device], &[&[1], &[0]]),
            (cuts, &[Bios, Device], &[&[1, 0]]),
        ];
        for (rules, roles, expected) in cases {
            assert_eq!(rules.groups(roles), expected, "{roles:?}");
        }
    }
}
