//! Warns when a rebuild repeats content that its source no longer has, such as that of a moved tag.

use std::time::Duration;

use bessemer_domain::deployment::{Deployment, ImageChecksum};
use bessemer_domain::node::Node;
use bessemer_proto::v1;
use bessemer_runtime::deadline;
use bessemer_secrets::registry_login;
use bessemer_wire::deployment::image_spec_to_proto;

use crate::handlers::api::Api;

/// A rebuild needs no source, so one that hangs must not use up a client's attempt of 5 s.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Api {
    /// `None` if the source of `previous` is unchanged, or cannot change.
    pub(crate) async fn changed_source_warning(
        &self,
        project: Option<&str>,
        node: &Node,
        previous: &Deployment,
    ) -> Option<String> {
        let image = previous.spec.image.as_ref()?;
        let has_tag = image.source.starts_with("oci://") && !image.source.contains("@sha256:");
        let change = match image.checksum {
            _ if has_tag && !node.image_architecture().is_empty() && previous.image.is_some() => {
                "the image's tag has moved, or the node's architecture has changed"
            }
            _ if has_tag => "the image's tag has moved",
            Some(ImageChecksum::File { .. }) => "the image's checksum file lists another digest",
            None if image.source.starts_with("file://") => "the image's file was modified",
            _ => return None,
        };
        if previous.image.is_none() && previous.container.is_none() {
            return None;
        }
        let request = v1::DescribeSourceRequest {
            image: Some(image_spec_to_proto(image)),
            pull_secret: registry_login(self.keys.as_ref(), node, &image.source)
                .unwrap_or_default(),
            architecture: node.image_architecture().to_owned(),
            deployed_image_id: previous.image.iter().map(|it| it.id.as_str()).collect(),
            deployed_container: previous.container.iter().map(|it| it.reference.as_str()).collect(),
            access: self.source_access(project),
            ..Default::default()
        };
        let caches = self.image_caches();
        let described = deadline::scope(TIMEOUT, caches.describe(&request)).await;
        let error = described.as_ref().err().map(|it| format!(" ({it})")).unwrap_or_default();
        let finding = match described.ok().and_then(|it| it.has_changed) {
            Some(false) => return None,
            Some(true) => format!("{change}; the rebuild installs the previous content"),
            None => format!(
                "it could not be checked whether {change}{error}; the rebuild installs the \
                 previous content, or fails if neither a cache nor the source has that"
            ),
        };
        Some(format!("{finding}; --reset content reads the source again"))
    }
}
