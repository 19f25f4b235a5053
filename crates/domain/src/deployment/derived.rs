//! The values that follow from a deployment request, and are not stored in it.

use serde_json::Value;

use super::{BootcOptions, ConfigDrive, DeployInterface, DeploymentSpec};

impl ConfigDrive {
    /// The public keys named `ssh-key-N`, one on each line. Other names, such as those of Nova's
    /// key pairs, are only for the image's default user.
    pub(crate) fn ssh_keys(&self) -> String {
        let keys = self.meta_data.get("public_keys").and_then(Value::as_object);
        let keys = keys.into_iter().flatten().filter(|(name, _)| name.starts_with("ssh-key-"));
        keys.filter_map(|(_, key)| key.as_str()).flat_map(|key| [key, "\n"]).collect()
    }
}

impl DeploymentSpec {
    /// The options for `bootc`. Unless they have keys, root gets those of the config drive, because
    /// most bootc images have no cloud-init.
    #[must_use]
    pub fn effective_bootc(&self) -> Option<BootcOptions> {
        let has_own = self.bootc.as_ref().is_some_and(|it| !it.authorized_keys.is_empty());
        let authorized_keys = self.config_drive.as_ref().map(ConfigDrive::ssh_keys);
        match authorized_keys.filter(|it| !it.is_empty() && !has_own) {
            Some(authorized_keys) if self.detected_interface() == DeployInterface::Bootc => {
                Some(BootcOptions { authorized_keys, ..self.bootc.clone().unwrap_or_default() })
            }
            Some(_) | None => self.bootc.clone(),
        }
    }

    /// The request with root's keys and the installer's kernel written into it, as the API shows it.
    #[must_use]
    pub fn with_derived_values(mut self) -> Self {
        self.bootc = self.effective_bootc();
        self.installation.iter_mut().for_each(|it| it.boot = it.installer());
        self
    }
}
