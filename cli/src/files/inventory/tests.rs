use std::io::{Cursor, Write};

use clap::ValueEnum;
use serde_json::{Map, Value, json};

use super::columns::{Field, meaning};
use super::{Machine, Options, Unreadable, machine};

fn machines(bytes: &[u8], options: &Options) -> Vec<(String, Machine)> {
    let entries = super::read(bytes, options).unwrap().entries.into_iter();
    entries.map(|(place, entry)| (place, machine(entry, options))).collect()
}

/// Name, driver, `driver_info` and MAC addresses of each machine, or its place and problems.
fn read(bytes: &[u8]) -> Vec<Value> {
    let one = |(place, machine): (_, Machine)| {
        let new = crate::output::json(&machine.request);
        if machine.problems.is_empty() {
            json!([
                new["name"],
                new["spec"]["driver"],
                new["spec"]["driver_info"],
                new["port_addresses"]
            ])
        } else {
            format!("{place}: {}", machine.problems.join("; ")).into()
        }
    };
    machines(bytes, &Options::default()).into_iter().map(one).collect()
}

fn refusal(text: &str) -> Unreadable {
    super::read(text.as_bytes(), &Options::default()).unwrap_err()
}

fn expected(driver: &str, password: &str) -> Value {
    let info: Map<_, _> = [("address", "10.0.7.1"), ("username", "root"), ("password", password)]
        .into_iter()
        .map(|(key, value)| (format!("{driver}_{key}"), value.into()))
        .collect();
    json!(["n1", driver, info, ["52:54:00:ab:00:01"]])
}

#[test]
fn tables_are_read_as_spreadsheets_save_them() {
    let utf16: Vec<_> =
        "\u{feff}Server\tiLO\tLogin\tPassword\tMAC 1\r\nn1\t10.0.7.1\troot\té;1\t525400AB0001\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
    for file in [
        "hostname,bmc_ip,bmc_username,bmc_password,mac\nn1,10.0.7.1,root,é;1,52:54:00:ab:00:01\n".as_bytes(),
        b"\xef\xbb\xbfsep=;\r\nRack 7, delivery\r\n\r\nHost name;Management IP;iDRAC9 IP;iDRAC MAC;User;Password;PXE MAC\r\nn1;10.1.0.1;10.0.7.1;x;root;\"\xc3\xa9;1\";5254.00ab.0001\r\n;;;;;;\r\n",
        &utf16,
    ] {
        assert_eq!(read(file), [expected("redfish", "é;1")]);
    }
}

#[test]
fn inventories_are_read() {
    for file in [
        r#"{"nodes": [{"name": "n1", "pm_type": "pxe_ipmitool", "pm_addr": "10.0.7.1", "pm_user": "root", "pm_password": 1234, "mac": ["52-54-00-AB-00-01"], "cpu": "4"}]}"#,
        "n1:\n  driver: ipmi\n  nics: [{mac: '52:54:00:ab:00:01'}]\n  driver_info:\n    power: {ipmi_address: 10.0.7.1, ipmi_username: root, ipmi_password: 1234}",
        "chassis:\n- nodes:\n  - {name: n1, driver: ipmi, ports: [{address: '52:54:00:ab:00:01'}], driver_info: {ipmi_address: 10.0.7.1, ipmi_username: root, ipmi_password: '1234'}}",
    ] {
        assert_eq!(read(file.as_bytes()), [expected("ipmi", "1234")]);
    }
}

#[test]
fn every_bad_row_is_named_with_all_its_problems() {
    let found = read(b"name,bmc,mac,driver\n\na,10.0.7.300,5.254E+11,\nb,,,\nc,10.0.7.1,,abacus\n");
    assert_eq!(
        found[0],
        "row 3: `5.254E+11` is not a MAC address; driver_info.redfish_address `10.0.7.300` is not an address such as https://10.0.0.1"
    );
    assert_eq!(found[1], "row 4: it has no BMC address");
    assert!(
        found[2].as_str().unwrap().starts_with("row 5: driver `abacus` is not one of"),
        "{}",
        found[2]
    );
}

