//! Selects among Ironic's nodes.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bessemer_domain::node::HardwareType;
use bessemer_domain::selector::{Field, Selector};
use serde_json::{Map, Value};

use super::takeover::unmarked;
use crate::commands::node::range::NodeRange;
use crate::failure::Failure;

#[derive(Debug, clap::Args)]
#[group(id = "selection")]
pub(super) struct Selection {
    /// Import only these nodes, by name or UUID; repeatable. `rack1-n[01-40]` stands for several
    #[arg(long = "node", value_name = "NODE")]
    nodes: Vec<NodeRange>,
    /// Import only the nodes that match in Ironic, as in `extra.rack=r1,state!=enroll`
    #[arg(long, value_name = "SELECTOR", conflicts_with = "nodes")]
    select: Option<Selector>,
}

impl Selection {
    pub(super) const fn is_given(&self) -> bool {
        !self.nodes.is_empty() || self.select.is_some()
    }

    /// A takeover's own maintenance must not hide a node from its repetition.
    pub(super) fn selector_matches(&self, node: &Value) -> bool {
        self.select.as_ref().is_none_or(|selector| matches(selector, &unmarked(node)))
    }

    pub(super) fn apply(&self, mut nodes: Vec<Value>) -> Result<Vec<Value>, Failure> {
        let wanted: BTreeSet<_> = self.nodes.iter().flat_map(NodeRange::names).collect();
        let known: BTreeSet<_> = nodes.iter().flat_map(names).collect();
        if let Some(missing) = wanted.iter().find(|it| !known.contains(it.as_str())) {
            return Err(Failure::refused(format!("--node: Ironic has no node `{missing}`")));
        }
        nodes.retain(|node| wanted.is_empty() || names(node).any(|it| wanted.contains(it)));
        let Some(selector) = &self.select else { return Ok(nodes) };
        if let Some(field) = [Field::Failed, Field::ObserveOnly, Field::Drift]
            .iter()
            .find(|it| selector.mentions(**it))
        {
            let name = field.as_str();
            return Err(Failure::refused(format!("--select: Ironic's nodes have no `{name}`")));
        }
        nodes.retain(|node| self.selector_matches(node));
        if nodes.is_empty() {
            return Err(Failure::refused("no node of Ironic matches --select"));
        }
        Ok(nodes)
    }
}

fn names(node: &Value) -> impl Iterator<Item = &str> {
    ["name", "uuid"].into_iter().filter_map(|key| node[key].as_str())
}

fn matches(selector: &Selector, node: &Value) -> bool {
    let none = Map::new();
    let extra = node["extra"].as_object().unwrap_or(&none);
    selector.requirements.iter().all(|it| it.holds(extra, |field| values(node, field)))
}

fn values(node: &Value, field: Field) -> Vec<Cow<'_, str>> {
    let value = match field {
        Field::State => &node["provision_state"],
        Field::Trait => &node["traits"],
        Field::Chassis => &node["chassis_uuid"],
        Field::Allocated => return vec![node["instance_uuid"].is_string().to_string().into()],
        Field::Maintenance | Field::Protected | Field::Retired => {
            return vec![(node[field.as_str()] == true).to_string().into()];
        }
        _ => &node[field.as_str()],
    };
    let listed = value.as_array().into_iter().flatten();
    let own_name =
        value.as_str().filter(|_| field == Field::Driver).and_then(HardwareType::named_in_ironic);
    let texts = listed.chain([value]).filter_map(Value::as_str);
    texts.chain(own_name.map(|it| it.as_str())).map(Cow::from).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selector_reads_ironics_field_names() {
        let node = json!({
            "provision_state": "active", "traits": ["CUSTOM_GPU"], "extra": {"rack": 7},
            "instance_uuid": "i", "driver": "fake-hardware", "owner": null,
        });
        let holds = |text: &str| matches(&text.parse().unwrap(), &node);
        assert!(holds("state=active,trait=CUSTOM_GPU,extra.rack=7,allocated=true,driver=fake"));
        assert!(holds("!owner,retired=false"));
        for other in ["state=available", "trait!=CUSTOM_GPU", "extra.rack=8", "allocated=false"] {
            assert!(!holds(other), "{other}");
        }
    }
}
