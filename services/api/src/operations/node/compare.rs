//! Compares what a client has with a node's stored values, secrets included.

use bessemer_domain::Invalid;
use bessemer_domain::model::node::{JsonMap, Node};
use bessemer_domain::queries::comparison::compare;
use bessemer_proto::v1;
use bessemer_secrets::{opened, opened_instance_info};
use bessemer_wire::{Failure, json, mask};

use super::{Api, Freshness, NodeReference, Requester};
use crate::operations::deployment::pipeline::Purpose;
use crate::operations::project;

impl Api {
    pub(crate) async fn compare_secrets(
        &self,
        _requester: &Requester,
        request: v1::CompareSecretsRequest,
    ) -> Result<v1::CompareSecretsResponse, Failure> {
        let state = self.state(Freshness::Latest).await?;
        let node = request.node.parse::<NodeReference>()?.find(&state)?;
        let spec = request.spec.unwrap_or_default();
        let instance_info =
            opened_instance_info(self.keys.as_ref(), node.id, &node.spec.instance_info);
        let mut response = v1::CompareSecretsResponse::default();
        for (field, given, stored) in [
            ("spec.driver_info", spec.driver_info, self.unsealed_driver_info(node)),
            ("spec.instance_info", spec.instance_info, instance_info.unwrap_or_default()),
        ] {
            let given = json::from_proto(field, given.as_ref())?;
            let masked = mask::masked(&given);
            let different = given
                .iter()
                .filter(|(key, value)| masked[*key] != **value && stored.get(*key) != Some(value));
            response.paths.extend(different.map(|(key, _)| format!("{field}.{key}")));
        }
        Ok(response)
    }

    pub(crate) async fn compare_deployment(
        &self,
        requester: &Requester,
        request: v1::CompareDeploymentRequest,
    ) -> Result<v1::DeploymentComparison, Failure> {
        let given =
            request.deployment.ok_or_else(|| Invalid::new("deployment", "", "is required"))?;
        let state = self.state(Freshness::Latest).await?;
        let project = requester.who.project();
        let node = request.node.parse::<NodeReference>()?.find_for(project, &state)?;
        project::check_own_deployment(project, &state, node)?;
        let checked = self.check_request(requester, &state, Purpose::Deploy(node), given).await?;
        let comparison = compare(&state, node, &checked.spec, &checked.content)
            .ok_or_else(|| Invalid::new("node", &node.label(), "has no system to compare with"))?;
        let mut response = v1::DeploymentComparison::default();
        response.different.extend(comparison.different.into_iter().map(str::to_owned));
        response.unknown.extend(comparison.unknown.into_iter().map(str::to_owned));
        Ok(response)
    }

    /// Secrets whose key is lost stay sealed, so they differ from any that a client gives.
    pub(crate) fn unsealed_driver_info(&self, node: &Node) -> JsonMap {
        let stored = &node.spec.driver_info;
        opened(self.keys.as_ref(), node.id, stored).unwrap_or_else(|_| stored.clone())
    }
}