#[test]
fn the_hosts_address_is_never_taken_for_the_bmcs() {
    let table = |header: &str| format!("Name,IP,{header}\nn1,10.1.0.1,10.0.7.1\n");
    for header in ["IP iDRAC", "IP (BMC)", "CIMC IP", "iLO/iDRAC", "IP address (iLO 5)", "OOB IP"] {
        assert_eq!(read(table(header).as_bytes())[0][2]["redfish_address"], "10.0.7.1", "{header}");
    }
    for header in ["Fernwartung", "Mgmt IP", "Address", "SP"] {
        assert!(refusal(&table(header)).to_string().contains("--column"), "{header}");
        let options = Options {
            columns: vec![format!("address={header}").parse().unwrap()],
            ..Options::default()
        };
        let inventory = super::read(table(header).as_bytes(), &options).unwrap();
        assert_eq!(inventory.entries[0].1["pm_addr"], "10.0.7.1");
        assert_eq!(inventory.mapping[1], format!("column `{header}`: BMC address"));
    }
    for table in [
        "Name,IP Address\nn1,10.1.0.1/24",
        "Name,IP,BMC password\nn1,10.1.0.1,x",
        "hostname,mac,ip_address,netmask,gateway\nn1,525400ab0001,10.1.0.1,255.0.0.0,10.0.0.1",
        "Hostname,IP\nn1,10.1.0.1",
        "Hostname,Mgmt IP,BMC User,BMC Password\nn1,10.1.0.1,root,x",
        "Hostname,IP,Mgmt User,Mgmt Password\nn1,10.1.0.1,root,x",
        "hostname,mac,ip\nn1,525400ab0001,10.1.0.1",
        "name,mgmt ip,user,password,os\nn1,10.1.0.1,root,x,debian",
        "VLAN,address,user,password\n7,10.1.0.1,root,x",
    ] {
        assert!(matches!(refusal(table), Unreadable::MayBeHost(_)), "{table}");
    }
}

#[test]
fn plain_address_is_the_bmcs_in_a_table_of_logins() {
    let table = b"name,ip,user,password,mac,notes\nn1,10.0.7.1,root,x,525400ab0001,\n";
    assert_eq!(read(table), [expected("redfish", "x")]);
}

#[test]
fn name_of_a_field_is_its_header() {
    let field_of = |header: &str| meaning(header, &Options::default()).0;
    for field in Field::value_variants() {
        // A column that may hold a secret is stored only on request.
        let expected = Some(*field).filter(|it| ![Field::Extra, Field::Ignore].contains(it));
        let options = Options { scans: Field::OF_SCAN.contains(field), ..Options::default() };
        assert_eq!(meaning(&field.to_string(), &options).0, expected);
    }
    assert_eq!(field_of("system_id"), None);
    let info = |table: &str| read(table.as_bytes()).remove(0)[2].clone();
    assert_eq!(info("bmc,port,driver\nb,624,ipmi")["ipmi_port"], "624");
    assert_eq!(info("bmc,ToR,Port,driver\nb,s,12,ipmi"), json!({"ipmi_address": "b"}));
}

#[test]
fn table_in_a_code_page_is_refused() {
    let windows_1250 = b"name,bmc,rack\r\nn1,10.0.7.1,\xa3\xf3d\x9f\r\n";
    let error = super::read(windows_1250, &Options::default()).unwrap_err().to_string();
    assert!(error.ends_with("(line 2); save it as UTF-8"), "{error}");
}

#[test]
fn rows_and_cells_do_not_vanish() {
    for rows in
        ["a,\"x\nb,y\n", "a,\"x\nb,\"y\n", "a,\"x\nb,y\"\n", "a,\"x\"y", "a,ab,cd", "a,ab,\nb,y"]
    {
        let message = refusal(&format!("bmc,password\n{rows}")).to_string();
        assert!(message.starts_with("row 2 "), "{rows}: {message}");
    }
    assert_eq!(read(b"bmc,password\na,\"\"\"x,\"\n")[0][2]["redfish_password"], "\"x,");
    assert!(matches!(refusal("name,bmc,notes\na,a,\"\nb,b,\"\n"), Unreadable::Quote(2)));
    let swapped = refusal("bmc,user,password\na,b,c\nbmc,password,user\n");
    assert!(matches!(swapped, Unreadable::SecondHeader(_)));
    let file = b"Title\nbmc,password,,Rack\n#a,x,,\nb,x ,1,7\n";
    let warnings = super::read(file, &Options::default()).unwrap().warnings.join("\n");
    for part in ["rows above", "number 3", "`Rack`", "row 3 is left out", "row 4: the spaces"] {
        assert!(warnings.contains(part), "{part}: {warnings}");
    }
}

