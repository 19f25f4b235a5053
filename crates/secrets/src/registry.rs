//! A node's login for an OCI registry.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_domain::model::node::{JsonMap, Node};

use crate::{KeyRing, NotOpened, opened, opened_instance_info};

/// Ironic's key, in `instance_info` or `driver_info`.
const PULL_SECRET: &str = "image_pull_secret";

/// The instance's login for the registry of `source`, or else the machine's. Empty if there is
/// none, or the source is not in a registry.
///
/// # Errors
/// If a secret of the node cannot be unsealed.
pub fn registry_login(
    keys: Option<&KeyRing>,
    node: &Node,
    source: &str,
) -> Result<String, NotOpened> {
    let Some(registry) = registry_of(source) else { return Ok(String::new()) };
    let of_instance = opened_instance_info(keys, node.id, &node.spec.instance_info)?;
    let of_machine = opened(keys, node.id, &node.spec.driver_info)?;
    let is_lent = !node.spec.lessee.is_empty();
    // What `driver_info` holds is hidden from owners, too.
    let is_owned = !node.spec.owner.is_empty();
    let held =
        |info: &JsonMap, must_name| login(info.get(PULL_SECRET)?.as_str()?, &registry, must_name);
    let found = held(&of_instance, is_lent).or_else(|| held(&of_machine, is_lent || is_owned));
    Ok(found.unwrap_or_default())
}

/// The host in `oci://HOST/REPOSITORY`.
fn registry_of(source: &str) -> Option<String> {
    source.strip_prefix("oci://")?.split('/').next().map(str::to_ascii_lowercase)
}

/// The login for a registry, as `user:password` in base64. A pull secret is either that, or
/// podman's file of logins in base64. `must_name` allows only the latter, because the user who
/// deploys may choose the registry.
fn login(secret: &str, registry: &str, must_name: bool) -> Option<String> {
    let decoded = BASE64.decode(secret).unwrap_or_default();
    match serde_json::from_slice::<JsonMap>(&decoded) {
        Ok(logins) => Some(logins.get("auths")?.get(registry)?.get("auth")?.as_str()?.to_owned()),
        // Metal3 sends it without base64.
        Err(_) if secret.contains(':') => (!must_name).then(|| BASE64.encode(secret)),
        Err(_) => (!must_name).then(|| secret.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_goes_to_its_registry_and_one_without_to_none_that_others_choose() {
        let bare = BASE64.encode("me:word");
        assert_eq!(login("me:word", "any", false).as_ref(), Some(&bare));
        let file = format!(r#"{{"auths": {{"registry.example:5000": {{"auth": "{bare}"}}}}}}"#);
        let named = BASE64.encode(file);
        let (own, other) = ("registry.example:5000", "elsewhere.example");
        for must_name in [false, true] {
            assert_eq!(login(&named, own, must_name), Some(bare.clone()));
            assert_eq!(login(&named, other, must_name), None);
        }
        assert_eq!(login(&bare, other, false), Some(bare.clone()));
        assert_eq!(login(&bare, own, true), None);
        assert_eq!(registry_of("oci://Registry.example:5000/os/debian:12").unwrap(), own);
        assert_eq!(registry_of("https://registry.example:5000/debian.qcow2"), None);
    }
}
