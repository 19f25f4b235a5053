//! Sealed config drives. A member works on their plain form: it opens those that a request reads,
//! and seals the one of a command as it proposes that.

use std::borrow::Cow;
use std::sync::Arc;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::node::{ConfigDrive, Node};
use bessemer_domain::model::rollout::Rollout;
use bessemer_domain::model::site::settings::SEAL_CONFIG_DRIVES;
use bessemer_domain::{CommandBody, Invalid, State};
use bessemer_proto::v1;
use bessemer_secrets::{KeyRing, NotOpened, opened_drive, requested_drive, shown_drive};
use bessemer_wire::deployment::config_drive_to_proto;

use crate::operations::api::Api;

impl Api {
    /// Seals the command's config drive, if the site asks for that.
    pub(crate) fn seal_config_drive(&self, body: &mut CommandBody) -> Result<(), Invalid> {
        let is_wanted = self.setting(SEAL_CONFIG_DRIVES) == Some(true);
        if let Some(keys) = self.keys.as_ref().filter(|_| is_wanted) {
            seal_stored_drive(keys, body)?;
        }
        let Some(drive) = requested_drive(body) else { return Ok(()) };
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

    /// The state with the node's config drives as they were requested. One whose key is missing
    /// stays sealed.
    pub(crate) fn with_open_drives(&self, state: &State, node: NodeId) -> State {
        state.with_open_drives(node, |drive| {
            opened_drive(self.keys.as_ref(), drive).unwrap_or_else(|_| drive.clone())
        })
    }

    /// The node as a message, with its config drive as it was requested.
    pub(crate) fn node_to_proto(&self, state: &State, node: &Node) -> v1::Node {
        let mut message = bessemer_wire::node::to_proto(state, node);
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

    /// The rollout with its config drive as it was requested.
    pub(crate) fn with_open_drive<'a>(&self, rollout: &'a Rollout) -> Cow<'a, Rollout> {
        let mut shown = Cow::Borrowed(rollout);
        if let Some((drive, _)) = self.opened(rollout.spec.deployment.config_drive.as_ref()) {
            Arc::make_mut(&mut shown.to_mut().spec).deployment.config_drive = Some(drive);
        }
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
    let reason = "needs secret_keys_file in the configuration of every member and conductor";
    Invalid::new(SEAL_CONFIG_DRIVES.name, "true", reason)
}
