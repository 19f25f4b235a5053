//! The owners of a node's past events.

use serde::{Deserialize, Serialize};

use crate::model::Revision;
use crate::tenant::Party;
use crate::tenant::rules::Past;

/// The periods that are kept. No project reads older ones.
const PERIODS_MAX: usize = 16;

/// The ended periods, oldest first. All later events are the present owner's.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct History(Vec<Period>);

/// The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Period {
    until: Revision,
    owner: Party,
    /// Whether the owner could read all that the node held.
    is_whole: bool,
}

impl History {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Gives this owner the events since the last period.
    pub(crate) fn record(&mut self, until: Revision, owner: &Party, past: Past) {
        let is_whole = past == Past::Whole && *owner != Party::Site;
        self.0.pop_if(|it| it.owner == *owner && !it.is_whole && !is_whole);
        self.0.push(Period { until, owner: owner.clone(), is_whole });
        if self.0.len() > PERIODS_MAX {
            self.0.remove(0);
            self.0[0].owner = Party::Unknown;
        }
    }

    pub(crate) fn transfer(&mut self, from: &Party, to: &Party) {
        let own = self.0.iter_mut().filter(|it| it.owner == *from && *from != Party::Site);
        own.for_each(|it| it.owner.clone_from(to));
    }

    /// The last event of a period can have values for the next owner.
    pub(crate) fn past(&self, project: &str, revision: Revision) -> Past {
        match self.0.iter().find(|it| revision <= it.until) {
            Some(period) if !period.owner.is(project) => Past::Hidden,
            Some(period) if !period.is_whole || revision == period.until => Past::Partial,
            _ => Past::Whole,
        }
    }
}
