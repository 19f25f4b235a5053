//! Updates a configuration file, and keeps the operator's keys, comments and layout.

use toml_edit::{DocumentMut, Item, TableLike, Value};

use super::templates::{NO_RAMDISK, UPDATED};
use crate::Error;
use crate::files::Service;
use crate::files::config::syntax_error;

const RAMDISK_DIR: &str = "ramdisk_dir";

/// The keys of an existing file that are brought up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Merge {
    /// Those by which the host finds its cluster.
    Membership,
    /// All marked keys, and those that an older `init` did not write.
    Init { sets_ramdisk: bool },
}

fn parse(service: Service, text: &str) -> Result<DocumentMut, Error> {
    text.parse().map_err(|it: toml_edit::TomlError| {
        syntax_error(service.file(), text, it.span(), it.message())
    })
}

/// The existing text, with some values from the template. A key that is commented out stays so,
/// and a list without its marker belongs to the operator.
pub fn merged(
    service: Service,
    existing: &str,
    template: &str,
    merge: Merge,
) -> Result<String, Error> {
    let mut document = parse(service, existing)?;
    let template = parse(service, template)?;
    let mut has_changed = false;
    for (key, item) in template.iter() {
        let is_selected =
            merge != Merge::Membership || ["members", "api_urls", "cluster_id"].contains(&key);
        let is_due = match document.get(key) {
            Some(present) => is_marked(present),
            None => ["cluster_id", "metrics_listen"].contains(&key) && !is_commented(existing, key),
        };
        if let Some(value) = item.as_value().filter(|_| is_selected && is_due) {
            has_changed |= set(document.as_table_mut(), key, value);
        }
    }
    if let Merge::Init { sets_ramdisk } = merge
        && let Some(dir) = template.get("http").and_then(|it| it.get(RAMDISK_DIR)?.as_value())
        && let Some(http) = document.get_mut("http").and_then(Item::as_table_like_mut)
        && (sets_ramdisk || (!http.contains_key(RAMDISK_DIR) && existing.contains(NO_RAMDISK)))
    {
        has_changed |= set(http, RAMDISK_DIR, dir);
    }
    Ok(if has_changed { document.to_string() } else { existing.to_owned() })
}

fn is_marked(item: &Item) -> bool {
    let comment = item.as_value().and_then(|it| it.decor().suffix()?.as_str());
    comment.is_some_and(|it| it.contains(UPDATED))
}

fn is_commented(text: &str, key: &str) -> bool {
    let comments = text.lines().filter(|line| line.trim_start().starts_with('#'));
    let mut keys = comments.filter_map(|line| Some(line.split_once('=')?.0));
    keys.any(|it| it.trim_matches(['#', ' ', '\t', '"', '\'']) == key)
}

/// Returns whether the value has changed. An equal value keeps its spelling.
fn set(table: &mut dyn TableLike, key: &str, value: &Value) -> bool {
    let meaning = |it: &Value| it.clone().decorated("", "").to_string().parse::<toml::Value>().ok();
    match table.get_mut(key).and_then(Item::as_value_mut) {
        Some(present) if meaning(present) == meaning(value) => return false,
        Some(present) => replace(present, value.clone()),
        None => drop(table.insert(key, value.clone().into())),
    }
    true
}

/// Keeps the comment after the value.
fn replace(present: &mut Value, mut value: Value) {
    std::mem::swap(value.decor_mut(), present.decor_mut());
    *present = value;
}
