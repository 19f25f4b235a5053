//! Volume connectors and targets.

use bessemer_domain::Invalid;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::resource::volume::{
    VolumeConnector, VolumeConnectorSpec, VolumeTarget, VolumeTargetSpec,
};
use bessemer_proto::v1;

use crate::resource::metadata;
use crate::text::{SHORT_CHARACTERS_MAX, bounded};
use crate::{json, mask};

/// The volume connector as a message.
#[must_use]
pub fn connector_to_proto(connector: &VolumeConnector) -> v1::VolumeConnector {
    let spec = &connector.spec;
    v1::VolumeConnector {
        metadata: Some(metadata(connector, "")),
        spec: Some(v1::VolumeConnectorSpec {
            node_id: spec.node.to_string(),
            r#type: spec.connector_type.clone(),
            connector_id: spec.connector_id.clone(),
            extra: Some(json::stored_to_proto(&spec.extra)),
        }),
        version: connector.version,
    }
}

/// Validates the spec of a volume connector of `node`.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn connector_from_proto(
    node: NodeId,
    given: Option<&v1::VolumeConnectorSpec>,
) -> Result<VolumeConnectorSpec, Invalid> {
    let given = given.ok_or_else(|| Invalid::new("spec", "", "is required"))?;
    Ok(VolumeConnectorSpec {
        node,
        connector_type: required("spec.type", &given.r#type)?,
        connector_id: required("spec.connector_id", &given.connector_id)?,
        extra: json::from_proto("spec.extra", given.extra.as_ref())?,
    })
}

/// The volume target as a message, without its secrets.
#[must_use]
pub fn target_to_proto(target: &VolumeTarget) -> v1::VolumeTarget {
    let spec = &target.spec;
    v1::VolumeTarget {
        metadata: Some(metadata(target, "")),
        spec: Some(v1::VolumeTargetSpec {
            node_id: spec.node.to_string(),
            volume_type: spec.volume_type.clone(),
            boot_index: spec.boot_index,
            volume_id: spec.volume_id.clone(),
            properties: Some(json::stored_to_proto(&mask::masked(&spec.properties))),
            extra: Some(json::stored_to_proto(&spec.extra)),
        }),
        version: target.version,
    }
}

/// Validates the spec of a volume target of `node`. Masked secrets keep their values from the
/// `current` properties.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn target_from_proto(
    node: NodeId,
    given: Option<&v1::VolumeTargetSpec>,
    current: &JsonMap,
) -> Result<VolumeTargetSpec, Invalid> {
    let given = given.ok_or_else(|| Invalid::new("spec", "", "is required"))?;
    let properties = json::from_proto("spec.properties", given.properties.as_ref())?;
    Ok(VolumeTargetSpec {
        node,
        volume_type: required("spec.volume_type", &given.volume_type)?,
        boot_index: given.boot_index,
        volume_id: required("spec.volume_id", &given.volume_id)?,
        properties: mask::unmasked("spec.properties", properties, current)?,
        extra: json::from_proto("spec.extra", given.extra.as_ref())?,
    })
}

fn required(field: &str, text: &str) -> Result<String, Invalid> {
    if text.is_empty() {
        return Err(Invalid::new(field, text, "is required"));
    }
    bounded(field, text, SHORT_CHARACTERS_MAX)
}
