//! Names the values that a change of owner or lessee removes from a node.

use bessemer_domain::model::node::{FieldChange, NodeSpec};

/// The spec that the changes alone would give. `None` if they set neither owner nor lessee.
pub(super) fn requested_spec(current: &NodeSpec, changes: &[FieldChange]) -> Option<NodeSpec> {
    changes.iter().find(|it| matches!(it, FieldChange::Owner(_) | FieldChange::Lessee(_)))?;
    let mut spec = current.clone();
    changes.iter().for_each(|change| change.apply(&mut None, &mut spec));
    Some(spec)
}

/// A warning with the names of the values that `stored` lacks, if there are any.
pub(super) fn warning(requested: &NodeSpec, stored: &NodeSpec) -> Option<String> {
    let mut names = Vec::new();
    for (field, requested, stored) in [
        ("instance_info", &requested.instance_info, &stored.instance_info),
        ("driver_info", &requested.driver_info, &stored.driver_info),
    ] {
        let removed = requested.keys().filter(|key| !stored.contains_key(*key));
        names.extend(removed.map(|key| format!("{field}.{key}")));
    }
    if !requested.instance_name.is_empty() && stored.instance_name.is_empty() {
        names.push("instance_name".to_owned());
    }
    (!names.is_empty()).then(|| {
        format!(
            "the change of owner or lessee has removed {}; set again what the next project needs",
            names.join(", ")
        )
    })
}
