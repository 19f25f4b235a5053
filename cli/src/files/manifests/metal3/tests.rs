use super::super::Wanted;
use super::super::manifest::{of, try_of};
use super::*;
use crate::output::json as shown;

const HOST: &str = r##"
apiVersion: v1
kind: Secret
metadata: {name: host-0-bmc}
data: {username: YWRtaW4K, password: aHVudGVyMg==}
---
apiVersion: v1
kind: Secret
metadata: {name: user-data}
stringData: {userData: "#cloud-config", value: unused}
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-0, labels: {rack: "7"}}
spec:
  online: true
  bootMACAddress: 52:54:00:AB:CD:01
  bmc:
    address: redfish-virtualmedia+http://192.0.2.1:8000/redfish/v1/Systems/1
    credentialsName: host-0-bmc
  rootDeviceHints: {serialNumber: A1, minSizeGigabytes: 20}
  image:
    url: http://mirror/os.qcow2
    checksum: http://mirror/os.qcow2.sha256
    checksumType: sha256
    format: qcow2
  userData: {name: user-data, namespace: metal3}
"##;

#[test]
fn translates_host_to_node_and_deployment() {
    let wanted = Wanted::read(&of(HOST)).unwrap();
    let [machine] = &wanted.machines[..] else { panic!("{wanted:?}") };
    assert_eq!((machine.name.as_str(), machine.is_on), ("host-0", Some(true)));
    assert_eq!(machine.ports, ["52:54:00:ab:cd:01"]);
    let expected = json!({
        "driver": "redfish",
        "boot_interface": "redfish-virtual-media",
        "resource_class": "baremetal",
        "extra": {"labels": {"rack": "7"}},
        "properties": {"root_device": {"serial": "s== A1", "size": ">= 20"}},
        "driver_info": {
            "redfish_address": "http://192.0.2.1:8000",
            "redfish_system_id": "/redfish/v1/Systems/1",
            "redfish_username": "admin",
            "redfish_password": "hunter2",
        },
    });
    assert_eq!(shown(&machine.spec), expected);
    let deployment = machine.deployment.as_ref().unwrap();
    assert_eq!(deployment.config_drive.as_ref().unwrap().user_data, b"#cloud-config");
    assert_eq!(deployment.root_device["size"], ">= 20");
    let image = deployment.image.as_ref().unwrap();
    assert_eq!((image.os_hash_algo.as_str(), image.checksum.as_str()), ("sha256", ""));
}

#[test]
fn keeps_power_if_online_is_unset() {
    let wanted = Wanted::read(&of(&HOST.replace("  online: true\n", ""))).unwrap();
    assert_eq!(wanted.machines[0].is_on, None);
}

#[test]
fn translates_root_device_hints_like_metal3() {
    let hints: RootDeviceHints = serde_json::from_value(json!({
        "deviceName": "/dev/disk/by-path/pci-0000:01:00.0-nvme-1",
        "model": "SSD 980",
        "minSizeGigabytes": 0,
        "wwn": "",
        "rotational": false,
    }))
    .unwrap();
    let expected = json!({
        "by_path": "s== /dev/disk/by-path/pci-0000:01:00.0-nvme-1",
        "model": "<in> SSD 980",
        "rotational": "false",
    });
    assert_eq!(json!(hints.for_ironic()), expected);
    // The cluster rejects root device hints for a deployment that writes no disk.
    let live = HOST.replace("format: qcow2", "format: live-iso");
    let wanted = Wanted::read(&of(&live)).unwrap();
    let deployment = wanted.machines[0].deployment.as_ref().unwrap();
    assert_eq!(deployment.boot_iso, "http://mirror/os.qcow2");
    assert!(deployment.root_device.is_empty());
}

#[test]
fn brackets_ipv6_address_only_in_urls() {
    for (address, key, expected) in [
        ("ipmi://[fd00::5]", "ipmi_address", "fd00::5"),
        ("redfish://[fd00::5]:8000", "redfish_address", "https://[fd00::5]:8000"),
    ] {
        let spec = format!("{{bmc: {{address: '{address}'}}}}");
        let text = format!("kind: BareMetalHost\nmetadata: {{name: h}}\nspec: {spec}\n");
        let wanted = Wanted::read(&of(&text)).unwrap();
        assert_eq!(shown(&wanted.machines[0].spec)["driver_info"][key], expected);
    }
}

