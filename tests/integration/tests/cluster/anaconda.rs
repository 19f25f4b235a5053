//! Deploy interface `anaconda`: a machine behind a BMC boots an installer over the network. The
//! test acts as the installer: it parses the kickstart with pykickstart, and runs its scripts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use bessemer_proto::v1::{
    AnacondaOptions, ConfigDrive, CreateNodeRequest, DeploymentSpec, ImageSpec, NodeSpec,
};
use bessemer_testkit::{
    Cluster, IpmiSimulator, Options, Process, free_port, prost_struct, python, run, verb, wait_for,
};
use serde_json::Value;
use uuid::Uuid;

use crate::refusal::assert_refused;

mod failures;

const NAME: &str = "to-install";
const ADDRESS: &str = "52:54:00:0a:0c:0d";
const TREE: &str = "http://mirror.example/BaseOS/x86_64/os/";
const PYKICKSTART: &str = "pykickstart==3.78";
const IRONIC: &str = "ironic==39.0.0";
const LIMIT: Duration = Duration::from_secs(120);

/// Longer than a test takes.
const BOOT_SECONDS: u64 = 600;

/// The kickstart versions for which our template must be valid.
const VERSIONS: [&str; 4] = ["RHEL8", "RHEL9", "RHEL10", "F43"];

/// The BMC simulator's chassis script. On a network boot, it follows the conductor's script as iPXE
/// would, and fetches the kickstart.
const CHASSIS: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
case "$2 $3" in
    "get "*) echo "$3:$(cat "$3")" ;;
    "set boot") echo "$4" > boot ;;
    "set power")
        echo "$4" > power
        rm -f kickstart
        echo "power $4 boot $(cat boot)" >> orders.log
        if [ "$4" = 1 ] && [ "$(cat boot)" = pxe ]; then
            curl -sSf "BOOT/boot.ipxe?mac=HYPHENS" > script 2>> curl.log
            kickstart=$(grep -o 'inst.ks=[^ ]*' script | cut -d= -f2-)
            curl -sSf "$kickstart" > fetched 2>> curl.log && mv fetched kickstart
        fi ;;
esac
"#;

/// Parses a kickstart as the installer does, and prints the parts under test.
const READ: &str = r#"
import json, sys
from pykickstart.parser import KickstartParser
from pykickstart.version import makeVersion
handler = makeVersion(sys.argv[2])
parser = KickstartParser(handler)
parser.readKickstart(sys.argv[1])
kinds = {0: "pre", 1: "post", 2: "traceback", 4: "onerror"}
print(json.dumps({
    "end": str(handler.reboot).split()[-1],
    "disks": handler.ignoredisk.onlyuse,
    "url": handler.url.url,
    "liveimg": handler.liveimg.url,
    "packages": handler.packages.packageList,
    "scripts": [[kinds.get(it.type, it.type), it.script] for it in handler.scripts],
}))
"#;

struct Site {
    cluster: Cluster,
    /// The machine's directory.
    machine: PathBuf,
    python: PathBuf,
    /// A web server for the machine's directory.
    server: String,
    _server: Process,
    _bmc: IpmiSimulator,
}

impl Site {
    /// An available machine whose installer must start within `boot_seconds`.
    async fn start(boot_seconds: u64) -> Self {
        Self::start_with(boot_seconds, true).await
    }

    async fn start_with(boot_seconds: u64, validates: bool) -> Self {
        let python = python(env!("CARGO_TARGET_TMPDIR").as_ref(), PYKICKSTART);
        let port = free_port();
        // This is appended to a configuration that ends with the `[agent]` table.
        let http = format!("[http]\ninsecure = true\nlisten = \"127.0.0.1:{port}\"\n");
        let ksvalidator = python.with_file_name("ksvalidator");
        let anaconda = format!("[anaconda]\nksvalidator = \"{}\"\n", ksvalidator.display());
        let anaconda = if validates { &anaconda } else { "" };
        let conductor_config = format!("boot_seconds = {boot_seconds}\n{http}{anaconda}");
        let options = Options { conductor_config, ..Options::site() };
        let cluster = Cluster::start(&options).await.unwrap();
        let machine = cluster.home().join("machines").join(NAME);
        let bmc = assemble(&machine, &format!("http://127.0.0.1:{port}/v1"));
        enrol(&cluster, bmc.port).await;
        let port = free_port();
        let served = ["-m", "http.server", "--bind", "127.0.0.1", &port.to_string(), "--directory"];
        let arguments =
            served.into_iter().map(str::to_owned).chain([machine.display().to_string()]);
        let arguments: Vec<_> = arguments.collect();
        let process = Process::start("templates", &python, &arguments, cluster.home()).unwrap();
        let server = format!("http://127.0.0.1:{port}");
        Self { cluster, machine, python, server, _server: process, _bmc: bmc }
    }

