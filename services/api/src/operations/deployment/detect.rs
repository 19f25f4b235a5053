//! Chooses between `bootc` and `direct` for an `oci://` source, which only its registry can tell.

use bessemer_domain::model::node::DeployInterface::{Autodetect, Bootc};
use bessemer_domain::model::node::{Architecture, ImageDownloadSource, Node};
use bessemer_proto::v1;
use bessemer_secrets::registry_login;

use crate::operations::api::Api;
use crate::operations::caller::Requester;
use crate::operations::instance_info::bootc_options;

const UNDETECTED: &str = "the source is treated as a disk image, because its registry could not \
                          be asked whether it is a container for `bootc`";

impl Api {
    /// Sets the interface to `bootc` if it was left open and the source is a container. If the
    /// registry cannot be asked, the request stays as it is, and a warning has the error.
    pub(super) async fn detect_container(
        &self,
        requester: &Requester,
        node: &Node,
        given: &mut v1::DeploymentSpec,
    ) -> Option<String> {
        let is_open = node.spec.instance_deploy_interface() == Ok(Autodetect)
            || (node.spec.deploy_interface.is_none()
                && !node.spec.instance_info.contains_key("deploy_interface"));
        // Ironic's requests have no interface of their own.
        let follows_node = given.deploy_interface.is_empty() || requester.expects_ironic;
        if given.deploy_interface != Autodetect.as_str() && !(is_open && follows_node) {
            return None;
        }
        let image = given.image.as_ref().filter(|it| it.source.starts_with("oci://"))?;
        let request = v1::DescribeSourceRequest {
            image: Some(image.clone()),
            detect_container: true,
            access: self.source_access(requester.who.project()),
            pull_secret: registry_login(self.keys.as_ref(), node, &image.source)
                .unwrap_or_default(),
            architecture: node.architecture().unwrap_or(Architecture::Amd64).as_str().to_owned(),
            ..Default::default()
        };
        let described = match self.image_caches().describe(&request).await {
            Ok(described) => described,
            // The first step reports a refusal by the registry.
            Err(error) => return error.is_unavailable().then(|| format!("{UNDETECTED}: {error}")),
        };
        if described.is_container {
            Bootc.as_str().clone_into(&mut given.deploy_interface);
            // The node's or the site's default is for disk images.
            if given.image_download_source.is_empty() || requester.expects_ironic {
                ImageDownloadSource::Local.as_str().clone_into(&mut given.image_download_source);
            }
            if requester.expects_ironic && given.bootc.is_none() {
                given.bootc = bootc_options(self.keys.as_ref(), node);
            }
        }
        None
    }
}
