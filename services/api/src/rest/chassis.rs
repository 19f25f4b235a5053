//! Chassis.

use bessemer_domain::State;
use bessemer_domain::resource::chassis::{Chassis, ChassisSpec};
use bessemer_proto::v1;
use bessemer_wire::chassis;

use super::collection::{Collection, Test};
use super::fault::Fault;
use super::query::Query;
use super::resource::{Field, Resource};
use super::shown::{FieldValue, Links, text};
use super::value::Fields;
use crate::handlers::chassis::CHASSIS;
use crate::handlers::resource::Kind;

/// `/v1/chassis`
pub(super) struct AllChassis;

type F = Field<Chassis>;

const FIELDS: &[F] = &[
    F::uuid(1),
    F::new("description", 1, |it, _| text(&it.spec.description)).summary().settable(),
    F::new("extra", 1, |it, _| FieldValue::Object(&it.spec.extra)).unsortable().settable(),
    F::new("nodes", 1, |it, context| {
        Links { asked: context.asked, path: format!("chassis/{}/nodes", it.id) }.into()
    })
    .unsortable(),
    F::created_at(1),
    F::updated_at(1),
];

impl Collection for AllChassis {
    type Spec = ChassisSpec;
    type Message = v1::Chassis;
    const KIND: &'static Kind<ChassisSpec, v1::Chassis> = &CHASSIS;
    const RESOURCE: &'static Resource<Chassis> =
        &Resource::new("chassis", FIELDS, |it| it.id.to_string());
    const SINCE: u16 = 1;

    fn spec(
        fields: &Fields,
        _state: &State,
        _found: Option<&ChassisSpec>,
    ) -> Result<ChassisSpec, Fault> {
        let spec = v1::ChassisSpec {
            description: fields.text("description")?,
            extra: fields.object("extra")?,
        };
        Ok(chassis::spec_from_proto(Some(&spec))?)
    }

    fn test(_query: &mut Query, _state: &State) -> Result<Test<Self>, Fault> {
        Ok(Box::new(|_: &ChassisSpec| true))
    }
}
