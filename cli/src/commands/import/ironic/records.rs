//! The requests with which a takeover checks and replaces this site's record of a node.

use bessemer_client::{Client, Error};
use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::node::HardwareType;
use bessemer_domain::node::rules::observe_only;
use bessemer_proto::v1::preview_changes_request::Change;
use bessemer_proto::v1::preview_changes_request::change::Request;
use bessemer_proto::{message, v1};
use prost_types::FieldMask;
use serde_json::{Map, Value};

use crate::arguments::to_struct;
use crate::commands::import::item::text;
use crate::commands::import::skip::Skip;
use crate::commands::import::takeover::SAVED_FLAGS;
use crate::files::inventory::node::{OPTIONAL, SAME, has_automatic_lessee};
use crate::output::json;

pub(super) async fn get(client: &Client, id: &str) -> Result<v1::Node, Skip> {
    let request = message!(v1::GetNodeRequest { node: id.to_owned() });
    client.get_node(request).await.map_err(Skip::from)
}

/// Finds conflicts with other nodes, such as for the name, while Ironic still has control.
pub(super) async fn check_conflicts(
    client: &Client,
    mut wanted: v1::CreateNodeRequest,
    exists: bool,
    selected: &[Value],
) -> Result<(), Skip> {
    // The import creates these first.
    let spec = wanted.spec.get_or_insert_default();
    spec.chassis_id.clear();
    if selected.iter().any(|it| it["uuid"] == spec.parent_node) {
        spec.parent_node.clear();
    }
    let controlled = Map::from_iter([(observe_only::KEY.to_owned(), false.into())]);
    spec.driver_info.get_or_insert_default().fields.extend(to_struct(&controlled).fields);
    let request = if exists {
        let paths = ["name", "spec.parent_node", "spec.driver_info"].map(str::to_owned).into();
        Request::UpdateNode(message!(v1::UpdateNodeRequest {
            node: wanted.id,
            name: wanted.name,
            spec: wanted.spec,
            update_mask: Some(FieldMask { paths }),
        }))
    } else {
        Request::CreateNode(wanted)
    };
    let changes = vec![Change { request: Some(request) }];
    let previewed = client.preview_changes(v1::PreviewChangesRequest { changes }).await;
    let outcomes = previewed?.outcomes.into_iter();
    let mut conflicts = outcomes.flat_map(|it| it.warnings.into_iter().chain([it.refusal]));
    conflicts.find(|it| !it.is_empty()).map_or(Ok(()), |conflict| Err(Skip::Conflict { conflict }))
}

/// Without a conductor, the node's verification would wait while neither system controls it.
pub(super) async fn check_conductor(client: &Client, spec: &v1::NodeSpec) -> Result<(), Skip> {
    let listed = client.list_conductors(v1::ListConductorsRequest::default()).await;
    let group = &spec.conductor_group;
    let serves = |it: &v1::Conductor| it.online && it.conductor_group.eq_ignore_ascii_case(group);
    if !listed?.conductors.iter().any(serves) {
        return Err(Skip::NoConductor);
    }
    Ok(())
}

/// Tries the login with which the node will be controlled, as far as that needs no node.
pub(super) async fn check_login(
    client: &Client,
    spec: v1::NodeSpec,
    own: Option<&v1::Node>,
) -> Result<(), Skip> {
    if !HardwareType::named(&spec.driver).is_some_and(HardwareType::is_redfish) {
        return Ok(());
    }
    let request = message!(v1::ProbeBmcRequest {
        driver_info: spec.driver_info,
        conductor_group: spec.conductor_group,
        read_systems: true,
    });
    let probed = client.probe_bmc(request).await?;
    if !probed.error.is_empty() {
        return Err(Skip::Bmc(probed.error));
    }
    let recorded = own.iter().flat_map(|it| &it.status).flat_map(|it| &it.serial_numbers);
    let seen = SystemIdentity::new("", probed.systems.iter().map(|it| &it.serial_number));
    if SystemIdentity::new("", recorded).same_serial(&seen) == Some(false) {
        return Err(Skip::OtherMachine { seen: seen.to_string() });
    }
    Ok(())
}

/// Returns an observed node to `enroll`, with the name and spec of `wanted`. Fails if another
/// caller changes the node meanwhile.
pub(super) async fn reset(
    client: &Client,
    own: &v1::Node,
    item: &Value,
    wanted: v1::CreateNodeRequest,
) -> Result<(), Error> {
    let id = &wanted.id;
    let spec = wanted.spec.unwrap_or_default();
    let flags = message!(v1::NodeSpec { extra: spec.extra.clone() });
    let version =
        update(client, id, own.version, &["extra", "protected", "retired"], flags).await?;
    let request = message!(v1::NodeVerbRequest { node: id.clone(), version });
    let version = client.reset_observed_node(request).await?.version;
    let request = message!(v1::SetNodeMaintenanceRequest { node: id.clone(), version });
    let mut node = client.set_node_maintenance(request).await?;
    let allocation = node.status.take().unwrap_or_default().allocation_id;
    if !allocation.is_empty() && item["instance_uuid"] != *allocation {
        client.delete_allocation(message!(v1::DeleteAllocationRequest { allocation })).await?;
        node = client.get_node(message!(v1::GetNodeRequest { node: id.clone() })).await?;
    }
    // A change of project clears `instance_info`, so it comes first.
    let mut projects = vec!["owner", "lessee"];
    projects.extend(spec.automatic_lessee.then_some("automatic_lessee"));
    let version = update(client, id, node.version, &projects, spec.clone()).await?;
    let others = [
        "driver",
        "interfaces",
        "chassis_id",
        "parent_node",
        "boot_device",
        "boot_device_persistent",
    ];
    update(client, id, version, &[&SAME[..], &OPTIONAL, &others].concat(), spec).await?;
    let update_mask = Some(FieldMask { paths: vec!["name".to_owned()] });
    let request =
        message!(v1::UpdateNodeRequest { node: id.clone(), name: wanted.name, update_mask });
    client.update_node(request).await.map(drop)
}

