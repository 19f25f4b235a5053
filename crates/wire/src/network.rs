//! The switch ports of a node, as callers see them.

use bessemer_domain::network::Attachment;
use bessemer_proto::v1;

/// The status of a node's ports.
#[must_use]
pub fn to_proto(attachment: &Attachment) -> v1::NetworkStatus {
    let mut status = v1::NetworkStatus::default();
    status.network = attachment.applied.as_ref().map_or("", |it| it.network.into_str()).to_owned();
    status.moving_to =
        attachment.pending.as_ref().map_or("", |it| it.target.network.into_str()).to_owned();
    let bindings = attachment.latest().into_iter().flat_map(|it| &it.bindings);
    status.bindings = bindings.map(ToString::to_string).collect();
    status.error = attachment.failure.clone().unwrap_or_default();
    for attached in &attachment.vifs {
        let mut vif = v1::Vif::default();
        vif.id.clone_from(&attached.id);
        vif.port_id = attached.port.map(|it| it.to_string()).unwrap_or_default();
        vif.portgroup_id = attached.portgroup.map(|it| it.to_string()).unwrap_or_default();
        status.vifs.push(vif);
    }
    status
}

/// The network and any unfinished move, in a few words.
#[must_use]
pub fn summary(status: &v1::NetworkStatus) -> String {
    match (status.network.as_str(), status.moving_to.as_str()) {
        ("", "") => "not moved yet".to_owned(),
        (network, "") => network.to_owned(),
        (_, target) => format!("unfinished move to {target}"),
    }
}
