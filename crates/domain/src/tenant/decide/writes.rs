//! Labels the fields, ports and volume targets that a command writes.

use std::collections::{BTreeMap, BTreeSet};

use super::Events;
use crate::machine::{CommandBody, Event, State, Subject};
use crate::model::ids::NodeId;
use crate::model::json::JsonMap;
use crate::network::SWITCHPORT;
use crate::network::port::PortChange;
use crate::node::{FieldChange, NodeSpec};
use crate::tenant::{Item, Label, Tenure};

struct Writes<'a> {
    state: &'a State,
    project: Option<&'a str>,
    labelled: BTreeMap<(NodeId, Option<Tenure>), BTreeSet<Item>>,
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other events write no such item")]
pub(super) fn labels(
    state: &State,
    body: &CommandBody,
    project: Option<&str>,
    events: &Events,
) -> Events {
    if matches!(body, CommandBody::DeleteNode { .. } | CommandBody::ResealNode { .. }) {
        return Vec::new();
    }
    let mut writes = Writes { state, project, labelled: BTreeMap::new() };
    let mut updated = None;
    for (subject, event) in events {
        match (subject, event) {
            (
                Subject::Node(id),
                Event::NodeCreated { spec, .. } | Event::NodeUpdated { spec, .. },
            ) => {
                writes.change_fields(*id, spec);
                updated = Some(&**spec);
            }
            (Subject::Port(id), event) => {
                let old = state.ports().get(*id).map(|it| &it.spec);
                let new = match event {
                    Event::PortCreated { spec } | Event::PortUpdated { spec } => Some(&**spec),
                    _ => None,
                };
                let [old, new] = [old, new].map(|it| Some((it?.node, it?.extra.get(SWITCHPORT)?)));
                writes.change_part(Item::Switchport(*id), old, new);
            }
            (Subject::VolumeTarget(id), event) => {
                let old = state.volume_targets().get(*id).map(|it| &it.spec);
                let new = match event {
                    Event::VolumeTargetCreated { spec } | Event::VolumeTargetUpdated { spec } => {
                        Some(&**spec)
                    }
                    _ => None,
                };
                let [old, new] = [old, new].map(|it| Some((it?.node, &it?.volume_id)));
                writes.change_part(Item::Volume(*id), old, new);
            }
            _ => {}
        }
    }
    writes.repeat(body, updated);
    let event = |((node, tenure), items)| {
        (Subject::Node(node), Event::NodeLabelled { items: Vec::from_iter(items), tenure })
    };
    writes.labelled.into_iter().map(event).collect()
}

fn changed_keys<'a>(old: Option<&'a JsonMap>, new: &'a JsonMap) -> impl Iterator<Item = String> {
    let changed = new.iter().filter(move |(key, it)| old.and_then(|old| old.get(*key)) != Some(it));
    changed.map(|(key, _)| key.clone())
}

impl Writes<'_> {
    fn change_fields(&mut self, id: NodeId, new: &NodeSpec) {
        let old = self.state.node(id).map(|it| &*it.spec);
        let info = changed_keys(old.map(|it| &it.instance_info), &new.instance_info);
        let extra = changed_keys(old.map(|it| &*it.extra), &new.extra);
        let old_name = old.map_or("", |it| &it.instance_name);
        let name = (!["", old_name].contains(&&*new.instance_name)).then_some(Item::InstanceName);
        for item in info.map(Item::InstanceInfo).chain(extra.map(Item::Extra)).chain(name) {
            self.write(id, new, item);
        }
    }

    fn change_part<T: PartialEq>(
        &mut self,
        item: Item,
        old: Option<(NodeId, T)>,
        new: Option<(NodeId, T)>,
    ) {
        let node = new.as_ref().or(old.as_ref()).and_then(|it| self.state.node(it.0));
        match node.filter(|_| old != new) {
            Some(node) if new.is_some() => self.write(node.id, &node.spec, item),
            Some(node) => self.label(node.id, &node.spec, item, None),
            None => {}
        }
    }

    /// A value that a command names is written, also if the node has it already.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other fields have no label")]
    fn repeat(&mut self, body: &CommandBody, updated: Option<&NodeSpec>) {
        let state = self.state;
        if let CommandBody::UpdatePort { port, changes, .. } = body
            && changes
                .iter()
                .any(|it| matches!(it, PortChange::ExtraKey(key, Some(_)) if key == SWITCHPORT))
            && let Some(node) = state.ports().get(*port).and_then(|it| state.node(it.spec.node))
        {
            self.write(node.id, &node.spec, Item::Switchport(*port));
        }
        let CommandBody::UpdateNode { node, changes, .. } = body else { return };
        let Some(node) = state.node(*node) else { return };
        let spec = updated.unwrap_or(&node.spec);
        // A client that has read the whole map sends the values of an earlier tenant's system back.
        let names_all = node.deployment.is_none() || self.is_by_lessee(&node.spec);
        for change in changes {
            let items = match change {
                FieldChange::InstanceInfoKey(key, Some(_)) => vec![Item::InstanceInfo(key.clone())],
                FieldChange::InstanceInfo(map) if names_all => {
                    map.keys().cloned().map(Item::InstanceInfo).collect()
                }
                FieldChange::InstanceName(name) if !name.is_empty() => vec![Item::InstanceName],
                FieldChange::ExtraKey(key, Some(_)) => {
                    let note = Item::Extra(key.clone());
                    Vec::from_iter((!state.label(node, &note).is_empty()).then_some(note))
                }
                _ => continue,
            };
            items.into_iter().for_each(|item| self.write(node.id, spec, item));
        }
    }

    fn is_by_lessee(&self, spec: &NodeSpec) -> bool {
        self.project.is_some_and(|it| it != spec.owner)
    }

    /// `spec` is the node's after the command.
    fn write(&mut self, id: NodeId, spec: &NodeSpec, item: Item) {
        let state = self.state;
        let current = Tenure::of(spec);
        // An edit within a lessee's note leaves the rest of it.
        if let Item::Extra(key) = &item
            && spec.extra.get(key).is_some_and(|it| it.is_object() || it.is_array())
            && !self.is_by_lessee(spec)
        {
            return;
        }
        let system = state.node(id).and_then(|it| Some((it, state.deployments(it).next()?)));
        let tenure = match system {
            _ if matches!(item, Item::Extra(_)) => self.is_by_lessee(spec).then_some(current),
            // A backup does not record whose system runs.
            Some((node, system)) if item.is_network() && !state.attachment(id).is_stale => {
                state.label(node, &Item::System(system)).iter().next().cloned()
            }
            None if self.project.is_none() && spec.lessee.is_empty() => Some(current.prepared()),
            _ => Some(current),
        };
        self.label(id, spec, item, tenure);
    }

    /// An item needs no event if it has its label already, and the command hands nothing over.
    fn label(&mut self, id: NodeId, spec: &NodeSpec, item: Item, tenure: Option<Tenure>) {
        let label = tenure.clone().map_or_else(|| item.default_label().clone(), Label::from);
        let stays = self.state.node(id).is_none_or(|it| Tenure::of(&it.spec) == Tenure::of(spec));
        if *self.state.parts(id).tenures.label(&item) != label || (!stays && tenure.is_some()) {
            self.labelled.entry((id, tenure)).or_default().insert(item);
        }
    }
}
