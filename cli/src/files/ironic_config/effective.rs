//! Ironic's defaults where they differ from ours, and the warnings about what affects data.

use super::cleaning::{self, Untranslatable};
use super::{LeftOut, Options, converted};

/// The erase priority is that of ironic-python-agent, which applies while the option is unset.
const DEFAULTS: [(&str, &str, &str); 4] = [
    ("deploy", "erase_devices_priority", "10"),
    ("deploy", "fast_track", "false"),
    ("conductor", "force_power_state_during_sync", "true"),
    ("agent", "allow_md5_checksum", "true"),
];

/// Parts of the names of the options that decide what happens to disks.
const ABOUT_DATA: [&str; 6] =
    ["erase_", "_erase", "shred_", "automated_cleaning_", "clean_step", "configuration_priority"];

pub(crate) fn with_defaults(mut options: Options) -> Result<Options, Untranslatable> {
    options.retain(|_, value| !value.is_empty());
    for (section, option, value) in DEFAULTS {
        options.entry((section.to_owned(), option.to_owned())).or_insert_with(|| value.to_owned());
    }
    merge_lessee_source(&mut options);
    cleaning::resolve(&mut options)?;
    Ok(options)
}

/// Ironic has two options for one setting. A file with neither leaves it off, because a lessee can
/// do more here than in Ironic.
fn merge_lessee_source(options: &mut Options) {
    let key = |option: &str| ("conductor".to_owned(), option.to_owned());
    let Some(source) = options.remove(&key("automatic_lessee_source")) else { return };
    let is_on = options.entry(key("automatic_lessee")).or_insert_with(|| "true".to_owned());
    if source != "instance" {
        "false".clone_into(is_on);
    }
    if !["instance", "none"].contains(&source.as_str()) {
        options.insert(key("automatic_lessee_source"), source);
    }
}

/// Takes the lines that affect data out of `left_out`, and adds what the options will do.
pub(crate) fn warnings(options: &Options, left_out: &mut Vec<LeftOut>) -> Vec<String> {
    let value = |section: &str, option: &str, kind| {
        options.get(&(section.to_owned(), option.to_owned())).map(|text| converted(text, kind))
    };
    let is_off = |option| value("deploy", option, "integer") == Some(Ok(0.into()));
    let mut warnings = Vec::new();
    let has_runbook = value("conductor", "automated_cleaning_runbook", "string").is_some();
    warnings.push(
        match (is_off("erase_devices_priority"), is_off("erase_devices_metadata_priority")) {
            _ if value("conductor", "automated_clean", "boolean") == Some(Ok(false.into())) => {
                "automated_clean is false: only nodes that turn it on themselves are cleaned"
            }
            (true, true) if has_runbook => "cleaning runs only the runbook, as in Ironic",
            (true, true) => "both erase priorities are 0: cleaning erases nothing",
            (true, false) => "erase_devices_priority is 0: cleaning erases only the metadata",
            (false, _) => {
                "cleaning erases whole disks, which can take hours, as Ironic does unless \
             erase_devices_priority is 0"
            }
        },
    );
    if value("conductor", "force_power_state_during_sync", "boolean") == Some(Ok(true.into())) {
        warnings.push(
            "power_sync.force is on, as in Ironic: a machine that is powered on or off by hand is \
             switched back",
        );
    }
    match value("conductor", "automatic_lessee", "boolean") {
        None => warnings.push(
            "Ironic makes a Nova instance's project the lessee of its node; to keep that, set \
             automatic_lessee = true in api.toml",
        ),
        Some(is_on) => warnings.extend((is_on == Ok(true.into())).then_some(
            "automatic_lessee is on: an instance's project can rescue, rebuild and undeploy its node",
        )),
    }
    let is_about_data = |line: &mut LeftOut| ABOUT_DATA.iter().any(|it| line.option.contains(it));
    let untranslated =
        left_out.extract_if(.., is_about_data).map(|line| format!("not translated: {line}"));
    warnings.into_iter().map(str::to_owned).chain(untranslated).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{options, translate};
    use super::*;

    fn translated(text: &str) -> (String, String, Vec<LeftOut>) {
        let options = with_defaults(options(text).unwrap()).unwrap();
        let (files, mut left_out) = translate(&options);
        (files["api"].to_string(), warnings(&options, &mut left_out).join("\n"), left_out)
    }

    #[test]
    fn the_full_erase_stays_on_unless_the_file_turns_it_off() {
        let (api, warnings, _) = translated("[deploy]\nerase_devices_metadata_priority = 0\n");
        assert!(api.contains("erase_devices_priority = 10"), "{api}");
        assert!(warnings.contains("erases whole disks"));
        let (api, ..) = translated("[deploy]\nerase_devices_priority = 0\n");
        assert!(api.contains("erase_devices_priority = 0"), "{api}");
    }

    #[test]
    fn automatic_lessee_follows_both_options() {
        for (lines, expected, is_left_out) in [
            ("", None, false),
            ("automatic_lessee=True", Some("true"), false),
            ("automatic_lessee_source=instance", Some("true"), false),
            ("automatic_lessee=false\nautomatic_lessee_source=instance", Some("false"), false),
            ("automatic_lessee=true\nautomatic_lessee_source=none", Some("false"), false),
            ("automatic_lessee_source=request", Some("false"), true),
        ] {
            let (api, warnings, left_out) = translated(&format!("[conductor]\n{lines}"));
            let value = api.lines().find_map(|it| it.strip_prefix("automatic_lessee = "));
            assert_eq!((value, !left_out.is_empty()), (expected, is_left_out), "{lines}");
            assert_eq!(warnings.contains("automatic_lessee"), expected != Some("false"), "{lines}");
        }
    }

    #[test]
    fn options_about_data_are_reported_apart() {
        let text =
            "[conductor]\nautomated_clean=False\nother=1\n[deploy]\nenable_ata_secure_erase=0";
        let (_, warnings, left_out) = translated(text);
        assert!(
            warnings.contains("automated_clean is false")
                && warnings.contains("enable_ata_secure_erase")
        );
        assert_eq!(left_out.len(), 1, "{left_out:?}");
        assert!(!translated("[conductor]\nautomated_clean = true").1.contains("automated_clean"));
    }
}
