//! An archive of `bessemer qualify`, as a check of the simulator.
//!
//! The archive's own requests are sent to the simulator, so a change of the client does not
//! outdate it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::read_to_string;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use flate2::read::GzDecoder;
use serde_json::Value;

use super::tree::key;
use super::{Recorded, Tree};

/// The properties that requests change. Others, such as sensor readings, change by themselves.
const STATE: [&str; 5] = [
    "/PowerState",
    "/Boot/BootSourceOverrideTarget",
    "/Boot/BootSourceOverrideEnabled",
    "/Boot/BootSourceOverrideMode",
    "/Inserted",
];

/// An unpacked archive.
#[derive(Debug)]
pub struct Archive {
    /// The text of each file, by its path below the top directory.
    pub files: BTreeMap<String, String>,
    /// The lines of `requests.jsonl`.
    pub requests: Vec<Value>,
    /// The BMC before the first change.
    pub tree: Tree,
}

impl Archive {
    /// Reads an archive, from which the logs may have been removed.
    ///
    /// # Errors
    /// If it is damaged, incomplete or of another format.
    pub fn open(path: &Path) -> Result<Self> {
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(GzDecoder::new(File::open(path)?)).entries()? {
            let entry = entry?;
            let path = entry.path()?.display().to_string();
            let name = path.rsplit("bessemer-qualify/").next().unwrap_or_default();
            files.insert(name.to_owned(), read_to_string(entry)?);
        }
        let file = |name: &str| files.get(name).with_context(|| format!("{name} is missing"));
        let report: Value = serde_json::from_str(file("report.json")?)?;
        ensure!(report["format"] == 1, "the archive has the unknown format {}", report["format"]);
        let lines = file("requests.jsonl")?.lines();
        let requests: Vec<Value> = lines.map(serde_json::from_str).collect::<Result<_, _>>()?;
        let mut tree = Tree::parse(file("tree-before.json")?.as_bytes())?;
        // A recording omits some branches that the client reads.
        for request in requests.iter().filter(|it| !is_login(it)).take_while(|it| is_read(it)) {
            if request["status"] == 200 && tree.get(path_of(request)).is_null() {
                *tree.edit(path_of(request)) = request["response"].clone();
            }
        }
        Ok(Self { files, requests, tree })
    }

    /// A line for each request on which the simulator differs from the BMC, in status or state.
    #[must_use]
    pub fn differences(&self) -> Vec<String> {
        let mut simulator = Recorded::new(self.tree.clone());
        let mut tasks = BTreeMap::new();
        let mut lines = Vec::new();
        for (index, request) in self.requests.iter().enumerate().filter(|it| !is_login(it.1)) {
            let method = request["method"].as_str().unwrap_or_default();
            let path = path_of(request);
            let own_path = tasks.get(&key(path)).map_or(path, String::as_str);
            let reply = simulator.answer(method, own_path, &request["request"]);
            // The simulator numbers its tasks by itself.
            let location = request["location_header"].as_str();
            let task = location.and_then(|it| Some(key(&it[it.find("/redfish/")?..])));
            let own = reply.headers.iter().find(|it| it.0 == http::header::LOCATION);
            tasks.extend(task.zip(own.and_then(|it| it.1.to_str().ok()).map(str::to_owned)));
            let body = serde_json::from_str(&reply.body).unwrap_or_default();
            let found = compare(request, reply.status.as_u16(), &body);
            lines.extend(found.map(|it| format!("request {}, {method} {path}: {it}", index + 1)));
        }
        lines
    }
}

fn compare(request: &Value, status: u16, body: &Value) -> Option<String> {
    let Some(real) = request["status"].as_u64() else {
        return Some(format!("the BMC did not respond, the simulator with {status}"));
    };
    // Both mean that a change is complete.
    let is_done = |status: u64| !is_read(request) && [200, 204].contains(&status);
    if real != u64::from(status) && !(is_done(real) && is_done(status.into())) {
        return Some(format!("the BMC responded with {real}, the simulator with {status}"));
    }
    let difference = |pointer: &str| {
        let real = request["response"].pointer(pointer).filter(|_| is_read(request))?;
        let own = body.pointer(pointer).unwrap_or(&Value::Null);
        (real != own).then(|| format!("{pointer} is {real} in the BMC, {own} in the simulator"))
    };
    let found: Vec<_> = STATE.into_iter().filter_map(difference).collect();
    (!found.is_empty()).then(|| found.join("; "))
}

fn path_of(request: &Value) -> &str {
    request["path"].as_str().unwrap_or_default()
}

fn is_read(request: &Value) -> bool {
    request["method"] == "GET"
}

/// The archive has neither the password nor the tokens.
fn is_login(request: &Value) -> bool {
    key(path_of(request)).contains("/session") || request["status"] == 401
}
