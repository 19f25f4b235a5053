//! Creates a node from its record in Ironic.

use bessemer_domain::node::rules::observe_only;
use bessemer_proto::v1;
use serde_json::Value;

use super::records;
use super::run::{Outcome, Run};
use crate::commands::import::item::{has_mask, text};
use crate::commands::import::skip::Skip;
use crate::commands::import::{networks, takeover};
use crate::files::inventory::node::{self, is_empty};

impl Run<'_> {
    pub(super) async fn node(&self, item: &Value, lost: &mut Vec<String>) -> Outcome {
        let is_new = Box::pin(self.enroll(item, lost)).await?;
        if !self.dry_run {
            records::mark_automatic_lessee(&self.session.client, item).await?;
        }
        Ok(is_new)
    }

    /// Creates the node in `enroll`.
    async fn enroll(&self, item: &Value, lost: &mut Vec<String>) -> Outcome {
        let (client, id) = (&self.session.client, text(item, "uuid"));
        let get = || client.get_node(v1::GetNodeRequest { node: id.clone(), ..Default::default() });
        if let Ok(node) = get().await {
            // Without its own key, the node is observed only until the site's setting ends.
            let info = node.spec.as_ref().and_then(|it| it.driver_info.as_ref());
            let has_key = info.is_some_and(|it| it.fields.contains_key(observe_only::KEY));
            if self.observe_only && !has_key && !self.dry_run {
                records::set_observed(client, &id, true).await?;
            }
            return self.correct_passwords(item, &node).await.map(|()| false);
        }
        let request = self.request(item, lost)?;
        Box::pin(self.ensure(get(), client.create_node(request))).await
    }

    pub(super) fn request(
        &self,
        item: &Value,
        lost: &mut Vec<String>,
    ) -> Result<v1::CreateNodeRequest, Skip> {
        let id = text(item, "uuid");
        let state = text(item, "provision_state");
        if !["enroll", "manageable", "available", "active"].contains(&state.as_str()) {
            return Err(Skip::State { state });
        }
        if item["storage_interface"] == "cinder" {
            let remedy = "keep it in Ironic, or set `noop` there";
            return Err(Skip::Cinder { remedy });
        }
        let network = text(item, "network_interface");
        let network = networks::interface(&network, &self.settings, lost)?;
        let mut item = item.clone();
        let replaced = self.replaced.get(&id).and_then(|it| it.spec.as_ref());
        replaced.into_iter().for_each(|own| takeover::keep_settings(&mut item, own));
        self.unmask(&mut item)?;
        if self.observe_only || self.take_over {
            item["driver_info"][observe_only::KEY] = true.into();
        }
        item["network_interface"] = Value::Null;
        if let Some(extra) = item["extra"].as_object_mut() {
            extra.remove(takeover::FINISHED);
        }
        if let Some(info) = item["instance_info"].as_object_mut() {
            lost.extend(
                info.iter()
                    .filter(|(_, value)| has_mask(value))
                    .map(|(key, _)| format!("instance_info.{key}, which Ironic masks")),
            );
            info.retain(|_, value| !has_mask(value));
        }
        lost.extend(
            ["raid_config", "last_error"]
                .into_iter()
                .filter(|field| !is_empty(&item[*field]))
                .map(str::to_owned),
        );
        lost.extend((item["console_enabled"] == true).then(|| "console_enabled".to_owned()));
        let mut spec = v1::NodeSpec {
            chassis_id: text(&item, "chassis_uuid"),
            parent_node: text(&item, "parent_node"),
            ..node::spec(&item, lost)?
        };
        spec.interfaces.insert("network".to_owned(), network.to_owned());
        Ok(v1::CreateNodeRequest {
            id,
            name: text(&item, "name"),
            spec: Some(spec),
            has_system: item["provision_state"] == "active",
            ..Default::default()
        })
    }
}
