//! Deployment ids that contain a digest of the request, so that a later `apply` can tell whether a
//! machine runs what its manifest describes.
//!
//! The id is a UUID of version 8 (RFC 9562): 8 bytes of digest, 5 random bytes, and [`MARKER`].

use bessemer_proto::v1::DeploymentSpec;
use prost::Message;
use uuid::{Builder, Uuid};

/// The name space of the digests.
const DIGESTS: Uuid = Uuid::from_u128(0x52a1_c0de_91b7_4f0e_8a53_77d2_1be4_09c6);

/// Bytes of a UUID that hold the digest. The version is among them, the variant is not.
const DIGEST_BYTES: usize = 8;

/// The end of ids since version 0.2.0. Older versions wrote random bytes there, and ignore them.
const MARKER: [u8; 3] = [0xb5, 0x00, 0x02];

/// A new id for a command that requests the deployment.
pub(crate) fn draw(spec: &DeploymentSpec) -> Uuid {
    let mut bytes = *Uuid::new_v4().as_bytes();
    bytes[16 - MARKER.len()..].copy_from_slice(&MARKER);
    with_digest(spec, bytes)
}

/// Whether the deployment with that id was requested with `spec`.
pub(super) fn is_of(id: &str, spec: &DeploymentSpec) -> bool {
    Uuid::parse_str(id).is_ok_and(|id| with_digest(spec, *id.as_bytes()) == id)
}

/// Whether a version before 0.2.0 generated the id.
pub(super) fn is_legacy(id: &str) -> bool {
    Uuid::parse_str(id).is_ok_and(|id| !id.as_bytes().ends_with(&MARKER))
}

fn with_digest(spec: &DeploymentSpec, mut bytes: [u8; 16]) -> Uuid {
    let digest = Uuid::new_v5(&DIGESTS, &spec.encode_to_vec());
    bytes[..DIGEST_BYTES].copy_from_slice(&digest.as_bytes()[..DIGEST_BYTES]);
    Builder::from_custom_bytes(bytes).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_matches_only_its_own_spec() {
        let spec =
            |boot_iso: &str| DeploymentSpec { boot_iso: boot_iso.into(), ..Default::default() };
        let (one, other) = (draw(&spec("a")), draw(&spec("a")));
        assert_ne!(one, other, "the same can be asked for again");
        for id in [one, other] {
            assert!(is_of(&id.to_string(), &spec("a")));
            assert!(!is_of(&id.to_string(), &spec("b")));
        }
        assert!(!is_of(&Uuid::new_v4().to_string(), &spec("a")));
        assert!(!is_of("", &spec("a")));
    }
}
