//! Sealing with ChaCha20-Poly1305 and random nonces. The node id and field path are the associated
//! data, so copying a ciphertext to another node cannot leak the secret to that node's BMC.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use bessemer_domain::deployment::change_private_map;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::secret::{Private, is_secret_in};
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::Action;
use bessemer_domain::plan::RequestedStep;
use bessemer_domain::plan::template::TemplateSpec;
use bessemer_domain::resource::Edit;
use bessemer_domain::{CommandBody, Invalid};
use bessemer_wire::mask::{self, SEALED_PREFIX as PREFIX};
use ring::aead::{Aad, NONCE_LEN, Nonce};
use serde_json::Value;
use uuid::Uuid;

use crate::KeyRing;
use crate::keys::Key;
use crate::private_text::{change_requested, open_text, steps_of};

/// A secret that cannot be opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotOpened {
    /// No key file is configured.
    #[error("{place} is sealed, and there is no secret_keys_file in the configuration")]
    NoKeys { place: String },
    /// The key file lacks the key.
    #[error("{place} is sealed with key `{key}`, which secret_keys_file does not hold")]
    UnknownKey {
        place: String,
        /// The key's name.
        key: String,
    },
    /// The ciphertext was modified, or belongs to another node or field.
    #[error("{place} cannot be unsealed: it was changed, or copied from another node or key")]
    Wrong { place: String },
}

/// The node and field to which a ciphertext is bound.
pub(crate) struct Binding<'a> {
    pub(crate) node: NodeId,
    pub(crate) path: &'a str,
}

impl Binding<'_> {
    /// For the values that templates and rollouts give to many nodes.
    pub(crate) const SHARED: Binding<'static> =
        Binding { node: NodeId::new(Uuid::nil()), path: "a private value" };

    fn aad(&self) -> Aad<String> {
        Aad::from(format!("{}/{}", self.node, self.path))
    }
}

impl KeyRing {
    /// Seals every secret in a command before it is proposed. Values with an older key are resealed
    /// with the newest, or stored in the clear if they are no secrets.
    ///
    /// # Errors
    /// [`Invalid`] naming a field whose sealed value does not belong there.
    pub fn seal(&self, body: &mut CommandBody) -> Result<(), Invalid> {
        // The steps of a template or a rollout are for many nodes.
        let node = body.order().map(|order| order.node);
        steps_of(body).into_iter().try_for_each(|step| self.seal_step(node, step))?;
        self.seal_secrets(body)?;
        let mut error = None;
        change_requested(body, &mut |kind, text| {
            error = self.seal_text(kind, text).or_else(|| error.take())
        });
        error.map_or(Ok(()), |it| Err(Invalid::new("request", "", it.to_string())))
    }

