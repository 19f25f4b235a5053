//! The options of a ledger that are not part of its released [`Config`].

use std::fmt;

use bessemer_domain::model::ids::ClusterId;
use bessemer_domain::{FeatureLevel, State};

use crate::Config;
use crate::upgrade::LevelLimit;

type Adjust = Box<dyn FnOnce(&State, &mut Config) + Send>;

/// Options for [`crate::Ledger::open_with`].
#[non_exhaustive]
pub struct Options {
    /// The member founds no cluster, and refuses any other.
    pub cluster_id: Option<ClusterId>,
    /// While this member leads, it raises the feature level no higher than this returns.
    pub level_limit: LevelLimit,
    /// Adjusts the timeouts to the stored state, before Raft starts.
    pub adjust: Adjust,
    /// The configured addresses replace those in the log, until [`crate::Ledger::record_move`].
    pub members_moved: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            cluster_id: None,
            members_moved: false,
            level_limit: Box::new(|_| FeatureLevel::SUPPORTED),
            adjust: Box::new(|_, _| ()),
        }
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options").field("cluster_id", &self.cluster_id).finish_non_exhaustive()
    }
}
