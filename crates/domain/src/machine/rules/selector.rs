//! Evaluates selectors, for lists, watches and allocations.

use std::borrow::Cow;

use serde_json::Value;

use crate::machine::State;
use crate::model::json::JsonMap;
use crate::model::node::Node;
use crate::model::selector::{Field, NodeKey, Requirement, Selector};

impl State {
    /// Whether the node meets all requirements of the selector.
    #[must_use]
    pub fn selects(&self, selector: &Selector, node: &Node) -> bool {
        selector.requirements.iter().all(|it| self.meets(it, node))
    }

    pub(crate) fn meets(&self, requirement: &Requirement, node: &Node) -> bool {
        requirement.holds(&node.spec.extra, |field| self.values_of_field(field, node))
    }

    /// The node's values for a key. Only traits, and lists in `extra`, have several. An empty text
    /// is no value.
    #[must_use]
    pub fn values_of<'a>(&self, key: &NodeKey, node: &'a Node) -> Vec<Cow<'a, str>> {
        values_of(key, &node.spec.extra, |field| self.values_of_field(field, node))
    }

    fn values_of_field<'a>(&self, field: Field, node: &'a Node) -> Vec<Cow<'a, str>> {
        fn displayed<'a>(value: Option<impl ToString>) -> Vec<Cow<'a, str>> {
            value.iter().map(|it| it.to_string().into()).collect()
        }
        let spec = &node.spec;
        let flag = |is_set: bool| if is_set { "true" } else { "false" };
        let text = match field {
            Field::Trait => return spec.traits.iter().map(|it| it.as_str().into()).collect(),
            Field::Conductor => return displayed(self.owner(node)),
            Field::ParentNode => return displayed(spec.parent_node),
            Field::Chassis => return displayed(spec.chassis),
            Field::State => node.provision.state.as_str(),
            Field::Name => node.name.as_ref().map_or("", |it| it.as_str()),
            Field::Driver => &spec.driver,
            Field::ResourceClass => &spec.resource_class,
            Field::ConductorGroup => &spec.conductor_group,
            Field::Owner => &spec.owner,
            Field::Lessee => &spec.lessee,
            Field::Shard => &spec.shard,
            Field::Fault => node.fault.map_or("", |it| it.as_str()),
            Field::Health => node.machine.health.map_or("", |it| it.as_str()),
            Field::Maintenance => flag(node.maintenance.is_some()),
            Field::Protected => flag(spec.protected.is_some()),
            Field::Retired => flag(spec.retired.is_some()),
            Field::Allocated => flag(node.allocation.is_some()),
            Field::ObserveOnly => flag(self.is_observe_only(spec)),
            Field::Failed => flag(node.has_failed()),
        };
        vec![text.into()]
    }
}

impl Requirement {
    /// Whether it holds for a node with this `extra` and these fields.
    pub fn holds<'a>(
        &self,
        extra: &'a JsonMap,
        field: impl FnOnce(Field) -> Vec<Cow<'a, str>>,
    ) -> bool {
        let actual = values_of(&self.key, extra, field);
        let holds = match (&self.key, &self.values[..]) {
            (NodeKey::Extra(path), []) => find(extra, path).is_some(),
            (NodeKey::Field(_), []) => !actual.is_empty(),
            (_, wanted) => actual.iter().any(|it| wanted.iter().any(|wanted| wanted == it)),
        };
        holds != self.is_negated
    }
}

fn values_of<'a>(
    key: &NodeKey,
    extra: &'a JsonMap,
    field: impl FnOnce(Field) -> Vec<Cow<'a, str>>,
) -> Vec<Cow<'a, str>> {
    let mut values = match key {
        NodeKey::Field(name) => field(*name),
        NodeKey::Extra(path) => match find(extra, path) {
            Some(Value::Array(items)) => items.iter().filter_map(scalar).collect(),
            value => value.and_then(scalar).into_iter().collect(),
        },
    };
    values.retain(|it| !it.is_empty());
    values
}

fn find<'a>(map: &'a JsonMap, path: &str) -> Option<&'a Value> {
    follow(&|key| map.get(key), path)
}

/// A key may itself contain dots, as Kubernetes labels do. The longest key takes precedence.
fn follow<'a>(get: &dyn Fn(&str) -> Option<&'a Value>, path: &str) -> Option<&'a Value> {
    get(path).filter(|it| !it.is_null()).or_else(|| {
        path.rmatch_indices('.').find_map(|(at, _)| {
            let inner = get(&path[..at])?;
            follow(&|key| inner.get(key), &path[at + 1..])
        })
    })
}

fn scalar(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.into()),
        // Some clients send every number as a float.
        Value::Number(number) => Some(number.to_string().trim_end_matches(".0").to_owned().into()),
        Value::Bool(flag) => Some(flag.to_string().into()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
