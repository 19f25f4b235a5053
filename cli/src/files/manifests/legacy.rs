//! Deployments as the first release read them from the same manifests.
//!
//! That release read `22.10` as 22.1 and a numeric host name as a number, kept `<<` as a key, and
//! ignored the namespaces of Secrets. The machines that it deployed have the digest of that
//! reading, and an upgrade must not rebuild them. This reading is only compared, never deployed.

use std::collections::BTreeMap;

use bessemer_proto::v1::DeploymentSpec;

use super::manifest::Manifest;
use super::secrets::Secrets;
use super::{Wanted, metal3, native};

/// Sets `legacy_deployment` wherever the legacy reading of a manifest is valid.
pub(super) fn add_deployments(wanted: &mut Wanted, manifests: &[Manifest]) {
    let manifests: Vec<_> = manifests.iter().filter_map(Manifest::to_legacy).collect();
    let secrets = Secrets::without_namespaces(&manifests);
    let mut by_name: BTreeMap<_, _> = manifests
        .iter()
        .filter_map(|manifest| Some((&manifest.name, deployment(manifest, &secrets)?)))
        .collect();
    for machine in &mut wanted.machines {
        machine.legacy_deployment = by_name.remove(&machine.name);
    }
    for claim in &mut wanted.claims {
        claim.legacy_deployment = by_name.remove(&claim.name);
    }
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