#[test]
fn translates_machines_and_templates_to_claims() {
    let spec =
        "{image: {url: 'http://a/b', checksum: ab}, hostSelector: {matchLabels: {rack: '7'}}}";
    let text = format!(
        "kind: Metal3Machine\nmetadata: {{name: a}}\nspec: {spec}\n---\n\
         kind: Metal3MachineTemplate\nmetadata: {{name: b}}\nspec: {{template: {{spec: {spec}}}}}\n"
    );
    let claims = Wanted::read(&of(&text)).unwrap().claims;
    assert_eq!(claims.len(), 2);
    assert_eq!(claims[0].labels["rack"], "7");
    assert_eq!(claims[0].deployment, claims[1].deployment);
}

#[test]
fn rejects_unsupported_fields_by_name() {
    let of_host = |spec: &str| {
        let text = format!("kind: BareMetalHost\nmetadata: {{name: h}}\nspec: {spec}\n");
        Wanted::read(&of(&text)).unwrap_err().to_string()
    };
    let cases = [
        ("{online: true}", "missing field `bmc`"),
        ("{bmc: {address: 'telnet://a'}}", "`telnet://a` has an unknown protocol"),
        ("{bmc: {address: 'ipmi://a', credentialsName: s}}", "secret `s`, which is not among"),
        ("{bmc: {address: 'ipmi://a'}, riad: {}}", "unknown field `riad`"),
        (
            "{bmc: {address: a}, customDeploy: {method: m}}",
            "spec.customDeploy is not supported: give",
        ),
        ("{bmc: {address: a}, raid: {hardwareRAIDVolumes: [{level: '1'}]}}", "needs a Redfish"),
        ("{bmc: {address: a}, raid: {softwareRAIDVolumes: [{level: '2'}]}}", "[0].raid_level"),
        ("{bmc: {address: 'ipmi://a'}, bootMode: bios}", "spec.bootMode `bios` is not one of"),
        ("{bmc: {address: 'ipmi://a'}, rootDeviceHints: {serial: a}}", "unknown field `serial`"),
        ("{bmc: {address: 'ipmi://a'}, image: {url: 'http://a'}}", "checksum is required"),
    ];
    for (spec, said) in cases {
        let error = of_host(spec);
        assert!(error.contains("BareMetalHost `h`") && error.contains(said), "{error}");
    }
    let error = Wanted::read(&of("kind: Pod\nmetadata: {name: p}")).unwrap_err().to_string();
    assert!(error.contains("kind `Pod` is not one of"), "{error}");
}

#[test]
fn hosts_in_use_are_recognised() {
    let annotated = |annotation: &str| {
        HOST.replace("{name: host-0, ", &format!("{{name: host-0, annotations: {{{annotation}}}, "))
    };
    for (text, expected) in [
        (HOST.to_owned(), Usage::Free),
        (format!("{HOST}status: {{provisioning: {{state: available}}}}"), Usage::Free),
        (format!("{HOST}status: {{provisioning: {{state: provisioned}}}}"), Usage::InUse),
        (format!("{HOST}  externallyProvisioned: true"), Usage::InUse),
        (
            annotated(
                r#"baremetalhost.metal3.io/status: '{"provisioning": {"state": "provisioned"}}'"#,
            ),
            Usage::InUse,
        ),
        (annotated("baremetalhost.metal3.io/detached: ''"), Usage::LeftAlone("detached")),
        (annotated("baremetalhost.metal3.io/paused: ''"), Usage::LeftAlone("paused")),
    ] {
        assert_eq!(Wanted::read(&of(&text)).unwrap().machines[0].usage, expected, "{text}");
    }
}

#[test]
fn secrets_are_matched_by_namespace_and_name() {
    let secret = |namespace: &str| {
        format!(
            "kind: Secret\nmetadata: {{name: bmc, namespace: {namespace}}}\nstringData: {{username: u, password: of-{namespace}}}\n---\n"
        )
    };
    let read = |namespace: &str| {
        let host = format!(
            "kind: BareMetalHost\nmetadata: {{name: h, namespace: {namespace}}}\nspec: {{bmc: {{address: 'ipmi://a', credentialsName: bmc}}}}"
        );
        Wanted::read(&of(&format!("{}{}{host}", secret("a"), secret("b"))))
    };
    for namespace in ["a", "b"] {
        let spec = shown(&read(namespace).unwrap().machines[0].spec);
        assert_eq!(spec["driver_info"]["ipmi_password"], format!("of-{namespace}"));
    }
    let refused = read("c").unwrap_err().to_string();
    assert!(refused.contains("not in namespace `c` but in `a`, `b`"), "{refused}");
}

