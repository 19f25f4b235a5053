//! The used disks that have come to a free machine since its cleaning. Nobody knows whose data they
//! hold, and nobody has ordered their erasure.

use crate::disk::survey::identity::is_volume;
use crate::disk::survey::{DiskRules, Fate, Home, Survey, SurveyedDisk, Work, plan};
use crate::machine::State;
use crate::model::{Problem, Reason};
use crate::node::Node;

/// The fixed, unprotected disks with contents that the last cleaning has not seen. A machine that has
/// had a system since then has none, because that system has had all of its disks.
#[must_use]
pub fn added_disks<'a>(
    state: &State,
    node: &Node,
    survey: &'a Survey,
    rules: &DiskRules,
) -> Vec<&'a SurveyedDisk> {
    let is_unused = is_unused(state, node);
    let last = state.last_erasure(node.id).map(|it| &it.report.erasure);
    let Some(erasure) =
        last.filter(|it| it.is_detailed() && (is_unused || state.installs_first_system(node)))
    else {
        return Vec::new();
    };
    let cleaning = Work { cleaned: Some(erasure.media.clone()), ..Work::new(None, Fate::Erased) };
    let fates = plan(survey, rules, &Work::new(None, Fate::Erased)).fates;
    let is_erasable =
        |disk| survey.disks.iter().zip(&fates).any(|it| it.0 == disk && it.1.fate == Fate::Erased);
    // An earlier attempt of this deployment may have made a volume, or written a new root disk.
    let written = state.home(node).and_then(|it| Home::find_left(it.disk()?, survey, &[]));
    let is_own = |it: &SurveyedDisk| {
        !is_unused && (is_volume(&it.disk) || written.is_some_and(|at| survey.disks[at] == *it))
    };
    let mut disks = cleaning.spared(survey);
    disks.retain(|it| it.is_fixed() && is_erasable(*it) && !is_own(it));
    disks
}

/// Whether nothing but a staged image was written since the last cleaning.
pub(crate) fn is_unused(state: &State, node: &Node) -> bool {
    state.storage(node.id).disks.is_erased
        || (node.machine.staged.is_some() && state.home(node).is_none())
}

/// Checks the [`added_disks`] before a deployment.
///
/// # Errors
/// If a lessee or an instance's project would get one. No deployment erases such a disk.
pub fn check_added_disks(
    state: &State,
    node: &Node,
    survey: &Survey,
    rules: &DiskRules,
) -> Result<(), Problem> {
    let added = added_disks(state, node, survey, rules);
    let Some(kept) = added.first().filter(|_| state.withholds_owners_data(node)) else {
        return Ok(());
    };
    let message = format!(
        "disk {} was added after the last cleaning, and the tenant could read its contents; nothing was \
         written",
        kept.disk
    );
    Err(Problem::new(Reason::UncleanedDisk, message))
}
