//! Staging an image on a node.

use bessemer_domain::node::DeployInterface;
use bessemer_domain::{CommandBody, Invalid, Rejection};
use bessemer_proto::v1;
use bessemer_wire::{Failure, deployment};

use super::known;
use crate::operations::api::{Api, Freshness};
use crate::operations::caller::Requester;
use crate::operations::resource::expected;

impl Api {
    pub(crate) async fn stage_image(
        &self,
        requester: &Requester,
        request: v1::StageImageRequest,
    ) -> Result<v1::Node, Failure> {
        let (caller, request) = requester.identify("stage_image", request)?;
        let v1::StageImageRequest { node, version, image, root_device, partitions, .. } = request;
        let given =
            v1::DeploymentSpec { image, root_device, partitions, ..v1::DeploymentSpec::default() };
        // Its error counts only if the request is not a retry of one that has an outcome.
        let examined = self.examine_image(caller.project.as_deref(), given).await;
        let staged = self.mutate(caller, &node, Freshness::Latest, |state, node| {
            let given = self.with_download_source(&examined?, Some(known(state, node)?));
            let spec = Box::new(deployment::spec_from_proto(&given, DeployInterface::Direct)?);
            self.check_deployment_enabled(&spec)?;
            Ok(CommandBody::StageImage { node, expected_version: expected(version), spec })
        });
        self.committed_node(staged.await.map_err(with_request_fields)?)
    }
}

/// The request has no `deployment` around its fields.
fn with_request_fields(failure: Failure) -> Failure {
    match failure {
        Failure::Invalid(invalid) | Failure::Rejected(Rejection::Invalid(invalid)) => {
            let field = invalid.field.trim_start_matches("deployment.").to_owned();
            Invalid { field, ..invalid }.into()
        }
        other => other,
    }
}
