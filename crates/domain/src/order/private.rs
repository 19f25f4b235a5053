//! The parts of a deployment that can hold a tenant's keys and data.

use serde_json::{Value, json};

use super::{DeploymentInput, Part};
use crate::deployment::DeploymentSpec;

/// The parts that a rebuild must reset to inherit nothing private.
pub(crate) const PRIVATE_PARTS: [Part; 3] = [Part::ConfigDrive, Part::DeploySteps, Part::Options];

/// The keys of a config drive's meta data that only name the machine.
const NAMES: [&str; 5] = ["uuid", "name", "hostname", "local-hostname", "local_hostname"];

/// Whether a URL may carry a signature or a token.
pub(crate) fn is_signed(url: &str) -> bool {
    url.contains('?')
}

impl DeploymentInput {
    /// The number of private values in the source. A completion that raises it has inherited one.
    pub(crate) fn count_private(&self) -> usize {
        let image = self.image().into_iter().flat_map(|image| [&*image.source, &image.checksum]);
        let booted = [self.iso(), self.kernel(), self.ramdisk.as_deref()].into_iter().flatten();
        let template = self.installer.iter().filter(|it| it.ks_template.is_some());
        image.chain(booted).filter(|url| is_signed(url)).count()
            + template.count()
            + usize::from(self.kernel_arguments.is_some())
    }
}

impl DeploymentSpec {
    /// The private values besides those of the source.
    pub(crate) fn private_values(&self) -> Vec<Value> {
        let plugins = self.deploy_steps.iter().filter(|it| !it.step.contains('.'));
        let arguments = plugins.filter(|it| !it.args.is_empty()).map(|it| json!(it.args));
        let keys = self.bootc.iter().map(|it| &it.authorized_keys).filter(|it| !it.is_empty());
        self.drive_contents().into_iter().chain(arguments).chain(keys.map(|it| json!(it))).collect()
    }

    /// The parts of the config drive that a rebuild keeps separately, except for the names.
    pub(crate) fn drive_contents(&self) -> Vec<Value> {
        let Some(drive) = &self.config_drive else { return Vec::new() };
        let meta_data = drive.meta_data.iter().filter(|(key, _)| !NAMES.contains(&key.as_str()));
        let documents =
            [json!(drive.user_data), json!(drive.network_data), json!(drive.vendor_data)];
        meta_data
            .map(|entry| json!(entry))
            .chain(documents.into_iter().filter(|document| !document.is_null()))
            .chain(drive.files.iter().map(|file| json!(file)))
            .collect()
    }
}
