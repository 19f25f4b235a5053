//! The digest of a manifest's deployment. The node records it, so that a later `apply` can tell
//! whether the machine runs what its manifest describes.

use bessemer_proto::v1::DeploymentSpec;
use prost::Message;
use uuid::{Builder, Uuid};

/// The name space of the digests.
const DIGESTS: Uuid = Uuid::from_u128(0x52a1_c0de_91b7_4f0e_8a53_77d2_1be4_09c6);

/// The start of the digests of version 0.1.0, as an upgrade records them.
pub(super) const OF_FIRST_RELEASE: &str = "0.1.0-";

/// The first half of a UUID of version 8, which is the form that recorded digests have.
pub(crate) fn of(spec: &DeploymentSpec) -> String {
    let digest = Uuid::new_v5(&DIGESTS, &spec.encode_to_vec()).into_bytes();
    format!("{:016x}", Builder::from_custom_bytes(digest).as_uuid().as_u64_pair().0)
}
