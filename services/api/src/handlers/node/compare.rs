//! Compares what a client has with a node's stored values, secrets included.

use bessemer_domain::bmc::login::PASSWORD_KEY;
use bessemer_domain::deployment::queries::{Policy, Request, Verdict, compare};
use bessemer_domain::deployment::{Deployment, ImageChecksum};
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_domain::order::{DeployOrder, Origin};
use bessemer_domain::{Invalid, RequestError};
use bessemer_proto::v1;
use bessemer_secrets::{Section, node_values, opened_drive};
use bessemer_wire::{json, mask, user_data};

use super::{Api, Freshness, NodeReference, Requester};
use crate::handlers::deployment::config_drive::parse_deployment;
use crate::handlers::project;

impl Api {
    pub(crate) async fn compare_secrets(
        &self,
        _requester: &Requester,
        request: v1::CompareSecretsRequest,
    ) -> Result<v1::CompareSecretsResponse, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let node = request.node.parse::<NodeReference>()?.find(&state)?;
        let spec = request.spec.unwrap_or_default();
        let instance_info = node_values(self.keys.as_ref(), node, Section::InstanceInfo, |_| true);
        let mut response = v1::CompareSecretsResponse::default();
        for (field, given, stored) in [
            ("spec.driver_info", spec.driver_info, self.unsealed_driver_info(node)),
            ("spec.instance_info", spec.instance_info, instance_info.unwrap_or_default()),
        ] {
            let given = json::from_proto(field, given.as_ref())?;
            let masked = mask::masked(&given);
            let different = given
                .iter()
                .filter(|(key, value)| masked[*key] != **value || mask::may_hold_sealed(key, value))
                .filter(|(key, value)| *value != mask::MASK && stored.get(*key) != Some(value));
            response.paths.extend(different.map(|(key, _)| format!("{field}.{key}")));
        }
        if self.rotated_password(&state, node).is_some() {
            // The change has removed the password for IPMI, unless that is another account's.
            let has_own = node.spec.driver_info.contains_key("ipmi_password");
            let keys = [PASSWORD_KEY].into_iter().chain((!has_own).then_some("ipmi_password"));
            response.rotated_paths.extend(keys.map(|key| format!("spec.driver_info.{key}")));
            response.paths.retain(|path| !response.rotated_paths.contains(path));
        }
        Ok(response)
    }

    pub(crate) async fn compare_deployment(
        &self,
        requester: &Requester,
        request: v1::CompareDeploymentRequest,
    ) -> Result<v1::DeploymentComparison, RequestError> {
        let policy = Policy::new(request.reinstall, request.follows_source);
        let given =
            request.deployment.ok_or_else(|| Invalid::new("deployment", "", "is required"))?;
        let state = self.state(Freshness::Latest).await?;
        let project = requester.who.project();
        let reference: NodeReference = request.node.parse()?;
        let state = self.with_open_requests(&state, reference.find_for(project, &state)?.id);
        let node = reference.find_for(project, &state)?;
        project::check_own_deployment(project, &state, node)?;
        // The node's default may have changed since the same source was deployed.
        let running = state.system(node).filter(|it| !it.is_adopted).map(|it| it.deployment);
        let own_steps: Vec<_> = given.deploy_steps.iter().map(|it| it.step.clone()).collect();
        let mut input = parse_deployment(given).await?;
        if let (Some(running), Some(image), None) = (running, input.image(), input.interface)
            && running.source() == Some(&image.source)
        {
            input.interface = Some(running.spec.deploy_interface);
        }
        let facts = self.look_up(project, &input, Some(node), Origin::Caller).await?.facts;
        let spec = facts.check_for_node(&state, node, &input, Origin::Caller)?;
        self.check_deployment_enabled(&spec)?;
        let mut checked = DeployOrder { content: facts.content(), ..spec.into() };
        let mut running_digest = None;
        if let Some((image, system)) = checked.spec.image.as_ref().zip(state.system(node))
            && let Some(own) = &system.deployment.spec.image
            && own.source == image.source
            && own.checksum != image.checksum
        {
            if matches!(image.checksum, Some(ImageChecksum::File { .. })) {
                checked.content.checksum = self.source_digest(project, image).await?;
            }
            running_digest = self.deployed_source_digest(system.deployment).await;
        }
        let own_drive = state.system(node).and_then(|it| it.deployment.spec.config_drive.as_ref());
        if let Some((wanted, own)) = checked.spec.config_drive.as_mut().zip(own_drive)
            && user_data::has_same_content(wanted, own)
        {
            wanted.user_data.clone_from(&own.user_data);
        }
        let mut request = Request::new(&checked.spec, &checked.content);
        request.own_steps = &own_steps;
        request.running_digest = running_digest.as_deref();
        let comparison = compare(&state, node, request)
            .ok_or_else(|| Invalid::new("node", &node.label(), "has no system to compare with"))?;
        // Another member may have the key, and find that the system is as it is wanted.
        if policy == Policy::Doubt
            && comparison.different.is_empty()
            && comparison.unknown.is_empty()
            && !comparison.sealed.is_empty()
            && let Some(drive) = own_drive
            && let Err(error) = opened_drive(self.keys.as_ref(), drive)
        {
            let reason = format!(
                "cannot be compared with that of the system: {error}; retry once the key is back, \
                 or rebuild the node and reset its config drive"
            );
            return Err(Invalid::new("deployment.config_drive", "", reason).into());
        }
        let mut response = v1::DeploymentComparison::default();
        response.different.extend(comparison.different.into_iter().map(str::to_owned));
        response
            .unknown
            .extend(comparison.unknown.into_iter().chain(comparison.sealed).map(str::to_owned));
        let is_adopted = state.system(node).is_some_and(|it| it.is_adopted);
        let verdict = Verdict::of(&response.different, &response.unknown, is_adopted, policy);
        verdict.into_str().clone_into(&mut response.verdict);
        Ok(response)
    }

    /// The digest of the source from which a cache has prepared the deployment's image.
    async fn deployed_source_digest(&self, deployment: &Deployment) -> Option<String> {
        let id = &deployment.image.as_ref()?.id;
        let source = &deployment.spec.image.as_ref()?.source;
        let held = self.image_caches().held().await;
        let mut images = held.into_iter().filter_map(|cache| cache.images.ok()).flatten();
        let image = images.find(|it| {
            it.manifest_digest == *id
                && !it.source_digest.is_empty()
                && it.spec.as_ref().is_some_and(|spec| spec.source == *source)
        });
        image.map(|it| it.source_digest)
    }

    /// Secrets whose key is lost stay sealed, so they differ from any that a client gives.
    pub(crate) fn unsealed_driver_info(&self, node: &Node) -> JsonMap {
        node_values(self.keys.as_ref(), node, Section::DriverInfo, |_| true)
            .unwrap_or_else(|_| node.spec.driver_info.clone())
    }
}
