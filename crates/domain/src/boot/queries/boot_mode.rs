//! Chooses the mode of every boot.
//!
//! A BMC shows the mode of its boot override, which need not be the machine's: some show legacy
//! mode whenever no override is set. So the *machine's mode* is the one that an agent last saw,
//! for as long as the BMC shows what it showed then, and otherwise the BMC's.
//!
//! A boot uses the mode that the node names, or else the machine's. There are two exceptions. A
//! deployment that names none changes to the mode that its image needs. A deployed system keeps
//! the mode that it is known to boot in, whatever the node has named since.

use crate::boot::{BootMode, BootRequest, ImageBoot, SeenBoot};
use crate::model::Problem;
use crate::node::Node;
use crate::order::queries::readiness::image;

/// The reason for a boot.
#[derive(Debug, Clone, Copy)]
pub enum Purpose<'a> {
    /// A deployment's first boot, with its image if that was examined.
    Deployment(Option<&'a ImageBoot>),
    /// A later boot of a deployment, which repeats the recorded mode.
    DeploymentAgain,
    /// A rescue or a service, or the return to the system, with its mode if that is recorded.
    System(Option<BootMode>),
    /// Work on a machine without a system, such as a cleaning.
    Work,
    /// A power request for a machine that may have a system, which changes no mode.
    Request,
}

/// The recorded mode of the machine, or else the one that its node names.
#[must_use]
pub fn known(node: &Node) -> Option<BootMode> {
    node.machine.boot_mode.or_else(|| BootRequest::of(&node.spec).ok()?.mode)
}

/// The machine's mode, given the one that its BMC shows now.
#[must_use]
pub fn of_machine(seen: Option<SeenBoot>, shown: Option<BootMode>) -> Option<BootMode> {
    seen.filter(|it| shown.is_some() && it.shown == shown).map(|it| it.mode).or(shown)
}

/// The mode of a boot; `None` if nothing is known. `node` is as it was before the BMC was read.
///
/// # Errors
/// For a deployment, if the node's boot settings are invalid, or its image cannot boot.
pub fn choose(
    node: &Node,
    seen: Option<SeenBoot>,
    shown: Option<BootMode>,
    purpose: Purpose<'_>,
) -> Result<Option<BootMode>, Problem> {
    let recorded = node.machine.boot_mode;
    let machine = of_machine(seen, shown).or(recorded);
    let request = BootRequest::of(&node.spec);
    let named = request.as_ref().ok().and_then(|it| it.mode);
    let chosen = match purpose {
        Purpose::Deployment(disk) => image::choose_mode(node, machine, disk)?,
        Purpose::DeploymentAgain => request?.mode.or(recorded),
        Purpose::System(own) => {
            own.or_else(|| machine.filter(|it| seen.is_some_and(|seen| seen.mode == *it))).or(named)
        }
        Purpose::Work => named,
        Purpose::Request => None,
    };
    Ok(chosen.or(machine))
}
