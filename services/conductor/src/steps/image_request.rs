//! The request for a node's image, with the node's registry login.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_domain::Reason;
use bessemer_domain::node::{DeploymentSpec, ImageSpec, JsonMap, Node};
use bessemer_proto::v1::PrepareImageRequest;
use bessemer_secrets::{NotOpened, opened, opened_instance_info};
use bessemer_wire::deployment::image_spec_to_proto;
use serde_json::Value;

use super::context::Context;
use super::job::Failure;

/// The key of `instance_info` or `driver_info` with who the machine is to registries, as in Ironic.
const PULL_SECRET: &str = "image_pull_secret";

/// The login for the image's registry: that of the instance, else that of the machine; empty when there is none, or the
/// image is in no registry.
pub(super) fn pull_secret(
    context: &Context,
    node: &Node,
    image: &ImageSpec,
) -> Result<String, Failure> {
    let Some(registry) = registry_of(&image.source) else { return Ok(String::new()) };
    let not_opened = |error: NotOpened| Failure::new(Reason::SecretNotOpened, error.to_string());
    let keys = context.settings.keys.as_ref();
    let of_instance =
        opened_instance_info(keys, node.id, &node.spec.instance_info).map_err(not_opened)?;
    let of_machine = opened(keys, node.id, &node.spec.driver_info).map_err(not_opened)?;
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

/// What a pull secret has for a registry, as `user:password` in base64. It is that itself, or podman's file of logins in base64,
/// which names the registry of each. With `must_name` a login that names none goes nowhere: who deploys may choose a registry of their
/// own.
fn login(secret: &str, registry: &str, must_name: bool) -> Option<String> {
    let decoded = BASE64.decode(secret).unwrap_or_default();
    match serde_json::from_slice::<JsonMap>(&decoded) {
        Ok(logins) => Some(logins.get("auths")?.get(registry)?.get("auth")?.as_str()?.to_owned()),
        Err(_) => (!must_name).then(|| secret.to_owned()),
    }
}

/// What image caches are asked for a node to get an image.
pub(super) fn prepare_request(
    context: &Context,
    node: &Node,
    image: &ImageSpec,
) -> Result<PrepareImageRequest, Failure> {
    let architecture = node.spec.properties.get("cpu_arch").and_then(Value::as_str);
    let resolved = node.deployment.as_ref().and_then(|it| it.image.as_ref());
    Ok(PrepareImageRequest {
        raw_hash_value: resolved.map(|it| it.raw_hash_value.clone()).unwrap_or_default(),
        image: Some(image_spec_to_proto(image)),
        architecture: architecture.unwrap_or_default().to_owned(),
        pull_secret: pull_secret(context, node, image)?,
        ..PrepareImageRequest::default()
    })
}

pub(super) fn image_of(spec: &DeploymentSpec) -> Result<&ImageSpec, Failure> {
    let missing = || Failure::new(Reason::ImageMissing, "the deployment names no image");
    spec.image.as_ref().ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_goes_to_its_registry_and_one_without_to_none_that_others_choose() {
        let bare = BASE64.encode("me:word");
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
