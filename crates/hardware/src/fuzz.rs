//! Fuzzes the parsers of `ipmitool`'s output, and the repair of a BMC's JSON. Each gets every input.

use crate::ipmi::{field, health, tool};
use crate::redfish::json;

const SEEDS: [&[u8]; 6] = [
    b"CPU1 Temp | 01h | ucr | 3.1 | 96 degrees C\n\
      PS1 Status | C8h | ok | 10.1 | Presence detected, Failure detected\n",
    b"  1a | 05/12/2024 | 10:22:01 | Power Supply PS1 | Failure detected | Asserted\n",
    b"Firmware Revision : 2.10\nManufacturer ID : 674\n",
    b"Running Get VSO Capabilities my_addr 0x22\nInvalid completion code received: Invalid command\n\
      Discovered IPMB address 0x0\nRAW REQ\nUnable to get status: Node busy",
    b"\xef\xbb\xbf{\"Tag\": \"C:\\x\x01\xff\\\"\",\n\"Members\": [1, null]}\0",
    br"\ud83d\ude00\ud800\u0041\n\q",
];

#[test]
fn fuzz_bmc_output() {
    bessemer_fuzz::check(&SEEDS, |bytes| {
        ipmitool(&String::from_utf8_lossy(bytes));
        let _ = json::parse(bytes);
        // Whatever a string holds, the properties after it stay readable.
        let mut body = br#"{"Tag": ""#.to_vec();
        body.extend(bytes.iter().filter(|byte| **byte != b'"'));
        body.extend_from_slice(br#" ", "PowerState": "On"}"#);
        assert_eq!(json::parse(&body).unwrap()["PowerState"], "On");
    });
}

fn ipmitool(output: &str) {
    let sensors = output.lines().filter_map(health::sensor).map(|it| [it.name, it.unit]);
    let entries = output.lines().filter_map(health::entry).map(|it| [it.at, it.message]);
    for text in sensors.chain(entries).flatten() {
        assert!(!text.contains(char::is_control), "{text:?}");
    }
    let _ = field(output, "Manufacturer ID");
    assert!(tool::without_probes(output).count() <= output.lines().count());
}
