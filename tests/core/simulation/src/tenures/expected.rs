//! The violations that are known and accepted. The laws know nothing of them, and a run counts each
//! by its name. Only a law of progress may have one: none of them loses or exposes data.

use strum::Display;

use super::Situation;
use super::actions::Action;
use super::laws::Law;
use super::oracle::SITE;

/// An expected failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Expected {
    /// A system was handed over to the site while an earlier owner's allocation stayed on the node.
    /// A later tenant gets that system only with `--keep-system`.
    AllocationOfEarlierOwner,
}

impl Expected {
    /// The expected failure that explains a violation, if any.
    pub(super) fn of(law: Law, now: &Situation) -> Option<Self> {
        let was_given_to_site = now
            .path
            .iter()
            .any(|action| matches!(action, Action::HandOver(to) if to.owner == SITE));
        let has_allocation = now.cluster.node().allocation.is_some();
        ([Law::OpensOwn, Law::Undoes].contains(&law) && has_allocation && was_given_to_site)
            .then_some(Self::AllocationOfEarlierOwner)
    }
}
