//! The fleet's firmware by model: which versions it runs, and what differs from the baselines.

use std::collections::BTreeMap;

use crate::firmware::baseline::{Difference, Drift};
use crate::firmware::values::FirmwareItem;
use crate::machine::State;
use crate::model::Timestamp;
use crate::node::Node;
use crate::plan::template::Template;
use crate::site::settings::BASELINES;

/// The result of comparing a node with a baseline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Comparison<'a> {
    /// The result.
    pub drift: Drift,
    /// The name of the runbook.
    pub baseline: &'a str,
    /// The values that are different or unknown.
    pub differences: Vec<Difference>,
    /// Whether the reading is stale.
    pub is_stale: bool,
}

/// The machines of one model.
#[derive(Debug, Default)]
pub struct ModelFirmware<'a> {
    /// The number of nodes.
    pub node_count: usize,
    /// The number of nodes without recorded values.
    pub unread_count: usize,
    /// The other nodes, with the time of their last reading, and whether that is stale.
    pub readings: Vec<(&'a Node, Timestamp, bool)>,
    /// The number of nodes for each component and version.
    pub versions: BTreeMap<(&'a str, &'a str), usize>,
    /// The nodes that have a baseline, by their result.
    pub comparisons: BTreeMap<Comparison<'a>, Vec<&'a Node>>,
}

/// The nodes by [`Node::model`]. With `runbook`, the nodes that it suits are compared with that
/// instead of their baselines. Unless `all_components` is set, the versions are those of the BIOS,
/// the BMC and the components that a node's baseline names.
pub fn by_model<'a>(
    state: &'a State,
    nodes: impl Iterator<Item = &'a Node>,
    runbook: Option<&'a Template>,
    all_components: bool,
) -> BTreeMap<String, ModelFirmware<'a>> {
    let mut models = BTreeMap::<_, ModelFirmware<'_>>::new();
    for node in nodes {
        let model = models.entry(node.model()).or_default();
        let values = state.firmware_values(node.id);
        model.node_count += 1;
        model.unread_count += usize::from(values.is_none());
        model.readings.extend(values.map(|it| (node, it.read_at, it.is_stale)));
        let baseline = match runbook {
            Some(it) if it.spec.suits(&node.spec.traits) => runbook.zip(state.baseline(it)),
            Some(_) => None,
            None => state.baseline_of(node),
        };
        let mut versions: Vec<_> = values.iter().flat_map(|it| it.versions()).collect();
        versions.retain(|(name, _)| {
            let item = || FirmwareItem::Component((*name).to_owned());
            all_components
                || ["bios", "bmc"].iter().any(|it| it.eq_ignore_ascii_case(name))
                || baseline.is_some_and(|it| it.1.names(&item()))
        });
        // Some BMCs list `BIOS` beside the `bios` that every Redfish machine gets.
        versions.sort_by_key(|(name, version)| (name.to_ascii_lowercase(), *version, *name));
        versions.dedup_by(|one, other| one.0.eq_ignore_ascii_case(other.0) && one.1 == other.1);
        versions.into_iter().for_each(|it| *model.versions.entry(it).or_default() += 1);
        if let Some((runbook, baseline)) = baseline {
            let comparison = Comparison {
                drift: baseline.drift(values),
                baseline: runbook.spec.name.as_str(),
                differences: baseline.differences(values),
                is_stale: values.is_some_and(|it| it.is_stale),
            };
            model.comparisons.entry(comparison).or_default().push(node);
        }
    }
    models
}

/// A warning for each entry of `firmware.baselines` that is no baseline.
pub fn unusable_baselines(state: &State) -> impl Iterator<Item = String> {
    state.baseline_names().filter_map(|name| {
        let problem = match state.runbook(name) {
            None => "is not a runbook",
            Some(it) if state.baseline(it).is_none() => "names no version and no setting",
            Some(_) => return None,
        };
        Some(format!("{BASELINES} lists {name}, which {problem}"))
    })
}
