//! Sealed config drives, URLs and kickstart templates. A member works on their plain form: it opens
//! those that a request reads, and seals those of a command as it proposes that.

use std::sync::Arc;

use bessemer_domain::deployment::ConfigDrive;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::secret::Private;
use bessemer_domain::node::Node;
use bessemer_domain::order::DeployOrder;
use bessemer_domain::rollout::Rollout;
use bessemer_domain::site::settings::SEAL_CONFIG_DRIVES;
use bessemer_domain::{CommandBody, Invalid, State};
use bessemer_proto::v1;
use bessemer_secrets::{
    KeyRing, NotOpened, change_requested, open_text, opened_drive, sealed_parts, shown_drive,
    shown_node,
};
use bessemer_wire::deployment::config_drive_to_proto;

use crate::handlers::api::Api;

impl Api {
    /// Whether config drives are sealed. A member without a key cannot seal them, and refuses them if
    /// a command has asked for that.
    pub(crate) fn seals_drives(&self) -> bool {
        self.setting(SEAL_CONFIG_DRIVES) == Some(true)
            && (self.keys.is_some() || self.site().stated(SEAL_CONFIG_DRIVES.name).is_some())
    }

    /// Refuses a sealed text that the command's node does not have already. Its ciphertext is bound to
    /// no node, so a copy would be opened for whoever has sent it.
    pub(crate) fn check_no_sealed_text(&self, body: &mut CommandBody) -> Result<(), Invalid> {
        let mut found = Vec::new();
        change_requested(body, &mut |kind, text| found.extend(sealed_parts(kind, text)));
        if let CommandBody::UpdateNode { node, .. } = body
            && let Some(spec) = self.ledger.look(|state| Some(Arc::clone(&state.node(*node)?.spec)))
        {
            spec.read_private(&mut |_, text| found.retain(|it| !text.contains(it)));
        }
        let reason = "has a sealed URL, template or file: a copy, or an earlier one whose key is missing \
                      from secret_keys_file; give it as it was written";
        if found.is_empty() { Ok(()) } else { Err(Invalid::new("request", "", reason)) }
    }

    /// Seals the command's config drive, unless the site has turned that off.
    pub(crate) fn seal_config_drive(&self, body: &mut CommandBody) -> Result<(), Invalid> {
        let is_wanted = self.seals_drives();
        if let Some(keys) = self.keys.as_ref().filter(|_| is_wanted) {
            seal_stored_drive(keys, body)?;
        }
        let Some(drive) = body.deployment_mut().and_then(|it| it.spec.config_drive.as_mut()) else {
            return Ok(());
        };
        match &self.keys {
            Some(keys) if is_wanted => keys.seal_drive(drive).map_err(|it| lost(&it)),
            None if is_wanted && drive.has_unsealed_parts() => Err(no_keys()),
            Some(_) | None => self.check_drive_opens(drive),
        }
    }

    /// Refuses a drive of an earlier deployment whose key is lost.
    pub(crate) fn check_drive_opens(&self, drive: &ConfigDrive) -> Result<(), Invalid> {
        if drive.has_sealed_parts() {
            opened_drive(self.keys.as_ref(), drive).map_err(|it| lost(&it))?;
        }
        Ok(())
    }

    /// Refuses a value of the setting that this member cannot honour.
    pub(crate) fn check_sealing(&self, value: Option<&str>) -> Result<(), Invalid> {
        if value == Some("true") && self.keys.is_none() { Err(no_keys()) } else { Ok(()) }
    }

    /// The state with the node's requests as they were given. A part whose key is missing stays sealed.
    pub(crate) fn with_open_requests(&self, state: &State, node: NodeId) -> State {
        let keys = self.keys.as_ref();
        let open_drive = |it: &ConfigDrive| opened_drive(keys, it).unwrap_or_else(|_| it.clone());
        state.with_open_requests(node, open_drive, &mut |kind, text| {
            drop(open_text(keys, kind, text))
        })
    }

    /// The node as a message, with its private values as they were given.
    pub(crate) fn node_to_proto(&self, state: &State, node: &Node) -> v1::Node {
        let mut message =
            bessemer_wire::node::to_proto(state, &shown_node(self.keys.as_ref(), node));
        let stored = node.deployment.as_ref().and_then(|it| it.spec.config_drive.as_ref());
        let Some(((drive, error), status)) = self.opened(stored).zip(message.status.as_mut())
        else {
            return message;
        };
        status.warnings.extend(error.map(|it| format!("the config drive cannot be shown: {it}")));
        if let Some(shown) = status.deployment.as_mut().and_then(|it| it.spec.as_mut()) {
            shown.config_drive = Some(config_drive_to_proto(&drive));
        }
        message
    }

    /// The rollout with its private values as they were given.
    pub(crate) fn with_open_request(&self, rollout: &Rollout) -> Rollout {
        let mut shown = rollout.clone();
        let spec = Arc::make_mut(&mut shown.spec);
        let mut open = |kind, text: &mut String| drop(open_text(self.keys.as_ref(), kind, text));
        if let Some(DeployOrder { spec, .. }) = spec.order_mut() {
            if let Some((drive, _)) = self.opened(spec.config_drive.as_ref()) {
                spec.config_drive = Some(drive);
            }
            spec.change_private(&mut open);
        }
        spec.health_url_mut().into_iter().for_each(|url| open(Private::Url, url));
        shown
    }

    /// `None` unless the drive is sealed.
    fn opened(&self, drive: Option<&ConfigDrive>) -> Option<(ConfigDrive, Option<NotOpened>)> {
        drive.filter(|it| it.has_sealed_parts()).map(|it| shown_drive(self.keys.as_ref(), it))
    }
}

pub(crate) fn seal_stored_drive(keys: &KeyRing, body: &mut CommandBody) -> Result<(), Invalid> {
    keys.seal_stored_drive(body)
        .map_err(|error| Invalid::new("spec.instance_info.configdrive", "", error.to_string()))
}

fn lost(error: &NotOpened) -> Invalid {
    let reason = format!("cannot be kept: {error}; restore the key, or reset the drive");
    Invalid::new("deployment.config_drive", "", reason)
}

fn no_keys() -> Invalid {
    let reason = "needs secret_keys_file in the configuration of every API service and conductor";
    Invalid::new(SEAL_CONFIG_DRIVES.name, "true", reason)
}
