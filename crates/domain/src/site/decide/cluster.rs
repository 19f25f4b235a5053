//! Commands about the cluster as a whole.

use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::ids::ClusterId;
use crate::model::{ErrorKind, FeatureLevel, Timestamp};

pub(crate) fn initialise(
    state: &State,
    cluster_id: ClusterId,
    feature_level: FeatureLevel,
) -> Decision {
    if state.cluster_id.is_some() {
        return Err(ErrorKind::AlreadyInitialised { revision: state.tip.revision }.into());
    }
    Ok(vec![(Subject::Cluster, Event::ClusterInitialised { cluster_id, feature_level })])
}

pub(crate) fn correct_clock(state: &State, to: Timestamp) -> Vec<(Subject, Event)> {
    if state.now <= to {
        return Vec::new();
    }
    let nodes = state.nodes().filter(|node| node.updated_at > to);
    let nodes = nodes.map(|node| (Subject::Node(node.id), Event::NodeTimesCorrected {}));
    std::iter::once((Subject::Cluster, Event::ClockCorrected { to })).chain(nodes).collect()
}