    fn record(&self, name: &str) -> String {
        fs::read_to_string(self.machine.join(name)).unwrap_or_default()
    }

    async fn deploy(&self, spec: DeploymentSpec) {
        self.cluster.deploy(NAME, spec).await.unwrap();
    }

    /// The kickstart that the machine fetched at boot.
    async fn kickstart(&self) -> PathBuf {
        let path = self.machine.join("kickstart");
        wait_for("kickstart", LIMIT, async || {
            if path.exists() { Ok(()) } else { Err(self.record("curl.log")) }
        })
        .await
        .unwrap();
        path
    }

    fn read(&self, kickstart: &Path, version: &str) -> Value {
        let mut command = Command::new(&self.python);
        command.args(["-c", READ]).arg(kickstart).arg(version);
        serde_json::from_str(&run(&mut command, "pip install pykickstart")).unwrap()
    }

    /// Runs the kickstart's scripts of one kind, with the machine's directory as the new system's
    /// root.
    fn install(&self, kickstart: &Value, kind: &str) {
        let scripts = kickstart["scripts"].as_array().unwrap();
        let scripts: Vec<_> = scripts.iter().filter(|script| script[0] == kind).collect();
        assert!(!scripts.is_empty(), "{kickstart}");
        for script in scripts {
            let root = format!("{}/var/lib/cloud", self.machine.display());
            let script = script[1].as_str().unwrap().replace("/var/lib/cloud", &root);
            run(Command::new("sh").args(["-ec", &script]), "apt-get install curl");
        }
    }

    /// Sends an installer's heartbeat as Ironic's templates do, and returns the HTTP status.
    fn say(&self, kickstart: &str, token: &str, status: &str) -> String {
        let url = kickstart.split_whitespace().find(|word| word.contains("/v1/heartbeat/"));
        let said = format!(r#"{{"agent_token": "{token}", "agent_status": "{status}"}}"#);
        let mut command = Command::new("curl");
        command.args(["-sS", "-o", "/dev/null", "-w", "%{http_code}", "-X", "PUT", "-d", &said]);
        run(command.arg(url.unwrap()), "apt-get install curl")
    }
}

/// Builds the machine, off, and its BMC.
fn assemble(machine: &Path, boot_url: &str) -> IpmiSimulator {
    fs::create_dir_all(machine).unwrap();
    fs::write(machine.join("power"), "0").unwrap();
    fs::write(machine.join("boot"), "none").unwrap();
    let chassis = CHASSIS.replace("HYPHENS", &ADDRESS.replace(':', "-")).replace("BOOT", boot_url);
    IpmiSimulator::start(machine, &chassis, "secret").unwrap()
}

async fn enrol(cluster: &Cluster, bmc_port: u16) {
    let driver_info = prost_struct([
        ("ipmi_address", "127.0.0.1"),
        ("ipmi_port", bmc_port.to_string().as_str()),
        ("ipmi_username", "admin"),
        ("ipmi_password", "secret"),
        ("ipmi_cipher_suite", "3"),
    ]);
    let spec = NodeSpec {
        driver: "ipmi".to_owned(),
        driver_info: Some(driver_info),
        // There is no agent here.
        automated_clean: Some(false),
        ..NodeSpec::default()
    };
    let request = CreateNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        name: NAME.to_owned(),
        spec: Some(spec),
        port_addresses: vec![ADDRESS.to_owned()],
        ..CreateNodeRequest::default()
    };
    cluster.client.create_node(request).await.unwrap();
    cluster.client.manage_node(verb(NAME)).await.unwrap();
    cluster.until_state(NAME, "manageable").await.unwrap();
    cluster.client.provide_node(verb(NAME)).await.unwrap();
    cluster.until_state(NAME, "available").await.unwrap();
}

