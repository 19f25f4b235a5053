//! Checks a requested deployment, with what a member has found out about its source.

use super::templates::{add_steps_of_traits, add_template_steps};
use crate::deployment::{
    BootcOptions, DeployInterface, DeploymentSpec, ImageDownloadSource, ImageInput, ImageType,
    ResolvedImage,
};
use crate::machine::State;
use crate::model::Invalid;
use crate::node::Node;
use crate::order::{Content, DeploymentInput, Origin};

/// What is known about a request from outside the state.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// The site's default.
    pub download_source: ImageDownloadSource,
    /// The prepared image that the request names, and its source.
    pub prepared: Option<(ImageInput, Option<ResolvedImage>)>,
    /// The image as Glance describes it.
    pub in_glance: Option<ImageInput>,
    /// Whether the source is a container, and not a disk image in a registry.
    pub is_container: bool,
    /// The options that `instance_info` has for such a container.
    pub instance_bootc: Option<BootcOptions>,
}

impl Facts {
    /// The bytes that the name or id of a prepared image has chosen.
    #[must_use]
    pub fn content(&self) -> Content {
        Content::of_image(self.prepared.as_ref().and_then(|(_, resolved)| resolved.clone()))
    }

    /// The deployment for one node, with the steps of its templates.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from the request.
    pub fn check_for_node(
        &self,
        state: &State,
        node: &Node,
        input: &DeploymentInput,
        origin: Origin,
    ) -> Result<DeploymentSpec, Invalid> {
        let interface = node.spec.instance_deploy_interface()?;
        let mut spec = self.complete(input, Some(node), origin)?.check(interface)?;
        add_template_steps(state, node.id, &input.traits, &mut spec)?;
        Ok(spec)
    }

    /// The deployment for several nodes that have this deploy interface.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from the request.
    pub fn check_for_many(
        &self,
        state: &State,
        interface: DeployInterface,
        input: &DeploymentInput,
    ) -> Result<DeploymentSpec, Invalid> {
        let mut spec = self.complete(input, None, Origin::Caller)?.check(interface)?;
        add_steps_of_traits(state, &input.traits, &mut spec)?;
        Ok(spec)
    }

    /// The request with a source in place of a name, and with the defaults of the node and the site.
    pub(super) fn complete(
        &self,
        input: &DeploymentInput,
        node: Option<&Node>,
        origin: Origin,
    ) -> Result<DeploymentInput, Invalid> {
        let mut input = input.clone();
        if self.is_container {
            input.interface = Some(DeployInterface::Bootc);
            input.bootc = input.bootc.or_else(|| self.instance_bootc.clone());
            // A default for disk images does not apply, and `instance_info` has taken the node's.
            if origin != Origin::Caller {
                input.download_source = None;
            }
        }
        let prepared = self.prepared.as_ref().map(|(source, _)| source);
        if let (Some(image), Some(found)) =
            (input.image_mut(), self.in_glance.as_ref().or(prepared))
        {
            image.clone_from(found);
        }
        if self.in_glance.is_some() {
            fit_partitions(&mut input)?;
        }
        let of_node = node.and_then(|node| node.spec.driver_info.get("image_download_source"));
        input.download_source =
            Some(match (input.download_source, of_node.and_then(|it| it.as_str())) {
                (Some(named), _) => named,
                (None, _) if self.is_container || prepared.is_some() => ImageDownloadSource::Local,
                (None, None | Some("")) => self.download_source,
                (None, Some(name)) => name.parse().map_err(|it: Invalid| it.under("deployment"))?,
            });
        Ok(input)
    }
}

/// Drops the root size that Nova sends with a whole-disk image, and refuses any other size.
fn fit_partitions(input: &mut DeploymentInput) -> Result<(), Invalid> {
    if input.image().is_some_and(|image| image.image_type == ImageType::Partition.into_str()) {
        return Ok(());
    }
    let layout = input.partitions.take().unwrap_or_default();
    for (key, size) in [("swap_mb", layout.swap_mb), ("ephemeral_gb", layout.ephemeral_gb)] {
        if let Some(size) = size {
            let reason = "is given, but a whole-disk image has its own partitions; use a root-only \
                          flavor, or set the image's img_type to `partition` if it is a file system";
            let field = format!("deployment.partitions.{key}");
            return Err(Invalid::new(&field, &size.to_string(), reason));
        }
    }
    Ok(())
}
