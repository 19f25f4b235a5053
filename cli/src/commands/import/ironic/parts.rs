//! Copies the ports, port groups and allocations that Ironic may have changed since an earlier
//! import of their node.

use std::collections::BTreeMap;

use bessemer_client::{Error, Refusal};
use bessemer_domain::Cause;
use bessemer_proto::{message, v1};
use prost_types::FieldMask;
use serde_json::Value;
use uuid::Uuid;

use super::records;
use super::run::{Outcome, Run, is_observed};
use crate::arguments::to_struct;
use crate::commands::import::item::text;
use crate::commands::import::skip::Skip;
use crate::failure::Failure;
use crate::files::inventory::node;

const PORT: [&str; 12] = [
    "address",
    "pxe_enabled",
    "physical_network",
    "extra",
    "name",
    "description",
    "portgroup_uuid",
    "local_link_connection",
    "is_smartnic",
    "vendor",
    "category",
    "available_for_dynamic_portgroup",
];
const PORTGROUP: [&str; 8] = [
    "name",
    "address",
    "mode",
    "standalone_ports_supported",
    "properties",
    "physical_network",
    "category",
    "extra",
];

/// The replacements for Ironic's ids of ports and port groups that were once deleted here.
#[derive(Default)]
pub(super) struct NewIds(BTreeMap<String, String>);

impl NewIds {
    pub(super) fn apply(&self, item: &Value) -> Value {
        let mut item = item.clone();
        for field in ["uuid", "portgroup_uuid"] {
            if let Some(id) = self.0.get(&text(&item, field)) {
                item[field] = id.as_str().into();
            }
        }
        item
    }
}

