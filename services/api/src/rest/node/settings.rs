//! The writable fields of a node, and their mapping to the spec.

use bessemer_domain::node::BOOT_ALIASES;
use bessemer_proto::v1;
use bessemer_wire::json;
use prost_types::Struct;
use serde_json::Value;

use super::fields::NODE;
use super::interfaces::{KINDS, driver, kind};
use crate::rest::fault::Fault;
use crate::rest::value::{flag, object, text};
use crate::rest::version::Microversion;

type Spec = v1::NodeSpec;

const RESOURCE_CLASS_CHARACTERS_MAX: usize = 80;

/// How a field is set.
#[derive(Clone, Copy)]
pub(super) enum Setting {
    Name,
    Driver,
    Text(fn(&mut Spec) -> &mut String),
    Flag(fn(&mut Spec) -> &mut Option<bool>),
    /// False if absent.
    Switch(fn(&mut Spec) -> &mut bool),
    Object(fn(&mut Spec) -> &mut Option<Struct>),
    /// An object that is replaced as a whole.
    Document(fn(&mut Spec) -> &mut Option<Struct>),
    /// One of the kinds in [`KINDS`].
    Interface,
    BootInterface,
    /// Set by an allocation.
    Instance,
}

const SETTINGS: &[(&str, Setting)] = &[
    ("name", Setting::Name),
    ("driver", Setting::Driver),
    ("driver_info", Setting::Object(|spec| &mut spec.driver_info)),
    ("instance_info", Setting::Object(|spec| &mut spec.instance_info)),
    ("properties", Setting::Object(|spec| &mut spec.properties)),
    ("extra", Setting::Object(|spec| &mut spec.extra)),
    ("resource_class", Setting::Text(|spec| &mut spec.resource_class)),
    ("conductor_group", Setting::Text(|spec| &mut spec.conductor_group)),
    ("description", Setting::Text(|spec| &mut spec.description)),
    ("owner", Setting::Text(|spec| &mut spec.owner)),
    ("deploy_interface", Setting::Text(|spec| &mut spec.deploy_interface)),
    ("boot_interface", Setting::BootInterface),
    ("automated_clean", Setting::Flag(|spec| &mut spec.automated_clean)),
    ("chassis_uuid", Setting::Text(|spec| &mut spec.chassis_id)),
    ("instance_uuid", Setting::Instance),
    ("instance_name", Setting::Text(|spec| &mut spec.instance_name)),
    ("lessee", Setting::Text(|spec| &mut spec.lessee)),
    ("shard", Setting::Text(|spec| &mut spec.shard)),
    ("parent_node", Setting::Text(|spec| &mut spec.parent_node)),
    ("protected", Setting::Switch(|spec| &mut spec.protected)),
    ("protected_reason", Setting::Text(|spec| &mut spec.protected_reason)),
    ("retired", Setting::Switch(|spec| &mut spec.retired)),
    ("retired_reason", Setting::Text(|spec| &mut spec.retired_reason)),
    ("network_data", Setting::Document(|spec| &mut spec.network_data)),
    ("disable_power_off", Setting::Switch(|spec| &mut spec.disable_power_off)),
];

/// All fields that a client may name, the interfaces among them.
pub(super) fn all() -> impl Iterator<Item = (&'static str, Setting)> {
    let interfaces = KINDS.iter().map(|(field, _)| (*field, Setting::Interface));
    SETTINGS.iter().copied().chain(interfaces)
}

/// How the field is set, if the version of the API lets a client set it.
pub(super) fn setting(field: &str, version: Microversion) -> Result<Setting, Fault> {
    let Some((_, setting)) = all().find(|(name, _)| *name == field) else {
        let known: Vec<_> = all().map(|(name, _)| name).collect();
        return Err(Fault::bad_request(format!(
            "`{field}` is not a writable field of a node; available: {}",
            known.join(", ")
        )));
    };
    let since = NODE.fields.iter().find(|it| it.name == field).map_or(1, |it| it.since);
    if since > version.0 {
        return Err(Fault::since(&format!("field `{field}`"), since));
    }
    Ok(setting)
}

