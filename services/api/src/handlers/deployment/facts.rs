//! Asks the image caches what the source of a requested deployment is.

use bessemer_domain::deployment::DeployInterface::{self, Autodetect};
use bessemer_domain::deployment::{
    DeploymentSpec, ImageChecksum, ImageDownloadSource, ImageInput, ImageSpec, glance_image,
};
use bessemer_domain::identity::Architecture;
use bessemer_domain::node::Node;
use bessemer_domain::order::queries::resolve::Facts;
use bessemer_domain::order::{DeployOrder, DeploymentInput, Origin};
use bessemer_domain::site::{List, settings};
use bessemer_domain::{Invalid, Remedy, RequestError};
use bessemer_proto::v1;
use bessemer_secrets::registry_login;
use bessemer_wire::deployment::{
    image_input_from_proto, image_input_to_proto, image_spec_from_proto, image_spec_to_proto,
    resolved_image_from_proto,
};
use bessemer_wire::source_access;

use crate::handlers::api::Api;
use crate::handlers::instance_info::bootc_options;

/// Digits of an MD5 in hexadecimal.
const MD5_DIGITS: usize = 32;

const UNDETECTED: &str = "the source is treated as a disk image, because its registry could not \
                          be asked whether it is a container for `bootc`";

/// What the caches have said about a request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Found {
    pub(crate) facts: Facts,
    /// The prepared image that the request names.
    pub(crate) image: Option<v1::Image>,
    /// The failure of an optional read.
    pub(crate) warning: Option<String>,
}

impl Api {
    /// The facts for which no cache is asked.
    pub(crate) fn site_facts(&self) -> Facts {
        Facts { download_source: self.download_source(), ..Facts::default() }
    }

    /// `node` is one that would be deployed, and that could therefore take a container.
    pub(crate) async fn look_up(
        &self,
        project: Option<&str>,
        input: &DeploymentInput,
        node: Option<&Node>,
        origin: Origin,
    ) -> Result<Found, RequestError> {
        let mut found = Found { facts: self.site_facts(), ..Found::default() };
        let Some(image) = input.image() else { return Ok(found) };
        if let Some(node) = node
            && image.source.starts_with("oci://")
            && leaves_interface_open(input, node, origin)
        {
            match Box::pin(self.is_container(project, node, image)).await {
                Ok(is_container) => found.facts.is_container = is_container,
                Err(error) if error.is_unavailable() => {
                    found.warning = Some(format!("{UNDETECTED}: {error}"));
                }
                // The first step reports a refusal by the registry.
                Err(_) => {}
            }
            if origin != Origin::Caller {
                found.facts.instance_bootc = bootc_options(self.keys.as_ref(), node);
            }
        }
        // A project may not read the site's images, whose sources can hold credentials.
        if project.is_none() && image.is_name() {
            found.image = Box::pin(self.prepared_image(image)).await?;
        }
        let mut download_source = found.facts.download_source;
        if let Some(prepared) = &found.image {
            let resolved = prepared.resolved.clone().map(resolved_image_from_proto);
            found.facts.prepared = Some((source_of(prepared, image)?, resolved));
            download_source = ImageDownloadSource::Local;
        }
        let image = found.facts.prepared.as_ref().map_or(image, |(source, _)| source);
        let download_source = input.download_source.unwrap_or(download_source);
        found.facts.in_glance = Box::pin(self.examine(project, image, download_source)).await?;
        Ok(found)
    }

    /// Only the registry can tell a container from a disk image.
    async fn is_container(
        &self,
        project: Option<&str>,
        node: &Node,
        image: &ImageInput,
    ) -> Result<bool, RequestError> {
        let request = v1::DescribeSourceRequest {
            image: Some(image_input_to_proto(image.clone())),
            detect_container: true,
            access: self.source_access(project),
            pull_secret: registry_login(self.keys.as_ref(), node, &image.source)
                .unwrap_or_default(),
            architecture: node.architecture().unwrap_or(Architecture::Amd64).into_str().to_owned(),
            ..Default::default()
        };
        Ok(self.image_caches().describe(&request).await?.is_container)
    }

    /// The prepared image with this name or id; `None` for the UUID of an image in Glance.
    async fn prepared_image(&self, image: &ImageInput) -> Result<Option<v1::Image>, RequestError> {
        let name = &image.source;
        let details =
            [&image.checksum, &image.os_hash_algo, &image.os_hash_value, &image.disk_format];
        let has_details = details.iter().any(|detail| !detail.is_empty());
        let found = self.image_caches().find(name).await;
        let invalid =
            |reason| RequestError::from(Invalid::new("deployment.image.source", name, reason));
        // A prepared image from another source may have a UUID as its name.
        let is_other = |prepared: &v1::Image| {
            prepared.spec.as_ref().is_some_and(|spec| glance_image(&spec.source).is_none())
        };
        match (found, glance_image(name)) {
            (Ok(Some(prepared)), Some(_)) if is_other(&prepared) && !has_details => {
                Ok(Some(prepared))
            }
            (_, Some(_)) => Ok(None),
            (Err(error), None) => Err(error),
            (Ok(None), None) => {
                let reason = "is neither a URL nor the name or id of a prepared image";
                Err(invalid(reason).with_remedy(Remedy::ChooseImage))
            }
            (Ok(Some(_)), None) if has_details => Err(invalid(
                "is a prepared image, which has its own checksum and format; omit them",
            )),
            (Ok(Some(prepared)), None) => Ok(Some(prepared)),
        }
    }

