//! Completes a requested deployment: image names, Glance's metadata, and the site's defaults.

use bessemer_domain::model::node::{
    DeployInterface, DeploymentSpec, ImageChecksum, ImageDownloadSource, ImageSpec, ImageType,
    Node, glance_image,
};
use bessemer_domain::model::order::{Content, ImageRequest};
use bessemer_domain::model::site::settings;
use bessemer_domain::{Invalid, Remedy, RequestError};
use bessemer_proto::v1;
use bessemer_wire::{deployment, source_access};

use super::config_drive;
use super::pipeline::Purpose;
use crate::operations::api::Api;
use crate::operations::caller::Requester;

/// Digits of an MD5 in hexadecimal.
const MD5_DIGITS: usize = 32;

/// A request whose image is a source, and no longer a name.
#[derive(Debug, Clone)]
pub(super) struct Resolved {
    pub(super) spec: v1::DeploymentSpec,
    /// The prepared image, if it was looked up.
    pub(super) image: Option<v1::Image>,
    /// The failure of an optional read.
    pub(super) warning: Option<String>,
}

impl Resolved {
    /// The bytes that a name or an id has chosen.
    pub(super) fn content(&self) -> Content {
        Content::of_image(
            self.image
                .as_ref()
                .and_then(|it| it.resolved.clone())
                .map(deployment::resolved_image_from_proto),
        )
    }
}

impl Api {
    /// Detects a container, checks the config drive, and resolves the image.
    pub(super) async fn resolve(
        &self,
        requester: &Requester,
        purpose: Purpose<'_>,
        mut given: v1::DeploymentSpec,
    ) -> Result<Resolved, RequestError> {
        let mut warning = None;
        if let Purpose::Deploy(node) | Purpose::Rollout { first: Some(node), .. } = purpose {
            warning = Box::pin(self.detect_container(requester, node, &mut given)).await;
        }
        // An adoption writes no config drive.
        let checks_drive = !requester.expects_ironic && !matches!(purpose, Purpose::Adopt(_));
        if let Some(drive) = given.config_drive.as_mut().filter(|_| checks_drive) {
            config_drive::check(drive).await.map_err(|it| it.under("deployment.config_drive"))?;
        }
        Ok(Resolved { warning, ..self.resolve_image(requester, given).await? })
    }

    async fn resolve_image(
        &self,
        requester: &Requester,
        mut given: v1::DeploymentSpec,
    ) -> Result<Resolved, RequestError> {
        let project = requester.who.project();
        // A project may not read the site's images, whose sources can hold credentials.
        let image = match given.image.as_mut().filter(|_| project.is_none()) {
            Some(image) => self.replace_name(image).await?,
            None => None,
        };
        if image.is_some() && given.image_download_source.is_empty() {
            ImageDownloadSource::Local.as_str().clone_into(&mut given.image_download_source);
        }
        Ok(Resolved { spec: self.examine_image(project, given).await?, image, warning: None })
    }

    /// Replaces the name or id of a prepared image by its source and checksum.
    async fn replace_name(
        &self,
        image: &mut v1::ImageSpec,
    ) -> Result<Option<v1::Image>, RequestError> {
        let name = &image.source;
        if !ImageRequest::is_name(name) {
            return Ok(None);
        }
        let details =
            [&image.checksum, &image.os_hash_algo, &image.os_hash_value, &image.disk_format];
        let has_details = details.iter().any(|it| !it.is_empty());
        let found = self.image_caches().find(name).await;
        let invalid = |reason| Invalid::new("deployment.image.source", name, reason);
        let prepared = if glance_image(name).is_some() {
            // A prepared image from another source may have a UUID as its name.
            let is_other = |it: &v1::Image| {
                it.spec.as_ref().is_some_and(|spec| glance_image(&spec.source).is_none())
            };
            match found.ok().flatten().filter(is_other) {
                Some(prepared) if !has_details => prepared,
                _ => return Ok(None),
            }
        } else {
            found?.ok_or_else(|| {
                let reason = "is neither a URL nor the name or id of a prepared image";
                RequestError::from(invalid(reason)).with_remedy(Remedy::ChooseImage)
            })?
        };
        if has_details {
            let reason = "is a prepared image, which has its own checksum and format; omit them";
            return Err(invalid(reason).into());
        }
        let image_type = std::mem::take(&mut image.image_type);
        *image = v1::ImageSpec { image_type, ..prepared.spec.clone().unwrap_or_default() };
        if [&image.checksum, &image.os_hash_value].iter().any(|it| it.contains("://"))
            && !prepared.source_digest.is_empty()
        {
            // The checksum file may list another digest by now.
            image.checksum.clone_from(&prepared.source_digest);
            image.os_hash_algo.clear();
            image.os_hash_value.clear();
        }
        Ok(Some(prepared))
    }

