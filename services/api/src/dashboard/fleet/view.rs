//! The selector and the grouping of the fleet's page, which the member evaluates for each row.

use std::collections::BTreeSet;

use bessemer_domain::node::Node;
use bessemer_domain::node::queries::of_selector;
use bessemer_domain::selector::{Field, NodeKey, Selector};
use bessemer_domain::{Invalid, State};
use bessemer_wire::filter::selector_from_proto;
use bessemer_wire::redact;
use serde_json::Value;
use strum::VariantArray;

use super::Search;

/// The most keys of `extra` that the page offers. Its URL can name any other.
const EXTRA_KEYS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct View {
    pub(super) selector: Selector,
    group: Option<NodeKey>,
}

impl View {
    pub(super) fn try_new(search: &Search) -> Result<Self, Invalid> {
        Ok(Self {
            selector: selector_from_proto(search.select.trim())?,
            group: (!search.group.is_empty()).then(|| search.group.parse()).transpose()?,
        })
    }

    pub(super) fn nodes<'a>(&self, state: &'a State) -> impl Iterator<Item = &'a Node> {
        state.nodes().filter(|node| state.selects(&self.selector, node))
    }

    /// Whether the selector or the grouping depends on the field.
    pub(super) fn mentions(&self, field: Field) -> bool {
        self.selector.mentions(field) || self.group == Some(NodeKey::Field(field))
    }

    pub(super) fn warnings(&self, state: &State) -> Vec<String> {
        of_selector(&self.selector, &Vec::from_iter(state.nodes().map(|it| &*it.spec)))
    }

    /// The title of the node's group on the map.
    pub(super) fn group_of(&self, state: &State, node: &Node) -> String {
        let Some(key) = &self.group else { return String::new() };
        match state.values_of(key, node).join(", ") {
            title if title.is_empty() => format!("no {key}"),
            title => redact::value_of_key(&key.to_string(), &title),
        }
    }

    /// The keys to group by: those that nodes have in `extra`, and then the fields.
    pub(super) fn keys(&self, state: &State) -> Vec<String> {
        let mut extra = BTreeSet::new();
        for (key, value) in state.nodes().flat_map(|node| &*node.spec.extra) {
            match value {
                Value::Object(inner) => {
                    extra.extend(inner.keys().map(|it| format!("extra.{key}.{it}")))
                }
                _ => extra.extend([format!("extra.{key}")]),
            }
        }
        let usable = extra.into_iter().filter(|key| key.parse::<NodeKey>().is_ok());
        let mut keys: Vec<_> = usable.take(EXTRA_KEYS_MAX).collect();
        let fields = Field::VARIANTS.iter().filter(|it| **it != Field::Name);
        keys.extend(fields.map(|it| it.into_str().to_owned()));
        keys.extend(self.group.as_ref().map(ToString::to_string).filter(|it| !keys.contains(it)));
        keys
    }
}
