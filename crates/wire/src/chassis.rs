//! Chassis.

use bessemer_domain::Invalid;
use bessemer_domain::resource::chassis::{Chassis, ChassisSpec};
use bessemer_proto::v1;

use crate::json;
use crate::resource::metadata;
use crate::text::{SHORT_CHARACTERS_MAX, bounded};

/// The chassis as a message.
#[must_use]
pub fn to_proto(chassis: &Chassis) -> v1::Chassis {
    v1::Chassis {
        metadata: Some(metadata(chassis, "")),
        spec: Some(v1::ChassisSpec {
            description: chassis.spec.description.clone(),
            extra: Some(json::stored_to_proto(&chassis.spec.extra)),
        }),
        version: chassis.version,
    }
}

/// Validates a chassis spec.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn spec_from_proto(given: Option<&v1::ChassisSpec>) -> Result<ChassisSpec, Invalid> {
    let Some(given) = given else { return Ok(ChassisSpec::default()) };
    Ok(ChassisSpec {
        description: bounded("spec.description", &given.description, SHORT_CHARACTERS_MAX)?,
        extra: json::from_proto("spec.extra", given.extra.as_ref())?,
    })
}
