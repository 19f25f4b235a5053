//! Erase reports, minimum levels, and runbooks in automated cleaning.

use std::fs;

use serde_json::{Value, json};

use crate::redfish_site::{Site, mac_address};

/// A manageable node with two full disks, of which the second is protected.
async fn start() -> Site {
    let site = Site::start(1).await;
    for name in ["a", "b"] {
        fs::write(site.file(0, &format!("{name}.img")), vec![7; 20 << 20]).unwrap();
        fs::write(
            site.file(0, &format!("{name}.img.udev")),
            format!("E:ID_SERIAL_SHORT=SN-{name}"),
        )
        .unwrap();
    }
    site.enroll(
        0,
        "n",
        &format!(
            r#"--port {} --property skip_block_devices=[{{"serial":"SN-b"}}]"#,
            mac_address(0)
        ),
    )
    .await;
    site
}

async fn report(site: &Site, arguments: &str) -> Value {
    serde_json::from_str(&site.succeeds(&format!("node erase-report {arguments} -o json")).await)
        .unwrap()
}

fn results(report: &Value) -> Vec<String> {
    let line = |medium: &Value| {
        ["serial", "outcome", "level", "verification"]
            .map(|key| medium[key].as_str().unwrap_or_default())
            .join(" ")
            .trim()
            .to_owned()
    };
    report["media"].as_array().unwrap().iter().map(line).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_report_lists_every_disk_and_is_part_of_the_chain() {
    let site = start().await;
    site.fails("node erase-report n", &["erase report"]).await;
    site.succeeds("node set n --property erase_minimum_level=clear").await;
    site.succeeds("node provide n --wait").await;
    for (name, byte) in [("a.img", 0), ("b.img", 7)] {
        assert!(fs::read(site.file(0, name)).unwrap().iter().all(|it| *it == byte), "{name}");
    }
    let first = report(&site, "n").await;
    assert_eq!(results(&first), ["SN-a erased clear full", "SN-b skipped"]);
    let place = site.succeeds("node erase-report n -o name").await;
    site.succeeds(&format!("event verify --against {place}")).await;

    // The node cannot lower the site's level.
    site.succeeds("cluster settings cleaning.minimum_level=purge").await;
    site.succeeds("node manage n --wait").await;
    site.fails("node provide n --wait", &["SN-a", "does not reach the level purge"]).await;
    assert_eq!(results(&report(&site, "n").await), ["SN-a failed", "SN-b skipped"]);

    site.succeeds("node maintenance off n").await;
    site.succeeds("node manage n --wait").await;
    site.until("n", |status| status.claim.is_none() || status.waiting_on.is_none()).await;
    site.succeeds("node delete n").await;
    let earlier = format!(
        "{} --revision {}",
        first["node_id"].as_str().unwrap(),
        place.split_once('@').unwrap().1
    );
    assert_eq!(report(&site, &earlier).await["media"], first["media"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn automated_cleaning_runs_its_runbook_or_fails() {
    let site = start().await;
    site.bmc(0).has_firmware();
    site.succeeds("cluster settings cleaning.runbook=CUSTOM_RESET").await;
    let settings = json!({"settings": [{"name": "NumCores", "value": 4}]});
    let steps = json!([{"interface": "bios", "step": "apply_configuration", "args": settings}]);
    let remedies = [
        ("is not an existing runbook", format!("runbook create CUSTOM_RESET --steps {steps}")),
        (
            "needs the trait CUSTOM_RESET",
            "cluster settings cleaning.runbook_validate_traits=false".to_owned(),
        ),
    ];
    for (error, remedy) in remedies {
        site.fails("node provide n --wait", &[error]).await;
        for command in [&remedy, "node maintenance off n", "node manage n --wait"] {
            site.succeeds(command).await;
        }
    }
    site.succeeds("node provide n --wait").await;
    assert!(site.succeeds("node firmware n").await.contains("NumCores = 4"));
    assert_eq!(results(&report(&site, "n").await), ["SN-a erased  erased sectors", "SN-b skipped"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dashboard_shows_the_report_with_its_event() {
    let options = bessemer_testkit::Options { conductors: 1, ..crate::access::alone() };
    let cluster = bessemer_testkit::Cluster::start(&options).await.unwrap();
    cluster.available_node("n", 64 << 20).await.unwrap();
    let place = cluster.bessemer(&[1], &["node", "erase-report", "n", "-o", "name"]).unwrap();
    assert!(place.status.success(), "{place:?}");
    let reader = cluster.pki.as_ref().unwrap().issue("reader", "auditor", &[]).unwrap();
    let http = crate::access::browser(&reader.client(None).unwrap());
    let request = http.get(cluster.dashboard_url(1).unwrap() + "/nodes/n/erase-report");
    let page = request.send().await.unwrap().text().await.unwrap();
    for text in [String::from_utf8_lossy(&place.stdout).trim(), "overwrite of metadata"] {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_the_nodes_that_cleaning_would_not_erase() {
    let site = start().await;
    site.succeeds("cluster settings cleaning.minimum_level=clear").await;
    for (change, warning) in [
        ("--driver-info cleaning_runbook=GONE", "is not an existing runbook"),
        ("--automated-clean false", "n: automated cleaning is off"),
    ] {
        site.succeeds(&format!("node set n {change}")).await;
        let shown = String::from_utf8(site.run("doctor").await.stdout).unwrap();
        assert!(shown.contains(warning) && !shown.contains("erases all data"), "{shown}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bmc_that_cannot_list_its_drives_is_named_in_the_report() {
    let site = start().await;
    let link = json!({"@odata.id": "/redfish/v1/Systems/1/Storage"});
    site.bmc(0).bend("/redfish/v1/Systems/1", "/Storage", link);
    for _ in 0..1000 {
        site.bmc(0).fail("GET /redfish/v1/Systems/1/Storage", 500, "");
    }
    site.succeeds("node clean n --clean-step erase_devices --wait").await;
    let report = report(&site, "n").await;
    assert_eq!(results(&report), ["SN-a erased clear full", "SN-b skipped", "unknown"]);
    assert!(report["media"][2].to_string().contains("500 Internal Server Error"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bmc_that_will_not_list_its_drives_fails_an_erasure_with_a_minimum_level() {
    let site = start().await;
    site.succeeds("node set n --property erase_minimum_level=clear").await;
    let link = json!({"@odata.id": "/redfish/v1/Systems/1/Storage"});
    site.bmc(0).bend("/redfish/v1/Systems/1", "/Storage", link);
    for _ in 0..1000 {
        site.bmc(0).fail("GET /redfish/v1/Systems/1/Storage", 403, "");
    }
    let order = "node clean n --clean-step erase_devices --wait";
    site.fails(order, &["RAID controllers", "A minimum level needs that list"]).await;
    let report = report(&site, "n").await;
    assert_eq!(results(&report), ["SN-a erased clear full", "SN-b skipped", "failed"]);
}
