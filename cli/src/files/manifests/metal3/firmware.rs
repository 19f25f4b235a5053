//! Translates HostFirmwareSettings, HostFirmwareComponents and HostUpdatePolicy. As in Metal3, each
//! belongs to the BareMetalHost with the same name and namespace.

use std::collections::BTreeMap;

use bessemer_domain::model::secret::is_bios_password;
use serde::Deserialize;
use serde_json::Value;

use super::super::manifest::{Manifest, texts};
use super::super::{FirmwareUpdate, HostFirmware, Servicing};
use crate::failure::Failure;

pub(in super::super) const KINDS: [&str; 3] =
    ["HostFirmwareSettings", "HostFirmwareComponents", "HostUpdatePolicy"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    #[serde(default, deserialize_with = "texts")]
    settings: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Components {
    #[serde(default)]
    updates: Vec<FirmwareUpdate>,
}

#[derive(Deserialize)]
struct ComponentsStatus {
    #[serde(default)]
    updates: Vec<FirmwareUpdate>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Policies {
    firmware_settings: Option<Policy>,
    firmware_updates: Option<Policy>,
}

#[derive(Deserialize)]
enum Policy {
    #[serde(rename = "onPreparing")]
    Preparing,
    #[serde(rename = "onReboot")]
    Reboot,
    #[serde(rename = "onRequest")]
    Request,
}

/// Adds what a manifest of one of the [`KINDS`] asks of `host`.
pub(in super::super) fn add(
    manifest: &Manifest,
    host: Option<&Manifest>,
    firmware: &mut HostFirmware,
) -> Result<(), Failure> {
    match manifest.kind.as_str() {
        "HostFirmwareSettings" => firmware.work.settings = settings(manifest)?,
        "HostFirmwareComponents" => firmware.work.updates = updates(manifest)?,
        _ => {
            let annotations = host.and_then(|it| it.body.get("metadata")?.get("annotations"));
            let is_requested = annotations.is_some_and(|it| it.get("service.metal3.io").is_some());
            let servicing = |policy| match policy {
                Some(Policy::Reboot) => Servicing::AtPowerOn,
                Some(Policy::Request) if is_requested => Servicing::Now,
                Some(Policy::Request | Policy::Preparing) | None => Servicing::Never,
            };
            let policies: Policies = manifest.part("spec")?;
            firmware.for_settings = servicing(policies.firmware_settings);
            firmware.for_updates = servicing(policies.firmware_updates);
        }
    }
    Ok(())
}

fn settings(manifest: &Manifest) -> Result<BTreeMap<String, String>, Failure> {
    let Settings { settings } = manifest.part("spec")?;
    match settings.iter().find(|(name, value)| is_bios_password(name, &Value::from(value.as_str())))
    {
        Some((name, _)) => Err(manifest.refused(&format!(
            "spec.settings.{name} is a password, and steps are kept in history for ever; remove it, \
             and set it in the BMC"
        ))),
        None => Ok(settings),
    }
}

/// An export lists the updates that Metal3 has made in its status.
fn updates(manifest: &Manifest) -> Result<Vec<FirmwareUpdate>, Failure> {
    let Components { mut updates } = manifest.part("spec")?;
    for (place, update) in updates.iter().enumerate() {
        if updates[..place].iter().any(|it| it.component == update.component) {
            let reason = format!("spec.updates has `{}` twice; keep one", update.component);
            return Err(manifest.refused(&reason));
        }
    }
    let made = manifest.part::<ComponentsStatus>("status")?.updates;
    updates.retain(|it| !made.contains(it));
    Ok(updates)
}

#[cfg(test)]
mod tests {
    use super::super::super::Wanted;
    use super::super::super::manifest::of;
    use super::*;

    fn read(annotations: &str, documents: &[(&str, &str)]) -> Result<HostFirmware, String> {
        let host = format!(
            "kind: BareMetalHost\nmetadata: {{name: m1, annotations: {annotations}}}\n\
             spec: {{bmc: {{address: 'redfish-virtualmedia://bmc/redfish/v1/Systems/1'}}}}\n"
        );
        let others = documents.iter().map(|(kind, rest)| format!("---\nkind: {kind}\n{rest}\n"));
        let wanted = Wanted::read(&of(&(host + &others.collect::<String>())));
        Ok(wanted.map_err(|it| it.to_string())?.machines.remove(0).firmware)
    }

    #[test]
    fn takes_settings_and_the_updates_that_metal3_has_not_made() {
        let bmc = "{component: bmc, url: 'http://a/bmc'}";
        let updates = format!(
            "metadata: {{name: m1}}\nstatus: {{updates: [{bmc}], components: []}}\n\
             spec: {{updates: [{bmc}, {{component: bios, url: 'http://a/bios'}}]}}"
        );
        let settings =
            "metadata: {name: m1, namespace: default}\nspec: {settings: {Cores: 4, Turbo: Off}}";
        let work = read("{}", &[(KINDS[0], settings), (KINDS[1], &updates)]).unwrap().work;
        assert_eq!(work.to_string(), "set Cores, Turbo in its BIOS, and flash bios");
        assert_eq!(Vec::from_iter(work.settings.values()), ["4", "Off"]);
    }

    #[test]
    fn a_request_needs_the_annotation() {
        let policy =
            "metadata: {name: m1}\nspec: {firmwareSettings: onReboot, firmwareUpdates: onRequest}";
        for (annotations, for_updates) in
            [("{}", Servicing::Never), ("{service.metal3.io: ''}", Servicing::Now)]
        {
            let firmware = read(annotations, &[(KINDS[2], policy)]).unwrap();
            assert_eq!(
                (firmware.for_settings, firmware.for_updates),
                (Servicing::AtPowerOn, for_updates)
            );
        }
    }

    #[test]
    fn refuses_work_that_would_be_lost() {
        let own = "metadata: {name: m1}\nspec: {settings: {A: b}}";
        let cases = [
            (vec!["metadata: {name: m2}\nspec: {settings: {A: b}}"], "no BareMetalHost"),
            (
                vec!["metadata: {name: m1, namespace: b}\nspec: {settings: {A: b}}"],
                "no BareMetalHost",
            ),
            (vec!["metadata: {name: m1}\nspec: {setings: {A: b}}"], "setings"),
            (vec!["metadata: {name: m1}\nspec: {settings: {SysPassword: b}}"], "is a password"),
            (vec![own, own], "defined twice"),
        ];
        for (documents, said) in cases {
            let documents: Vec<_> = documents.into_iter().map(|it| (KINDS[0], it)).collect();
            let error = read("{}", &documents).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
        let empty = "metadata: {name: m2}\nspec: {settings: {}}";
        assert_eq!(read("{}", &[(KINDS[0], empty)]), Ok(HostFirmware::default()));
    }
}
