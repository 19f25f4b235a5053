//! Translates ironic.conf by the table in `ironic_options.tsv`.

mod cleaning;
pub(crate) mod effective;

use std::collections::BTreeMap;

use bessemer_domain::deployment::DeployInterface;
use bessemer_runtime::text::entries;
use toml::{Table, Value};

use crate::files::input;

const OPTIONS: &str = include_str!("ironic_options.tsv");

const BOOT_SECONDS: &str = "boot_seconds";
const BOOT_SECONDS_MAX: i64 = 86_400;

/// Values by section and option.
type Options = BTreeMap<(String, String), String>;

/// A line or a value of `ironic.conf` that cannot be translated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OptionError {
    #[error("it has no counterpart")]
    Unknown,
    #[error("{note}")]
    Unsupported { note: &'static str },
    #[error("line {number} is not an option of a [section]")]
    Line { number: usize },
    #[error("its value refers to another option")]
    Reference,
    #[error("its value is not a whole number")]
    NoNumber,
    #[error("its value is neither true nor false")]
    NoFlag,
    #[error("power_sync.tries must be at least 1")]
    NoTries,
}

/// An option that is not translated as it is.
#[derive(Debug, thiserror::Error)]
#[error("[{section}] {option}: {reason}")]
pub(crate) struct LeftOut {
    section: String,
    option: String,
    reason: String,
}

impl LeftOut {
    fn new(section: &str, option: &str, reason: impl std::fmt::Display) -> Self {
        Self { section: section.to_owned(), option: option.to_owned(), reason: reason.to_string() }
    }
}

/// The values by section and option, as oslo.config reads them: the last one counts, and an
/// indented line continues it.
pub(crate) fn options(text: &str) -> Result<BTreeMap<(String, String), String>, OptionError> {
    let (mut found, mut section, mut last) = (BTreeMap::<_, String>::new(), None, None);
    for (line, number) in text.lines().zip(1..) {
        let content = line.trim();
        if content.is_empty() || content.starts_with(['#', ';']) {
            continue;
        }
        if let Some(value) = last
            .as_ref()
            .filter(|_| line.starts_with([' ', '\t']))
            .and_then(|key| found.get_mut(key))
        {
            value.push_str(content);
        } else if let Some(name) = content.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'))
        {
            (section, last) =
                (Some(if name == "DEFAULT" { name.to_owned() } else { name.to_lowercase() }), None);
        } else {
            let ((option, value), section) = content
                .split_once(['=', ':'])
                .zip(section.clone())
                .ok_or(OptionError::Line { number })?;
            let key = (section, option.trim().to_owned());
            let value = value.trim().trim_matches(['"', '\'']);
            // This option can be repeated, and every line counts.
            let earlier = found.get(&key).filter(|_| key.1 == cleaning::OVERRIDES);
            let value = earlier.map_or_else(|| value.to_owned(), |it| format!("{it},{value}"));
            found.insert(key.clone(), value);
            last = Some(key);
        }
    }
    Ok(found)
}

/// The tables by file, and what was left out. Values are not quoted there: some are passwords.
pub(crate) fn translate(
    options: &BTreeMap<(String, String), String>,
) -> (BTreeMap<&'static str, Table>, Vec<LeftOut>) {
    let rows: Vec<Vec<_>> = entries(OPTIONS).map(|(_, line)| line.split('\t').collect()).collect();
    let (mut files, mut left_out) = (BTreeMap::<_, Table>::new(), Vec::new());
    for ((section, option), value) in options.iter().filter(|(_, value)| !value.is_empty()) {
        let row = [option.as_str(), "*"]
            .into_iter()
            .find_map(|option| rows.iter().find(|row| row[..2] == [section.as_str(), option]));
        let translated = match row.map(Vec::as_slice) {
            Some([_, _, "-", .., note]) => Err(OptionError::Unsupported { note }),
            Some([_, _, names, key, conversion, ..]) => converted(value, conversion)
                .and_then(|value| accepted(key, value, &mut left_out))
                .map(|value| (*names, *key, value)),
            _ => Err(OptionError::Unknown),
        };
        match translated {
            Ok((names, key, value)) => names
                .split(',')
                .for_each(|name| insert(files.entry(name).or_default(), key, value.clone())),
            Err(reason) => left_out.push(LeftOut::new(section, option, reason)),
        }
    }
    let has = |file: &str, key: &str| files.get(file).and_then(|it: &Table| it.get(key));
    if has("api", BOOT_SECONDS).is_some()
        && has("conductor", "agent").is_some_and(|it| it.get(BOOT_SECONDS).is_some())
    {
        left_out.push(LeftOut::new(
            "pxe",
            "boot_retry_timeout",
            format!("{BOOT_SECONDS} in api.toml, from the callback timeouts, takes precedence"),
        ));
    }
    (files, left_out)
}

