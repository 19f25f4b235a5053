//! The request for a node's image, with the node's registry login.

use bessemer_domain::Reason;
use bessemer_domain::deployment::{DeploymentSpec, ImageChecksum, ImageDownloadSource, ImageSpec};
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_proto::v1::{DescribeSourceRequest, PrepareImageRequest, RawSource, SourceAccess};
use bessemer_secrets::{explain_login, registry_login};
use bessemer_wire::deployment::{image_spec_from_proto, image_spec_to_proto};
use bessemer_wire::source_access;

use crate::steps::common::context::{Context, node_of, observe};
use crate::steps::common::job::{Failure, Job};

/// The login for the image's registry: the instance's, or else the node's. Empty if there is none,
/// or the image is not in a registry.
pub(crate) fn pull_secret(
    context: &Context,
    node: &Node,
    image: &ImageSpec,
) -> Result<String, Failure> {
    registry_login(context.settings.keys.as_ref(), node, &image.source)
        .map_err(|error| Failure::new(Reason::SecretNotOpened, error.to_string()))
}

/// Adds to a registry's refusal which of the node's pull secrets was used, or why none was.
pub(crate) fn with_login_explained(context: &Context, job: &Job, mut failure: Failure) -> Failure {
    if failure.reason == Reason::ImageSourceRefused.as_str()
        && let Ok(node) = node_of(context, job)
        && let Some(image) = node.deployment.as_ref().and_then(|it| it.spec.image.as_ref())
        && let Some(note) = explain_login(context.settings.keys.as_ref(), &node, &image.source)
    {
        failure.message = format!("{}. The node's {note}", failure.message);
    }
    failure
}

/// The rights with which the sources of the node's deployment are fetched.
pub(crate) fn source_access(context: &Context, node: &Node) -> Option<SourceAccess> {
    context.cluster.replica.look(|state| source_access::of_deployment(state, node))
}

/// The request for a node's image. The response may lack the raw digest, which the leader then
/// records later.
pub(crate) fn prepare_request(
    context: &Context,
    node: &Node,
    image: &ImageSpec,
) -> Result<PrepareImageRequest, Failure> {
    let resolved = node.deployment.as_ref().and_then(|it| it.image.as_ref());
    Ok(PrepareImageRequest {
        raw_hash_value: resolved.map(|it| it.raw_hash_value.clone()).unwrap_or_default(),
        image_id: resolved.map(|it| it.id.clone()).unwrap_or_default(),
        digest_optional: true,
        image: Some(image_spec_to_proto(image)),
        architecture: node.image_architecture().to_owned(),
        pull_secret: pull_secret(context, node, image)?,
        access: source_access(context, node),
        ..PrepareImageRequest::default()
    })
}

pub(crate) fn image_of(spec: &DeploymentSpec) -> Result<&ImageSpec, Failure> {
    let missing = || Failure::new(Reason::ImageMissing, "the deployment names no image");
    spec.image.as_ref().ok_or_else(missing)
}

/// The URL and digest of an image that the agent downloads itself. A cache reads the checksum file
/// and signs the temporary URL, where those are needed.
pub(crate) async fn raw_source(
    context: &Context,
    job: &Job,
    spec: &DeploymentSpec,
) -> Result<RawSource, Failure> {
    let image = image_of(spec)?;
    let recorded = context.cluster.replica.look(|state| state.source_checksum(job.node).cloned());

    let temporary_url = spec.image_download_source == ImageDownloadSource::Swift;
    let mut given = image_spec_to_proto(image);
    let mut url = image.source.clone();
    if temporary_url || !matches!(image.checksum, Some(ImageChecksum::Digest { .. })) {
        let request = DescribeSourceRequest {
            image: Some(given),
            read_checksum_file: true,
            temporary_url,
            access: source_access(context, &*node_of(context, job)?),
            ..Default::default()
        };
        let described = job.retry(async || context.images.describe_source(&request).await).await?;
        given = described.image.unwrap_or_default();
        if let Some(checksum) =
            image_spec_from_proto(&given).ok().and_then(|it| it.checksum).filter(|_| !temporary_url)
        {
            if recorded.is_some_and(|recorded| recorded != checksum) {
                let message = format!("the checksum file now lists other content for {url}");
                return Err(Failure::new(Reason::ImageChanged, message));
            }
            observe(context, job, Observation::SourceChecksum(checksum)).await?;
        }
        if temporary_url {
            url = described.temporary_url;
        }
    }
    Ok(RawSource {
        url,
        hash_algo: given.os_hash_algo,
        hash_value: given.os_hash_value,
        disk_format: given.disk_format,
    })
}
