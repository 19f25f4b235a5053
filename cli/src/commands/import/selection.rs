//! Selects among Ironic's nodes.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::error::Error;

use bessemer_domain::node::HardwareType;
use bessemer_domain::selector::{Field, Selector};
use serde_json::{Map, Value};
use strum::VariantArray;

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
    #[arg(long, value_name = "SELECTOR", conflicts_with = "nodes", value_parser = selector)]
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
        nodes.retain(|node| self.selector_matches(node));
        if self.select.is_some() && nodes.is_empty() {
            return Err(Failure::refused("no node of Ironic matches --select"));
        }
        Ok(nodes)
    }
}

/// A key that Ironic lacks would be missing on every node, so its negation would select them all.
fn selector(text: &str) -> Result<Selector, Box<dyn Error + Send + Sync>> {
    let selector: Selector = text.parse()?;
    match Field::VARIANTS.iter().find(|it| selector.mentions(**it) && key_in_ironic(**it).is_none())
    {
        Some(field) => Err(UnknownInIronic { field: *field }.into()),
        None => Ok(selector),
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "Ironic's nodes have no `{}`; select by a key such as `state`, `owner`, `lessee` or `extra.rack`",
    field.into_str()
)]
struct UnknownInIronic {
    field: Field,
}

const fn key_in_ironic(field: Field) -> Option<&'static str> {
    match field {
        Field::State => Some("provision_state"),
        Field::Trait => Some("traits"),
        Field::Chassis => Some("chassis_uuid"),
        Field::Allocated => Some("instance_uuid"),
        Field::Name
        | Field::Driver
        | Field::ResourceClass
        | Field::ConductorGroup
        | Field::Conductor
        | Field::Owner
        | Field::Lessee
        | Field::Shard
        | Field::ParentNode
        | Field::Fault
        | Field::Health
        | Field::Maintenance
        | Field::Protected
        | Field::Retired => Some(field.into_str()),
        Field::Failed
        | Field::ObserveOnly
        | Field::Drift
        | Field::Alert
        | Field::Availability
        | Field::Tenant
        | Field::Gpus
        | Field::Allocation
        | Field::Group => None,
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
    let value = key_in_ironic(field).map_or(&Value::Null, |key| &node[key]);
    if field == Field::Allocated {
        return vec![value.is_string().to_string().into()];
    }
    if [Field::Maintenance, Field::Protected, Field::Retired].contains(&field) {
        return vec![(*value == true).to_string().into()];
    }
    let listed = value.as_array().into_iter().flatten();
    let own_name =
        value.as_str().filter(|_| field == Field::Driver).and_then(HardwareType::named_in_ironic);
    let texts = listed.chain([value]).filter_map(Value::as_str);
    texts.chain(own_name.map(|it| it.into_str())).map(Cow::from).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selector_refuses_keys_that_ironic_lacks() {
        for (text, key) in [
            ("tenant!=prod", "tenant"),
            ("state=active,!allocation", "allocation"),
            ("group!=training", "group"),
            ("failed=false", "failed"),
        ] {
            let refusal = selector(text).unwrap_err().to_string();
            assert!(refusal.starts_with(&format!("Ironic's nodes have no `{key}`")), "{refusal}");
        }
        assert_eq!(selector("lessee!=prod,extra.tenant=a").unwrap().requirements.len(), 2);
    }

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
