//! Turns a requested deployment into the one that is committed: with Glance's metadata, the site's defaults and its limits.

use bessemer_domain::node::{
    DeployInterface, DeploymentSpec, ImageDownloadSource, ImageType, Node, glance_image,
};
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1;
use bessemer_wire::{Failure, deployment};

use crate::operations::api::Api;
use crate::operations::template::add_template_steps;

/// Digits of an MD5 in hexadecimal.
const MD5_DIGITS: usize = 32;

impl Api {
    /// Has an image cache check a Glance image or an MD5 checksum, and completes the request with Glance's metadata.
    pub(crate) async fn examine_image(
        &self,
        project: Option<&str>,
        mut given: v1::DeploymentSpec,
    ) -> Result<v1::DeploymentSpec, Failure> {
        let Some(image) = given.image.clone() else { return Ok(given) };
        let is_in_glance = glance_image(&image.source).is_some();
        let is_md5 = image.os_hash_algo.eq_ignore_ascii_case("md5")
            || (image.os_hash_value.is_empty() && image.checksum.len() == MD5_DIGITS);
        // A malformed image is reported by the ordinary checks.
        if !(is_in_glance || is_md5) || deployment::image_spec_from_proto(&image).is_err() {
            return Ok(given);
        }
        let download_source =
            given.image_download_source.parse().unwrap_or(self.config.agent.image_download_source);
        let request = v1::DescribeSourceRequest {
            image: Some(image.clone()),
            project: project.unwrap_or_default().to_owned(),
            read_checksum_file: false,
            temporary_url: download_source == ImageDownloadSource::Swift,
        };
        match self.image_caches.describe(&request).await {
            Ok(described) if is_in_glance => {
                given.image = described.image;
                fit_partitions(&mut given)?;
                Ok(given)
            }
            Err(failure) if is_in_glance || matches!(failure, Failure::Invalid(_)) => Err(failure),
            // Without a cache's answer, an MD5 is checked when the image is prepared.
            Ok(_) | Err(_) => Ok(given),
        }
    }

    /// Checks an [examined](Self::examine_image) request for a node, and applies defaults and deploy templates.
    pub(crate) fn deployment_for(
        &self,
        state: &State,
        node: &Node,
        given: &v1::DeploymentSpec,
    ) -> Result<DeploymentSpec, Invalid> {
        let given = self.with_download_source(given, Some(node));
        let mut spec = deployment::spec_from_proto(&given, node.spec.deploy_interface())?;
        add_template_steps(state, node.id, &given.traits, &mut spec)?;
        Ok(spec)
    }

    /// The request with the download source of the node's `driver_info`, or else of the site, if it gives none.
    pub(crate) fn with_download_source(
        &self,
        given: &v1::DeploymentSpec,
        node: Option<&Node>,
    ) -> v1::DeploymentSpec {
        let mut given = given.clone();
        if given.image_download_source.is_empty() {
            let of_node =
                node.and_then(|node| node.spec.driver_info.get("image_download_source")?.as_str());
            let of_site = self.config.agent.image_download_source.as_str();
            of_node
                .filter(|it| !it.is_empty())
                .unwrap_or(of_site)
                .clone_into(&mut given.image_download_source);
        }
        given
    }

    /// Refuses a deployment whose interface, as named or as detected, is not enabled.
    pub(crate) fn check_deployment_enabled(&self, spec: &DeploymentSpec) -> Result<(), Invalid> {
        let field = "deployment.deploy_interface";
        self.check_enabled(field, spec.deploy_interface)?;
        self.check_enabled(field, spec.detected().deploy_interface)
    }

    pub(crate) fn check_enabled(
        &self,
        field: &str,
        interface: DeployInterface,
    ) -> Result<(), Invalid> {
        let enabled = &self.config.enabled_deploy_interfaces;
        if enabled.contains(&interface) {
            return Ok(());
        }
        let names: Vec<_> = enabled.iter().map(|it| it.as_str()).collect();
        let reason = format!(
            "is not among the enabled_deploy_interfaces of the API's configuration: {}",
            names.join(", ")
        );
        Err(Invalid::new(field, interface.as_str(), reason))
    }
}

/// Drops the root size that Nova sends with a whole-disk image, and refuses any other size.
fn fit_partitions(given: &mut v1::DeploymentSpec) -> Result<(), Invalid> {
    if given.image.as_ref().is_some_and(|image| image.image_type == ImageType::Partition.as_str()) {
        return Ok(());
    }
    let layout = given.partitions.take().unwrap_or_default();
    match [("swap_mb", layout.swap_mb), ("ephemeral_gb", layout.ephemeral_gb)]
        .into_iter()
        .find(|(_, size)| *size > 0)
    {
        Some((key, size)) => {
            let reason = "is given, but a whole-disk image has its own partitions; use a root-only flavor, or set the image's \
                          img_type to `partition` if it is a file system";
            Err(Invalid::new(&format!("deployment.partitions.{key}"), &size.to_string(), reason))
        }
        None => Ok(()),
    }
}