/// A node as a client describes it.
#[derive(Debug, Default)]
pub(super) struct Draft {
    pub(super) name: String,
    pub(super) spec: Spec,
}

impl Draft {
    pub(super) fn set(
        &mut self,
        field: &str,
        setting: Setting,
        value: &Value,
    ) -> Result<(), Fault> {
        let spec = &mut self.spec;
        match setting {
            Setting::Name => {
                self.name = text(field, value)?;
                refuse_reserved(&self.name)?;
            }
            Setting::Driver => driver(&text(field, value)?).clone_into(&mut spec.driver),
            Setting::Text(place) => *place(spec) = text(field, value)?,
            Setting::Flag(place) => *place(spec) = flag(field, value)?,
            Setting::Switch(place) => *place(spec) = flag(field, value)?.unwrap_or_default(),
            Setting::Object(place) | Setting::Document(place) => {
                *place(spec) = Some(json::to_proto(&object(field, value)?))
            }
            Setting::Interface => {
                let name = Some(text(field, value)?).filter(|name| !name.is_empty());
                spec.interfaces.extend(name.map(|name| (kind(field).to_owned(), name)));
            }
            Setting::BootInterface => {
                spec.boot_interface = text(field, value)?;
                if let Some((alias, boot)) =
                    BOOT_ALIASES.iter().find(|(alias, _)| *alias == spec.boot_interface)
                {
                    boot.into_str().clone_into(&mut spec.boot_interface);
                    spec.interfaces.insert("boot".to_owned(), (*alias).to_owned());
                }
            }
            Setting::Instance => {}
        }
        if spec.resource_class.chars().count() > RESOURCE_CLASS_CHARACTERS_MAX {
            return Err(Fault::bad_request(format!(
                "resource_class is longer than {RESOURCE_CLASS_CHARACTERS_MAX} characters"
            )));
        }
        Ok(())
    }
}

/// Rejects names that collide with routes.
fn refuse_reserved(name: &str) -> Result<(), Fault> {
    const RESERVED: &[&str] = &["detail", "maintenance", "management", "states", "validate"];
    if RESERVED.contains(&name) {
        return Err(Fault::bad_request(format!(
            "name `{name}` is reserved by the API; choose another"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn set(field: &str, value: &Value) -> Result<Draft, Fault> {
        let mut draft = Draft::default();
        let setting = setting(field, Microversion::MAX)?;
        draft.set(field, setting, value).map(|()| draft)
    }

    #[test]
    fn writable_fields_are_readable() {
        for (name, _) in all() {
            assert!(NODE.fields.iter().any(|field| field.name == name), "{name}");
        }
    }

    #[test]
    fn converts_values_and_names_invalid_fields() {
        assert_eq!(set("driver", &json!("fake-hardware")).unwrap().spec.driver, "fake");
        assert_eq!(
            set("automated_clean", &json!("False")).unwrap().spec.automated_clean,
            Some(false)
        );
        assert_eq!(set("extra", &json!({"a": 1})).unwrap().spec.extra.unwrap().fields.len(), 1);
        set("management_interface", &json!("fake")).unwrap();
        assert!(!set("retired", &json!("False")).unwrap().spec.retired);
        assert!(set("protected", &json!(true)).unwrap().spec.protected);
        let wrong = [
            ("driver", json!(1)),
            ("extra", json!("x")),
            ("automated_clean", json!(2)),
            ("resource_class", json!("x".repeat(81))),
            ("name", json!("detail")),
            ("network_data", json!("x")),
            ("power_state", json!("power on")),
        ];
        for (field, value) in wrong {
            assert!(set(field, &value).unwrap_err().message().contains(field), "{field}");
        }
    }

    #[test]
    fn rejects_fields_of_later_microversions() {
        assert!(setting("owner", Microversion(50)).is_ok());
        assert_eq!(setting("owner", Microversion(49)).err().unwrap().status().as_u16(), 406);
    }
}
