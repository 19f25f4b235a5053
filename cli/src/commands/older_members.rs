//! Completes requests during an upgrade. A member of version 0.1.0 expects its client to resolve
//! image names, to normalize user data, and to pass SSH keys to bootc.

use bessemer_client::{Client, Error};
use bessemer_domain::model::node::glance_image;
use bessemer_domain::model::selector::Selector;
use bessemer_domain::queries::selection::Impact;
use bessemer_domain::{Cause, FeatureLevel};
use bessemer_proto::v1::{DeploymentSpec, GetImageRequest, GetStatusRequest, ImageSpec};
use bessemer_proto::{message, v1};
use bessemer_text::user_data;
use bessemer_wire::{filter, ssh_key};
use tonic::Code;

use crate::failure::Failure;

/// From this feature level on, every member completes requests itself.
const MEMBERS_COMPLETE_REQUESTS: u32 = 6;

pub(crate) async fn complete_deployment(
    client: &Client,
    spec: &mut DeploymentSpec,
) -> Result<(), Failure> {
    if !may_be_present(client).await? {
        return Ok(());
    }
    if let Some(drive) = &mut spec.config_drive {
        drive.user_data = user_data::checked(std::mem::take(&mut drive.user_data))
            .map_err(|error| Failure::refused(format!("the user data {error}")))?;
    }
    ssh_key::share_with_bootc(spec);
    match &mut spec.image {
        Some(image) => replace_name(client, image).await,
        None => Ok(()),
    }
}

pub(crate) async fn complete_image(client: &Client, image: &mut ImageSpec) -> Result<(), Failure> {
    if may_be_present(client).await? { replace_name(client, image).await } else { Ok(()) }
}

/// Whether every member honours an order's condition on the allocation; older ones ignore it.
/// `None` for a caller that may not read the status.
pub(crate) async fn check_allocations(client: &Client) -> Result<Option<bool>, Error> {
    has_level(client, FeatureLevel::CHECKS_ALLOCATIONS).await
}

/// `None` for a caller that may not read the status.
pub(crate) async fn has_level(client: &Client, level: FeatureLevel) -> Result<Option<bool>, Error> {
    match client.get_status(GetStatusRequest::default()).await {
        Err(Error::Refused(_)) => Ok(None),
        status => Ok(Some(status?.feature_level >= level.0)),
    }
}

async fn may_be_present(client: &Client) -> Result<bool, Error> {
    match client.get_status(GetStatusRequest::default()).await {
        // A project may not read the status. Every member accepts a completed request.
        Err(Error::Refused(_)) => Ok(true),
        status => Ok(status?.feature_level < MEMBERS_COMPLETE_REQUESTS),
    }
}

async fn replace_name(client: &Client, image: &mut ImageSpec) -> Result<(), Failure> {
    // Every member refuses a name that comes with a checksum or a format.
    let details = [&image.checksum, &image.os_hash_algo, &image.os_hash_value, &image.disk_format];
    if image.source.contains("://") || details.iter().any(|it| !it.is_empty()) {
        return Ok(());
    }
    let found = client.get_image(GetImageRequest { image: image.source.clone() }).await;
    let prepared = if glance_image(&image.source).is_some() {
        // A prepared image from another source may have a UUID as its name.
        found.ok().and_then(|it| it.spec).filter(|spec| glance_image(&spec.source).is_none())
    } else {
        found?.spec
    };
    if let Some(prepared) = prepared {
        *image = ImageSpec { image_type: std::mem::take(&mut image.image_type), ..prepared };
    }
    Ok(())
}

/// A member of version 0.1.0 denies a call that it does not know.
pub(crate) fn is_unknown_call(refusal: &bessemer_client::Refusal) -> bool {
    [Code::Unimplemented, Code::PermissionDenied].contains(&refusal.code)
}

/// `SelectNodes` for a member up to version 0.3.0, by the core's own rule.
pub(crate) async fn select_nodes(
    client: &Client,
    selector: &Selector,
    action: &str,
) -> Result<v1::SelectNodesResponse, Error> {
    let unallocated =
        action.parse().ok().is_none_or(|it: Impact| it.skips_allocated(Some(selector)));
    let filter = filter::with_selector(v1::NodeFilter::default(), selector.clone());
    let nodes = client.all_nodes(&filter).await?.into_iter().map(|node| {
        let is_skipped = unallocated && node.status.iter().any(|it| !it.allocation_id.is_empty());
        let cause = if is_skipped { Cause::NodeAllocated.as_str() } else { "" };
        message!(v1::SelectedNode {
            label: super::node::label(&node).to_owned(),
            id: node.metadata.unwrap_or_default().id,
            skip_cause: cause.to_owned()
        })
    });
    Ok(message!(v1::SelectNodesResponse { nodes: nodes.collect(), unallocated }))
}