/// Deletes the ports and port groups that the node no longer has in Ironic. A new one may need
/// their address or name.
pub(super) async fn delete_other_ports(
    client: &Client,
    id: &str,
    ports_and_groups: &[Value],
) -> Result<(), Error> {
    let stays =
        |own: &str| ports_and_groups.iter().any(|it| it["uuid"] == own && it["node_uuid"] == id);
    let request = message!(v1::ListPortsRequest { node: id.to_owned() });
    for port in client.list_ports(request).await?.ports {
        let own = port.spec.unwrap_or_default();
        let group = own.portgroup_id;
        let port = port.metadata.unwrap_or_default().id;
        let current = ports_and_groups.iter().find(|it| it["uuid"] == port).unwrap_or(&Value::Null);
        let gives_address = current["address"] != own.address
            && ports_and_groups.iter().any(|it| it["address"] == own.address);
        // The ports of a group share a physical network, so they cannot change it one by one.
        let changes_network = text(current, "physical_network") != own.physical_network;
        if !stays(&port) || gives_address {
            client.delete_port(message!(v1::DeletePortRequest { port })).await?;
        } else if !group.is_empty() && (!stays(&group) || changes_network) {
            let update_mask = Some(FieldMask { paths: vec!["spec.portgroup_id".to_owned()] });
            let spec = Some(v1::PortSpec::default());
            client.update_port(message!(v1::UpdatePortRequest { port, spec, update_mask })).await?;
        }
    }
    let request = message!(v1::ListPortgroupsRequest { node: id.to_owned() });
    for group in client.list_portgroups(request).await?.portgroups {
        let portgroup = group.metadata.unwrap_or_default().id;
        if !stays(&portgroup) {
            client.delete_portgroup(message!(v1::DeletePortgroupRequest { portgroup })).await?;
        }
    }
    Ok(())
}

/// The node that has this port, port group or allocation here.
pub(super) async fn node_of(client: &Client, kind: &str, id: String) -> Result<String, Error> {
    let node = match kind {
        "port" => {
            let request = message!(v1::GetPortRequest { port: id });
            client.get_port(request).await?.spec.map(|it| it.node_id)
        }
        "port group" => {
            let request = message!(v1::GetPortgroupRequest { portgroup: id });
            client.get_portgroup(request).await?.spec.map(|it| it.node_id)
        }
        _ => {
            let request = message!(v1::GetAllocationRequest { allocation: id });
            client.get_allocation(request).await?.status.map(|it| it.node_id)
        }
    };
    Ok(node.unwrap_or_default())
}

/// Marks a lessee that an earlier version has imported as permanent.
pub(super) async fn mark_automatic_lessee(client: &Client, item: &Value) -> Result<(), Skip> {
    if !has_automatic_lessee(item) {
        return Ok(());
    }
    let id = &text(item, "uuid");
    let own = get(client, id).await?;
    let spec = own.spec.unwrap_or_default();
    if spec.automatic_lessee || item["lessee"] != spec.lessee {
        return Ok(());
    }
    if json(&spec)["instance_info"]["project_id"] != item["instance_info"]["project_id"] {
        let keep = if own.status.is_some_and(|it| it.deployment.is_some()) {
            " --keep-system"
        } else {
            ""
        };
        return Err(Skip::StaleLessee { id: id.to_string(), keep });
    }
    let spec = message!(v1::NodeSpec { automatic_lessee: true });
    let marked = update(client, id, own.version, &["automatic_lessee"], spec).await;
    marked.map(drop).map_err(|error| Skip::LesseeNotMarked { error })
}

pub(super) async fn set_login(client: &Client, wanted: v1::CreateNodeRequest) -> Result<(), Skip> {
    let spec = wanted.spec.unwrap_or_default();
    update(client, &wanted.id, 0, &["driver_info"], spec).await.map(drop).map_err(Skip::from)
}

pub(super) async fn set_observed(client: &Client, id: &str, is_observed: bool) -> Result<(), Skip> {
    let info = Map::from_iter([(observe_only::KEY.to_owned(), is_observed.into())]);
    let spec = message!(v1::NodeSpec { driver_info: Some(to_struct(&info)) });
    let fields = [&*format!("driver_info.{}", observe_only::KEY), &format!("extra.{SAVED_FLAGS}")];
    update(client, id, 0, &fields, spec).await.map(drop).map_err(Skip::from)
}

/// Returns the node's new version.
async fn update(
    client: &Client,
    id: &str,
    version: u64,
    fields: &[&str],
    spec: v1::NodeSpec,
) -> Result<u64, Error> {
    let paths = fields.iter().map(|it| format!("spec.{it}")).collect();
    let request = message!(v1::UpdateNodeRequest {
        node: id.to_owned(),
        version,
        spec: Some(spec),
        update_mask: Some(FieldMask { paths }),
    });
    Ok(client.update_node(request).await?.version)
}