#[test]
fn empty_fields_are_absent_and_wrong_ones_are_named() {
    let read = |spec: &str| {
        let text = format!(
            "kind: Secret\nmetadata: {{name: u, namespace: rack}}\nstringData: {{value: '#!/bin/sh'}}\n---\n\
             kind: BareMetalHost\nmetadata: {{name: h, namespace: rack}}\nspec: {{bmc: {{address: a}}, {spec}}}"
        );
        crate::files::manifests::Wanted::read(&crate::files::manifests::manifest::of(&text))
    };
    let error = read("rootDeviceHints: {minSizeGigabytes: '400'}").unwrap_err().to_string();
    assert!(error.contains("spec.rootDeviceHints.minSizeGigabytes"), "{error}");

    let wanted = read("description: null, image: {url: 'oci://a/b'}, userData: {name: u}").unwrap();
    let request = crate::output::json(&wanted.machines[0].request("h").unwrap());
    assert_eq!(request["config_drive"]["meta_data"]["metal3-namespace"], "rack");
    assert_eq!(request["deploy_interface"], Value::Null);
}

fn host_with(spec: &str) -> Result<Machine, Failure> {
    let text = format!("kind: BareMetalHost\nmetadata: {{name: h}}\nspec: {{{spec}}}");
    Wanted::read(&of(&text)).map(|mut it| it.machines.remove(0))
}

#[test]
fn every_field_meets_its_fate() {
    let refused = host_with("bmc: {address: a}, other: 1").unwrap_err().to_string();
    let fields = fields::FIELDS.iter().filter(|it| !it.name.contains([' ', '.']));
    for fields::Field { name, fate, .. } in fields {
        let is_read = refused.contains(&format!("`{name}`"));
        assert_eq!(is_read, *fate == fields::Fate::Used, "{name}");
        let spec = format!("bmc: {{address: a}}, {name}: x");
        let in_use = format!("{spec}, externallyProvisioned: true");
        match fate {
            fields::Fate::Used => continue,
            fields::Fate::Ignored => assert!(host_with(&spec).unwrap().notes[0].contains(name)),
            fields::Fate::Refused => drop(host_with(&spec).unwrap_err()),
        }
        assert!(host_with(&in_use).unwrap().notes[0].contains(name), "{name}");
    }
}

#[test]
fn address_parts_are_used_or_noted() {
    let host = host_with("bmc: {address: 'ipmi:a:6230?privilegelevel=operator'}").unwrap();
    let expected = json!({"ipmi_address": "a", "ipmi_port": 6230, "ipmi_priv_level": "OPERATOR"});
    assert_eq!((shown(&host.spec)["driver_info"].clone(), host.notes.len()), (expected, 0));
    assert_eq!(host_with("bmc: {address: 'libvirt://a/b?c=d'}").unwrap().notes.len(), 2);
}

#[test]
fn hardware_profile_gives_the_node_its_hints() {
    let hints = |spec: &str| {
        let host = host_with(&format!("bmc: {{address: a}}, hardwareProfile: {spec}")).unwrap();
        (shown(&host.spec)["properties"]["root_device"].clone(), host.notes.len())
    };
    assert_eq!(hints("dell-raid"), (json!({"hctl": "s== 0:2:0:0"}), 0));
    assert_eq!(hints("dell, rootDeviceHints: {wwn: w}"), (json!({"wwn": "s== w"}), 0));
    assert_eq!(hints("unknown"), (Value::Null, 0));
    assert_eq!(hints("acme"), (Value::Null, 1));
}

