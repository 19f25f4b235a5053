//! A component has the same name on every machine of a model, and after an update.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use bessemer_proto::v1::{FirmwareComponent, GetNodeFirmwareRequest};
use bessemer_testkit::redfish::{Recorded, Tree, target};
use regex::{Captures, Regex};
use serde_json::Value;

use super::operations::Machine;
use super::{Lab, recordings};

type Resources = BTreeMap<String, Value>;

fn is_entry(path: &str) -> bool {
    path.trim_end_matches('/').rsplit('/').nth(1) == Some("FirmwareInventory")
}

/// An iDRAC lists the package of an installed image again, sometimes with its version padded.
pub(super) fn is_copy(entry: &Value) -> bool {
    entry["Id"].as_str().is_some_and(|id| id.starts_with("Current-"))
}

/// The same model with other addresses, serial numbers and versions, and its inventory in reverse.
fn twin(recording: &str) -> Resources {
    let address = Regex::new("(?i)(?:[0-9a-f]{2}:){5,7}[0-9a-f]{2}").unwrap();
    let mut text = address
        .replace_all(recording, |it: &Captures<'_>| format!("7E{}", &it[0][2..]))
        .into_owned();
    let original: Resources = serde_json::from_str(&text).unwrap();
    let entries = original.iter().filter(|it| is_entry(it.0));
    let versions = entries.filter_map(|it| it.1["Version"].as_str()).map(str::trim);
    let dotted = Regex::new(r"^[0-9A-Za-z]+(\.[0-9A-Za-z]+)+$").unwrap();
    for version in
        versions.filter(|it| dotted.is_match(it) && it.len() > 3).collect::<BTreeSet<_>>()
    {
        let whole = Regex::new(&format!(r"([^0-9.]{})([^0-9.])", regex::escape(version))).unwrap();
        text = whole.replace_all(&text, "${1}9${2}").into_owned();
    }
    let mut twin: Resources = serde_json::from_str(&text).unwrap();
    for (path, resource) in &mut twin {
        if let Some(serial) = resource["SerialNumber"].as_str().filter(|it| !it.trim().is_empty())
            && path.contains("/NetworkAdapters/")
        {
            resource["SerialNumber"] = format!("X{serial}").into();
        }
        if path.trim_end_matches('/').ends_with("/FirmwareInventory") {
            resource["Members"].as_array_mut().unwrap().reverse();
        }
    }
    // An iLO numbers its entries, so that one more card moves all later ones.
    let is_numbered = |it: &Value| it["Id"].as_str().is_some_and(|id| id.parse::<u32>().is_ok());
    let numbered = twin.iter().filter(|it| is_entry(it.0) && is_numbered(it.1));
    let numbered: Vec<_> = numbered.map(|(path, entry)| (path.clone(), entry.clone())).collect();
    for ((path, place), (_, moved)) in numbered.iter().zip(numbered.iter().rev()) {
        let mut entry = moved.clone();
        for key in ["Id", "@odata.id"] {
            entry[key] = place[key].clone();
        }
        twin.insert(path.clone(), entry);
    }
    twin
}

async fn components(machine: Machine<'_>) -> Vec<FirmwareComponent> {
    let system = machine.probe("").await["system"].as_str().unwrap().to_owned();
    machine.enroll(&format!("--driver-info redfish_system_id={system}")).await;
    let request = GetNodeFirmwareRequest { node: machine.name };
    machine.lab.site.cluster.client.get_node_firmware(request).await.unwrap().components
}

/// The components of each recording. A site of its own lets a twin keep its identity.
async fn read_all(recordings: &[(String, Resources)]) -> Vec<Vec<FirmwareComponent>> {
    let tree = |it: &Resources| Tree::parse(&serde_json::to_vec(it).unwrap()).unwrap();
    let lab = Lab::start(recordings.iter().map(|it| Recorded::new(tree(&it.1))).collect()).await;
    let mut all = Vec::new();
    for (number, (name, _)) in recordings.iter().enumerate() {
        all.push(components(Machine { lab: &lab, number, name: name.clone() }).await);
    }
    all
}

async fn check(texts: Vec<(String, String)>) {
    let with = |change: fn(&str) -> Resources| {
        Vec::from_iter(texts.iter().map(|(name, text)| (name.clone(), change(text))))
    };
    let originals = with(|text| serde_json::from_str(text).unwrap());
    let (listed, of_twins) = (read_all(&originals).await, read_all(&with(twin)).await);
    let names =
        |all: &[FirmwareComponent]| BTreeSet::from_iter(all.iter().map(|it| it.name.clone()));
    let spare =
        Regex::new("(?i)previous|backup|golden|pending|redundant|staging|\\bavailable").unwrap();
    for (((name, resources), listed), of_twin) in originals.iter().zip(listed).zip(of_twins) {
        assert_eq!(names(&listed), names(&of_twin), "{name}");
        let is_listed = |path: &str| {
            let path = path.trim_end_matches('/');
            resources.values().any(|it| {
                it["Members"].as_array().is_some_and(|all| {
                    all.iter().any(|it| target(it).trim_end_matches('/') == path)
                })
            })
        };
        let entries =
            resources.iter().filter(|it| is_entry(it.0) && is_listed(it.0)).map(|it| it.1);
        let (spares, running): (Vec<_>, Vec<_>) =
            entries.partition(|it| spare.is_match(&format!("{} {}", it["Id"], it["Name"])));
        let has = |all: &[&Value], version: &str| {
            all.iter().any(|it| it["Version"].as_str().map(str::trim) == Some(version))
        };
        for component in listed.iter().filter(|it| !spare.is_match(&it.name)) {
            let is_only_spare =
                has(&spares, &component.version) && !has(&running, &component.version);
            assert!(!is_only_spare, "{name}: {component:?} covers a rollback image");
        }
        let versions = running.iter().filter(|it| !is_copy(it));
        let versions = versions.filter_map(|it| it["Version"].as_str()).map(str::trim);
        for version in versions.filter(|it| !it.is_empty()) {
            assert!(listed.iter().any(|it| it.version == version), "{name} lacks {version}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn names_of_an_invented_bmc_are_stable() {
    check(vec![("example".to_owned(), include_str!("example.json").to_owned())]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs recordings: set BESSEMER_BMC_TREES, and run the shard full-7"]
async fn names_of_recorded_bmcs_are_stable() {
    let read = |(name, file)| (name, fs::read_to_string(file).unwrap());
    check(recordings(".json").into_iter().map(read).collect()).await;
}
