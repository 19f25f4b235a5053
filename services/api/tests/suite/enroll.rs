//! Enrolling a machine again.

use bessemer_proto::v1;
use bessemer_wire::json::to_proto;
use serde_json::json;

use crate::member::Running;

const MAC: &str = "5254.00ab.0001";

fn spec(password: &str, verify_ca: &str) -> v1::NodeSpec {
    let info = json!({"redfish_address": "127.0.0.9", "redfish_password": password, "redfish_verify_ca": verify_ca});
    v1::NodeSpec {
        driver: "redfish".into(),
        driver_info: info.as_object().map(to_proto),
        ..Default::default()
    }
}

#[tokio::test]
async fn the_login_and_the_pin_are_replaced_and_other_differences_are_listed() {
    let dir = tempfile::tempdir().unwrap();
    let keys = dir.path().join("keys");
    std::fs::write(&keys, bessemer_secrets::generate_key()).unwrap();
    let api =
        Running::start_by(&dir.path().join("data"), |it| it.secret_keys_file = Some(keys)).await;
    api.register_with(&["redfish"]).await;
    let enroll = async |spec| {
        let mut request = v1::EnrollMachinesRequest::default();
        request.machines = vec![v1::CreateNodeRequest {
            name: "n".into(),
            spec: Some(spec),
            port_addresses: vec![MAC.into()],
            ..Default::default()
        }];
        request.ports = vec![v1::PortSpec {
            address: MAC.into(),
            physical_network: "a".into(),
            ..Default::default()
        }];
        let machine = api.client.enroll_machines(request).await.unwrap().machines.remove(0);
        assert_eq!(machine.error, "");
        [machine.updated.join(" "), machine.not_applied.join(" ")]
    };
    let differing = async |password| {
        let mut request = v1::CompareSecretsRequest::default();
        request.node = "n".into();
        request.spec = Some(spec(password, ""));
        api.client.compare_secrets(request).await.unwrap().paths.join(" ")
    };
    enroll(spec("typo", "sha256:a")).await;
    let port =
        api.client.get_port(v1::GetPortRequest { port: MAC.into(), ..Default::default() }).await;
    assert_eq!(port.unwrap().spec.unwrap().physical_network, "a");
    assert_eq!(enroll(spec("typo", "sha256:a")).await, ["", ""]);
    assert_eq!(api.get("n").await.version, 1);

    assert_eq!(differing("right").await, "spec.driver_info.redfish_password");
    assert_eq!(enroll(spec("right", "sha256:b")).await, ["redfish_password redfish_verify_ca", ""]);
    assert_eq!(differing("right").await, "");

    let other = v1::NodeSpec { owner: "x".into(), ..spec("right", "false") };
    assert_eq!(enroll(other).await, ["", "driver_info.redfish_verify_ca owner"]);
}

#[tokio::test]
async fn protection_that_the_existing_node_lacks_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::start_by(dir.path(), |_| ()).await;
    api.register_with(&["redfish"]).await;
    let enroll = async |spec| {
        let mut request = v1::EnrollMachinesRequest::default();
        request.machines = vec![v1::CreateNodeRequest {
            name: "n".into(),
            spec: Some(spec),
            ..Default::default()
        }];
        api.client.enroll_machines(request).await.unwrap().machines.remove(0).error
    };
    let plain = spec("right", "false");
    assert_eq!(enroll(plain.clone()).await, "");
    let info = |observes| {
        json!({"redfish_address": "127.0.0.9", "observe_only": observes}).as_object().map(to_proto)
    };
    let properties = json!({"skip_block_devices": [{"serial": "S"}]}).as_object().map(to_proto);
    for (spec, field) in [
        (v1::NodeSpec { driver_info: info(true), ..plain.clone() }, "driver_info.observe_only"),
        (v1::NodeSpec { properties, ..plain.clone() }, "properties.skip_block_devices"),
        (v1::NodeSpec { automated_clean: Some(false), ..plain.clone() }, "automated_clean"),
    ] {
        let error = enroll(spec).await;
        assert!(error.contains(field) && error.contains("`node set`"), "{error}");
    }
    assert_eq!(enroll(v1::NodeSpec { driver_info: info(false), ..plain }).await, "");
}

#[tokio::test]
async fn refused_machine_has_the_reason_of_its_error() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::start_by(dir.path(), |_| ()).await;
    let mut request = v1::EnrollMachinesRequest::default();
    let spec = v1::NodeSpec { driver: "fake-hardware".into(), ..Default::default() };
    request.machines =
        vec![v1::CreateNodeRequest { name: "n".into(), spec: Some(spec), ..Default::default() }];
    let machine = api.client.enroll_machines(request).await.unwrap().machines.remove(0);
    assert_eq!(machine.error_reason, "NO_CONDUCTOR_FOR_DRIVER", "{}", machine.error);
}
