//! Passwords, addresses and settings of BMCs whose account locks at the third failed login.

use std::time::Duration;

use bessemer_testkit::redfish::{RedfishBmc, RedfishSimulator, SYSTEM, Trap};
use bessemer_testkit::{Cluster, Options, Process, wait_for};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::redfish_site::said;

const LIMIT: Duration = Duration::from_secs(180);
const ROTATE: &str = r#"[{"step":"management.rotate_password"}]"#;
const PROTOCOLS: &str = "/redfish/v1/Managers/1/NetworkProtocol";

/// More than the requests of a rotation.
const POINTS: usize = 28;

struct Rack {
    cluster: Cluster,
    simulator: RedfishSimulator,
}

impl Rack {
    async fn start(members: u64, machines: usize) -> Self {
        let conductor_config = "[power_sync]\ninterval_seconds = 0\n".to_owned();
        let options = Options { members, conductor_config, ..Options::site() };
        let rack = Self {
            cluster: Cluster::start(&options).await.unwrap(),
            simulator: RedfishSimulator::start(machines).unwrap(),
        };
        for (number, bmc) in rack.bmcs().iter().enumerate() {
            bmc.service().has_login = true;
            become_machine(bmc, number);
        }
        rack
    }

    fn bmcs(&self) -> &[RedfishBmc] {
        self.simulator.bmcs()
    }

