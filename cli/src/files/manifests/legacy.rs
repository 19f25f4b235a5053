//! Deployments as the first release read them from the same manifests.
//!
//! That release read `22.10` as 22.1 and a numeric host name as a number, kept `<<` as a key, and
//! ignored the namespaces of Secrets. The machines that it deployed have the digest of that
//! reading, and an upgrade must not rebuild them. This reading is only compared, never deployed.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bessemer_proto::v1::DeploymentSpec;

use super::manifest::{self, Manifest};
use super::secrets::Secrets;
use super::{Wanted, metal3, native};

/// The files of a run. They are parsed again only if a machine has a digest of that release.
#[derive(Debug, Default, PartialEq)]
struct Files {
    texts: Vec<Arc<String>>,
    deployments: OnceLock<BTreeMap<String, DeploymentSpec>>,
}

/// The deployment of one manifest.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct LegacyDeployment {
    files: Arc<Files>,
    name: String,
}

impl LegacyDeployment {
    /// `None` if the manifest has none, or was not valid for that release.
    pub(super) fn get(&self) -> Option<&DeploymentSpec> {
        self.files.deployments.get_or_init(|| deployments(&self.files.texts)).get(&self.name)
    }
}

/// Sets `legacy_deployment` of all machines and claims.
pub(super) fn add_deployments(wanted: &mut Wanted, manifests: &[Manifest]) {
    let mut texts: Vec<_> = manifests.iter().map(|it| Arc::clone(&it.file_text)).collect();
    texts.dedup_by(|one, other| Arc::ptr_eq(one, other));
    let files = Arc::new(Files { texts, deployments: OnceLock::new() });
    let named = |name: &str| LegacyDeployment { files: Arc::clone(&files), name: name.to_owned() };
    for machine in &mut wanted.machines {
        machine.legacy_deployment = named(&machine.name);
    }
    for claim in &mut wanted.claims {
        claim.legacy_deployment = named(&claim.name);
    }
}

fn deployments(texts: &[Arc<String>]) -> BTreeMap<String, DeploymentSpec> {
    let manifests: Vec<_> = texts.iter().flat_map(manifest::legacy_documents).collect();
    let secrets = Secrets::without_namespaces(&manifests);
    manifests.iter().filter_map(|it| Some((it.name.clone(), deployment(it, &secrets)?))).collect()
}

fn deployment(manifest: &Manifest, secrets: &Secrets) -> Option<DeploymentSpec> {
    match manifest.kind.as_str() {
        "Node" => native::machine(manifest).ok()?.deployment,
        "BareMetalHost" => metal3::host(manifest, secrets).ok()?.deployment,
        "Metal3Machine" => Some(metal3::machine(manifest, secrets).ok()?.deployment),
        "Metal3MachineTemplate" => Some(metal3::template(manifest, secrets).ok()?.deployment),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::manifest::of;
    use super::super::{Machine, digest};
    use super::*;

    fn machine(release: &str) -> Machine {
        let text = format!(
            "kind: List\nitems:\n- kind: Node\n  metadata: {{name: m1}}\n  \
             deployment: {{config_drive: {{meta_data: {{release: {release}}}}}}}"
        );
        Wanted::read(&of(&text)).unwrap().machines.remove(0)
    }

    #[test]
    fn legacy_reading_matches_only_the_digests_of_older_versions() {
        let id = digest::of(&machine("22.1").deployment.unwrap());
        assert!(!machine("22.10").describes(&id), "this version tells 22.1 from 22.10");

        let legacy_id = format!("0.1.0-{id}");
        assert!(machine("22.10").describes(&legacy_id));
        for changed in ["22.20", "'22.10'"] {
            assert!(!machine(changed).describes(&legacy_id), "{changed}");
        }
    }
}
