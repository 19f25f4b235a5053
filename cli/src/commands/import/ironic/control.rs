//! Decides which nodes an import may touch, by which system controls them, and runs a takeover.

use std::collections::BTreeSet;

use bessemer_proto::{message, v1};
use futures::{StreamExt, stream};
use prost_types::FieldMask;
use serde_json::Value;

use super::{AT_ONCE, Outcome, PORT, PORTGROUP, Run, is_observed, text};
use crate::commands::import::takeover;
use crate::commands::node::state;
use crate::failure::Failure;
use crate::files::inventory::node;
use crate::output::print;

impl Run<'_> {
    /// Returns the nodes to import, and reports the others.
    pub(super) async fn admit(&mut self, items: Vec<Value>) -> Result<Vec<Value>, Failure> {
        let mut controlled = BTreeSet::new();
        if self.observe_only || self.take_over || items.iter().any(takeover::is_marked) {
            for node in self.session.client.all_nodes(&v1::NodeFilter::default()).await? {
                let id = node.metadata.clone().unwrap_or_default().id;
                if !is_observed(&node) {
                    controlled.insert(id);
                } else if self.take_over {
                    self.replaced.insert(id, node);
                }
            }
        }
        let mut admitted = Vec::new();
        for item in items {
            let is_controlled = controlled.contains(&text(&item, "uuid"));
            // Ironic's record of a node ends with its takeover.
            if takeover::is_marked(&item) && is_controlled {
                self.report("node", &item, Ok(false))?;
            } else if takeover::is_marked(&item) && !self.take_over {
                let reason = "it was taken over, but this site does not control it; repeat \
                              --take-over, or end its maintenance in Ironic";
                self.report("node", &item, Err(reason.to_owned()))?;
            } else if is_controlled && (self.observe_only || self.take_over) {
                let reason = "both Ironic and this site control it; if Ironic's record is the \
                              current one, set driver_info.observe_only=true here first";
                self.report("node", &item, Err(reason.to_owned()))?;
            } else {
                admitted.push(item);
            }
        }
        if self.take_over { self.stop_ironic(admitted).await } else { Ok(admitted) }
    }

    /// Puts the nodes that can be taken over into maintenance, and returns them as they are then.
    async fn stop_ironic(&self, items: Vec<Value>) -> Result<Vec<Value>, Failure> {
        let ironic = &self.ironic;
        let stop = async |item: &Value| {
            let id = text(item, "uuid");
            let spec = self.check_takeover(item)?.spec.unwrap_or_default();
            takeover::check_login(&self.session.client, spec, self.replaced.get(&id)).await?;
            // The probes of a rack take a while.
            let item = ironic.node(&id).await?;
            self.check_takeover(&item)?;
            if !self.dry_run && !takeover::is_marked(&item) {
                ironic.set_maintenance(&id, &takeover::reason_for(&item)).await?;
            }
            Ok::<_, String>(())
        };
        let results: Vec<_> = stream::iter(&items).map(stop).buffered(AT_ONCE).collect().await;
        let unfinished = "nodes may be left in maintenance in Ironic; repeat the command";
        let current = ironic.nodes().await.map_err(|it| it.hint(unfinished))?;
        let mut stopped = Vec::new();
        for (item, result) in items.iter().zip(results) {
            let current = current.iter().find(|it| it["uuid"] == item["uuid"]);
            let new = text(current.unwrap_or(item), "provision_state");
            let old = self.replaced.get(&text(item, "uuid")).map(state);
            if let Some(old) = old.filter(|old| result.is_ok() && *old != new) {
                let name = Self::name(item);
                eprintln!("note: {name} is `{old}` here, and gets Ironic's state `{new}`");
            }
            match (result, current.filter(|it| takeover::is_marked(it)).cloned()) {
                (Err(reason), _) => self.report("node", item, Err(reason))?,
                (Ok(()), _) if self.dry_run => {
                    print(&format!("would take over node {}\n", Self::name(item)))?;
                }
                (Ok(()), None) => {
                    self.report("node", item, Err("Ironic does not show the maintenance".into()))?;
                }
                (Ok(()), Some(mut current)) => {
                    takeover::unmark(&mut current);
                    if let Some(node) = self.replaced.get(&text(item, "uuid")) {
                        takeover::keep_flags(&mut current, node);
                    }
                    stopped.push(current);
                }
            }
        }
        Ok(stopped)
    }

    /// Returns the name and spec that the node will get.
    fn check_takeover(&self, item: &Value) -> Result<v1::CreateNodeRequest, String> {
        takeover::check_at_rest(item)?;
        if let Some(own) = self.replaced.get(&text(item, "uuid")) {
            takeover::check_root_device(item, own)?;
            if !self.prefer_ironic {
                takeover::check_current(item, own)?;
            }
        }
        self.request(item, &mut Vec::new())
    }

    /// In a takeover, resets the outdated records. Returns the nodes with which to continue.
    pub(super) async fn reset_replaced(
        &self,
        items: Vec<Value>,
        ports: &[Value],
    ) -> Result<Vec<Value>, Failure> {
        let client = &self.session.client;
        let mut ready = Vec::new();
        for item in items {
            let id = text(&item, "uuid");
            let reset = async {
                takeover::reset(client, &item, self.check_takeover(&item)?)
                    .await
                    .map_err(|it| it.to_string())?;
                takeover::delete_other_ports(client, &id, ports).await.map_err(|it| it.to_string())
            };
            let reset = Box::pin(reset);
            let result = if self.replaced.contains_key(&id) { reset.await } else { Ok(()) };
            match result {
                Ok(()) => ready.push(item.clone()),
                Err(reason) => Box::pin(self.finish_takeover(&item, Err(reason))).await?,
            }
        }
        Ok(ready)
    }

    /// Gives a port or port group of an observed node the values that it has in Ironic now.
    pub(super) async fn refresh(&self, kind: &str, item: &Value) -> Result<(), String> {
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
                let version = client.get_portgroup(get).await.map_err(|it| it.to_string())?.version;
                let spec = Some(node::message(item, &PORTGROUP)?);
                let request = message!(v1::UpdatePortgroupRequest { portgroup: id, version, spec });
                client.update_portgroup(request).await.map(drop)
            }
            _ => Ok(()),
        };
        updated.map_err(|it| it.to_string())
    }

    pub(super) async fn finish_takeover(
        &self,
        item: &Value,
        copied: Outcome,
    ) -> Result<(), Failure> {
        let finish = async {
            copied?;
            let id = text(item, "uuid");
            let current = self.ironic.node(&id).await?;
            takeover::check_unchanged(item, &current)?;
            takeover::check_at_rest(&current)?;
            takeover::end_observation(&self.session.client, &id).await.map_err(|it| it.to_string())
        };
        let name = Self::name(item);
        let Err(cause) = finish.await else { return print(&format!("took over node {name}\n")) };
        let reason = format!(
            "{cause}. This site does not control it; repeat the command, or return it with \
             `baremetal node maintenance unset {name}`"
        );
        self.report("node", item, Err(reason))
    }
}
