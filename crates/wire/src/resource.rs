//! The metadata that all resources have.

use bessemer_domain::resource::{Resource, Spec};
use bessemer_proto::v1;

use crate::time;

pub(crate) fn metadata<S: Spec>(resource: &Resource<S>, name: &str) -> v1::Metadata {
    v1::Metadata {
        id: resource.id.to_string(),
        name: name.to_owned(),
        created_at: Some(time::to_proto(resource.created_at)),
        updated_at: Some(time::to_proto(resource.updated_at)),
    }
}
