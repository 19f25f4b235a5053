//! Warnings from the recording: the side effects of a restart, and the gaps in what was read.

use std::collections::BTreeSet;

use bessemer_hardware::redfish::transcript::Entry;
use serde_json::Value;

const EXAMPLES_MAX: usize = 5;

/// The changes that any restart of the system at `path` would bring.
pub(super) fn of_restart(tree: &Value, path: &str) -> Vec<String> {
    let get = |path: &str| &tree[path.trim_end_matches('/')];
    let follow = |link: &Value| get(link["@odata.id"].as_str().unwrap_or_default());
    let system = get(path);
    let bios = follow(&system["Bios"]);
    let staged = &follow(&bios["@Redfish.Settings"]["SettingsObject"])["Attributes"];
    let pending = staged.as_object().into_iter().flatten().filter(|(name, value)| {
        !value.is_null() && bios["Attributes"].get(name).is_some_and(|current| current != *value)
    });
    let pending: BTreeSet<_> = pending.map(|it| it.0.as_str()).collect();
    let mut warnings = Vec::new();
    if !pending.is_empty() {
        let names = examples(&pending);
        warnings.push(format!("WARNING: a boot applies the pending BIOS settings: {names}"));
    }
    let target = system["Boot"]["BootSourceOverrideTarget"].as_str().unwrap_or("None");
    if system["PowerState"] == "On"
        && system["Boot"]["BootSourceOverrideEnabled"] == "Continuous"
        && !["None", "Hdd"].contains(&target)
    {
        warnings.push(format!(
            "WARNING: when its power is restored, the machine follows its override to {target}; \
             make sure that no installer waits there"
        ));
    }
    warnings
}

/// The resources that the BMC has refused to serve. They look absent in the other checks.
pub(super) fn refused_reads(all: &[Entry]) -> Option<String> {
    let refused =
        all.iter().filter(|it| it.method == "GET" && matches!(it.status, Some(403 | 500..)));
    let is_forbidden = refused.clone().any(|it| it.status == Some(403));
    let advice =
        if is_forbidden { "check the account's role" } else { "the agent lists the disks itself" };
    let paths: BTreeSet<_> = refused.map(|it| it.path.as_str()).collect();
    (!paths.is_empty()).then(|| {
        let paths = examples(&paths);
        format!("the BMC refused {paths}, so disks or sensors may be missing; {advice}")
    })
}

fn examples(all: &BTreeSet<&str>) -> String {
    let shown: Vec<_> = all.iter().copied().take(EXAMPLES_MAX).collect();
    match all.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn pending_bios_setting_and_lasting_override_are_named() {
        let boot =
            json!({"BootSourceOverrideTarget": "Cd", "BootSourceOverrideEnabled": "Continuous"});
        let settings = json!({"SettingsObject": {"@odata.id": "/next"}});
        let tree = json!({
            "/s": {"PowerState": "On", "Boot": boot, "Bios": {"@odata.id": "/bios/"}},
            "/bios": {"Attributes": {"Sata": "Ahci", "Turbo": 1}, "@Redfish.Settings": settings},
            "/next": {"Attributes": {"Sata": "Raid", "Turbo": 1}},
        });
        let warnings = super::of_restart(&tree, "/s");
        assert!(warnings[0].ends_with(": Sata") && warnings[1].contains("to Cd"), "{warnings:?}");
    }
}
