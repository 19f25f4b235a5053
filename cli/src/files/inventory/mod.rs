//! Inventories: tables of machines, and the files of other provisioning tools.

mod bmc;
pub(crate) mod columns;
mod foreign;
pub(crate) mod leases;
mod machine;
pub(crate) mod matching;
pub(crate) mod node;
mod sheet;
mod table;
#[cfg(test)]
mod tests;

use serde_json::Value;

use self::columns::Choice;

pub(crate) use self::machine::{Machine, left_out, machine};
use self::node::is_empty;
use crate::files::input::yaml;

/// Where documents have their lists of machines: instackenv.json, NetBox, and OpenShift's
/// install-config, agent-config and ClusterInstance.
const LISTS: [&str; 5] =
    ["/nodes", "/results", "/platform/baremetal/hosts", "/hosts", "/spec/nodes"];

/// Lists whose items each have `nodes`: `baremetal create`, and OpenShift's SiteConfig.
const GROUPS: [&str; 2] = ["/chassis", "/spec/clusters"];

/// Defaults and column choices from the command line.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub(crate) driver: Option<String>,
    pub(crate) username: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) columns: Vec<Choice>,
    pub(crate) extra_columns: Vec<String>,
    /// Whether BMCs are found by serial number or MAC address, and not by an address in the file.
    pub(crate) scans: bool,
}

/// The content of a file.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// Each machine's place in the file, and its keys.
    pub(crate) entries: Vec<(String, Value)>,
    /// The field of each used column.
    pub(crate) mapping: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

/// An error in a file. No message quotes a cell, which may be a password.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unreadable {
    #[error(
        "it is neither an inventory nor a table with a header such as \
         `name,bmc_address,username,password,mac`; --column address=HEADER names the BMC's column, and \
         --scan finds BMCs by serial number{0}"
    )]
    Format(String),
    #[error(
        "--scan needs a table with a header such as `serial,bmc_mac,password`; --column serial=HEADER \
         or bmc-mac=HEADER names such a column"
    )]
    NothingToScanFor,
    #[error("--column {0}=HEADER needs --scan")]
    NeedsScan(columns::Field),
    #[error(transparent)]
    Encoding(std::io::Error),
    #[error("it has no machines")]
    Empty,
    #[error("it is not an XLSX workbook: {0}")]
    Workbook(String),
    #[error("the workbook is too large when unpacked; save the table as CSV")]
    TooLarge,
    #[error("row {0} has a stray quote; write the value \"a as \"\"\"a\"")]
    Quote(u64),
    #[error("{0} has more cells than the header; put a value with a separator in double quotes")]
    Surplus(String),
    #[error("{0} is a second header; keep one header row for each table")]
    SecondHeader(String),
    #[error(
        "has the column `{0}`, which would protect nothing; leave it out with --column ignore={0}, \
         and set {1} with `node set` before a cleaning"
    )]
    Protection(String, &'static str),
    #[error("{0} has an error, or a formula without a saved result, in column `{1}`")]
    NoValue(String, String),
    #[error("{0} has a line break in column `{1}`; check its quotes")]
    LineBreak(String, String),
    #[error("columns `{1}` and `{2}` could both be the {0}; choose with --column {0}=HEADER")]
    Ambiguous(columns::Field, String, String),
    #[error("two columns have the header `{0}`; rename one")]
    SameHeader(String),
    #[error(
        "column `{0}` may be the host's address; if it is the BMC's, add --column 'address={0}'"
    )]
    MayBeHost(String),
    #[error("--column names `{0}`, which is not the header of a column")]
    NoColumn(String),
}

/// Reads a file in any of the formats.
pub(crate) fn read(bytes: &[u8], options: &Options) -> Result<Inventory, Unreadable> {
    let documents = bessemer_runtime::text::decode(bytes)
        .map_err(|error| error.to_string())
        .and_then(|text| yaml::documents(&text).map_err(|error| error.reason));
    let mut inventory = Inventory::default();
    let mut is_inventory = false;
    for (document, number) in documents.iter().flatten().zip(1..).filter(|it| !it.0.is_null()) {
        if inventory.add_document(document) {
            is_inventory = true;
        } else {
            inventory.warnings.push(format!("document {number} lists no machines"));
        }
    }
    if is_inventory {
        columns::check_options(&[], options, &mut inventory)?;
    } else {
        let why = documents.err().map(|reason| format!("; as JSON or YAML: {reason}"));
        inventory = table::read(bytes, options)?.ok_or_else(|| match options.scans {
            true => Unreadable::NothingToScanFor,
            false => Unreadable::Format(why.unwrap_or_default()),
        })?;
    }
    if inventory.entries.is_empty() { Err(Unreadable::Empty) } else { Ok(inventory) }
}

impl Inventory {
    /// Returns whether the document is a list of machines.
    fn add_document(&mut self, document: &Value) -> bool {
        let list = |pointer: &&str| document.pointer(pointer)?.as_array();
        let grouped =
            GROUPS.iter().filter_map(list).flatten().filter_map(|it| it["nodes"].as_array());
        let lists: Vec<_> =
            grouped.chain(LISTS.iter().filter_map(list)).chain(document.as_array()).collect();
        if lists.is_empty() {
            if document["power_address"].is_string() {
                self.entries.push(("the machine".to_owned(), document.clone()));
                return true;
            }
            return self.add_by_name(document);
        }
        for node in lists.into_iter().flatten() {
            self.entries.push((format!("node {}", self.entries.len() + 1), node.clone()));
        }
        let others = document.as_object().into_iter().flatten();
        let others = others.filter(|(key, value)| {
            !is_empty(value) && !LISTS.contains(&format!("/{key}").as_str())
        });
        let others: Vec<_> = others.map(|(key, _)| key.as_str()).collect();
        if !others.is_empty() {
            self.warnings.push(format!("left out, except for machines: {}", others.join(", ")));
        }
        if document["next"].is_string() {
            self.warnings.push("the file is one page of a longer list; see its `next`".to_owned());
        }
        true
    }

    /// Bifrost's inventory, and MAAS's power parameters.
    fn add_by_name(&mut self, document: &Value) -> bool {
        let nodes = document.as_object().filter(|it| it.values().all(Value::is_object));
        for (name, node) in nodes.into_iter().flatten() {
            let mut node = node.clone();
            node["name"] = node.get("name").cloned().unwrap_or_else(|| name.as_str().into());
            self.entries.push((format!("node {name}"), node));
        }
        nodes.is_some()
    }
}
