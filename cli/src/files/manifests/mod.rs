//! Manifests, ours and Metal3's: the machines and claims that they describe.

pub(crate) mod digest;
mod host_firmware;
mod legacy;
pub(crate) mod manifest;
pub(crate) mod metal3;
mod native;
mod runbook;
mod secrets;

use std::collections::{BTreeMap, BTreeSet};

use bessemer_proto::v1::{DeploymentSpec, NodeSpec};
use rayon::prelude::*;

pub(crate) use self::host_firmware::{FirmwareUpdate, FirmwareWork, HostFirmware, Servicing};
use self::legacy::LegacyDeployment;
use self::manifest::Manifest;
pub(crate) use self::runbook::Runbook;
use crate::failure::Failure;

/// The kinds that `apply` takes.
const KINDS: [&str; 9] = [
    "Node",
    "Runbook",
    "BareMetalHost",
    "HostFirmwareSettings",
    "HostFirmwareComponents",
    "HostUpdatePolicy",
    "Metal3Machine",
    "Metal3MachineTemplate",
    "Secret",
];

/// The desired state of a machine.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Machine {
    pub(crate) name: String,
    /// The fields that the manifest sets; others are left unchanged.
    pub(crate) spec: NodeSpec,
    /// The names of the fields that the manifest sets, because `spec` cannot distinguish false or
    /// empty from unset.
    pub(crate) named: Vec<String>,
    /// MAC addresses.
    pub(crate) ports: Vec<String>,
    pub(crate) deployment: Option<DeploymentSpec>,
    pub(crate) legacy_deployment: LegacyDeployment,
    /// The desired power state once the machine is deployed.
    pub(crate) is_on: Option<bool>,
    pub(crate) usage: Usage,
    /// Whether `spec.network_data` is from the node and in no manifest. It then reinstalls nothing.
    pub(crate) has_stored_network: bool,
    /// Whether only another image URL reinstalls it, as in Metal3.
    pub(crate) follows_url: bool,
    /// Whether every difference reinstalls it, and so does a system that cannot be compared.
    pub(crate) reinstalls: bool,
    /// Whether the manifest asks for verification. A pin or a CA file of the node satisfies that.
    pub(crate) verifies_certificate: bool,
    /// The namespace, if the manifest is Metal3's.
    pub(crate) namespace: Option<String>,
    /// The manifest's kind and namespace. Empty for the host of a claim, whose allocation has it.
    pub(crate) origin: String,
    /// The RAID that a cleaning builds while the machine is free.
    pub(crate) raid: Option<RaidWork>,
    pub(crate) firmware: HostFirmware,
    /// Notes on the manifest's fields that `apply` ignores.
    pub(crate) notes: Vec<String>,
}

/// The cleaning that gives a machine the RAID of its manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RaidWork {
    /// Identifies the request.
    pub(crate) digest: String,
    pub(crate) is_software: bool,
    /// The level of each array or volume. Empty if it only deletes.
    pub(crate) levels: Vec<String>,
}

impl RaidWork {
    /// The key of a node's `extra` that has the digest of the request that was built.
    pub(crate) const KEY: &str = "manifest_raid";

    /// The value for volumes that Metal3 has built, and that the node has therefore not recorded.
    pub(crate) fn adopted(&self) -> String {
        format!("{}, adopted", self.digest)
    }
}

impl Machine {
    /// The deployment to request for the node with this name. Metal3's defaults are added here,
    /// because they must not change the digest of a manifest.
    pub(crate) fn request(&self, host: &str) -> Option<DeploymentSpec> {
        let mut spec = self.deployment.clone()?;
        if self.namespace.is_some()
            && spec.image.as_ref().is_some_and(|it| it.source.starts_with("oci://"))
        {
            // The server tells a container from a disk image.
            spec.deploy_interface.clear();
        }
        // As in Metal3, a host without `networkData` gets its preprovisioning network.
        if let Some(network) = &self.spec.network_data
            && self.namespace.is_some()
            && spec.image.is_some()
        {
            let drive = spec.config_drive.get_or_insert_default();
            drive.network_data.get_or_insert_with(|| network.clone());
        }
        if let Some((drive, namespace)) = spec.config_drive.as_mut().zip(self.namespace.as_deref())
        {
            let namespace = if namespace.is_empty() { "default" } else { namespace };
            let fields = &mut drive.meta_data.get_or_insert_default().fields;
            let hostname = fields.get("local-hostname").or_else(|| fields.get("hostname"));
            let hostname = hostname.cloned().unwrap_or_else(|| host.into());
            for (key, value) in [
                ("metal3-name", host.into()),
                ("metal3-namespace", namespace.into()),
                ("local-hostname", hostname.clone()),
                ("local_hostname", hostname),
            ] {
                fields.entry(key.to_owned()).or_insert(value);
            }
        }
        Some(spec)
    }

    /// Whether the deployment with this digest came from the same manifest.
    pub(crate) fn describes(&self, recorded: &str) -> bool {
        let own = recorded.trim_start_matches(digest::OF_FIRST_RELEASE);
        self.deployment.as_ref().is_some_and(|spec| digest::of(spec) == own)
            || self.describes_only_as_legacy(recorded)
    }

