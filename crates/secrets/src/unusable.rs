//! Tries keys on the stored secrets: the right name does not make a key the right one.

use std::collections::BTreeMap;

use bessemer_domain::State;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use serde_json::Value;

use crate::KeyRing;
use crate::config_drive::open_part;
use crate::seal::{args_of, opened_value, sealed};

/// The names of the keys with which secrets are sealed, and of which `keys` opens none.
#[must_use]
pub fn unusable_keys(keys: Option<&KeyRing>, state: &State) -> Vec<String> {
    let mut trial = Trial { keys, has_opened: BTreeMap::new() };
    for node in state.nodes() {
        trial.map(node.id, "driver_info", &node.spec.driver_info);
        trial.map(node.id, "instance_info", &node.spec.instance_info);
        for step in node.deployment.iter().flat_map(|it| &it.spec.deploy_steps) {
            trial.map(node.id, &args_of(step), &step.args);
        }
    }
    for target in state.volume_targets().iter() {
        let path = format!("volume_targets.{}.properties", target.id);
        trial.map(target.spec.node, &path, &target.spec.properties);
    }
    for (_, mut request) in state.stored_requests() {
        request.change_private(&mut |kind, text| {
            for part in crate::sealed_parts(kind, text) {
                let name = part.split(':').nth(2).unwrap_or_default();
                let works = trial.has_opened.entry(name.to_owned()).or_default();
                *works = *works || crate::opened_whole(keys, &part).is_ok();
            }
        });
        let Some(mut drive) = request.spec.config_drive else { continue };
        drive.change_private_parts(|part, value| {
            if let Some((name, _)) = sealed(value) {
                let works = trial.has_opened.entry(name.to_owned()).or_default();
                *works = *works || open_part(keys, part, value).is_ok();
            }
        });
    }
    trial.has_opened.into_iter().filter(|(_, works)| !works).map(|(name, _)| name).collect()
}

struct Trial<'a> {
    keys: Option<&'a KeyRing>,
    has_opened: BTreeMap<String, bool>,
}

impl Trial<'_> {
    fn map(&mut self, node: NodeId, path: &str, map: &JsonMap) {
        map.iter().for_each(|(key, value)| self.value(node, path, key, value));
    }

    fn value(&mut self, node: NodeId, above: &str, key: &str, value: &Value) {
        match (value, sealed(value)) {
            (Value::Object(map), _) => self.map(node, &format!("{above}.{key}"), map),
            (Value::Array(items), _) => {
                items.iter().for_each(|it| self.value(node, above, key, it))
            }
            (_, Some((name, _))) if bessemer_wire::mask::may_be_sealed(key) => {
                let works = self.has_opened.entry(name.to_owned()).or_default();
                *works = *works || opened_value(self.keys, node, above, key, value).is_ok();
            }
            _ => {}
        }
    }
}
