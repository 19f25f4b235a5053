//! The levels `read` and `boot` of `bessemer qualify`, and its archive.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use bessemer_testkit::binary;
use bessemer_testkit::redfish::{Archive, Behaviour, Boot, Recorded, RedfishBmc, RedfishSimulator};
use futures::{StreamExt, stream};
use regex::Regex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

use super::{example, recorded_bmcs, recordings};
use crate::redfish_site::said;

const MAC: &str = "52:54:00:be:55:e3";
const DISK_SERIAL: &str = "MARKDISK77031";
const DISK_DATA: &[u8] = b"data of the machine's owner";

/// A BMC whose machine runs an agent with the settings that it has booted.
struct Server {
    bmc: RedfishBmc,
    home: TempDir,
    /// A loopback address on which the usual ports are free.
    host: String,
    machine: JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.machine.abort();
    }
}

impl Server {
    fn start(recorded: Recorded) -> Self {
        bessemer_runtime::install_tls_provider();
        let simulator = RedfishSimulator::start(1).unwrap();
        let bmc = simulator.bmcs()[0].clone();
        bmc.serve(recorded);
        bmc.service().has_login = true;
        let port: u16 = bmc.address.rsplit(':').next().unwrap().parse().unwrap();
        let host = format!("127.65.{}.{}", port >> 8, port & 0xff);
        let home = tempfile::tempdir().unwrap();
        let iso = format!("{:4096}", "# bessemer: the network of this machine");
        let udev = format!("E:ID_SERIAL_SHORT={DISK_SERIAL}\n");
        for (name, content) in [
            ("vmlinuz", "kernel"),
            ("initramfs.zst", "ramdisk"),
            ("cmdline", "quiet"),
            ("inputs", ""),
            ("bessemer-ramdisk.iso", &iso),
            ("password", "secret"),
            ("disk.udev", &udev),
        ] {
            fs::write(home.path().join(name), content).unwrap();
        }
        std::os::unix::fs::symlink(".", home.path().join("arm64")).unwrap();
        fs::write(home.path().join("disk"), DISK_DATA.repeat(1 << 17)).unwrap();
        let machine = tokio::spawn(run_machine(simulator, home.path().to_owned(), host.clone()));
        Self { bmc, home, host, machine }
    }

    /// Returns the report and the archive.
    async fn qualify(&self, arguments: &str) -> (Value, Archive) {
        let output = Command::new(binary("bessemer"))
            .args(arguments.split_whitespace().chain(["-o", "json"]))
            .current_dir(self.home.path())
            .kill_on_drop(true)
            .output();
        let output = output.await.unwrap();
        let report: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", said(&output)));
        assert_eq!(output.status.success(), failures(&report).is_empty(), "{}", said(&output));
        let archive = self.home.path().join(report["archive"].as_str().unwrap());
        (report, Archive::open(&archive).unwrap())
    }

    /// Runs the level `read`, and then the command that it prints.
    async fn read_and_boot(&self) -> (Value, Archive) {
        let Self { bmc, host, .. } = self;
        let system = bmc.recorded(|it| it.system.clone());
        let arguments = format!(
            "qualify {} --username admin --password-file password --address {host} --ramdisk-dir . \
             --port {MAC} --driver-info redfish_system_id={system} --driver-info boot_seconds=40",
            bmc.address
        );
        let (report, _) = self.qualify(&arguments).await;
        assert_eq!(failures(&report), [""; 0], "{report:#}");
        assert_eq!(self.changes(), [""; 0], "{}", report["model"]);
        let next = report["next"]["command"].as_str().unwrap().strip_prefix("bessemer ").unwrap();
        let result = self.qualify(&next.replace("-boot proxy", "-boot external")).await;
        assert!(fs::read(self.home.path().join("disk")).unwrap() == DISK_DATA.repeat(1 << 17));
        result
    }

    fn changes(&self) -> Vec<String> {
        self.bmc.orders().into_iter().filter(|it| !it.contains("/Sessions")).collect()
    }

    /// The state that a qualification must leave as it was.
    fn state(&self) -> Value {
        self.bmc.recorded(|bmc| {
            json!({
                "power": bmc.system()["PowerState"],
                "mode": bmc.system()["Boot"]["BootSourceOverrideMode"].as_str().unwrap_or("UEFI"),
                "override": bmc.boot_override(),
                "media": bmc.media(),
                "bios": bmc.bios(),
                "firmware": bmc.installed.len(),
            })
        })
    }
}

async fn run_machine(simulator: RedfishSimulator, home: PathBuf, host: String) {
    let mut switches = simulator.switched();
    let mut agent: Option<Child> = None;
    while let Some(switch) = switches.recv().await {
        drop(agent.take());
        let url = match switch.boots {
            Some(Boot::Cd) => simulator.bmcs()[0].recorded(|it| it.media().concat()),
            Some(Boot::Network) => format!("http://{host}:6387/v1/boot.ipxe?mac={MAC}"),
            _ => continue,
        };
        // A restored machine may boot a medium of its recording, which is not fetched.
        if url.contains(&host) {
            agent = start_agent(&home, &url).await;
        }
    }
}

