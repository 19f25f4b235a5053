//! Moves a new node to the state that it has in Ironic, without changing its machine.

use bessemer_client::{Error, Goal};
use bessemer_proto::v1;
use bessemer_wire::mask::MASK;
use serde_json::Value;

use super::run::{Run, is_observed};
use crate::commands::import::item::text;
use crate::commands::node::wait::{POLL_INTERVAL, follow};
use crate::commands::node::{label, state};
use crate::failure::Failure;
use crate::files::inventory::node::message;

impl Run<'_> {
    /// Continues from wherever an earlier run stopped. A node in any later state is left alone.
    pub(super) async fn reach_state(&self, item: &Value) -> Result<bool, Failure> {
        if self.dry_run {
            return Ok(false);
        }
        let (client, id, target) =
            (&self.session.client, text(item, "uuid"), text(item, "provision_state"));
        let verb = || v1::NodeVerbRequest { node: id.clone(), ..Default::default() };
        let until = async |node, state| {
            follow(
                self.session,
                node,
                &Goal::State(state),
                Default::default(),
                POLL_INTERVAL * 4,
                |_| {},
            )
            .await
        };
        let mut node =
            client.get_node(v1::GetNodeRequest { node: id.clone(), ..Default::default() }).await?;
        let version = node.version;
        let is_unfinished = state(&node) == "enroll"
            || (target == "active" && ["manageable", "adopt failed"].contains(&state(&node)));
        // Maintenance would block the verbs below.
        let can_continue = is_unfinished && !node.status.as_ref().is_some_and(|it| it.maintenance);
        if is_observed(&node) && !can_continue && state(&node) != target {
            if self.take_over {
                return Err(Failure::failed("it was changed here meanwhile"));
            }
            self.lost(
                "node",
                item,
                &format!("its new state `{target}`, which --take-over copies"),
            )?;
            return Ok(false);
        }
        if state(&node) == "available" && target != "available" {
            return Err(Failure::failed(format!(
                "it is `{target}` in Ironic by now, and `available` here; set driver_info.observe_only=true here, and repeat with --take-over"
            )));
        }
        if !is_unfinished && state(&node) == target {
            return Ok(self.copy_flags(item).await?.version != version);
        }
        if !is_unfinished {
            return Ok(false);
        }
        if item["instance_uuid"].is_string() && item["allocation_uuid"].is_null() {
            self.part_of_node(
                "allocation",
                &serde_json::json!({"uuid": item["instance_uuid"]}),
                id.clone(),
            )
            .await
            .map_err(|it| Failure::failed(it.to_string()))?;
        }
        if ["manageable", "active"].contains(&target.as_str()) && state(&node) == "enroll" {
            let stays = |failure: Failure| {
                Failure::failed(format!(
                    "it stays in `enroll` here, though it is `{target}` in Ironic: {}",
                    failure.message()
                ))
            };
            node = until(client.manage_node(verb()).await?, "manageable").await.map_err(stays)?;
        }
        if target == "active" {
            until(self.adopt(item, &node).await?, "active").await?;
        }
        node = self.copy_flags(item).await?;
        if target == "available" {
            node = client.make_node_available(verb()).await?;
        }
        Ok(node.version != version)
    }

    /// Records the deployment that `instance_info` describes, for later rebuilds and reboots.
    async fn adopt(&self, item: &Value, node: &v1::Node) -> Result<v1::Node, Failure> {
        let info = |key: &str| {
            Some(text(&item["instance_info"], key))
                .filter(|value| !value.contains(MASK))
                .unwrap_or_default()
        };
        let mut deployment = v1::DeploymentSpec {
            deploy_interface: text(item, "deploy_interface"),
            ..Default::default()
        };
        let hints = item["instance_info"]["root_device"].as_object().into_iter().flatten();
        let root_device = hints.map(|(key, value)| {
            (key.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        });
        deployment.root_device = root_device.collect();
        if deployment.deploy_interface == "ramdisk" {
            (deployment.boot_iso, deployment.kernel, deployment.ramdisk) =
                (info("boot_iso"), info("kernel"), info("ramdisk"));
            deployment.kernel_arguments = info("ramdisk_kernel_arguments");
        } else if info("image_type") != "partition" {
            let os_hash_value = info("image_os_hash_value");
            let checksum =
                if os_hash_value.is_empty() { info("image_checksum") } else { String::new() };
            deployment.image = Some(v1::ImageSpec {
                source: info("image_source"),
                checksum,
                os_hash_algo: info("image_os_hash_algo"),
                os_hash_value,
                ..Default::default()
            });
        }
        let adopt = |deployment| {
            self.session.client.adopt_node(v1::DeployNodeRequest {
                node: label(node).to_owned(),
                deployment: Some(deployment),
                ..Default::default()
            })
        };
        match adopt(deployment).await {
            Err(Error::Refused(refusal)) if refusal.code == tonic::Code::InvalidArgument => {
                self.lost(
                    "node",
                    item,
                    &format!("what runs on it, so a rebuild needs --image: {}", refusal.message),
                )?;
                Ok(adopt(v1::DeploymentSpec {
                    deploy_interface: "noop".to_owned(),
                    ..Default::default()
                })
                .await?)
            }
            adopted => Ok(adopted?),
        }
    }

    /// Sets the flags that would have blocked the earlier verbs, or that need the final state.
    async fn copy_flags(&self, item: &Value) -> Result<v1::Node, Failure> {
        let (client, id) = (&self.session.client, text(item, "uuid"));
        let mut node =
            client.get_node(v1::GetNodeRequest { node: id.clone(), ..Default::default() }).await?;
        let spec = node.spec.clone().unwrap_or_default();
        for (flag, is_set) in [("protected", spec.protected), ("retired", spec.retired)] {
            if item[flag] == true && !is_set {
                let fields = [flag, &format!("{flag}_reason")];
                let update_mask = Some(prost_types::FieldMask {
                    paths: fields.iter().map(|field| format!("spec.{field}")).collect(),
                });
                let spec =
                    Some(message(item, &fields).map_err(|it| Failure::failed(it.to_string()))?);
                node = client
                    .update_node(v1::UpdateNodeRequest {
                        node: id.clone(),
                        spec,
                        update_mask,
                        ..Default::default()
                    })
                    .await?;
            }
        }
        // Ironic ends that maintenance by itself, and an observed node's copy would stay.
        let is_passing = self.observe_only && item["fault"] == "power failure";
        if item["maintenance"] == true
            && !is_passing
            && !node.status.as_ref().is_some_and(|status| status.maintenance)
        {
            let request = v1::SetNodeMaintenanceRequest {
                node: id,
                maintenance: true,
                reason: text(item, "maintenance_reason"),
                ..Default::default()
            };
            node = client.set_node_maintenance(request).await?;
        }
        Ok(node)
    }
}
