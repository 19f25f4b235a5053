//! The places of the [`Private`] texts in nodes and deployments.

use serde_json::Value;

use super::{Deployment, DeploymentSpec, ImageChecksum, InstallSource, KsTemplate};
use crate::model::json::JsonMap;
use crate::model::secret::Private;
use crate::node::NodeSpec;

/// A function that reads each private text.
pub type ReadText<'a> = &'a mut dyn FnMut(Private, &str);
/// A function that seals or opens each private text.
pub type ChangeText<'a> = &'a mut dyn FnMut(Private, &mut String);

/// The only property that has private texts. Its entries are files.
pub const INJECTED_FILES: &str = "inject_files";

/// Defines the walk twice, because lists of nodes read what only a few of them need changed.
macro_rules! walks {
    ($name:ident $in_value:ident $in_map:ident $in_property:ident $visit:ident $($mut:tt)?) => {
        /// Visits the texts of an entry of `driver_info`, `instance_info` or a step's arguments. The
        /// address of a BMC identifies its machine, and a config drive is sealed as a whole.
        pub fn $in_value(key: &str, value: &$($mut)? Value, visit: $visit<'_>) {
            match value {
                _ if key.ends_with("_address") || key == "configdrive" => {}
                Value::String(text) => visit(Private::Url, text),
                Value::Object(map) => $in_map(map, visit),
                Value::Array(items) => {
                    for item in items {
                        $in_value(key, item, visit);
                    }
                }
                Value::Null | Value::Bool(_) | Value::Number(_) => {}
            }
        }

        /// Visits the texts of all entries.
        pub fn $in_map(map: &$($mut)? JsonMap, visit: $visit<'_>) {
            for (key, value) in map {
                $in_value(key, value, visit);
            }
        }

        /// Visits the texts of an entry of `properties`.
        pub fn $in_property(key: &str, value: &$($mut)? Value, visit: $visit<'_>) {
            let (INJECTED_FILES, Value::Array(files)) = (key, value) else { return };
            for file in files {
                let Value::Object(fields) = file else { continue };
                for (name, field) in fields {
                    if let ("content", Value::String(text)) = (name.as_str(), field) {
                        visit(Private::Whole, text);
                    }
                }
            }
        }

        impl NodeSpec {
            /// Visits its private texts.
            pub fn $name(&$($mut)? self, visit: $visit<'_>) {
                $in_map(&$($mut)? self.driver_info, visit);
                $in_map(&$($mut)? self.instance_info, visit);
                for (key, value) in &$($mut)? self.properties {
                    $in_property(key, value, visit);
                }
            }
        }

        impl DeploymentSpec {
            /// Visits its private texts.
            pub fn $name(&$($mut)? self, visit: $visit<'_>) {
                let mut urls = Vec::from_iter(&$($mut)? self.boot_iso);
                let mut kernels = Vec::new();
                if let Some(boot) = &$($mut)? self.network_boot {
                    kernels.push(&$($mut)? **boot);
                }
                if let Some(image) = &$($mut)? self.image {
                    urls.push(&$($mut)? image.source);
                    if let Some(ImageChecksum::File { url }) = &$($mut)? image.checksum {
                        urls.push(url);
                    }
                }
                if let Some(installation) = &$($mut)? self.installation {
                    let (InstallSource::Tree { url } | InstallSource::LiveImage { url, .. }) =
                        &$($mut)? installation.source;
                    urls.push(url);
                    urls.extend(&$($mut)? installation.stage2);
                    kernels.push(&$($mut)? installation.boot);
                    match &$($mut)? installation.ks_template {
                        Some(KsTemplate::Text(text)) => visit(Private::Kickstart, text),
                        Some(KsTemplate::Url(url)) => urls.push(url),
                        None => {}
                    }
                }
                for boot in kernels {
                    urls.extend([&$($mut)? boot.kernel, &$($mut)? boot.ramdisk, &$($mut)? boot.arguments.0]);
                }
                urls.into_iter().for_each(|url| visit(Private::Url, url));
                for step in &$($mut)? self.deploy_steps {
                    $in_map(&$($mut)? step.args, visit);
                }
            }
        }

        impl Deployment {
            /// Visits its private texts.
            pub fn $name(&$($mut)? self, visit: $visit<'_>) {
                self.spec.$name(visit);
                if let Some(template) = &$($mut)? self.ks_template {
                    visit(Private::Kickstart, template);
                }
            }
        }
    };
}

walks!(read_private read_private_value read_private_map read_private_property ReadText);
walks!(change_private change_private_value change_private_map change_private_property ChangeText mut);

/// The words by which a kickstart template places a system on disks.
const PLACEMENTS: [&str; 7] =
    ["--ondisk", "--ondrive", "--onpart", "--usepart", "--drives", "%include", "raid "];

/// The lines that stay readable after a sealed kickstart template, because the core reads them:
/// `ignoredisk` if it has that command, and `%include` if it places the system in another way.
pub fn kickstart_facts(template: &str) -> impl Iterator<Item = &'static str> + use<> {
    let lines = || template.lines().map(str::trim_start).filter(|it| !it.starts_with('#'));
    let ignores = lines().any(|it| it.starts_with("ignoredisk"));
    let places = lines().any(|line| PLACEMENTS.iter().any(|it| line.contains(it)));
    [ignores.then_some("ignoredisk"), places.then_some("%include")].into_iter().flatten()
}

impl crate::node::Node {
    /// Whether its fields or its deployment have a sealed private text, other than a secret.
    #[must_use]
    pub fn has_sealed_texts(&self) -> bool {
        let mut is_found = false;
        // In the place of a URL, a text that is sealed as a whole is a secret.
        let mut find = |kind, text: &str| {
            is_found |= text
                .find(crate::model::secret::SEALED_PREFIX)
                .is_some_and(|at| at > 0 || kind != Private::Url);
        };
        self.spec.read_private(&mut find);
        self.deployment.iter().for_each(|it| it.read_private(&mut find));
        is_found
    }

    /// Changes the private texts of its fields and its deployment.
    pub fn change_private(&mut self, change: ChangeText<'_>) {
        std::sync::Arc::make_mut(&mut self.spec).change_private(change);
        self.deployment.iter_mut().for_each(|it| it.change_private(change));
    }
}
