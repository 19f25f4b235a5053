//! Fuzzes the files that users give to commands, other than manifests. The first byte of an input
//! chooses the parser.

use std::time::SystemTime;

use crate::commands::event::archive;
use crate::commands::event::chain::Witness;
use crate::files::inventory::leases::Leases;
use crate::files::inventory::{self, Options};
use crate::files::ironic_config::{self, effective};

const SEEDS: [&str; 13] = [
    "0sep=;\r\nRack 7\r\n\r\nHost name;iDRAC9 IP;User;Password;PXE MAC\r\n\
     n1;10.0.7.1;root;\"a;\"\"1\";5254.00ab.0001\r\n#n2;;;;\r\n",
    "0name,bmc,port,driver,serial\nn1,ipmi://[fd00::1]:6235,624,ipmi,S1\n",
    r#"0{"nodes": [{"name": "n1", "pm_type": "pxe_ipmitool", "pm_addr": "10.0.7.1",
        "root_device": {"serial": "S"}, "ports": [{"address": "525400ab0001"}]}]}"#,
    "0hosts: [{name: n1, bmc: {address: 10.0.7.1}, bootMode: UEFI, rootDeviceHints: {wwn: w}}]",
    "0- {hostname: n1, power_type: ipmi, power_parameters: {power_address: 10.0.7.1}}\n\
     - {name: n2, oob_ip: {address: 10.0.7.2/24}}",
    "1serial,bmc_mac,password\nS1,52:54:00:ab:00:01,x\n",
    "21767225601 52:54:00:00:00:01 10.0.0.1 a *\nduid 00:01",
    "2lease 10.0.0.1 {\n  ends 4 2026/01/01 00:00:01;\n  binding state active;\n  \
     hardware ethernet 52:54:00:00:00:01;\n}\n",
    "2address,hwaddr,valid_lifetime,expire,state\n10.0.0.1,52:54:00:00:00:01,60,1767225601,0\n",
    "3[DEFAULT]\nenabled_deploy_interfaces = direct,\n  iscsi\n[conductor]\n\
     clean_callback_timeout: 0\nclean_step_priority_override = deploy.erase_devices:0\n\
     automated_cleaning_step_source = hybrid\nautomated_cleaning_runbook = CUSTOM_A\n",
    "4{\"hash\":\"00ff\",\"record\":{\"revision\":7,\"subject\":\"node/1\",\"sequence\":2,\
     \"at\":1,\"actor\":\"a\",\"command_id\":\"c\",\"event\":{\"type\":\"node.deleted\"}}}\n",
    "40f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f@7",
    "5# team\nno-pty ssh-ed25519 \
     AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me\n",
];

#[test]
fn fuzz_user_files() {
    bessemer_fuzz::check(&SEEDS, |input| {
        let Some((choice, bytes)) = input.split_first() else { return };
        let text = String::from_utf8_lossy(bytes);
        match choice % 6 {
            0 => machines(bytes, &Options::default()),
            1 => machines(bytes, &Options { scans: true, ..Options::default() }),
            2 => {
                let _ = Leases::default().add(&text, SystemTime::UNIX_EPOCH);
            }
            3 => ironic_conf(&text),
            4 => {
                let _ = (archive::parse(&text), text.parse::<Witness>());
            }
            _ => ssh_keys(&text),
        }
    });
}

fn machines(bytes: &[u8], options: &Options) {
    let Ok(found) = inventory::read(bytes, options) else { return };
    for (_, entry) in found.entries {
        let _ = inventory::machine(entry, options);
    }
}

fn ironic_conf(text: &str) {
    let Ok(given) = ironic_config::options(text) else { return };
    let Ok(options) = effective::with_defaults(given) else { return };
    let (_, mut left_out) = ironic_config::translate(&options);
    let _ = effective::warnings(&options, &mut left_out);
}

fn ssh_keys(text: &str) {
    let Ok(keys) = bessemer_wire::ssh_key::parse(text) else { return };
    assert!(keys.iter().all(|key| text.contains(key.as_str()) && !key.contains('\n')));
}
