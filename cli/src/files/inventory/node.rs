//! A node in the form of Ironic's API, which its inventory files share. Pure.

use bessemer_domain::Invalid;
use bessemer_domain::node::{HardwareType, implementations};
use bessemer_proto::v1::NodeSpec;
use prost::{Message, Name};
use serde_json::{Map, Value, json};
use strum::VariantArray;

use crate::output::{MessageError, from_json};

/// Fields that have the same name and meaning here.
pub(crate) const SAME: [&str; 13] = [
    "driver_info",
    "properties",
    "resource_class",
    "conductor_group",
    "automated_clean",
    "description",
    "owner",
    "lessee",
    "extra",
    "shard",
    "traits",
    "instance_name",
    "disable_power_off",
];

/// Fields that are kept if their value is possible here.
pub(crate) const OPTIONAL: [&str; 5] =
    ["deploy_interface", "boot_interface", "instance_info", "target_raid_config", "network_data"];

/// A record in Ironic's form that cannot be used. No text has a secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("driver `{driver}` is not one of: {known}")]
    Driver { driver: String, known: String },
    #[error("{}", crate::files::input::without_value(.0))]
    Shape(MessageError),
    #[error("{}", bessemer_wire::redact::text(&.0.to_string()))]
    Field(Invalid),
}

pub(crate) fn is_empty(value: &Value) -> bool {
    value.is_null() || *value == json!({}) || *value == json!([]) || *value == ""
}

/// A string, or a number as it was written.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// A message from those of `fields` that the item has. `NAME_uuid` becomes `NAME_id`.
pub(crate) fn message<M: Message + Name + Default>(
    item: &Value,
    fields: &[&str],
) -> Result<M, RecordError> {
    let given = fields
        .iter()
        .filter(|field| !is_empty(&item[**field]))
        .map(|field| (field.replace("_uuid", "_id"), item[*field].clone()));
    from_json(Value::Object(given.collect::<Map<_, _>>())).map_err(RecordError::Shape)
}

/// The node's spec. What does not carry over is added to `lost`.
pub(crate) fn spec(node: &Value, lost: &mut Vec<String>) -> Result<NodeSpec, RecordError> {
    let driver = node["driver"].as_str().unwrap_or_default();
    let Some(driver) = HardwareType::named_in_ironic(driver).map(|it| it.into_str()) else {
        let names: Vec<_> = HardwareType::VARIANTS.iter().map(|it| it.into_str()).collect();
        return Err(RecordError::Driver { driver: driver.to_string(), known: names.join(", ") });
    };
    let checked = |fields: &[&str]| {
        let spec = NodeSpec { driver: driver.to_owned(), ..message(node, fields)? };
        bessemer_wire::spec::from_proto(Some(&spec)).map_err(RecordError::Field)?;
        Ok::<_, RecordError>(spec)
    };
    let (mut fields, mut spec) = (SAME.to_vec(), checked(&SAME)?);
    for field in OPTIONAL {
        match checked(&[fields.as_slice(), &[field]].concat()) {
            Ok(with) => {
                fields.push(field);
                spec = with;
            }
            Err(reason) => lost.push(reason.to_string()),
        }
    }
    for (field, name) in node
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(field, _)| !OPTIONAL.contains(&field.as_str()))
    {
        let Some((kind, name)) = field.strip_suffix("_interface").zip(name.as_str()) else {
            continue;
        };
        // Files name `flat`, which is Ironic's default, also at sites without Neutron.
        if name != "flat" && implementations(driver, kind).any(|known| known == name) {
            spec.interfaces.insert(kind.to_owned(), name.to_owned());
        } else {
            lost.push(format!("{field} `{name}`"));
        }
    }
    if has_automatic_lessee(node) {
        spec.automatic_lessee = node["provision_state"] == "active";
        if !spec.automatic_lessee {
            let lessee = std::mem::take(&mut spec.lessee);
            lost.push(format!("lessee `{lessee}`, whose instance has ended"));
        }
    }
    Ok(spec)
}

/// Whether Ironic has set the lessee for an instance, and would remove it with that.
pub(crate) fn has_automatic_lessee(node: &Value) -> bool {
    node["driver_internal_info"]["automatic_lessee"] == true && !is_empty(&node["lessee"])
}
