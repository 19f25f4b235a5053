//! Whether an order destroys something that may be in use, so that a person should confirm it.

use super::preview::Preview;
use super::readiness::is_simulated;
use crate::disk::queries::added::is_unused;
use crate::disk::queries::last_survey;
use crate::disk::survey::Fate;
use crate::inspection::Disk;
use crate::machine::State;
use crate::model::Topic;
use crate::node::Node;
use crate::plan::{PlanKind, Step};

/// `node` is as before the order.
pub(crate) fn of_order(state: &State, node: &Node, preview: &Preview) -> bool {
    let plans = &preview.plans;
    let steps = || plans.iter().flat_map(|plan| &plan.steps).map(|planned| &planned.step);
    let changes_raid = steps().any(|it| it.interface() == "raid");
    let destroys = changes_raid || steps().any(|it: &Step| it.erases() || it.writes_system());
    let replaces = plans.iter().any(|it| [PlanKind::Deploy, PlanKind::Undeploy].contains(&it.kind));
    if state.system(node).is_some() {
        return destroys || replaces;
    }
    if !destroys
        || is_clean(state, node)
        || plans.iter().all(|it| is_simulated(state, node, it.kind))
    {
        return false;
    }
    // A survey is taken before a system is written, and so does not show it.
    let survey = last_survey(state, node);
    let is_blank = |disk: &Disk| {
        let found = survey.disks.iter().find(|it| it.disk == *disk);
        state.home(node).is_none()
            && found.is_some_and(|it| it.contents.iter().any(|it| it.is_blank))
    };
    let is_lost = |fate: Fate| fate.is_destructive() && (fate != Fate::AtRisk || changes_raid);
    preview.disks.is_empty()
        || preview.disks.iter().any(|(disk, fate)| is_lost(*fate) && !is_blank(disk))
}

/// Whether a cleaning has erased all disks, and nothing but a staged image was written since.
fn is_clean(state: &State, node: &Node) -> bool {
    is_unused(state, node) && !state.warnings(node.id).contains_key(&Topic::UncleanedDisks)
}
