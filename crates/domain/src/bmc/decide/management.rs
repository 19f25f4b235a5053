//! Management requests: the indicator LED, virtual media and boot settings.

use crate::bmc::{MANAGEMENT_LIMIT, ManagementChange, ManagementRequest};
use crate::boot::BootInterface;
use crate::deployment::{DeployInterface, check_boot_url};
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::{Invalid, RequestError};
use crate::node::Node;

pub(crate) fn request(state: &State, node: &Node, change: &ManagementChange) -> Decision {
    crate::machine::decide::guards::check_idle(node, change)?;
    if let ManagementChange::VirtualMedia(url) = change {
        url.iter().try_for_each(|url| check_boot_url("image_url", url))?;
        check_drive(node)?;
    }
    let (change, until) = (change.clone(), state.now() + MANAGEMENT_LIMIT);
    Ok(vec![(Subject::Node(node.id), Event::ManagementRequested { change, until })])
}

/// Checks that the machine has a virtual drive and is not running from it.
fn check_drive(node: &Node) -> Result<(), RequestError> {
    let refuse = |reason: String| Err(Invalid::new("node", &node.label(), reason).into());
    let driver = &node.spec.driver;
    if !BootInterface::supported_by(driver).iter().any(|it| it.is_virtual_media()) {
        return refuse(format!("has hardware type `{driver}`, which has no virtual media"));
    }
    let deployed = node.deployment.as_ref().map(|it| it.spec.deploy_interface);
    if deployed == Some(DeployInterface::Ramdisk) && node.spec.boot_interface().is_virtual_media() {
        return refuse(
            "runs from its virtual CD drive; `rebuild` puts another ISO in it".to_owned(),
        );
    }
    Ok(())
}

/// Ignores the result of a superseded request, because its replacement is still pending.
pub(crate) fn report(
    node: &Node,
    request: &ManagementRequest,
    failure: Option<&str>,
) -> Vec<(Subject, Event)> {
    if !node.management.requests.contains(request) {
        return Vec::new();
    }
    let change = request.change.clone();
    let event = match failure {
        None => Event::ManagementChanged { change },
        Some(message) => Event::ManagementFailed { change, message: message.to_owned() },
    };
    vec![(Subject::Node(node.id), event)]
}
