//! Seals the private parts of config drives.
//!
//! A ciphertext is bound to its kind of part, and to no node, because a rollout gives one drive to
//! many nodes. No request can bring a sealed value, so a copy of one is of no use to a client.

use bessemer_domain::CommandBody;
use bessemer_domain::deployment::ConfigDrive;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::FieldChange;
use bessemer_wire::mask::{CONFIG_DRIVE, MASK};
use serde_json::Value;

use crate::seal::{Binding, opened_value, sealed};
use crate::{KeyRing, NotOpened};

fn with_binding<T>(part: &str, work: impl FnOnce(&Binding<'_>) -> T) -> T {
    work(&Binding { node: NodeId::new(Default::default()), path: &format!("config_drive.{part}") })
}

pub(crate) fn open_part(
    keys: Option<&KeyRing>,
    part: &str,
    value: &Value,
) -> Result<Value, NotOpened> {
    with_binding(part, |place| match keys {
        Some(keys) => keys.open_one(place, value),
        None => Err(NotOpened::NoKeys { place: place.path.to_owned() }),
    })
}

/// Replaces each part for which `change` has a new value. Returns the first error.
fn change_parts(
    drive: &mut ConfigDrive,
    change: impl Fn(&str, &Value) -> Result<Option<Value>, NotOpened>,
) -> Result<(), NotOpened> {
    let mut first_error = None;
    drive.change_private_parts(|part, value| match change(part, value) {
        Ok(Some(changed)) => *value = changed,
        Ok(None) => {}
        Err(error) => first_error = first_error.take().or(Some(error)),
    });
    first_error.map_or(Ok(()), Err)
}

fn open(keys: Option<&KeyRing>, drive: &mut ConfigDrive) -> Result<(), NotOpened> {
    change_parts(drive, |part, value| {
        sealed(value).map(|_| open_part(keys, part, value)).transpose()
    })
}

/// The drive as it was requested.
///
/// # Errors
/// [`NotOpened`] naming the part.
pub fn opened_drive(keys: Option<&KeyRing>, drive: &ConfigDrive) -> Result<ConfigDrive, NotOpened> {
    let mut drive = drive.clone();
    open(keys, &mut drive).map(|()| drive)
}

/// [`opened_drive`] for display. A part that cannot be opened is masked, and the error says why.
#[must_use]
pub fn shown_drive(
    keys: Option<&KeyRing>,
    drive: &ConfigDrive,
) -> (ConfigDrive, Option<NotOpened>) {
    let mut drive = drive.clone();
    let error = open(keys, &mut drive).err();
    drive.change_private_parts(|_, part| {
        if sealed(part).is_some() {
            *part = MASK.into();
        }
    });
    (drive, error)
}

/// The node of a command that sets `instance_info.configdrive`, and the values that it gives.
fn stored_drives(body: &mut CommandBody) -> Option<(NodeId, Vec<&mut Value>)> {
    fn of_change(change: &mut FieldChange) -> Option<&mut Value> {
        match change {
            FieldChange::InstanceInfo(map) => map.get_mut(CONFIG_DRIVE),
            FieldChange::InstanceInfoKey(key, value) if key == CONFIG_DRIVE => value.as_mut(),
            _ => None,
        }
    }
    match body {
        CommandBody::CreateNode { node, spec, .. } => {
            Some((*node, spec.instance_info.get_mut(CONFIG_DRIVE).into_iter().collect()))
        }
        CommandBody::UpdateNode { node, changes, .. } => {
            Some((*node, changes.iter_mut().filter_map(of_change).collect()))
        }
        _ => None,
    }
}

/// Whether `instance_info` has a config drive that is not sealed as a whole.
#[must_use]
pub fn has_unsealed_drive(instance_info: &JsonMap) -> bool {
    instance_info.get(CONFIG_DRIVE).is_some_and(|it| !it.is_null() && sealed(it).is_none())
}

impl KeyRing {
    /// Seals the `instance_info.configdrive` of a command as one secret of its node. From then on,
    /// [`Self::seal`] treats it as one.
    ///
    /// # Errors
    /// [`NotOpened`] for a sealed value inside it that cannot be opened.
    pub fn seal_stored_drive(&self, body: &mut CommandBody) -> Result<(), NotOpened> {
        let Some((node, values)) = stored_drives(body) else { return Ok(()) };
        let path = &format!("instance_info.{CONFIG_DRIVE}");
        for value in values.into_iter().filter(|it| !it.is_null() && sealed(it).is_none()) {
            let plain = opened_value(Some(self), node, "instance_info", CONFIG_DRIVE, value)?;
            let sealed = self.seal_one(&Binding { node, path }, &plain);
            *value = sealed.ok_or_else(|| NotOpened::NoKeys { place: path.clone() })?;
        }
        Ok(())
    }

    /// Seals each private part with the newest key, unless it has that already.
    ///
    /// # Errors
    /// [`NotOpened`] for a part with another key that cannot be opened.
    pub fn seal_drive(&self, drive: &mut ConfigDrive) -> Result<(), NotOpened> {
        let newest = self.names().into_iter().next();
        change_parts(drive, |part, value| {
            if sealed(value).is_some_and(|(key, _)| Some(key) == newest.as_deref()) {
                return Ok(None);
            }
            with_binding(part, |place| {
                let sealed = self.seal_one(place, &self.open_one(place, value)?);
                sealed.map(Some).ok_or_else(|| NotOpened::NoKeys { place: place.path.to_owned() })
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{generate_key, keys_needed};

    fn ring(lines: &[&str]) -> (tempfile::NamedTempFile, KeyRing) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), lines.join("\n")).unwrap();
        let ring = KeyRing::open(file.path()).unwrap();
        (file, ring)
    }

    fn drive() -> ConfigDrive {
        serde_json::from_value(json!({
            "meta_data": {"admin_pass": "private", "pin": 1234, "public_keys": {"a": "public"}},
            "network_data": {"links": ["private"]},
            "vendor_data": {"sealed": "private"},
            "user_data": "private",
            "files": [{"paths": ["openstack/latest/a"], "file_content": "private"}],
        }))
        .unwrap()
    }

    #[test]
    fn every_private_part_is_sealed_and_opens_again() {
        let (_file, keys) = ring(&[&generate_key()]);
        let mut sealed = drive();
        keys.seal_drive(&mut sealed).unwrap();
        let text = json!(sealed).to_string();
        assert!(!text.contains("private") && text.contains(r#"{"a":"public"}"#), "{text}");
        assert!(sealed.has_sealed_parts() && !sealed.has_unsealed_parts());
        assert_eq!(opened_drive(Some(&keys), &sealed), Ok(drive()));
        assert_eq!(opened_drive(None, &drive()), Ok(drive()));
    }

    #[test]
    fn rotation_needs_the_old_key_and_is_idempotent() {
        let [old, new] = [generate_key(), generate_key()];
        let mut sealed = drive();
        ring(&[&old]).1.seal_drive(&mut sealed).unwrap();

        let (_file, only_new) = ring(&[&new]);
        let error = only_new.seal_drive(&mut sealed.clone()).unwrap_err();
        assert!(matches!(error, NotOpened::UnknownKey { .. }), "{error}");
        let (shown, cause) = shown_drive(Some(&only_new), &sealed);
        assert_eq!((shown.user_data.as_deref(), cause), (Some(MASK), Some(error)));
        assert!(!json!(shown).to_string().contains("sealed:v1"));

        let (_file, both) = ring(&[&new, &old]);
        both.seal_drive(&mut sealed).unwrap();
        assert_eq!(
            keys_needed(&json!(sealed).to_string()),
            [new.split(' ').next().unwrap()].into()
        );
        let once = sealed.clone();
        both.seal_drive(&mut sealed).unwrap();
        assert_eq!(sealed, once);
        assert_eq!(opened_drive(Some(&only_new), &sealed), Ok(drive()));
    }
}