    /// Has an image cache check a Glance image or an MD5 checksum, and completes the request with
    /// Glance's metadata.
    async fn examine_image(
        &self,
        project: Option<&str>,
        mut given: v1::DeploymentSpec,
    ) -> Result<v1::DeploymentSpec, RequestError> {
        let Some(image) = given.image.clone() else { return Ok(given) };
        let is_in_glance = glance_image(&image.source).is_some();
        let is_md5 = image.os_hash_algo.eq_ignore_ascii_case("md5")
            || (image.os_hash_value.is_empty() && image.checksum.len() == MD5_DIGITS);
        // A malformed image is reported by the ordinary checks.
        if !(is_in_glance || is_md5) || deployment::image_spec_from_proto(&image).is_err() {
            return Ok(given);
        }
        let download_source =
            given.image_download_source.parse().unwrap_or_else(|_| self.download_source());
        let request = v1::DescribeSourceRequest {
            image: Some(image.clone()),
            project: project.unwrap_or_default().to_owned(),
            access: self.source_access(project),
            temporary_url: download_source == ImageDownloadSource::Swift,
            ..Default::default()
        };
        match self.image_caches().describe(&request).await {
            Ok(described) if is_in_glance => {
                given.image = described.image;
                fit_partitions(&mut given)?;
                Ok(given)
            }
            Err(failure) if is_in_glance || failure.invalid().is_some() => Err(failure),
            // Without a cache's answer, an MD5 is checked when the image is prepared.
            Ok(_) | Err(_) => Ok(given),
        }
    }

    /// The request with the defaults of the node, or else of the site.
    pub(super) fn with_defaults(
        &self,
        given: &v1::DeploymentSpec,
        node: Option<&Node>,
    ) -> v1::DeploymentSpec {
        let mut given = given.clone();
        if given.image_download_source.is_empty() {
            let of_node =
                node.and_then(|node| node.spec.driver_info.get("image_download_source")?.as_str());
            let of_site = self.download_source().as_str();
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
        let enabled: String = self.setting(settings::DEPLOY_INTERFACES).unwrap_or_default();
        let names: Vec<_> = enabled.split(',').collect();
        if enabled == "all" || names.iter().any(|name| name.parse().ok() == Some(interface)) {
            return Ok(());
        }
        let reason =
            format!("is not among the enabled_deploy_interfaces of the site: {}", names.join(", "));
        Err(Invalid::new(field, interface.as_str(), reason))
    }

    pub(super) fn source_access(&self, project: Option<&str>) -> Option<v1::SourceAccess> {
        source_access::of_project(&self.site(), project)
    }

    /// The digest that the image's checksum file lists now, or that its local file has.
    pub(crate) async fn source_digest(
        &self,
        project: Option<&str>,
        image: &ImageSpec,
    ) -> Result<Option<ImageChecksum>, RequestError> {
        let request = v1::DescribeSourceRequest {
            image: Some(deployment::image_spec_to_proto(image)),
            read_checksum_file: true,
            access: self.source_access(project),
            ..Default::default()
        };
        let described = self.image_caches().describe(&request).await?.image.unwrap_or_default();
        Ok(deployment::image_spec_from_proto(&described)?.checksum)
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