    /// Has an image cache check a Glance image or an MD5 checksum. Returns Glance's description.
    async fn examine(
        &self,
        project: Option<&str>,
        image: &ImageInput,
        download_source: ImageDownloadSource,
    ) -> Result<Option<ImageInput>, RequestError> {
        let is_in_glance = glance_image(&image.source).is_some();
        let is_md5 = image.os_hash_algo.eq_ignore_ascii_case("md5")
            || (image.os_hash_value.is_empty() && image.checksum.len() == MD5_DIGITS);
        // A malformed image is reported by the ordinary checks.
        if !(is_in_glance || is_md5) || ImageSpec::try_new(&image.as_deref()).is_err() {
            return Ok(None);
        }
        let request = v1::DescribeSourceRequest {
            image: Some(image_input_to_proto(image.clone())),
            project: project.unwrap_or_default().to_owned(),
            access: self.source_access(project),
            temporary_url: download_source == ImageDownloadSource::Swift,
            ..Default::default()
        };
        match self.image_caches().describe(&request).await {
            Ok(described) if is_in_glance => {
                Ok(Some(image_input_from_proto(&described.image.unwrap_or_default())?))
            }
            Err(error) if is_in_glance || error.invalid().is_some() => Err(error),
            // Without a cache's answer, an MD5 is checked when the image is prepared.
            Ok(_) | Err(_) => Ok(None),
        }
    }

    /// Binds the order to the digest that its checksum file lists now, instead of when it runs.
    /// With `reads_files`, so is a local file without a checksum.
    pub(crate) async fn pin_digest(
        &self,
        project: Option<&str>,
        order: &mut DeployOrder,
        reads_files: bool,
    ) -> Result<(), RequestError> {
        let Some(image) = &order.spec.image else { return Ok(()) };
        match image.checksum {
            Some(ImageChecksum::File { .. }) => {
                order.content.checksum = self.source_digest(project, image).await?;
            }
            None if reads_files && image.source.starts_with("file://") => {
                match self.source_digest(project, image).await {
                    // A large file is not read in time.
                    Err(error) if error.is_unavailable() => {}
                    digest => order.content.checksum = digest?,
                }
            }
            Some(ImageChecksum::Digest { .. }) | None => {}
        }
        Ok(())
    }

    /// The digest that the image's checksum file lists now, or that its local file has.
    pub(crate) async fn source_digest(
        &self,
        project: Option<&str>,
        image: &ImageSpec,
    ) -> Result<Option<ImageChecksum>, RequestError> {
        let request = v1::DescribeSourceRequest {
            image: Some(image_spec_to_proto(image)),
            read_checksum_file: true,
            access: self.source_access(project),
            ..Default::default()
        };
        let described = self.image_caches().describe(&request).await?.image.unwrap_or_default();
        Ok(image_spec_from_proto(&described)?.checksum)
    }

    pub(super) fn source_access(&self, project: Option<&str>) -> Option<v1::SourceAccess> {
        source_access::of_project(&self.site(), project)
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
        // The default, `all`, is no list.
        let Some(List(enabled)) = self.setting(settings::DEPLOY_INTERFACES) else { return Ok(()) };
        if enabled.contains(&interface) {
            return Ok(());
        }
        let names = Vec::from_iter(enabled.iter().map(|it| it.into_str())).join(", ");
        let reason = format!("is not among the enabled_deploy_interfaces of the site: {names}");
        Err(Invalid::new(field, interface.into_str(), reason))
    }
}

/// Whether neither the request nor the node has chosen between `bootc` and `direct`.
fn leaves_interface_open(input: &DeploymentInput, node: &Node, origin: Origin) -> bool {
    // The interface of an instance is that of its node.
    if origin == Origin::Caller
        && let Some(interface) = input.interface
    {
        return interface == Autodetect;
    }
    node.spec.instance_deploy_interface() == Ok(Autodetect)
        || (node.spec.deploy_interface.is_none()
            && !node.spec.instance_info.contains_key("deploy_interface"))
}

/// The source and checksum of a prepared image, with the type that the request gives it.
fn source_of(prepared: &v1::Image, requested: &ImageInput) -> Result<ImageInput, Invalid> {
    let mut image = image_input_from_proto(&prepared.spec.clone().unwrap_or_default())?;
    image.image_type.clone_from(&requested.image_type);
    // The checksum file may list another digest by now.
    let has_checksum_file =
        [&image.checksum, &image.os_hash_value].iter().any(|it| it.contains("://"));
    if has_checksum_file && !prepared.source_digest.is_empty() {
        image.checksum.clone_from(&prepared.source_digest);
        image.os_hash_algo.clear();
        image.os_hash_value.clear();
    }
    Ok(image)
}