    /// Whether it did, but an older version read the manifest differently.
    pub(crate) fn describes_only_as_legacy(&self, recorded: &str) -> bool {
        let Some(own) = recorded.strip_prefix(digest::OF_FIRST_RELEASE) else { return false };
        let differs = |spec: &&DeploymentSpec| Some(*spec) != self.deployment.as_ref();
        self.legacy_deployment.get().filter(differs).is_some_and(|spec| digest::of(spec) == own)
    }
}

/// Whether a manifest says that its machine is in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Usage {
    #[default]
    Free,
    /// The machine runs a system. It is adopted, and never cleaned, deployed or powered on or off.
    InUse,
    /// The machine is skipped because of this annotation.
    LeftAlone(&'static str),
}

/// A deployment for any matching machine.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Claim {
    /// Also the name of the allocation.
    pub(crate) name: String,
    /// Labels that the machine must have.
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) namespace: String,
    /// The manifest's kind and namespace.
    pub(crate) origin: String,
    pub(crate) deployment: DeploymentSpec,
    pub(crate) legacy_deployment: LegacyDeployment,
}

/// The desired state from all manifests.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Wanted {
    pub(crate) machines: Vec<Machine>,
    pub(crate) claims: Vec<Claim>,
    pub(crate) runbooks: Vec<Runbook>,
}

impl Wanted {
    pub(crate) fn read(manifests: &[Manifest]) -> Result<Self, Failure> {
        let secrets = secrets::Secrets::read(manifests)?;
        let mut wanted = Self::default();
        let machine = |manifest: &Manifest| match manifest.kind.as_str() {
            "Node" => Some(native::machine(manifest)),
            "BareMetalHost" => Some(metal3::host(manifest, &secrets)),
            _ => None,
        };
        let machines: Vec<_> = manifests.par_iter().map(machine).collect();
        for (manifest, machine) in manifests.iter().zip(machines) {
            if let Some(machine) = machine {
                wanted.machines.push(machine?);
                continue;
            }
            match manifest.kind.as_str() {
                "Secret" => {}
                kind if metal3::firmware::KINDS.contains(&kind) => {}
                "Runbook" => wanted.runbooks.push(Runbook::read(manifest)?),
                "DataImage" => {
                    return Err(manifest
                        .refused("is not supported; insert its image with `bessemer node media`"));
                }
                "Metal3Machine" => wanted.claims.push(metal3::machine(manifest, &secrets)?),
                "Metal3MachineTemplate" => {
                    wanted.claims.push(metal3::template(manifest, &secrets)?)
                }
                other => {
                    let known = KINDS.join(", ");
                    return Err(manifest.refused(&format!("kind `{other}` is not one of: {known}")));
                }
            }
        }
        let names = wanted.machines.iter().map(|it| &it.name);
        let names = names.chain(wanted.claims.iter().map(|it| &it.name)).map(|it| (false, &**it));
        let mut names = names.chain(wanted.runbooks.iter().map(|it| (true, it.name())));
        let mut seen = BTreeSet::new();
        if let Some((_, twice)) = names.find(|name| !seen.insert(*name)) {
            return Err(Failure::refused(format!("`{twice}` is defined twice")));
        }
        let mut owners = BTreeMap::new();
        for machine in &wanted.machines {
            for address in &machine.ports {
                if let Some(other) =
                    owners.insert(address, &machine.name).filter(|other| **other != machine.name)
                {
                    return Err(Failure::refused(format!(
                        "`{other}` and `{}` both have MAC address {address}",
                        machine.name
                    )));
                }
            }
        }
        wanted.add_firmware(manifests)?;
        legacy::add_deployments(&mut wanted, manifests);
        Ok(wanted)
    }

    fn add_firmware(&mut self, manifests: &[Manifest]) -> Result<(), Failure> {
        let hosts = manifests.iter().filter(|it| it.kind == "BareMetalHost");
        let hosts: BTreeMap<_, _> = hosts.map(|it| (it.key(), it)).collect();
        let mut firmware = BTreeMap::<_, HostFirmware>::new();
        let mut seen = BTreeSet::new();
        for manifest in manifests.iter().filter(|it| metal3::firmware::KINDS.contains(&&*it.kind)) {
            if !seen.insert((&manifest.kind, manifest.key())) {
                return Err(manifest.refused("is defined twice"));
            }
            let host = hosts.get(&manifest.key()).copied();
            let mut stray = HostFirmware::default();
            let own = match host {
                Some(host) => firmware.entry(&host.name).or_default(),
                None => &mut stray,
            };
            metal3::firmware::add(manifest, host, own)?;
            if !stray.work.is_empty() {
                return Err(manifest.refused(
                    "no BareMetalHost of its name and namespace is in the input; add that with -f",
                ));
            }
        }
        for machine in &mut self.machines {
            machine.firmware = firmware.remove(&machine.name).unwrap_or_default();
        }
        Ok(())
    }
}