async fn start_agent(home: &Path, url: &str) -> Option<Child> {
    let client = bessemer_runtime::http_client().tls_danger_accept_invalid_certs(true);
    let booted = client.build().unwrap().get(url).send().await.ok()?.text().await.ok()?;
    let setting = |name: &str| {
        Some(Regex::new(&format!(r"{name}[ =](\S+)")).unwrap().captures(&booted)?[1].to_owned())
    };
    let mut agent = Command::new(binary("bessemer-agent"));
    agent.args(["--mac", MAC, "--disk", "disk", "--state-dir", "memory"]).current_dir(home);
    agent.env("BESSEMER_API_URLS", setting("api_urls")?);
    std::fs::create_dir_all(home.join("memory")).unwrap();
    std::fs::write(home.join("memory/boot-token"), setting("token")?).unwrap();
    agent.env("BESSEMER_CA_SHA256", setting("ca_sha256")?);
    Some(agent.stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap())
}

fn failures(report: &Value) -> Vec<&str> {
    let rows = report["checks"].as_array().unwrap().iter();
    rows.filter(|it| it["result"] == "failed").map(|it| it["check"].as_str().unwrap()).collect()
}

/// Returns the ways in which the result is wrong.
async fn check_recording((name, recorded): (String, Recorded)) -> Vec<String> {
    let had_drives = !recorded.drives().is_empty();
    let server = Server::start(recorded);
    let mut before = server.state();
    let (mut report, mut archive) = server.read_and_boot().await;
    if archive.files["summary.txt"].contains("no ResetType GracefulShutdown is allowed") {
        assert_eq!(server.changes(), [""; 0], "{name}");
        // The documentation requires the machine to be off.
        server.bmc.recorded(|it| it.tree.edit(&it.system)["PowerState"] = "Off".into());
        before = server.state();
        (report, archive) = server.read_and_boot().await;
    }
    let advertises = |what: &str| report["advertised"].as_array().unwrap().contains(&what.into());
    let boots = advertises("ISO") || advertises("PXE");
    let loses_override = boots && before["power"] == "On" && before["override"][1] == "Once";
    if loses_override {
        before["override"] = Value::Null;
    }
    // A medium without a URL cannot be inserted again.
    let media = before["media"].as_array_mut().unwrap();
    let loses_medium = media.extract_if(.., |url| boots && *url == "").count() > 0;
    let expected = [
        ("boot setup", !boots),
        // The simulator has no serial console.
        ("console", boots && advertises("console")),
        ("restoration", loses_override || loses_medium || (advertises("ISO") && !had_drives)),
    ];
    let expected: Vec<_> = expected.iter().filter(|it| it.1).map(|it| it.0).collect();
    println!("{name}: failed {:?}, not restored {}", failures(&report), report["not_restored"]);
    let mut wrong = Vec::new();
    if failures(&report) != expected || (boots && report["disks"][0]["serial"] != DISK_SERIAL) {
        wrong.push(archive.files["summary.txt"].clone());
    }
    let after = server.state();
    let keys = before.as_object().unwrap().keys().filter(|key| before[key] != after[key]);
    wrong.extend(keys.map(|key| format!("{key} was {}, and is {}", before[key], after[key])));
    let allowed =
        Regex::new(r#"(?i)ResetType|\{"Boot":|VirtualMedia|/VM1/|ServerBoot|RMediaState"#).unwrap();
    wrong.extend(server.changes().into_iter().filter(|it| !allowed.is_match(it)));
    // The pseudonyms must not change the simulator's behaviour. A tree does not show a variant's.
    let replayed = Recorded::new(archive.tree.clone());
    let is_variant = recordings(".json").iter().all(|it| it.0 != name);
    if !is_variant && server.bmc.recorded(|it| it.behaviours != replayed.behaviours) {
        wrong.push("the archive's tree is of another vendor".to_owned());
    }
    wrong.extend(archive.differences().into_iter().filter(|_| !is_variant));
    wrong.iter().map(|it| format!("{name}: {it}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs recordings: set BESSEMER_BMC_TREES, and run the shard full-7"]
async fn recorded_bmcs_are_qualified_and_restored() {
    let results = stream::iter(recorded_bmcs()).map(check_recording).buffer_unordered(3);
    let wrong = results.concat().await;
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Replays the archives. `NAME.known` lists the differences that a maintainer has accepted.
pub(super) fn check_archives() {
    let mut wrong = Vec::new();
    for (name, file) in recordings(".tar.gz") {
        let known =
            fs::read_to_string(file.with_file_name(format!("{name}.known"))).unwrap_or_default();
        let found = Archive::open(&file).unwrap().differences();
        let lines = found.iter().map(|it| format!("{name}: {it}"));
        wrong.extend(lines.filter(|line| !known.lines().any(|it| it == line)));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_reports_each_request_on_which_the_simulator_differs() {
    let (_, archive) = Server::start(Recorded::new(example())).read_and_boot().await;
    assert_eq!(archive.differences(), [""; 0]);

    let mut stricter = Recorded::new(example());
    stricter.behaviours.insert(Behaviour::NeedsFullBoot);
    let (report, archive) = Server::start(stricter).read_and_boot().await;
    assert_eq!(failures(&report), [""; 0], "{report:#}");
    let refused = archive.requests.iter().enumerate().filter(|it| it.1["status"] == 400);
    let line = "PATCH /redfish/v1/Systems/1: the BMC responded with 400, the simulator with 204";
    let refused: Vec<_> = refused.map(|it| it.0 + 1).collect();
    // Each refused override is read back, and only the simulator has applied it.
    let read_back = [
        "/Boot/BootSourceOverrideTarget is \"None\" in the BMC, \"Cd\" in the simulator; \
         /Boot/BootSourceOverrideEnabled is \"Disabled\" in the BMC, \"Once\" in the simulator",
        "/Boot/BootSourceOverrideTarget is \"Cd\" in the BMC, \"None\" in the simulator",
    ];
    assert_eq!(refused.len(), read_back.len());
    let pairs = refused.iter().zip(read_back).map(|(number, values)| {
        let read = format!("request {}, GET /redfish/v1/Systems/1: {values}", number + 1);
        [format!("request {number}, {line}"), read]
    });
    let expected: Vec<_> = pairs.flatten().collect();
    assert_eq!(archive.differences(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_has_every_request_and_no_planted_identifier() {
    let planted = [
        ("Systems/1", "SerialNumber", "MARKSYS41907"),
        ("Systems/1", "UUID", "7be55e3a-1b2c-4d5e-8f60-a1b2c3d4e5f6"),
        ("Systems/1", "SKU", "MARK7Q2"),
        ("Systems/1", "AssetTag", "mark-asset-88"),
        ("Systems/1", "HostName", "markhost"),
        ("Systems/1", "Name", "mark's payroll server"),
        ("Systems/1/EthernetInterfaces/1", "MACAddress", "B4:96:91:7A:3C:5E"),
        ("Systems/1/EthernetInterfaces/1", "FQDN", "markbmc.markcorp.de"),
        ("Systems/1/EthernetInterfaces/1", "Gateway", "10.213.77.254"),
        ("Systems/1/EthernetInterfaces/1", "IPv6DefaultGateway", "fd77:3c5e::1"),
        ("Chassis/1", "Rack", "markrack12"),
        ("Chassis/1/Drives/0", "SerialNumber", "MARKDRIVE0"),
        ("Chassis/1/Drives/0", "DurableName", "5000C500A1B2C3D4"),
        ("Systems/1/VirtualMedia/2", "Image", "http://markuser:markpass@markfiler/markpath/a.iso"),
        ("Managers/1", "Description", "ask mark@markcorp.de about markhost, or marksys41907"),
    ];
    let mut tree = example();
    for (path, key, value) in planted {
        tree.edit(&format!("/redfish/v1/{path}"))[key] = value.into();
    }
    let server = Server::start(Recorded::new(tree));
    let (report, archive) = server.read_and_boot().await;
    assert_eq!(failures(&report), [""; 0], "{report:#}");
    assert_eq!(report["disks"][0]["serial"], DISK_SERIAL);
    assert_eq!(report["serial_number"], "MARKSYS41907");

    let others = ["mark", "\"secret\"", MAC, &server.host, "127.64.0.1"];
    for (name, text) in &archive.files {
        for marker in planted.iter().map(|it| it.2).chain(others) {
            let found = text.lines().find(|it| it.to_lowercase().contains(&marker.to_lowercase()));
            assert_eq!(found, None, "{name} has {marker}");
        }
    }
    let serial = archive.tree.get("/redfish/v1/Systems/1")["SerialNumber"].as_str().unwrap();
    assert_eq!(serial.len(), "MARKSYS41907".len());
    for name in ["summary.txt", "report.json", "tree-after.json", "requests.jsonl"] {
        assert!(archive.files[name].contains(serial), "{name} has another pseudonym");
    }
    assert!(
        archive
            .files
            .iter()
            .any(|(name, text)| name.ends_with("inspect.log") && text.contains(" agent "))
    );

    let received = server.bmc.service().requests.len();
    let arguments =
        format!("qualify {} --username admin --password-file password", server.bmc.address);
    let (_, archive) = server.qualify(&arguments).await;
    assert_eq!(archive.requests.len(), server.bmc.service().requests.len() - received);
    assert!(archive.requests.iter().all(|it| it["elapsed_ms"].is_u64()));
}

#[test]
fn archive_of_0_3_opens() {
    let file =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../release/compat/frozen/37c133d1/qualify.tar.gz");
    let archive = Archive::open(file.as_ref()).unwrap();
    assert!(!archive.requests.is_empty());
    assert!(Recorded::new(archive.tree).system.starts_with("/redfish/v1/Systems/"));
}
