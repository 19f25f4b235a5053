//! Updates a configuration file, and keeps the operator's keys, comments and layout.

use std::collections::BTreeMap;
use std::net::IpAddr;

use toml_edit::visit_mut::{VisitMut, visit_value_mut};
use toml_edit::{DocumentMut, Item, TableLike, Value};

use super::templates::{NO_RAMDISK, UPDATED};
use crate::Error;
use crate::files::Service;
use crate::files::config::syntax_error;

const MEMBERS_MOVED: &str = "members_moved";
const RAMDISK_DIR: &str = "ramdisk_dir";

/// The keys of an existing file that are brought up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Merge {
    /// The keys that the host uses to find its cluster.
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
    // The manager gets here only after the site has recorded the move.
    let mut has_changed = merge == Merge::Membership && document.remove(MEMBERS_MOVED).is_some();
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

/// The text with new addresses for old ones, wherever a value is such an address or has it as its
/// host.
pub fn moved(
    service: Service,
    existing: &str,
    addresses: &BTreeMap<IpAddr, IpAddr>,
) -> Result<String, Error> {
    let mut document = parse(service, existing)?;
    Move(addresses).visit_document_mut(&mut document);
    if service == Service::Member {
        set(document.as_table_mut(), MEMBERS_MOVED, &true.into());
    }
    Ok(document.to_string())
}

/// A conductor's text with this address for BMCs.
pub fn with_bmc_address(existing: &str, address: IpAddr) -> Result<String, Error> {
    let mut document = parse(Service::Conductor, existing)?;
    set(document.as_table_mut(), "bmc_address", &address.to_string().into());
    Ok(document.to_string())
}

struct Move<'a>(&'a BTreeMap<IpAddr, IpAddr>);

impl Move<'_> {
    fn text(&self, text: &str) -> Option<String> {
        if let Ok(address) = text.parse() {
            return self.0.get(&address).map(ToString::to_string);
        }
        let host = |it: &IpAddr| if it.is_ipv6() { format!("[{it}]") } else { it.to_string() };
        let (scheme, rest) = text.split_at(text.find("://").map_or(0, |at| at + 3));
        self.0.iter().find_map(|(old, new)| {
            let tail = rest.strip_prefix(&host(old))?;
            (tail.is_empty() || tail.starts_with([':', '/']))
                .then(|| format!("{scheme}{}{tail}", host(new)))
        })
    }
}

impl VisitMut for Move<'_> {
    fn visit_value_mut(&mut self, value: &mut Value) {
        match value.as_str().and_then(|text| self.text(text)) {
            Some(text) => replace(value, text.into()),
            None => visit_value_mut(self, value),
        }
    }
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