    fn file(&self, name: &str, content: &str) -> String {
        let path = self.cluster.home().join(name);
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    /// Runs `bessemer`, and returns whether it has succeeded, its standard output and all its output.
    async fn run(&self, arguments: &str) -> (bool, String, String) {
        let members = Vec::from_iter(1..=self.cluster.members.len() as u64);
        let command = self.cluster.command(&members, &Vec::from_iter(arguments.split_whitespace()));
        let output = tokio::process::Command::from(command.unwrap()).output().await.unwrap();
        (
            output.status.success(),
            String::from_utf8_lossy(&output.stdout).into_owned(),
            said(&output),
        )
    }

    async fn succeeds(&self, arguments: &str) -> String {
        let (is_success, stdout, all) = self.run(arguments).await;
        assert!(is_success, "{arguments}: {all}");
        stdout
    }

    async fn fails(&self, arguments: &str, part: &str) -> String {
        let (is_success, _, all) = self.run(arguments).await;
        assert!(!is_success && all.contains(part), "{arguments}: {all}");
        all
    }

    fn addresses(&self, option: &str) -> String {
        Vec::from_iter(self.bmcs().iter().map(|bmc| format!("{option} {}", bmc.address))).join(" ")
    }

    async fn enroll(&self) {
        let (addresses, file) = (self.addresses(""), self.file("password", "secret"));
        self.succeeds(&format!(
            "node enroll {addresses} --username admin --password-file {file} --yes"
        ))
        .await;
    }

    async fn rotate(&self, node: &str) {
        self.succeeds(&format!("node clean {node} --plugin-steps {ROTATE} --wait")).await;
    }

    /// Checks that the node's password is the BMC's, and that the conductor can log in with it.
    async fn assert_login(&self, node: usize, bmc: usize) {
        self.succeeds(&format!("node power off node-sn{node} --wait")).await;
        let shown = self.succeeds(&format!("node password node-sn{node}")).await;
        let service = self.bmcs()[bmc].service();
        assert_eq!(
            (shown.trim(), service.account.is_locked()),
            (&*service.account.password, false)
        );
    }

    fn changes(&self) -> Vec<usize> {
        self.bmcs().iter().map(|bmc| bmc.service().account.history.len()).collect()
    }
}

fn become_machine(bmc: &RedfishBmc, number: usize) {
    bmc.bend(SYSTEM, "/SerialNumber", json!(format!("sn{number}")));
    bmc.bend(SYSTEM, "/UUID", json!(format!("5e1f0000-0000-4000-8000-{number:012}")));
}

/// Each BMC catches another request of its rotation, before or after it has carried that out.
#[tokio::test(flavor = "multi_thread")]
async fn no_lost_request_and_no_kill_loses_the_password_or_locks_the_account() {
    let mut rack = Rack::start(3, POINTS * 2).await;
    rack.enroll().await;
    for (round, victim) in (1..).zip(["nobody", "conductor", "leader"]) {
        let (open, opened) = watch::channel(false);
        for (number, bmc) in rack.bmcs().iter().enumerate() {
            let (after, is_carried_out) = (Some(number / 2), number % 2 == 1);
            bmc.service().trap = Some(Trap { after, is_carried_out, opened: opened.clone() });
        }
        let names = Vec::from_iter((0..POINTS * 2).map(|number| format!("node-sn{number}")));
        rack.succeeds(&format!("node clean {} --plugin-steps {ROTATE}", names.join(" "))).await;
        let is_caught = |bmc: &RedfishBmc| bmc.service().trap.as_ref().unwrap().after.is_none();
        for (name, bmc) in names.iter().zip(rack.bmcs()) {
            let rests = async || {
                let state = rack.cluster.node(name).await.unwrap().status.unwrap().provision_state;
                (is_caught(bmc) || state == "manageable").then_some(()).ok_or(state)
            };
            wait_for("a caught request or the end", LIMIT, rests).await.unwrap();
        }
        let last = &rack.bmcs()[POINTS * 2 - 1];
        assert!(!is_caught(last), "more requests than traps: {:?}", last.service().requests);
        let leader = rack.cluster.leader().await.unwrap();
        let mut victim = match victim {
            "conductor" => Some(&mut rack.cluster.conductors[0]),
            "leader" => Some(&mut rack.cluster.members[leader]),
            _ => None,
        };
        victim.iter_mut().for_each(|process| process.kill());
        open.send_replace(true);
        victim.iter_mut().for_each(|process| process.restart().unwrap());
        for name in &names {
            rack.cluster.until_state_within(LIMIT, name, "manageable").await.unwrap();
        }
        assert_eq!(rack.changes(), [round; POINTS * 2]);
        for bmc in rack.bmcs() {
            let mut service = bmc.service();
            service.trap = None;
            let failures = std::mem::take(&mut service.account.rejected);
            assert!(failures.len() <= 1 && service.account.failures == 0, "{:?}", service.requests);
        }
    }
    for number in 0..POINTS * 2 {
        rack.assert_login(number, number).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_site_finds_later_passwords_without_a_third_failure() {
    let mut rack = Rack::start(1, 3).await;
    rack.enroll().await;
    rack.rotate("node-sn1").await;
    let backup = rack.cluster.home().join("site.backup").display().to_string();
    rack.succeeds(&format!("cluster backup {backup}")).await;
    for node in ["node-sn1", "node-sn2", "node-sn2", "node-sn2"] {
        rack.rotate(node).await;
    }
    let events = rack.cluster.events("").await.unwrap();
    let events =
        String::from_iter(events.iter().map(|event| String::from_utf8_lossy(&event.record)));
    assert!(rack.bmcs()[1..].iter().all(|bmc| !events.contains(&bmc.service().account.password)));

    rack.cluster.members.iter_mut().chain(&mut rack.cluster.conductors).for_each(Process::kill);
    let (directory, address) = (rack.cluster.member_directory(1), rack.cluster.member_address(1));
    std::fs::remove_dir_all(&directory).unwrap();
    let directory = directory.display();
    rack.succeeds(&format!(
        "cluster restore {backup} --data-dir {directory} --member-id 1 --address {address}"
    ))
    .await;
    rack.cluster
        .members
        .iter_mut()
        .chain(&mut rack.cluster.conductors)
        .for_each(|it| it.restart().unwrap());
    rack.cluster.ready(1).await.unwrap();

    rack.assert_login(0, 0).await;
    rack.assert_login(1, 1).await;
    for _ in 0..3 {
        rack.fails("node power off node-sn2 --wait", "--recover").await;
    }
    assert_eq!(rack.bmcs()[2].service().account.failures, 2);
    rack.fails("node password node-sn2 --recover 2", "could lock").await;
    let (address, file) = (&rack.bmcs()[2].address, rack.file("password", "secret"));
    rack.fails(
        &format!("node enroll {address} --username admin --password-file {file} --yes"),
        "could lock",
    )
    .await;
    rack.succeeds("node password node-sn2 --recover 3 --force").await;
    rack.assert_login(2, 2).await;
    rack.rotate("node-sn2").await;
    rack.assert_login(2, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_password_leaves_the_old_one_and_quotes_the_rule() {
    let rack = Rack::start(1, 1).await;
    rack.enroll().await;
    rack.succeeds("node power on node-sn0 --wait").await;
    let mut switched = rack.simulator.switched();
    rack.bmcs()[0].service().account.required_character = Some('!');
    let error = rack
        .fails(
            &format!("node clean node-sn0 --plugin-steps {ROTATE} --wait"),
            "A password must contain `!`.",
        )
        .await;
    assert!(error.contains("the old one stays in use") && error.contains("for ******"), "{error}");
    assert!(rack.bmcs()[0].service().account.rejected.is_empty());
    let status = rack.cluster.node("node-sn0").await.unwrap().status.unwrap();
    assert!(status.target_power_state == 0 && switched.try_recv().is_err(), "{status:?}");
    rack.assert_login(0, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refusal_in_a_successful_response_is_quoted_and_costs_no_failed_login() {
    let rack = Rack::start(1, 1).await;
    rack.enroll().await;
    let note = json!({"Message": "It is too simple.", "MessageSeverity": "Warning"});
    rack.bmcs()[0].fail(
        "PATCH",
        200,
        &json!({"Password@Message.ExtendedInfo": [note]}).to_string(),
    );
    rack.fails(&format!("node clean node-sn0 --plugin-steps {ROTATE} --wait"), "It is too simple.")
        .await;
    assert!(rack.bmcs()[0].service().account.rejected.is_empty());
    rack.assert_login(0, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn vendors_table_enrolls_a_new_rack_and_sends_each_password_only_to_its_bmc() {
    let rack = Rack::start(1, 4).await;
    for (number, bmc) in rack.bmcs().iter().enumerate() {
        let account = &mut bmc.service().account;
        (account.password, account.must_change) = (format!("factory-{number}"), number < 2);
    }
    rack.bmcs()[0].bend("/redfish/v1/", "/Oem", json!({"Dell": {"ServiceTag": "SN0"}}));
    rack.bmcs()[1].bend("/redfish/v1/", "/UUID", json!("00000000-0000-0000-0000-3CECEF000001"));
    let table = "Serial Number,BMC MAC,BMC Password\nsn0,,factory-0\n,3CECEF000001,factory-1\n\
                 sn2,3c:ec:ef:00:00:02,factory-2\nsn3,3c:ec:ef:00:00:03,factory-3\n";
    let (table, leases) =
        (rack.file("rack.csv", table), rack.file("leases", "0 3c:ec:ef:00:00:02 127.64.0.3 * *\n"));
    let import = format!(
        "node import {table} --username admin {} --leases {leases} --yes",
        rack.addresses("--scan")
    );
    for _ in 0..2 {
        rack.fails(&import, "row 5 (sn3)").await;
        assert_eq!(
            rack.succeeds("node list --state manageable -o name").await,
            "node-sn0\nnode-sn1\nnode-sn2\n"
        );
        assert_eq!(rack.changes(), [1, 1, 0, 0]);
        assert!(rack.bmcs().iter().all(|bmc| bmc.service().account.rejected.is_empty()));
    }
    assert_eq!(rack.bmcs()[3].service().logins, 0);

    let address = &rack.bmcs()[0].address;
    let old_table = rack.file(
        "old.csv",
        &format!("name,bmc_address,username,password\nnode-sn0,{address},admin,factory-0\n"),
    );
    rack.succeeds(&format!("node import {old_table}")).await;
    let info = json!({"redfish_address": format!("{address}/"), "redfish_username": "admin", "redfish_password": "factory-0"});
    let manifest = json!({"apiVersion": "bessemer/v1", "kind": "Node", "metadata": {"name": "node-sn0"},
        "spec": {"driver": "redfish", "driver_info": info, "retired": true}});
    rack.succeeds(&format!("apply -f {} --yes", rack.file("sn0.json", &manifest.to_string())))
        .await;
    for change in [
        "delete node-sn0",
        "set node-sn0 --driver-info redfish_password=factory-0",
        "set node-sn0 --unset driver_info.redfish_password",
    ] {
        rack.fails(&format!("node {change}"), "bessemer node password node-sn0").await;
    }
    for number in 0..3 {
        rack.assert_login(number, number).await;
    }
    let events = rack.cluster.events("node-sn0").await.unwrap();
    assert_eq!(events.iter().filter(|event| event.r#type == "node.password_revealed").count(), 1);
    rack.succeeds("node delete node-sn0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bmcs_that_exchange_their_addresses_keep_their_nodes() {
    let rack = Rack::start(1, 2).await;
    rack.enroll().await;
    become_machine(&rack.bmcs()[0], 1);
    become_machine(&rack.bmcs()[1], 0);
    rack.enroll().await;
    assert_eq!(rack.succeeds("node list -o name").await, "node-sn0\nnode-sn1\n");
    rack.succeeds("node power on node-sn0 --wait").await;
    assert_eq!([0, 1].map(|bmc| rack.bmcs()[bmc].shows(SYSTEM, "/PowerState")), ["Off", "On"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn reset_bmc_at_a_new_address_keeps_its_node() {
    let rack = Rack::start(1, 2).await;
    let file = rack.file("password", "secret");
    let enroll = |bmc: usize| {
        let address = &rack.bmcs()[bmc].address;
        format!("node enroll {address} --username admin --password-file {file} --yes")
    };
    rack.succeeds(&enroll(0)).await;
    become_machine(&rack.bmcs()[0], 1);
    become_machine(&rack.bmcs()[1], 0);
    rack.bmcs()[1].service().account.must_change = true;
    rack.succeeds(&enroll(1)).await;
    assert_eq!(rack.succeeds("node list -o name").await, "node-sn0\n");
    rack.fails("node delete node-sn0", "only copy").await;
    rack.assert_login(0, 1).await;
    assert_eq!(rack.changes(), [0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_changes_settings_and_passwords_without_a_restart_and_ends_the_drift() {
    let rack = Rack::start(1, 2).await;
    for bmc in rack.bmcs() {
        bmc.bend("/redfish/v1/Managers/1", "/NetworkProtocol", json!({"@odata.id": PROTOCOLS}));
        bmc.bend(PROTOCOLS, "/NTP", json!({"ProtocolEnabled": false, "NTPServers": ["", "", ""]}));
        bmc.bend(PROTOCOLS, "/IPMI", json!({"ProtocolEnabled": true}));
    }
    rack.enroll().await;
    rack.succeeds("node power on node-sn0 --wait").await;
    rack.succeeds("node adopt node-sn0 --deploy-interface noop --wait").await;
    let settings = json!({"step": "management.apply_settings", "args": {"ntp_servers": ["ntp.example"], "ipmi_enabled": false}});
    let steps = json!([settings, {"step": "management.rotate_password"}]);
    rack.succeeds(&format!("runbook create CUSTOM_BMC --steps {steps}")).await;
    rack.succeeds("node set node-sn0 node-sn1 --trait CUSTOM_BMC").await;
    rack.succeeds("cluster settings firmware.baselines=CUSTOM_BMC").await;
    assert_eq!(
        rack.succeeds("node list --select drift=different -o name").await,
        "node-sn0\nnode-sn1\n"
    );
    let mut switched = rack.simulator.switched();
    for round in 1..=2 {
        rack.succeeds("rollout apply node-sn0 node-sn1 --runbook CUSTOM_BMC --wait").await;
        assert_eq!(rack.changes(), [round; 2]);
    }
    assert!(switched.try_recv().is_err());
    assert_eq!(
        rack.succeeds("node list --select drift=equal -o name").await,
        "node-sn0\nnode-sn1\n"
    );
    let shown = |pointer| rack.bmcs()[0].shows(PROTOCOLS, pointer);
    assert_eq!(
        [shown("/NTP/NTPServers"), shown("/IPMI/ProtocolEnabled")],
        [json!(["ntp.example"]), Value::from(false)]
    );
}