#[test]
fn addresses_get_the_form_that_their_driver_reads() {
    let info = |address| read(format!("name,bmc\nn1,{address}").as_bytes()).remove(0)[2].clone();
    assert_eq!(info("fd00::1/64"), json!({"redfish_address": "[fd00::1]"}));
    assert_eq!(
        info("ipmi://[fd00::1]:6235"),
        json!({"ipmi_address": "fd00::1", "ipmi_port": "6235"})
    );
    for wrong in ["TBD", "N/A", "-", "10.0.7", "10.0.7.1-9", "ipmi://a:b", "root:pw@10.0.7.1"] {
        assert_eq!(info(wrong), Value::Null, "{wrong}");
    }
}

#[test]
fn the_lists_of_other_tools_are_read() {
    for (driver, file) in [
        (
            "ipmi",
            "platform: {baremetal: {hosts: [{name: n1, bootMACAddress: 5254.00ab.0001, bmc: {address: 10.0.7.1, username: root, password: x}}]}}",
        ),
        (
            "ipmi",
            "- {hostname: n1, power_type: ipmi, boot_interface: {mac_address: 525400ab0001}, power_parameters: {power_address: 10.0.7.1, power_user: root, power_pass: x, mac_address: 525400ab0002}}",
        ),
        (
            "redfish",
            "- {name: n1, driver: PXE_iLO, mac: 525400ab0001, driver_info: {ilo_address: 10.0.7.1, ilo_username: root, ilo_password: x}}",
        ),
    ] {
        assert_eq!(read(file.as_bytes()), [expected(driver, "x")]);
    }
    let netbox = b"results: [{name: n1, primary_ip: {address: 10.1.0.1/24}, oob_ip: {address: 10.0.7.1/24}}]";
    assert_eq!(read(netbox)[0][2], json!({"redfish_address": "10.0.7.1"}));
    let maas = b"hostname,power_type,power_driver,power_address\nn1,ipmi,LAN,10.0.7.1";
    assert_eq!(
        read(maas)[0][2],
        json!({"ipmi_address": "10.0.7.1", "ipmi_protocol_version": "1.5"})
    );
}

#[test]
fn fields_are_kept_or_named() {
    let file = b"- {pm_addr: a, properties: {cpus: 2}, root_device: {serial: S}, rack: 7, ports: [{address: 525400ab0001, pxe_enabled: 'False', speed: 1}]}";
    let (_, machine) = machines(file, &Options::default()).remove(0);
    let properties = &crate::output::json(&machine.request)["spec"]["properties"];
    assert_eq!(*properties, json!({"cpus": 2, "root_device": {"serial": "S"}}));
    assert_eq!(machine.ports[0].pxe_enabled, Some(false));
    assert_eq!(machine.lost, ["speed of a port", "rack"]);
}

#[test]
fn protections_in_entries_of_other_products_are_applied_or_refused() {
    let read =
        |entry: &str| machines(format!("- {entry}").as_bytes(), &Options::default()).remove(0).1;
    let openshift = "hostName: n1, bmcAddress: 10.0.7.1";
    for (mode, is_cleaned) in [("disabled", false), ("metadata", true)] {
        let machine = read(&format!("{{{openshift}, automatedCleaningMode: {mode}}}"));
        assert_eq!(machine.request.spec.unwrap().automated_clean, Some(is_cleaned));
    }
    for (entry, expected) in [
        (format!("{{{openshift}, automatedCleaningMode: never}}"), "neither metadata nor disabled"),
        (
            format!("{{{openshift}, skip_block_devices: [{{serial: S}}]}}"),
            "properties.skip_block_devices",
        ),
        ("{hostname: n1, power_address: 10.0.7.1, protected: true}".into(), "the field protected"),
        (
            "{pm_addr: 10.0.7.1, automatedCleaningMode: disabled}".into(),
            "the field automated_clean",
        ),
    ] {
        let problems = read(&entry).problems;
        assert!(problems.iter().any(|it| it.contains(expected)), "{entry}: {problems:?}");
    }
}

#[test]
fn a_workbook_that_unpacks_too_far_is_refused() {
    let mut book = zip::ZipWriter::new(Cursor::new(Vec::new()));
    book.start_file("xl/sharedStrings.xml", zip::write::SimpleFileOptions::default()).unwrap();
    book.write_all(&vec![0; 129 << 20]).unwrap();
    let book = book.finish().unwrap().into_inner();
    assert!(matches!(super::read(&book, &Options::default()), Err(Unreadable::TooLarge)));
}

#[test]
fn columns_with_the_same_header_must_be_renamed() {
    let refused = refusal("name,bmc ip,BMC IP\nn1,10.0.7.1,10.0.7.2");
    assert!(matches!(refused, Unreadable::SameHeader(_)), "{refused}");
}