impl Run<'_> {
    pub(super) async fn copy_part(&self, kind: &str, item: &Value, ids: &mut NewIds) -> Outcome {
        let node = text(item, "node_uuid");
        if kind == "allocation" && self.is_pilot() && !self.dry_run {
            self.free_allocation_name(item).await?;
        }
        match self.part_of_node(kind, &ids.apply(item), node.clone()).await {
            Ok(false) => self.refresh(kind, &ids.apply(item)).await.map(|()| false),
            Err(Skip::Cluster(Error::Refused(it))) if self.take_over && is_id_used(&it) => {
                ids.0.insert(text(item, "uuid"), Uuid::now_v7().to_string());
                self.lost(kind, item, "its UUID").map_err(Skip::Failed)?;
                self.part_of_node(kind, &ids.apply(item), node).await
            }
            outcome => outcome,
        }
    }

    pub(super) async fn part_of_node(&self, kind: &str, item: &Value, node: String) -> Outcome {
        if self.take_over
            && let Ok(other) =
                Box::pin(records::node_of(&self.session.client, kind, text(item, "uuid"))).await
            && other != node
        {
            return Err(Skip::OfAnotherNode { kind: kind.to_string(), other });
        }
        let (client, id, command_id) = (&self.session.client, text(item, "uuid"), String::new());
        match kind {
            "port" => {
                let get = client.get_port(v1::GetPortRequest { port: id.clone(), stale_ok: false });
                self.ensure(
                    get,
                    client.create_port(v1::CreatePortRequest {
                        command_id,
                        id,
                        node,
                        spec: Some(node::message(item, &PORT)?),
                    }),
                )
                .await
            }
            "port group" => {
                let get = client.get_portgroup(v1::GetPortgroupRequest {
                    portgroup: id.clone(),
                    stale_ok: false,
                });
                self.ensure(
                    get,
                    client.create_portgroup(v1::CreatePortgroupRequest {
                        command_id,
                        id,
                        node,
                        spec: Some(node::message(item, &PORTGROUP)?),
                    }),
                )
                .await
            }
            _ => {
                let get = client.get_allocation(v1::GetAllocationRequest {
                    allocation: id.clone(),
                    stale_ok: false,
                });
                let spec =
                    Some(node::message(item, &["resource_class", "traits", "owner", "extra"])?);
                self.ensure(
                    get,
                    client.create_allocation(v1::CreateAllocationRequest {
                        command_id,
                        id,
                        name: text(item, "name"),
                        spec,
                        node,
                    }),
                )
                .await
            }
        }
    }

    /// Whether an observed node still has the item's predecessor, which only a takeover deletes.
    pub(super) async fn replaces_another(&self, kind: &str, item: &Value, node: &str) -> bool {
        let client = &self.session.client;
        let own = match kind {
            "allocation" if self.observe_only => {
                let own = records::get(client, node).await.ok();
                own.and_then(|it| it.status).unwrap_or_default().allocation_id
            }
            "port" if self.observe_only => {
                let request = message!(v1::GetPortRequest { port: text(item, "address") });
                let own = client.get_port(request).await.ok();
                let own = own.filter(|it| it.spec.as_ref().is_some_and(|it| it.node_id == node));
                own.and_then(|it| it.metadata).unwrap_or_default().id
            }
            _ => return false,
        };
        !own.is_empty() && item["uuid"] != own
    }

    /// Ironic keeps an allocation whose node no longer meets its conditions. A new one is refused.
    pub(super) fn drop_outdated_conditions(
        &self,
        allocations: &mut [Value],
        nodes: &[Value],
    ) -> Result<(), Failure> {
        for item in allocations.iter_mut().filter(|_| self.is_pilot()) {
            let Some(node) = nodes.iter().find(|it| it["uuid"] == item["node_uuid"]) else {
                continue;
            };
            for field in ["traits", "resource_class"] {
                let is_met = match &item[field] {
                    Value::Array(all) => all
                        .iter()
                        .all(|it| node[field].as_array().is_some_and(|traits| traits.contains(it))),
                    value => value.is_null() || *value == node[field],
                };
                if !is_met {
                    item[field] = Value::Null;
                    self.lost("allocation", item, &format!("{field}, which its node lacks"))?;
                }
            }
        }
        Ok(())
    }

    /// Outdated ports would put the machine on the wrong network once this site controls it.
    pub(super) async fn check_ports_unchanged(
        &self,
        node: &Value,
        groups: &[Value],
        ports: &[Value],
    ) -> Result<(), Skip> {
        let id = text(node, "uuid");
        let of_node = |items: &[Value]| -> BTreeMap<_, _> {
            let items = items.iter().filter(|it| it["node_uuid"] == id);
            items.map(|it| (text(it, "uuid"), it.clone())).collect()
        };
        for (key, since, copied) in [("portgroups", 23, groups), ("ports", 1, ports)] {
            let current = self.ironic.list(&format!("{key}/detail?node={id}"), key, since).await;
            if of_node(&current.map_err(Skip::Failed)?) != of_node(copied) {
                return Err(Skip::PartsChanged { key });
            }
        }
        Ok(())
    }

    /// Names are unique in Ironic, so an observed node's allocation with this one is out of date.
    async fn free_allocation_name(&self, item: &Value) -> Result<(), Skip> {
        let client = &self.session.client;
        let request = message!(v1::GetAllocationRequest { allocation: text(item, "name") });
        let Ok(other) = client.get_allocation(request).await else { return Ok(()) };
        let allocation = other.metadata.unwrap_or_default().id;
        let node = other.status.unwrap_or_default().node_id;
        if item["uuid"] == allocation
            || !records::get(client, &node).await.is_ok_and(|it| is_observed(&it))
        {
            return Ok(());
        }
        let extra = other.spec.unwrap_or_default().extra;
        let request =
            message!(v1::UpdateAllocationRequest { allocation, version: other.version, extra });
        client.update_allocation(request).await.map(drop).map_err(Skip::from)
    }

    /// Gives a part of an observed node the values that it has in Ironic now.
    async fn refresh(&self, kind: &str, item: &Value) -> Result<(), Skip> {
        let client = &self.session.client;
        let id = text(item, "uuid");
        let updated = match kind {
            _ if !self.replaced.contains_key(&text(item, "node_uuid")) => Ok(()),
            "port" => {
                let paths = PORT.map(|it| format!("spec.{}", it.replace("_uuid", "_id"))).into();
                let update_mask = Some(FieldMask { paths });
                let spec = Some(node::message(item, &PORT)?);
                client
                    .update_port(message!(v1::UpdatePortRequest { port: id, spec, update_mask }))
                    .await
                    .map(drop)
            }
            "port group" => {
                let get = message!(v1::GetPortgroupRequest { portgroup: id.clone() });
                let version = client.get_portgroup(get).await?.version;
                let spec = Some(node::message(item, &PORTGROUP)?);
                let request = message!(v1::UpdatePortgroupRequest { portgroup: id, version, spec });
                client.update_portgroup(request).await.map(drop)
            }
            _ => {
                let get = message!(v1::GetAllocationRequest { allocation: id.clone() });
                let version = client.get_allocation(get).await?.version;
                let name = text(item, "name");
                let extra = item["extra"].as_object().map(to_struct);
                let request =
                    message!(v1::UpdateAllocationRequest { allocation: id, version, name, extra });
                client.update_allocation(request).await.map(drop)
            }
        };
        updated.map_err(Skip::from)
    }
}

fn is_id_used(refusal: &Refusal) -> bool {
    refusal.cause() == Some(Cause::IdUsed.as_str())
}