    fn seal_secrets(&self, body: &mut CommandBody) -> Result<(), Invalid> {
        match body {
            CommandBody::CreateNode { node, spec, .. } => {
                self.seal_map(*node, "driver_info", &mut spec.driver_info)?;
                self.seal_map(*node, "instance_info", &mut spec.instance_info)
            }
            CommandBody::UpdateNode { node, changes, .. } => {
                changes.iter_mut().try_for_each(|change| match change {
                    FieldChange::DriverInfo(map) => self.seal_map(*node, "driver_info", map),
                    FieldChange::InstanceInfo(map) => self.seal_map(*node, "instance_info", map),
                    FieldChange::DriverInfoKey(key, Some(value)) => {
                        self.seal_value(*node, "driver_info", (key, mask::is_secret(key)), value)
                    }
                    FieldChange::InstanceInfoKey(key, Some(value)) => {
                        self.seal_value(*node, "instance_info", (key, mask::is_secret(key)), value)
                    }
                    _ => Ok(()),
                })
            }
            CommandBody::VolumeTarget(
                Edit::Create { id, spec } | Edit::Update { id, spec, .. },
            ) => {
                let path = format!("volume_targets.{id}.properties");
                self.seal_map(spec.node, &path, &mut spec.properties)
            }
            CommandBody::Order(order) => {
                let Action::Rescue { password_hash } = &mut order.action else { return Ok(()) };
                let sealed = self.seal_whole(password_hash);
                *password_hash =
                    sealed.map_err(|it| Invalid::new("rescue_password", "", it.to_string()))?;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Seals a step's arguments for a node, or without one for all.
    pub(crate) fn seal_step(
        &self,
        node: Option<NodeId>,
        step: &mut RequestedStep,
    ) -> Result<(), Invalid> {
        let path = args_of(step);
        self.seal_map(node.unwrap_or(Binding::SHARED.node), &path, &mut step.args)?;
        let mut error = None;
        change_private_map(&mut step.args, &mut |kind, text| {
            error = self.seal_text(kind, text).or_else(|| error.take())
        });
        error.map_or(Ok(()), |it| Err(Invalid::new(&path, "", it.to_string())))
    }

    fn seal_map(&self, node: NodeId, path: &str, map: &mut JsonMap) -> Result<(), Invalid> {
        let secrets: Vec<_> = map.keys().map(|key| is_secret_in(map, key)).collect();
        let mut entries = map.iter_mut().zip(secrets);
        entries.try_for_each(|((key, value), is_secret)| {
            self.seal_value(node, path, (key, is_secret), value)
        })
    }

    fn seal_value(
        &self,
        node: NodeId,
        above: &str,
        (key, is_secret): (&str, bool),
        value: &mut Value,
    ) -> Result<(), Invalid> {
        let path = format!("{above}.{key}");
        if is_secret || (sealed(value).is_some() && mask::may_be_sealed(key)) {
            let place = Binding { node, path: &path };
            if value.is_null() {
                return Ok(());
            }
            let sealed_by = sealed(value).map(|(key, _)| key.to_owned());
            let plain = match sealed_by {
                None => value.clone(),
                Some(key) => {
                    let opened = self.open_secret(&place, value).map_err(|error| {
                        Invalid::new(&field_of(&path), mask::MASK, error.to_string())
                    })?;
                    if self.keys().first().is_some_and(|newest| newest.id == key) {
                        return Ok(());
                    }
                    opened
                }
            };
            if !is_secret && key != mask::CONFIG_DRIVE {
                *value = plain;
                return Ok(());
            }
            *value = self.seal_one(&place, &plain).ok_or_else(|| {
                let reason = "cannot be sealed";
                Invalid::new(&field_of(&path), mask::MASK, reason)
            })?;
            return Ok(());
        }
        match value {
            Value::Object(map) => self.seal_map(node, &path, map),
            Value::Array(items) => items
                .iter_mut()
                .try_for_each(|item| self.seal_value(node, above, (key, false), item)),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
        }
    }

    /// The argument of a step may come from a template or a rollout, which is for no single node.
    fn open_secret(&self, place: &Binding<'_>, value: &Value) -> Result<Value, NotOpened> {
        self.open_one(place, value).or_else(|error| match place.path.starts_with("steps.") {
            true => self.open_one(&Binding { node: Binding::SHARED.node, ..*place }, value),
            false => Err(error),
        })
    }

    pub(crate) fn seal_one(&self, place: &Binding<'_>, plain: &Value) -> Option<Value> {
        self.seal_with(place, plain, |_, _| Some(bessemer_random::bytes()))
    }

    /// Gives the same ciphertext for the same value. The nonce is a keyed digest of the value, so no
    /// two values share one.
    pub(crate) fn seal_repeatably(&self, plain: &Value) -> Option<Value> {
        self.seal_with(&Binding::SHARED, plain, |key, bytes| {
            ring::hmac::sign(&key.nonces, bytes).as_ref().first_chunk().copied()
        })
    }

    fn seal_with(
        &self,
        place: &Binding<'_>,
        plain: &Value,
        nonce: fn(&Key, &[u8]) -> Option<[u8; NONCE_LEN]>,
    ) -> Option<Value> {
        let keys = self.keys();
        let newest = keys.first()?;
        let mut bytes = plain.to_string().into_bytes();
        let nonce = nonce(newest, &bytes)?;
        let unique = Nonce::assume_unique_for_key(nonce);
        newest.key.seal_in_place_append_tag(unique, place.aad(), &mut bytes).ok()?;
        let encoded = BASE64.encode([&nonce[..], &bytes].concat());
        Some(Value::String(format!("{PREFIX}{}:{encoded}", newest.id)))
    }

    pub(crate) fn open_one(&self, place: &Binding<'_>, value: &Value) -> Result<Value, NotOpened> {
        let wrong = || NotOpened::Wrong { place: place.path.to_owned() };
        let Some((key, encoded)) = sealed(value) else { return Ok(value.clone()) };
        let keys = self.keys_with(key);
        let key = keys.iter().find(|held| held.id == key).ok_or_else(|| NotOpened::UnknownKey {
            place: place.path.to_owned(),
            key: key.to_owned(),
        })?;
        let mut bytes = BASE64.decode(encoded).map_err(|_| wrong())?;
        let (nonce, sealed) = bytes.split_at_mut_checked(NONCE_LEN).ok_or_else(wrong)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| wrong())?;
        let plain = key.key.open_in_place(nonce, place.aad(), sealed).map_err(|_| wrong())?;
        serde_json::from_slice(plain).map_err(|_| wrong())
    }
}

/// The API's field name for a secret's path.
fn field_of(path: &str) -> String {
    if path.starts_with("steps.") { path.to_owned() } else { format!("spec.{path}") }
}

/// The path of a step's arguments.
pub(crate) fn args_of(step: &RequestedStep) -> String {
    format!("steps.{}.args", step.step)
}

/// A copy of the step with its secret arguments unsealed.
///
/// # Errors
/// [`NotOpened`] naming the secret.
pub fn opened_step(
    keys: Option<&KeyRing>,
    node: NodeId,
    step: &RequestedStep,
) -> Result<RequestedStep, NotOpened> {
    let args = opened_map(keys, node, &args_of(step), &step.args)?;
    Ok(RequestedStep { args, ..step.clone() })
}

/// Opens the arguments of a template's steps. Those whose key is missing stay sealed.
pub fn open_template(keys: Option<&KeyRing>, template: &mut TemplateSpec) {
    for step in &mut template.steps {
        if let Ok(opened) = opened_step(keys, Binding::SHARED.node, step) {
            *step = opened;
        }
    }
}

/// Splits a sealed secret into its key name and payload; `None` for other values.
pub(crate) fn sealed(value: &Value) -> Option<(&str, &str)> {
    value.as_str()?.strip_prefix(PREFIX)?.split_once(':')
}

/// Whether any secret in `driver_info` or `instance_info` is stored in the clear.
#[must_use]
pub fn has_unsealed(map: &JsonMap) -> bool {
    fn is_unsealed(is_secret: bool, value: &Value) -> bool {
        match value {
            Value::String(text) => is_secret && !text.is_empty() && sealed(value).is_none(),
            Value::Object(map) => has_unsealed(map),
            Value::Array(items) => items.iter().any(|item| is_unsealed(is_secret, item)),
            Value::Null | Value::Bool(_) | Value::Number(_) => false,
        }
    }
    map.iter().any(|(key, value)| is_unsealed(is_secret_in(map, key), value))
}

/// Unseals the secrets in `driver_info`. Plaintext values are returned unchanged.
///
/// # Errors
/// [`NotOpened`] naming the secret.
pub fn opened(
    keys: Option<&KeyRing>,
    node: NodeId,
    driver_info: &JsonMap,
) -> Result<JsonMap, NotOpened> {
    opened_map(keys, node, "driver_info", driver_info)
}

fn opened_map(
    keys: Option<&KeyRing>,
    node: NodeId,
    path: &str,
    map: &JsonMap,
) -> Result<JsonMap, NotOpened> {
    let open = |(key, value): (&String, &Value)| {
        Ok((key.clone(), opened_value(keys, node, path, key, value)?))
    };
    map.iter().map(open).collect()
}

pub(crate) fn opened_value(
    keys: Option<&KeyRing>,
    node: NodeId,
    above: &str,
    key: &str,
    value: &Value,
) -> Result<Value, NotOpened> {
    let path = format!("{above}.{key}");
    match value {
        Value::String(_) if sealed(value).is_some() && mask::may_be_sealed(key) => match keys {
            Some(keys) => keys.open_secret(&Binding { node, path: &path }, value),
            None => Err(NotOpened::NoKeys { place: path }),
        },
        Value::String(text)
            if text.contains(PREFIX) && !key.ends_with("_address") && key != mask::CONFIG_DRIVE =>
        {
            let mut text = text.clone();
            open_text(keys, Private::Url, &mut text).map_or_else(|| Ok(text.into()), Err)
        }
        Value::Object(map) => Ok(Value::Object(opened_map(keys, node, &path, map)?)),
        Value::Array(items) => {
            items.iter().map(|item| opened_value(keys, node, above, key, item)).collect()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(value.clone()),
    }
}

/// The names of the keys that open the sealed secrets in a text.
#[must_use]
pub fn keys_needed(text: &str) -> std::collections::BTreeSet<&str> {
    let names = text.split(PREFIX).skip(1).filter_map(|rest| Some(rest.split_once(':')?.0));
    names.filter(|name| name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use bessemer_domain::plan::Step;
    use bessemer_domain::resource::volume::VolumeTargetSpec;
    use serde_json::json;
    use uuid::Uuid;

    use super::*;
    use crate::generate_key;

    pub(crate) fn ring(lines: &[&str]) -> (tempfile::NamedTempFile, KeyRing) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), lines.join("\n")).unwrap();
        let ring = KeyRing::open(file.path()).unwrap();
        (file, ring)
    }

    fn node(number: u128) -> NodeId {
        NodeId::new(Uuid::from_u128(number))
    }

    fn info() -> JsonMap {
        let info = json!({
            "redfish_address": "https://bmc", "redfish_password": "hunter2", "pin_secret": 1234,
            "snmp": {"auth_token": "t0ken", "port": 161}, "list": [{"secret": "in a list"}],
            "empty_password": null,
        });
        info.as_object().unwrap().clone()
    }

    fn update(node: NodeId, map: JsonMap) -> CommandBody {
        let changes = vec![FieldChange::DriverInfo(map)];
        CommandBody::UpdateNode { node, expected_version: None, changes }
    }

    fn sealed_info(ring: &KeyRing, of: NodeId, map: JsonMap) -> JsonMap {
        let mut body = update(of, map);
        ring.seal(&mut body).unwrap();
        let CommandBody::UpdateNode { mut changes, .. } = body else { unreachable!() };
        let Some(FieldChange::DriverInfo(map)) = changes.pop() else { unreachable!() };
        map
    }

    #[test]
    fn seal_hides_secrets_and_round_trips() {
        let (_file, ring) = ring(&[&generate_key()]);
        let sealed = sealed_info(&ring, node(1), info());
        let text = serde_json::to_string(&sealed).unwrap();
        for secret in ["hunter2", "1234", "t0ken", "in a list"] {
            assert!(!text.contains(secret), "{text}");
        }
        assert!(text.contains("https://bmc") && text.contains("161"), "{text}");
        assert_eq!(opened(Some(&ring), node(1), &sealed).unwrap(), info());
        let again = sealed_info(&ring, node(1), info());
        assert_ne!(again["redfish_password"], sealed["redfish_password"], "nonces differ");
    }

    const PUBLIC: [&str; 3] = ["ansible_key_file", "bootc_authorized_keys", "console_ssh_hostkey"];

    #[test]
    fn seal_leaves_listed_public_keys_in_the_clear() {
        let (_file, ring) = ring(&[&generate_key()]);
        let public: JsonMap = PUBLIC.iter().map(|key| ((*key).to_owned(), json!("x"))).collect();
        assert_eq!(sealed_info(&ring, node(1), public.clone()), public);
        assert_eq!(mask::masked(&public), public);
        assert!(!has_unsealed(&public));
    }

    #[test]
    fn public_value_that_0_3_sealed_opens_and_survives_a_rotation() {
        let [old, new] = [(); 2].map(|()| generate_key());
        let (_file, old_ring) = ring(&[&old]);
        let (_file, both) = ring(&[&new, &old]);
        for key in PUBLIC {
            let place = Binding { node: node(1), path: &format!("driver_info.{key}") };
            let value = old_ring.seal_one(&place, &json!("x")).unwrap();
            let stored = JsonMap::from_iter([(key.to_owned(), value)]);
            assert_eq!(opened(Some(&old_ring), node(1), &stored).unwrap()[key], "x");
            assert_eq!(mask::masked(&stored)[key], mask::MASK);
            assert_eq!(sealed_info(&old_ring, node(1), stored.clone()), stored);
            assert_eq!(sealed_info(&both, node(1), stored)[key], "x");
        }
    }

    #[test]
    fn unseals_only_for_same_node_and_field() {
        let (_file, ring) = ring(&[&generate_key()]);
        let sealed = sealed_info(&ring, node(1), info());
        let error = opened(Some(&ring), node(2), &sealed).unwrap_err();
        assert!(matches!(error, NotOpened::Wrong { .. }), "{error}");
        let mut moved = sealed.clone();
        moved.insert("other_password".into(), sealed["redfish_password"].clone());
        let error = opened(Some(&ring), node(1), &moved).unwrap_err();
        assert_eq!(error, NotOpened::Wrong { place: "driver_info.other_password".into() });
        // Writing it to another node is rejected too.
        let mut body = update(node(2), sealed.clone());
        assert!(ring.seal(&mut body).unwrap_err().field.starts_with("spec.driver_info."));
        let error = opened(None, node(1), &sealed).unwrap_err();
        assert!(matches!(error, NotOpened::NoKeys { .. }), "{error}");
    }

    #[test]
    fn seals_with_newest_key_and_unseals_with_any() {
        let (old, new) = (generate_key(), generate_key());
        let (_old_file, old_ring) = ring(&[&old]);
        let (_both_file, both) = ring(&[&new, &old]);
        let (_new_file, new_ring) = ring(&[&new]);
        let sealed = sealed_info(&old_ring, node(1), info());
        assert_eq!(opened(Some(&both), node(1), &sealed).unwrap(), info());
        let error = opened(Some(&new_ring), node(1), &sealed).unwrap_err();
        assert!(matches!(error, NotOpened::UnknownKey { .. }), "{error}");
        let rotated = sealed_info(&both, node(1), sealed);
        assert_eq!(opened(Some(&new_ring), node(1), &rotated).unwrap(), info());
        assert_eq!(sealed_info(&both, node(1), rotated.clone()), rotated, "nothing is left to do");
    }

    #[test]
    fn seals_volume_target_secrets() {
        let (_file, ring) = ring(&[&generate_key()]);
        let spec = VolumeTargetSpec {
            node: node(1),
            volume_type: "iscsi".into(),
            boot_index: 0,
            volume_id: "v".into(),
            properties: info(),
            extra: JsonMap::new(),
        };
        let id = Uuid::from_u128(7).into();
        let mut body = CommandBody::VolumeTarget(Edit::Create { id, spec: Box::new(spec) });
        ring.seal(&mut body).unwrap();
        let text = serde_json::to_string(&body).unwrap();
        assert!(!text.contains("hunter2") && text.contains("https://bmc"), "{text}");
    }

    #[test]
    fn seals_step_arguments() {
        let (_file, ring) = ring(&[&generate_key()]);
        let args = json!({"license_key": "hunter2", "version": "7", "key_bits": 2048});
        let step = RequestedStep {
            step: "flash".into(),
            args: args.as_object().unwrap().clone(),
            priority: 90,
            limit_seconds: None,
        };
        let verbs = [
            Action::Service(vec![step.clone()]),
            Action::Clean(vec![Step::Plugin(Box::new(step.clone()))]),
        ];
        for verb in verbs {
            let mut body = CommandBody::from(bessemer_domain::order::Order::new(node(1), verb));
            ring.seal(&mut body).unwrap();
            let text = serde_json::to_string(&body).unwrap();
            assert!(!text.contains("hunter2") && text.contains("\"version\":\"7\""), "{text}");
            let verb = body.action().unwrap().clone();
            let sealed = match verb {
                Action::Service(steps) => steps[0].clone(),
                Action::Clean(steps) => steps[0].requested().unwrap().clone(),
                _ => unreachable!(),
            };
            assert_eq!(opened_step(Some(&ring), node(1), &sealed).unwrap(), step);
            opened_step(Some(&ring), node(2), &sealed).unwrap_err();
        }
    }

    #[test]
    fn seals_secrets_in_rollout_for_any_node() {
        let (_file, ring) = ring(&[&generate_key()]);
        let rollout = |args: Value| -> CommandBody {
            let deployment = json!({
                "image": null, "deploy_interface": "custom-agent", "image_download_source": "local",
                "config_drive": null, "root_device": {},
                "deploy_steps": [{"step": "flash", "args": args, "priority": 90}],
            });
            let limits = json!({"canary": 1, "max_in_flight": 1, "max_failed_percent": 0});
            let spec = json!({"work": {"deploy": {"spec": deployment}}, "limits": limits, "skips_allocated": false});
            let data = json!({"rollout": Uuid::nil(), "spec": spec, "nodes": [], "options": {}});
            serde_json::from_value(json!({"type": "create_rollout", "data": data})).unwrap()
        };
        let args = json!({"license_key": "hunter2", "version": "7"});
        let mut body = rollout(args.clone());
        ring.seal(&mut body).unwrap();
        assert!(!serde_json::to_string(&body).unwrap().contains("hunter2"));
        let sealed = &body.deployment_mut().unwrap().spec.deploy_steps[0];
        for number in [1, 2] {
            let opened = opened_step(Some(&ring), node(number), sealed).unwrap();
            assert_eq!(Value::Object(opened.args), args);
        }
    }

    #[test]
    fn passes_plaintext_through() {
        let (_file, ring) = ring(&[&generate_key()]);
        assert_eq!(opened(Some(&ring), node(1), &info()).unwrap(), info());
        assert_eq!(opened(None, node(1), &info()).unwrap(), info());
    }
}