fn from_tree() -> DeploymentSpec {
    DeploymentSpec {
        deploy_interface: "anaconda".to_owned(),
        image: Some(ImageSpec { source: TREE.to_owned(), ..ImageSpec::default() }),
        ..DeploymentSpec::default()
    }
}

fn by_template(ks_template: &str) -> DeploymentSpec {
    let anaconda = AnacondaOptions { ks_template: ks_template.to_owned(), ..Default::default() };
    DeploymentSpec { anaconda: Some(anaconda), ..from_tree() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_installed_by_its_kickstart() {
    let mut site = Site::start(BOOT_SECONDS).await;
    let config_drive = ConfigDrive {
        meta_data: Some(prost_struct([("hostname", "installed")])),
        user_data: b"#cloud-config\n".to_vec(),
        ..ConfigDrive::default()
    };
    let root_device = [("wwn".to_owned(), "0x5000c500a0b1c2d3".to_owned())].into();
    let spec = DeploymentSpec {
        config_drive: Some(config_drive),
        root_device,
        kernel_arguments: "console=ttyS1".to_owned(),
        ..from_tree()
    };
    site.deploy(spec).await;
    let path = site.kickstart().await;
    let script = site.record("script");
    let told = format!(
        "kernel --name kernel {TREE}images/pxeboot/vmlinuz initrd=initrd inst.repo={TREE} inst.ks="
    );
    assert!(script.contains(&told) && script.contains(" console=ttyS1 "), "{script}");

    let text = fs::read_to_string(&path).unwrap();
    let read = VERSIONS.map(|version| site.read(&path, version));
    for read in &read {
        assert_eq!(read["end"], "shutdown");
        assert_eq!(read["disks"][0], "disk/by-id/wwn-0x5000c500a0b1c2d3");
        assert_eq!(read["url"], TREE);
        assert_eq!(read["packages"][0], "cloud-init");
    }
    let [read, ..] = read;

    // A wrong token is rejected, as is a kickstart request after the installer has started.
    assert_eq!(site.say(&text, "guessed", "end"), "403");
    site.install(&read, "pre");
    let late = run(
        Command::new("sh").arg("-c").arg(format!(
            "curl -sS \"$(grep -o 'inst.ks=[^ ]*' {}/script | cut -d= -f2-)\"",
            site.machine.display()
        )),
        "apt-get install curl",
    );
    assert!(late.contains("has another installer since its last boot"), "{late}");

    // A conductor restart neither disturbs the installer nor reboots the machine.
    site.cluster.conductors[0].kill();
    site.cluster.conductors[0].restart().unwrap();
    site.install(&read, "post");
    let seed = site.machine.join("var/lib/cloud/seed/config_drive/openstack/latest");
    assert_eq!(fs::read(seed.join("user_data")).unwrap(), b"#cloud-config\n");
    let meta_data = fs::read(seed.join("meta_data.json")).unwrap();
    let meta_data: Value = serde_json::from_slice(&meta_data).unwrap();
    assert_eq!(meta_data["hostname"], "installed");

    // The installation is complete only when the machine has powered itself off.
    wait_for("boot device to be the disk", LIMIT, async || match site.record("boot").trim() {
        "default" => Ok(()),
        other => Err(other.to_owned()),
    })
    .await
    .unwrap();
    assert_eq!(site.record("power").trim(), "1");
    fs::write(site.machine.join("power"), "0").unwrap();
    let active = site.cluster.until_state(NAME, "active").await.unwrap().status.unwrap();
    let installer = active.deployment.unwrap().installer.unwrap();
    assert_eq!((&*installer.status, &*installer.message), ("end", "the system is installed"));
    let orders = site.record("orders.log");
    assert_eq!(orders.matches("power 1 boot pxe").count(), 1, "{orders}");
    assert!(orders.ends_with("power 1 boot default\n"), "{orders}");
    assert_eq!(site.say(&text, "late", "error"), "409");
}

/// The template in Ironic's package, which is installed without its dependencies.
fn stock_template(python: &Path) -> String {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(IRONIC);
    let template = directory.join("ironic/drivers/modules/ks.cfg.template");
    let lock = fs::File::create(directory.with_added_extension("lock")).unwrap();
    lock.lock().unwrap();
    if !template.exists() {
        let mut pip = Command::new(python);
        pip.args([
            "-m",
            "pip",
            "install",
            "--quiet",
            "--no-deps",
            "--no-compile",
            "--upgrade",
            IRONIC,
        ]);
        run(pip.arg("--target").arg(&directory), "pip install ironic");
    }
    fs::read_to_string(template).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn stock_template_of_ironic_works_for_trees_and_live_images() {
    const LIVE_IMAGE: &str = "http://mirror.example/root.tar.gz";
    let site = Site::start(BOOT_SECONDS).await;
    let ks_template = stock_template(&site.python);
    let live_image = DeploymentSpec {
        image: Some(ImageSpec {
            source: LIVE_IMAGE.to_owned(),
            checksum: "ab".repeat(32),
            ..ImageSpec::default()
        }),
        kernel: format!("{TREE}vmlinuz"),
        ramdisk: format!("{TREE}initrd.img"),
        anaconda: Some(AnacondaOptions {
            ks_template: ks_template.clone(),
            stage2: format!("{TREE}install.img"),
        }),
        ..from_tree()
    };
    for (spec, command, url) in
        [(by_template(&ks_template), "url", TREE), (live_image, "liveimg", LIVE_IMAGE)]
    {
        site.deploy(spec).await;
        let read = site.read(&site.kickstart().await, "RHEL9");
        assert_eq!((read[command].as_str(), read["end"].as_str()), (Some(url), Some("shutdown")));
        // The template's own callbacks, which come before ours.
        for kind in ["pre", "post"] {
            let script = read["scripts"]
                .as_array()
                .unwrap()
                .iter()
                .find(|script| script[0] == kind)
                .unwrap();
            run(
                Command::new("sh").args(["-ec", script[1].as_str().unwrap()]),
                "apt-get install curl",
            );
        }
        let boots_disk = async || {
            (site.record("boot").trim() == "default")
                .then_some(())
                .ok_or_else(|| site.record("boot"))
        };
        wait_for("boot device to be the disk", LIMIT, boots_disk).await.unwrap();
        fs::write(site.machine.join("power"), "0").unwrap();
        site.cluster.until_state(NAME, "active").await.unwrap();
        site.cluster.client.undeploy_node(verb(NAME)).await.unwrap();
        site.cluster.until_state(NAME, "available").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn installer_failure_fails_deployment_with_its_message() {
    let site = Site::start(BOOT_SECONDS).await;
    let template = "cmdline\nignoredisk --drives=sdb\nreboot\nurl --url={{ ks_options.repo_url }}\n# {{ node.name }}\n\
                    %onerror\ncurl -sSf -X PUT -d '{\"agent_token\": \"{{ ks_options.agent_token }}\", \
                    \"agent_status\": \"error\", \"agent_status_message\": \"no disk\"}' {{ ks_options.heartbeat_url }}\n%end\n";
    fs::write(site.machine.join("own.ks"), template).unwrap();
    let root_device = [("name".to_owned(), "/dev/sda".to_owned())].into();
    let spec = by_template(&format!("{}/own.ks", site.server));
    site.deploy(DeploymentSpec { root_device, ..spec }).await;
    let path = site.kickstart().await;
    let read = site.read(&path, "RHEL9");
    assert_eq!(read["end"], "shutdown", "whatever the template says");
    assert_eq!(read["disks"][0], "sda");
    site.install(&read, "pre");
    site.install(&read, "onerror");
    let failed = site.cluster.until_state(NAME, "deploy failed").await.unwrap().status.unwrap();
    assert_eq!(failed.last_error, "no disk");
    wait_for("machine to be off", LIMIT, async || match site.record("power").trim() {
        "0" => Ok(()),
        other => Err(other.to_owned()),
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_template_fails_before_the_machine_is_touched() {
    let site = Site::start(BOOT_SECONDS).await;
    let before = site.record("orders.log");
    let hungry = format!("{{% set a = 'aaaaaaaa' %}}{}", "{% set a = a ~ a %}".repeat(40));
    let cases = [
        ("cmdline\n{{ ks_options.repo }}\n", "line 2: undefined value: ks_options.repo"),
        ("cmdline\n%ksappend /etc/passwd\n", "line 2: %ksappend is not supported"),
        ("cmdline\r%ksappend /etc/passwd\n", "line 1: %ksappend is not supported"),
        ("cmdline\n%packages\n@core\n", "line 2: the section has no %end"),
        ("cmdline\nno-such-command\n", "Unknown command: no-such-command"),
        (hungry.as_str(), "exceeds the memory or time limit for templates"),
        (&format!("{}/none.ks", site.server), "the server answers 404"),
    ];
    for (template, reason) in cases {
        site.deploy(by_template(template)).await;
        let failed = site.cluster.until_state(NAME, "deploy failed").await.unwrap();
        let error = failed.status.unwrap().last_error;
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(site.record("orders.log"), before);

    let root_device = [("model".to_owned(), "a".to_owned())].into();
    let refused = [
        (
            DeploymentSpec { image: None, ..from_tree() },
            ["deployment.image.source ", "is required"],
        ),
        (DeploymentSpec { root_device, ..from_tree() }, ["root_device.model ", "inspect or clean"]),
    ];
    for (spec, words) in refused {
        let error = site.cluster.deploy(NAME, spec).await.unwrap_err();
        assert_refused(&error, "INVALID_FIELD", &words);
    }
}

/// Another host may have fetched the kickstart, or the installer may hang.
#[tokio::test(flavor = "multi_thread")]
async fn a_machine_whose_installer_does_not_begin_is_booted_again() {
    let site = Site::start(15).await;
    site.deploy(from_tree()).await;
    let token = |text: &str| {
        let rest = text.split("\"agent_token\": \"").nth(1).unwrap();
        rest.split('"').next().unwrap().to_owned()
    };
    let first = fs::read_to_string(site.kickstart().await).unwrap();
    let second = wait_for("another kickstart", LIMIT, async || match site.record("kickstart") {
        text if text.is_empty() || text == first => Err(site.record("orders.log")),
        text => Ok(text),
    })
    .await
    .unwrap();
    assert_eq!(site.say(&second, &token(&second), "start"), "202");
    assert_eq!(site.say(&first, &token(&first), "start"), "403");
    let node = site.cluster.node(NAME).await.unwrap().status.unwrap();
    assert_eq!(node.deployment.unwrap().installer.unwrap().status, "start");
    assert_eq!(site.record("orders.log").matches("power 1 boot pxe").count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_are_accepted_in_the_forms_of_ironics_guide() {
    const ABC_MD5: &str = "900150983cd24fb0d6963f7d28e17f72";
    const ABC_SHA256: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let site = Site::start(BOOT_SECONDS).await;
    let server = &site.server;
    fs::create_dir_all(site.machine.join("os/images")).unwrap();
    let template = stock_template(&site.python);
    for (name, content) in [
        ("root.tar", "abc"),
        ("os/images/install.img", "hsqs"),
        ("stage", "hsqs"),
        ("ks", &template),
    ] {
        fs::write(site.machine.join(name), content).unwrap();
    }
    let cases = [
        ("root.tar", ABC_MD5, "os/images/install.img", format!("liveimg --checksum={ABC_SHA256} ")),
        ("root.tar", "", "stage", format!("liveimg --url {server}/root.tar\n")),
        ("os", "", "os", format!("\nurl --url {server}/os/\n")),
    ];
    for (source, checksum, stage2, command) in cases {
        let ks_template = format!("file://{}/ks", site.machine.display());
        site.deploy(DeploymentSpec {
            image: Some(ImageSpec {
                source: format!("{server}/{source}"),
                checksum: checksum.into(),
                ..ImageSpec::default()
            }),
            kernel: format!("{TREE}vmlinuz"),
            ramdisk: format!("{TREE}initrd.img"),
            anaconda: Some(AnacondaOptions { ks_template, stage2: format!("{server}/{stage2}") }),
            ..from_tree()
        })
        .await;
        let kickstart = fs::read_to_string(site.kickstart().await).unwrap();
        assert!(kickstart.contains(&command), "{kickstart}");
        let script = site.record("script");
        let tree =
            script.split_whitespace().find_map(|it| it.strip_prefix("inst.stage2=")).unwrap();
        assert_eq!(
            reqwest::get(format!("{tree}/images/install.img")).await.unwrap().text().await.unwrap(),
            "hsqs"
        );
        site.cluster.client.undeploy_node(verb(NAME)).await.unwrap();
        site.cluster.until_state(NAME, "available").await.unwrap();
    }
}
