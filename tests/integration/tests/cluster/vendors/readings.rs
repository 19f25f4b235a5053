//! The cost of one reading of a machine's firmware.

use std::fs;
use std::path::Path;

use bessemer_proto::v1::{GetNodeFirmwareRequest, GetNodeRequest};
use bessemer_testkit::redfish::{Recorded, Tree};

use super::operations::Machine;
use super::{Lab, example, recordings};

/// Reads the machine's firmware again, and returns its row of the documentation's table.
async fn row(machine: Machine<'_>) -> String {
    let Machine { lab, number, name } = &machine;
    let system = machine.probe("").await["system"].as_str().unwrap().to_owned();
    machine.enroll(&format!("--driver-info redfish_system_id={system}")).await;
    let client = &lab.site.cluster.client;
    let node = GetNodeRequest { node: name.clone(), ..GetNodeRequest::default() };
    let version = async || client.get_node(node.clone()).await.unwrap().version;
    let before = version().await;

    lab.site.bmc(*number).service().requests.clear();
    let output = lab.site.succeeds(&format!("firmware refresh {name}")).await;
    let requests = lab.site.bmc(*number).service().requests.clone();
    assert_eq!(output.trim(), format!("{name}: unchanged"));
    assert_eq!(version().await, before, "{name}: an unchanged reading has made an event");
    assert!(requests.iter().all(|it| it.starts_with("GET ")), "{name}: {requests:?}");

    let request = GetNodeFirmwareRequest { node: name.clone() };
    let firmware = client.get_node_firmware(request).await.unwrap();
    let settings = firmware.bios.map_or(0, |it| it.fields.len());
    format!("| {name} | {} | {settings} | {} |", firmware.components.len(), requests.len())
}

async fn rows(trees: Vec<(String, Tree)>) -> Vec<String> {
    let (names, trees): (Vec<_>, Vec<_>) = trees.into_iter().unzip();
    let bmcs = trees.into_iter().map(Recorded::new).collect();
    let lab = Lab::with_config(bmcs, "[power_sync]\ninterval_seconds = 0\n").await;
    let mut rows = Vec::new();
    for (number, name) in names.into_iter().enumerate() {
        rows.push(row(Machine { lab: &lab, number, name }).await);
    }
    rows
}

#[tokio::test(flavor = "multi_thread")]
async fn unchanged_reading_only_reads_and_makes_no_event() {
    assert_eq!(rows(vec![("example".to_owned(), example())]).await, ["| example | 3 | 2 | 7 |"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs recordings: set BESSEMER_BMC_TREES, and run the shard full-7"]
async fn recorded_bmcs_need_the_documented_requests_for_a_reading() {
    let parse = |(name, file)| (name, Tree::parse(&fs::read(file).unwrap()).unwrap());
    let rows = rows(recordings(".json").into_iter().map(parse).collect()).await;
    println!("{}", rows.join("\n"));
    let page =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/raid-and-firmware.md");
    let page = fs::read_to_string(page).unwrap();
    for row in &rows {
        let name = row.split_inclusive(" |").next().unwrap();
        let mut documented = page.lines().filter(|line| line.starts_with(name));
        assert!(documented.all(|line| line == row), "the documentation differs from: {row}");
    }
}