#[test]
fn translates_raid_like_metal3() {
    let of_raid = |spec: &str| host_with(&format!("bmc: {{address: 'redfish://a'}}, raid: {spec}"));
    let target = |spec| shown(&of_raid(spec).unwrap().spec)["target_raid_config"].clone();
    let software = "{softwareRAIDVolumes: [{level: 1, sizeGibibytes: 9}, {level: '0'}]}";
    let expected = json!([
        {"size_gb": 9, "raid_level": "1", "controller": "software", "is_root_volume": true},
        {"size_gb": "MAX", "raid_level": "0", "controller": "software", "is_root_volume": false},
    ]);
    assert_eq!(target(software)["logical_disks"], expected);
    let hardware = "{hardwareRAIDVolumes: [{level: '5', name: n, rotational: true}]}, \
                    rootDeviceHints: {wwn: w}";
    let expected = json!([{"size_gb": "MAX", "raid_level": "5", "controller": "hardware",
                           "volume_name": "n", "disk_type": "hdd"}]);
    assert_eq!(target(hardware)["logical_disks"], expected);

    assert_eq!(of_raid("{softwareRAIDVolumes: null}").unwrap().raid, None);
    let cleared = of_raid("{hardwareRAIDVolumes: []}").unwrap();
    assert_eq!(cleared.spec.interfaces["raid"], "redfish");
    assert!(cleared.raid.is_some_and(|it| it.levels.is_empty() && !it.is_software));
}

#[test]
fn raid_outlasts_new_hints_and_an_adoption() {
    let raid = "raid: {hardwareRAIDVolumes: [{level: '1'}]}";
    let spec = format!("bmc: {{address: 'redfish://a'}}, {raid}");
    let work = host_with(&spec).unwrap().raid.unwrap();
    let hinted = host_with(&format!("{spec}, rootDeviceHints: {{wwn: w}}")).unwrap();
    assert_eq!(hinted.raid.as_ref(), Some(&work));
    let running = format!("{spec}}}\nstatus: {{provisioning: {{state: provisioned, {raid}}}");
    let extra = shown(&host_with(&running).unwrap().spec)["extra"].clone();
    assert_eq!(extra, json!({"manifest_raid": work.adopted()}));
}

#[test]
fn host_in_use_stops_no_other() {
    let unmanaged = host_with("}\nstatus: {provisioning: {state: unmanaged}").unwrap();
    assert_eq!(unmanaged.usage, Usage::LeftAlone("unmanaged"));
    let spec = "bmc: {address: a}, externallyProvisioned: true, \
                raid: {hardwareRAIDVolumes: [{level: '1'}]}";
    assert!(host_with(spec).unwrap().notes[0].starts_with("spec.raid is ignored"));
}

/// Our own kinds, and those of Metal3 with the fields that [`HOST`] lacks.
const OTHER_SEEDS: [&str; 4] = [
    "kind: List\nitems:\n- kind: Node\n  metadata: &m {name: m1, labels: {os: 22.10}}\n  \
     spec: {driver: fake, extra: {<<: *m}}\n  ports: ['52-54-00-00-00-0A']\n  power: on\n  \
     deployment: {image: {source: 'http://a/b', checksum: ab}}\n",
    r#"{"kind": "Runbook", "metadata": {"name": "CUSTOM_A"},
        "spec": {"steps": [{"interface": "bios", "step": "factory_reset", "order": 1}]}}"#,
    "kind: BareMetalHost\nmetadata: {name: h}\nspec:\n  bootMode: UEFI\n  \
     bmc: {address: 'ipmi://[fd00::5]:6230?privilegelevel=operator'}\n  \
     raid: {softwareRAIDVolumes: [{level: 1, sizeGibibytes: 9}]}\n---\n\
     kind: HostFirmwareSettings\nmetadata: {name: h}\nspec: {settings: {Cores: 4}}\n",
    "kind: Secret\nmetadata: {name: n}\nstringData: {value: 'links: []'}\n---\n\
     kind: Metal3MachineTemplate\nmetadata: {name: t}\nspec: {template: {spec: {\
     image: {url: 'oci://a/b'}, networkData: {name: n}, hostSelector: {matchLabels: {rack: 7}}}}}",
];

#[test]
fn fuzz_manifests() {
    // Parallel iterators then run on this thread, and no other spins while it waits for work.
    let _pool =
        rayon::ThreadPoolBuilder::new().num_threads(1).use_current_thread().build().unwrap();
    let seeds: Vec<_> = OTHER_SEEDS.into_iter().chain([HOST]).collect();
    bessemer_fuzz::check_text(&seeds, |text| {
        let Ok(wanted) = try_of(text).and_then(|it| Wanted::read(&it)) else { return };
        for machine in &wanted.machines {
            assert_eq!(machine.request(&machine.name).is_some(), machine.deployment.is_some());
            // This reads the text again, as the first release did.
            let _ = machine.legacy_deployment.get();
        }
    });
}
