//! Our own kind, `Node`: the fields that `node show -o yaml` shows, and no others.

use bessemer_domain::network::port::MacAddress;
use bessemer_proto::v1::{DeploymentSpec, NodeSpec};
use prost::{Message, Name};
use serde::Deserialize;
use serde_json::Value;

use super::manifest::Manifest;
use super::{Machine, Usage};
use crate::failure::Failure;
use crate::files::input::without_value;
use crate::output::from_json;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    #[serde(rename = "apiVersion", default)]
    _api_version: String,
    #[serde(rename = "kind")]
    _kind: String,
    #[serde(rename = "metadata")]
    _metadata: Value,
    #[serde(default)]
    spec: Value,
    #[serde(default)]
    ports: Vec<MacAddress>,
    #[serde(default)]
    deployment: Option<Value>,
    /// `on` or `off`; applies once the machine is deployed.
    #[serde(default)]
    power: Option<Power>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Power {
    On,
    Off,
}

/// The machine that a manifest of kind `Node` describes.
pub(super) fn machine(manifest: &Manifest) -> Result<Machine, Failure> {
    let document: Document = serde_json::from_value(manifest.body.clone().into())
        .map_err(|error| manifest.refused(&without_value(&error)))?;
    let deployment = document.deployment.map(|it| message(manifest, "deployment", it));
    let fields = document.spec.as_object().into_iter().flatten();
    let named = fields.filter(|(_, value)| !value.is_null()).map(|(field, _)| field.clone());
    Ok(Machine {
        name: manifest.name.clone(),
        named: named.collect(),
        spec: message::<NodeSpec>(manifest, "spec", document.spec)?,
        ports: document.ports.iter().map(MacAddress::to_string).collect(),
        deployment: deployment.transpose()?.map(|it: DeploymentSpec| it),
        usage: Usage::Free,
        origin: manifest.origin(),
        is_on: document.power.map(|power| power == Power::On),
        ..Machine::default()
    })
}

fn message<M: Message + Name + Default>(
    manifest: &Manifest,
    part: &str,
    value: Value,
) -> Result<M, Failure> {
    if value.is_null() {
        return Ok(M::default());
    }
    from_json(value)
        .map_err(|error| manifest.refused(&format!("{part}: {}", without_value(&error))))
}

#[cfg(test)]
mod tests {
    use super::super::manifest::of;
    use super::*;

    #[test]
    fn accepts_only_api_fields() {
        let text = "apiVersion: bessemer/v1\nkind: Node\nmetadata: {name: m1}\n\
                    spec: {driver: fake, driver_info: {disk_bytes: 1073741824}, automated_clean: false, owner: '', shard: null}\n\
                    ports: ['52-54-00-00-00-0A']\npower: on\n\
                    deployment: {image: {source: 'http://a/b', checksum: ab}}\n";
        let machine = machine(&of(text)[0]).unwrap();
        assert_eq!(machine.spec.driver, "fake");
        assert_eq!(machine.spec.automated_clean, Some(false));
        assert_eq!(machine.named, ["automated_clean", "driver", "driver_info", "owner"]);
        assert_eq!(machine.ports, ["52:54:00:00:00:0a"]);
        assert_eq!(machine.is_on, Some(true));
        assert_eq!(machine.deployment.unwrap().image.unwrap().source, "http://a/b");

        let wrong = |text: &str| super::machine(&of(text)[0]).unwrap_err().to_string();
        let of_kind = "kind: Node\nmetadata: {name: m1}\n";
        let error = wrong(&format!("{of_kind}spec: {{drivr: fake}}"));
        assert!(error.contains("Node `m1`") && error.contains("drivr"), "{error}");
        assert!(wrong(&format!("{of_kind}state: active")).contains("unknown field `state`"));
    }
}