fn converted(text: &str, conversion: &str) -> Result<Value, OptionError> {
    if text.contains('$') {
        return Err(OptionError::Reference);
    }
    match conversion {
        "integer" => text.parse().map(Value::Integer).map_err(|_| OptionError::NoNumber),
        "boolean" => {
            let word = match text {
                "1" => "true",
                "0" => "false",
                word => word,
            };
            input::boolean(&word.into()).map(Value::Boolean).ok_or(OptionError::NoFlag)
        }
        "list" => Ok(text
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .collect::<Vec<_>>()
            .into()),
        _ => Ok(text.into()),
    }
}

/// Refuses the values that the same key does not take here.
fn accepted(
    key: &str,
    mut value: Value,
    left_out: &mut Vec<LeftOut>,
) -> Result<Value, OptionError> {
    if key == "power_sync.tries" && value.as_integer() < Some(1) {
        return Err(OptionError::NoTries);
    }
    // Ironic has no limit at 0.
    if key == BOOT_SECONDS
        && !value.as_integer().is_some_and(|it| (1..=BOOT_SECONDS_MAX).contains(&it))
    {
        value = BOOT_SECONDS_MAX.into();
        left_out.push(LeftOut::new(
            "conductor",
            "*_callback_timeout",
            format!("one is 0 or above a day, so {key} is {value}"),
        ));
    }
    // Without the key, all interfaces would be enabled.
    if let Some(names) = value.as_array_mut().filter(|_| key == "enabled_deploy_interfaces") {
        let is_unknown = |name: &mut Value| {
            name.as_str().is_none_or(|it| it.parse::<DeployInterface>().is_err())
        };
        let unknown = names.extract_if(.., is_unknown);
        left_out.extend(unknown.map(|name| {
            LeftOut::new("DEFAULT", key, format!("there is no deploy interface {name}"))
        }));
        if names.is_empty() {
            left_out.push(LeftOut::new("DEFAULT", key, "none is left, so `direct` is enabled"));
            names.push("direct".into());
        }
    }
    Ok(value)
}

fn insert(table: &mut Table, key: &str, value: Value) {
    match key.split_once('.') {
        Some((name, rest)) => table
            .entry(name)
            .or_insert_with(|| Table::new().into())
            .as_table_mut()
            .into_iter()
            .for_each(|inner| insert(inner, rest, value.clone())),
        // Ironic has a timeout for each kind of work, and the longest serves them all.
        None if key == BOOT_SECONDS
            && table.get(key).and_then(Value::as_integer) > value.as_integer() => {}
        None => drop(table.insert(key.to_owned(), value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_callback_timeout_becomes_the_time_for_a_boot() {
        let text = "[conductor]\nclean_callback_timeout = 4800\ndeploy_callback_timeout = 1800\n";
        for (text, seconds) in [(text.to_owned(), 4800), (text.replace("1800", "0"), 86_400)] {
            let (files, _) = translate(&options(&text).unwrap());
            assert_eq!(files["api"]["boot_seconds"], seconds.into());
        }
    }

    #[test]
    fn options_are_translated_or_listed_without_their_values() {
        let text = "[DEFAULT]\n; note\nenabled_deploy_interfaces = direct,\n  ramdisk\n[agent]\nimage_download_source: http\n[database]\nconnection = mysql://u:hunter2@db\n";
        let (files, left_out) = translate(&options(text).unwrap());
        let expected: Table = "enabled_deploy_interfaces = ['direct', 'ramdisk']\nagent.image_download_source = 'http'".parse().unwrap();
        assert_eq!(files["api"], expected);
        assert!(
            matches!(&left_out[..], [only] if only.to_string().starts_with("[database] connection: ") && !only.to_string().contains("hunter2")),
            "{left_out:?}"
        );
        assert_eq!(
            options("a = 1").unwrap_err().to_string(),
            "line 1 is not an option of a [section]"
        );
    }

    #[test]
    fn every_key_of_the_table_exists() {
        for row in entries(OPTIONS)
            .map(|(_, line)| line.split('\t').collect::<Vec<_>>())
            .filter(|row| row[2] != "-")
        {
            for file in row[2].split(',') {
                let required = match file {
                    "api" => "member_id = 1\ndata_dir = 'd'\nmembers = []",
                    "conductor" => "id = 'c'\napi_urls = []\nimage_caches = []",
                    _ => "data_dir = 'd'",
                };
                let sample = match row[4] {
                    "string" => "http",
                    "list" => "direct",
                    _ => "1",
                };
                let mut table: Table = required.parse().unwrap();
                insert(&mut table, row[3], converted(sample, row[4]).unwrap());
                let error = match file {
                    "api" => table.try_into::<bessemer_api::Config>().err(),
                    "conductor" => table.try_into::<bessemer_conductor::Config>().err(),
                    _ => table.try_into::<bessemer_image_cache::Config>().err(),
                };
                assert!(error.is_none(), "{row:?}: {error:?}");
            }
        }
    }

    #[test]
    fn an_unknown_deploy_interface_enables_no_others() {
        let (files, left_out) =
            translate(&options("[DEFAULT]\nenabled_deploy_interfaces = iscsi,direct").unwrap());
        assert_eq!(files["api"]["enabled_deploy_interfaces"], vec!["direct"].into());
        assert!(left_out[0].to_string().contains("iscsi"), "{left_out:?}");
    }
}
