//! The used disks that have come to a free machine since its cleaning. Nobody knows whose data they
//! hold, and nobody has ordered their erasure.

use super::disks::work;
use crate::machine::State;
use crate::model::node::Node;
use crate::model::survey::{DiskRules, Fate, Survey, SurveyedDisk, Work, plan, uncleaned};
use crate::model::{Problem, Reason};

/// The fixed disks with contents that are new, or whose protection was lifted. A machine that has had
/// a system since its cleaning has none, because that system has had all of its disks.
#[must_use]
pub fn added_disks<'a>(
    state: &State,
    node: &Node,
    survey: &'a Survey,
    rules: &DiskRules,
) -> Vec<&'a SurveyedDisk> {
    let last = state.last_erasure(node.id).map(|it| &it.report.erasure);
    let Some(erasure) = last.filter(|it| it.is_detailed() && is_unused(state, node)) else {
        return Vec::new();
    };
    let cleaning = plan(survey, rules, &Work::new(None, Fate::Erased));
    let mut disks = uncleaned(survey, &cleaning, &erasure.media);
    disks.retain(|it| it.is_fixed() && it.has_structure());
    disks
}

/// Whether nothing but a staged image was written since the last cleaning.
pub(super) fn is_unused(state: &State, node: &Node) -> bool {
    state.storage(node.id).disks.is_erased
        || (node.machine.staged.is_some() && state.home(node).is_none())
}

/// Checks the [`added_disks`] before a deployment.
///
/// # Errors
/// If a lessee or an instance's project would get one that the deployment does not erase.
pub fn check_added_disks(
    state: &State,
    node: &Node,
    survey: &Survey,
    rules: &DiskRules,
) -> Result<(), Problem> {
    if !state.withholds_site_data(node) {
        return Ok(());
    }
    let work = work(state, node);
    let spared = work.spared(survey);
    let mut added = added_disks(state, node, survey, rules).into_iter();
    let Some(kept) = added.find(|it| work.others != Fate::Erased || spared.contains(it)) else {
        return Ok(());
    };
    let message = format!(
        "disk {} has contents that the last cleaning did not erase, and the tenant could read them; \
         nothing was written. To erase them, undeploy the node and deploy it again. To pass them on, \
         protect the disk",
        kept.disk
    );
    Err(Problem::new(Reason::DisksChanged, message))
}
