//! Recommends that config drives are sealed. Pure.

use bessemer_domain::State;
use bessemer_domain::model::node::{ConfigDrive, DriveHolder};
use bessemer_domain::model::site::settings::SEAL_CONFIG_DRIVES;
use bessemer_secrets::has_unsealed_drive;

use super::finding::{Finding, Severity};

/// `has_keys` is whether this member can seal. An operator who has set `false` is not reminded.
pub(super) fn finding(state: &State, has_keys: bool) -> Option<Finding> {
    let is_on = state.site().setting(SEAL_CONFIG_DRIVES) == Some(true);
    let is_declined = !is_on && state.site().commanded(SEAL_CONFIG_DRIVES.name).is_some();
    if is_declined || !has_keys {
        return None;
    }
    let count =
        state.config_drives().filter(|(holder, it)| is_unsealed(state, *holder, it)).count()
            + state.nodes().filter(|it| has_unsealed_drive(&it.spec.instance_info)).count();
    let rotate = "`bessemer secrets rotate`";
    let enable = format!("`bessemer cluster settings {SEAL_CONFIG_DRIVES}=true`");
    let unsealed = "config drives, with any passwords in them, are stored unsealed";
    let (severity, message, advice) = match (is_on, count) {
        (true, 0) => return None,
        (true, _) => {
            let message = format!("config drives that are still stored unsealed: {count}");
            (Severity::Warning, message, format!("{rotate} seals them"))
        }
        (false, 0) => (Severity::Ok, unsealed.to_owned(), format!("{enable} seals them")),
        (false, _) => {
            (Severity::Warning, unsealed.to_owned(), format!("run {enable}, then {rotate}"))
        }
    };
    Some(Finding { severity, about: "secrets", message, advice })
}

/// A copy of the node's own `network_data` hides nothing.
fn is_unsealed(state: &State, holder: DriveHolder, drive: &ConfigDrive) -> bool {
    let node = if let DriveHolder::Node(id, _) = holder { state.node(id) } else { None };
    let mut drive = drive.clone();
    drive.network_data.take_if(|data| node.is_some_and(|it| it.spec.network_data == *data));
    drive.has_unsealed_parts()
}
