//! Reads config drives with the `ConfigDrive` datasource of Debian's cloud-init.
//!
//! cloud-init is only unpacked. If installed, it would reconfigure this host at its next boot.

use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_configdrive::ConfigDrive;
use serde_json::{Value, json};

const PACKAGES: &str =
    "apt-get update; apt-get install python3-configobj python3-requests python3-yaml";

/// Reads a mounted drive, and converts its network data to cloud-init's configuration.
const READ: &str = r#"
import json, sys
sys.path.insert(0, sys.argv[1] + "/usr/lib/python3/dist-packages")
from cloudinit.sources import DataSourceConfigDrive
from cloudinit.sources.helpers import openstack
found = DataSourceConfigDrive.read_config_drive(sys.argv[2])
print(json.dumps({
    "version": found["version"],
    "metadata": found["metadata"],
    "userdata": found["userdata"].decode(),
    "vendordata": found["vendordata2"],
    "network": openstack.convert_net_json(found["networkdata"], known_macs={"52:54:00:00:00:07": "ens3"}),
}, default=lambda it: it.decode()))
"#;

fn run(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed; is there a need to `{PACKAGES}`? {said}");
    output.stdout
}

/// Debian's package, unpacked once.
fn cloud_init() -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("cloud-init");
    if !directory.exists() {
        let unpacking = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let here = unpacking.path();
        run(Command::new("apt-get").args(["download", "cloud-init"]).current_dir(here));
        run(Command::new("sh").args(["-c", "dpkg -x cloud-init_*.deb root"]).current_dir(here));
        std::fs::rename(here.join("root"), &directory).unwrap();
    }
    directory
}

/// Puts all files of a volume into a directory, with the names that Linux shows.
fn extract(iso: &Path, directory: &Path) {
    let isoinfo =
        |more: &[&str]| run(Command::new("isoinfo").arg("-i").arg(iso).arg("-R").args(more));
    let paths = String::from_utf8(isoinfo(&["-f"])).unwrap();
    let holds = |path: &str| paths.lines().any(|other| other.starts_with(&format!("{path}/")));
    for path in paths.lines().filter(|path| !holds(path)) {
        let file = directory.join(path.trim_start_matches('/'));
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, isoinfo(&["-x", path])).unwrap();
    }
}

fn read(drive: &Path) -> Value {
    // Only the system's Python sees Debian's packages.
    let mut command = Command::new("/usr/bin/python3");
    let output = run(command.args(["-c", READ]).arg(cloud_init()).arg(drive));
    serde_json::from_slice(&output).unwrap()
}

#[test]
fn cloud_init_reads_all_documents() {
    let fields = |value: Value| value.as_object().unwrap().clone();
    let network_data = json!({
        "links": [{"id": "nic0", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:07", "mtu": 9000}],
        "networks": [{
            "id": "net0", "link": "nic0", "type": "ipv4", "ip_address": "10.0.7.12", "netmask": "255.255.255.0",
            "routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "10.0.7.1"}],
        }],
        "services": [{"type": "dns", "address": "10.0.0.53"}],
    });
    let drive = ConfigDrive {
        meta_data: fields(json!({
            "uuid": "5f0c2a2e-0000-4000-8000-000000000007", "name": "rack-1-07", "hostname": "ahab",
            "public_keys": {"me": "ssh-ed25519 AAAA me"},
        })),
        network_data: Some(fields(network_data)),
        user_data: b"#cloud-config\npackages: [vim]\n".to_vec(),
        vendor_data: Some(fields(json!({"cloud-init": "#cloud-config\n{}"}))),
    };

    let directory = tempfile::tempdir().unwrap();
    let (iso, mounted) = (directory.path().join("drive.iso"), directory.path().join("mounted"));
    std::fs::write(&iso, drive.build().unwrap()).unwrap();
    extract(&iso, &mounted);
    // Installers get a seed directory instead of a drive.
    let seed = directory.path().join("seed");
    let latest = seed.join("openstack/latest");
    std::fs::create_dir_all(&latest).unwrap();
    for (name, content) in drive.documents() {
        std::fs::write(latest.join(name), content).unwrap();
    }

    for place in [mounted, seed] {
        let found = read(&place);
        assert_eq!(found["version"], 2);
        assert_eq!(found["metadata"]["local-hostname"], "ahab", "{found}");
        assert_eq!(found["metadata"]["instance-id"], "5f0c2a2e-0000-4000-8000-000000000007");
        assert_eq!(found["metadata"]["public_keys"]["me"], "ssh-ed25519 AAAA me");
        assert_eq!(found["userdata"], "#cloud-config\npackages: [vim]\n");
        assert_eq!(found["vendordata"]["cloud-init"], "#cloud-config\n{}");
        let network = &found["network"]["config"];
        assert_eq!(network[0]["name"], "ens3", "{network}");
        assert_eq!(network[0]["mtu"], 9000);
        assert_eq!(network[0]["subnets"][0]["address"], "10.0.7.12");
        assert_eq!(network[1], json!({"type": "nameserver", "address": "10.0.0.53"}));
    }
}
