//! Deploy interface `bootc`: containers from Debian's registry, pulled and run by a real podman.
//!
//! Debian does not package `bootc`, so the container has a stub that takes the same arguments, and
//! writes them and a partition table to the disk. Booting the result is not tested here.

use std::path::PathBuf;
use std::process::Command;

use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{
    BootcOptions, ConfigDrive, DeploymentSpec, ImageSpec, Node, NodeOrder, NodeSpec,
    UpdateNodeRequest,
};
use bessemer_testkit::{Cluster, Options, prost_struct, run, verb};
use tempfile::TempDir;
use uuid::Uuid;

use crate::deploy::assert_config_drive;
use crate::registry::{PULL_SECRET, Registry, failure};

const NAME: &str = "sailor";

const DISK_BYTES: u64 = 2 << 30;

const PODMAN: &str = "apt-get install podman runc busybox-static";

/// Takes the arguments of `bootc install to-disk`. The device comes last.
const STAND_IN: &str = r#"#!/bin/sh
set -e
[ "$2" != print-configuration ] || exec echo '{"root-fs-type":null}'
echo "installing WORD by $*"
[ "$1 $2" = "install to-disk" ]
for device; do :; done
dd if=/table of="$device" bs=512 conv=notrunc 2>/dev/null
{ echo "WORD $*"; cat /run/bessemer-authorized-keys; } | dd of="$device" bs=1M seek=1 conv=notrunc,fsync 2>/dev/null
echo "installed on $device"
"#;

const BROKEN: &str = "#!/bin/sh\necho 'the disk is not to my taste'\nexit 3\n";

/// A registry that requires a login, and podman with separate storage.
struct Fixture {
    registry: Registry,
    home: PathBuf,
    _directory: TempDir,
}

impl Fixture {
    async fn open() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let home = directory.path().to_owned();
        let shown = home.display();
        // For sandboxes: set no ulimits, and use runc, which supports every cgroup version.
        let containers = "[containers]\ndefault_ulimits = []\n[engine]\nruntime = \"runc\"\n";
        std::fs::write(home.join("containers.conf"), containers).unwrap();
        let storage = format!(
            "[storage]\ndriver = \"overlay\"\ngraphroot = \"{shown}/storage\"\nrunroot = \"{shown}/run\"\n"
        );
        std::fs::write(home.join("storage.conf"), storage).unwrap();
        Self { registry: Registry::start(&home).await, home, _directory: directory }
    }

    fn environment(&self) -> Vec<(String, String)> {
        let file = |name: &str| self.home.join(name).display().to_string();
        let of = |name: &str, path| (name.to_owned(), file(path));
        vec![
            of("CONTAINERS_CONF", "containers.conf"),
            of("CONTAINERS_STORAGE_CONF", "storage.conf"),
        ]
    }

    fn podman(&self, arguments: &[&str]) -> String {
        run(Command::new("podman").args(arguments).envs(self.environment()), PODMAN)
    }

    /// Pushes a container whose `bootc` is this script, and returns its digest.
    fn put(&self, tag: &str, script: &str) -> String {
        self.put_with(tag, Some(script), "containers.bootc=1")
    }

    fn put_with(&self, tag: &str, script: Option<&str>, label: &str) -> String {
        let root = self.home.join("root");
        std::fs::create_dir_all(root.join("bin")).unwrap();
        std::fs::copy("/bin/busybox", root.join("bin/busybox")).expect(PODMAN);
        for name in ["sh", "dd", "cat", "echo", "["] {
            let link = root.join("bin").join(name);
            std::fs::remove_file(&link).ok();
            std::os::unix::fs::symlink("busybox", &link).unwrap();
        }
        let bootc = root.join("bin/bootc");
        std::fs::write(&bootc, script.unwrap_or_default()).unwrap();
        run(Command::new("chmod").arg("755").arg(&bootc), "apt-get install coreutils");
        if script.is_none() {
            std::fs::remove_file(&bootc).unwrap();
        }
        // An MBR with one partition, from 1 MiB to 129 MiB.
        let table = self.home.join("table");
        std::fs::File::create(&table).unwrap().set_len(DISK_BYTES).unwrap();
        let script = format!(
            "echo 'start=2048, size=262144, type=83' | /sbin/sfdisk -q -X dos {}",
            table.display()
        );
        run(Command::new("sh").args(["-c", &script]), "apt-get install fdisk");
        let sector = std::fs::read(&table).unwrap()[..512].to_vec();
        std::fs::write(root.join("table"), sector).unwrap();

        let archive = self.home.join("root.tar");
        run(
            Command::new("tar").arg("-C").arg(&root).arg("-cf").arg(&archive).arg("."),
            "apt-get install tar",
        );
        let image = format!("{}/ship/os:{tag}", self.registry.host);
        self.podman(&[
            "import",
            "-q",
            &format!("--change=LABEL {label}"),
            &archive.display().to_string(),
            &image,
        ]);
        let digest = self.home.join("digest");
        self.podman(&[
            "push",
            "-q",
            "--tls-verify=false",
            "--creds=me:word",
            &format!("--digestfile={}", digest.display()),
            &image,
        ]);
        self.podman(&["rmi", "--all", "--force"]);
        std::fs::read_to_string(digest).unwrap().trim().to_owned()
    }

    async fn cluster(&self, environment: Vec<(String, String)>) -> (Cluster, Node) {
        let options =
            Options { conductor_environment: environment, ..self.registry.cluster_options() };
        let cluster = Cluster::start(&options).await.unwrap();
        let node = cluster.available_node(NAME, DISK_BYTES).await.unwrap();
        (cluster, node)
    }

    fn deployment(&self, tag: &str) -> DeploymentSpec {
        let source = format!("oci://{}/ship/os:{tag}", self.registry.host);
        DeploymentSpec {
            image: Some(ImageSpec { source, ..ImageSpec::default() }),
            deploy_interface: "bootc".to_owned(),
            bootc: Some(BootcOptions {
                authorized_keys: "ssh-ed25519 AAAA captain\n".to_owned(),
                ..BootcOptions::default()
            }),
            config_drive: Some(ConfigDrive {
                meta_data: Some(prost_struct([("hostname", "pier")])),
                user_data: b"#cloud-config\n".to_vec(),
                ..ConfigDrive::default()
            }),
            ..DeploymentSpec::default()
        }
    }
}

async fn set_pull_secret(cluster: &Cluster, node: &str) {
    let update = UpdateNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: node.to_owned(),
        spec: Some(NodeSpec {
            driver_info: Some(prost_struct([("image_pull_secret", PULL_SECRET)])),
            ..NodeSpec::default()
        }),
        update_mask: Some(prost_types::FieldMask {
            paths: vec!["spec.driver_info.image_pull_secret".to_owned()],
        }),
        ..UpdateNodeRequest::default()
    };
    cluster.client.update_node(update).await.unwrap();
}

/// What the stand-in left in the partition.
fn installed(cluster: &Cluster, node: &Node) -> String {
    use std::os::unix::fs::FileExt;
    let mut bytes = vec![0; 4096];
    let disk = std::fs::File::open(cluster.disk(node)).unwrap();
    disk.read_exact_at(&mut bytes, 1 << 20).unwrap();
    String::from_utf8_lossy(&bytes).trim_end_matches('\0').to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn installs_container_resolved_from_tag() {
    let fixture = Fixture::open().await;
    let first = fixture.put("latest", &STAND_IN.replace("WORD", "one"));
    fixture.put("broken", BROKEN);
    let (cluster, node) = fixture.cluster(fixture.environment()).await;

    let error = failure(&cluster, NAME, fixture.deployment("latest")).await;
    assert!(error.contains("401"), "{error}");

    set_pull_secret(&cluster, NAME).await;
    // As with Metal3, neither the request nor the node names an interface.
    let detected =
        DeploymentSpec { deploy_interface: String::new(), ..fixture.deployment("latest") };
    cluster.deploy(NAME, detected).await.unwrap();
    let active = cluster.until_state(NAME, "active").await.unwrap();
    let deployment = active.status.unwrap().deployment.unwrap();
    let reference = format!("{}/ship/os@{first}", fixture.registry.host);
    assert_eq!(deployment.container.unwrap().reference, reference);
    let report = deployment.install.unwrap();
    assert!(report.log.contains("installing one by install to-disk --wipe"), "{}", report.log);
    assert!(report.log.contains("installed on "), "{}", report.log);
    let on_disk = installed(&cluster, &node);
    // 2 GiB less the 768 MiB that stay free.
    for told in [
        "one install to-disk",
        "--skip-fetch-check",
        "--root-size=1280M",
        "--filesystem=ext4",
        "--via-loopback",
        &format!("--target-imgref={}/ship/os:latest", fixture.registry.host),
        "ssh-ed25519 AAAA captain",
    ] {
        assert!(on_disk.contains(told), "{told} in {on_disk}");
    }
    assert!(!on_disk.contains("--disable-selinux"), "{on_disk}");
    assert_config_drive(&cluster, &node, "pier");
    let events = serde_json::to_string(
        &cluster
            .events(NAME)
            .await
            .unwrap()
            .iter()
            .map(|it| String::from_utf8_lossy(&it.record).into_owned())
            .collect::<Vec<_>>(),
    )
    .unwrap();
    assert!(!events.contains("registry-login") && events.contains("installed on "), "{events}");

    // A second machine gets every blob from the cache.
    let downloads = fixture.registry.blob_downloads();
    assert_eq!(downloads, 3, "the configuration for its labels, then it and the layer to cache");
    let other = cluster.available_node("second", DISK_BYTES).await.unwrap();
    set_pull_secret(&cluster, "second").await;
    let xfs = Some(BootcOptions { filesystem: "xfs".to_owned(), ..BootcOptions::default() });
    let deployment = DeploymentSpec { bootc: xfs, ..fixture.deployment("latest") };
    cluster.deploy("second", deployment).await.unwrap();
    cluster.until_state("second", "active").await.unwrap();
    assert!(installed(&cluster, &other).contains("--filesystem=xfs"));
    assert_eq!(fixture.registry.blob_downloads(), downloads);

    // The container has no cryptsetup, which is found out before the disk is changed.
    let luks = Some(BootcOptions { tpm2_luks: true, ..BootcOptions::default() });
    let encrypted = Some(DeploymentSpec { bootc: luks, ..fixture.deployment("latest") });
    cluster
        .client
        .rebuild_node(bessemer_proto::v1::DeployNodeRequest {
            deployment: encrypted,
            node: "second".to_owned(),
            ..rebuild()
        })
        .await
        .unwrap();
    let error =
        cluster.until_state("second", "deploy failed").await.unwrap().status.unwrap().last_error;
    assert!(error.contains("bootc_tpm2_luks") && error.contains("cryptsetup"), "{error}");
    assert!(installed(&cluster, &other).contains("--filesystem=xfs"));

    // Move the tag to another container.
    let second = fixture.put("latest", &STAND_IN.replace("WORD", "two"));
    assert_ne!(first, second);
    repeat_then_reset(&cluster, &first).await;
    let active = cluster.until_state(NAME, "active").await.unwrap();
    let deployment = active.status.unwrap().deployment.unwrap();
    assert!(deployment.container.unwrap().reference.ends_with(&second));
    assert!(installed(&cluster, &node).starts_with("two "));

    cluster.client.undeploy_node(verb(NAME)).await.unwrap();
    cluster.until_state(NAME, "available").await.unwrap();
    let error = failure(&cluster, NAME, fixture.deployment("broken")).await;
    assert!(error.contains("the disk is not to my taste") && error.contains("3"), "{error}");
    let left = fixture.podman(&["ps", "--all", "--quiet"]);
    assert_eq!(left.trim(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn container_of_another_architecture_fails_before_the_machine_is_touched() {
    let fixture = Fixture::open().await;
    fixture.put("latest", STAND_IN);
    let (cluster, _) = fixture.cluster(fixture.environment()).await;
    set_pull_secret(&cluster, NAME).await;
    let set = cluster.bessemer(&[1], &["node", "set", NAME, "--property", "cpu_arch=s390x"]);
    assert!(set.unwrap().status.success());
    let error = failure(&cluster, NAME, fixture.deployment("latest")).await;
    assert!(error.contains("and the node is s390x"), "{error}");
    let deployment = cluster.node(NAME).await.unwrap().status.unwrap().deployment.unwrap();
    assert_eq!(deployment.container, None, "the first step has not completed");
}

#[tokio::test(flavor = "multi_thread")]
async fn container_that_cannot_install_leaves_the_system_and_its_keys() {
    const KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me";
    let fixture = Fixture::open().await;
    fixture.put("latest", &STAND_IN.replace("WORD", "one"));
    fixture.put_with("unlabelled", Some(STAND_IN), "purpose=application");
    fixture.put_with("empty", None, "containers.bootc=1");
    let (cluster, node) = fixture.cluster(fixture.environment()).await;
    set_pull_secret(&cluster, NAME).await;
    std::fs::write(cluster.home().join("key.pub"), KEY).unwrap();
    let node_command = |verb: &str, words: &[&str]| {
        let mut command = cluster.command(&[1], &[&["node", verb, NAME], words].concat()).unwrap();
        command.current_dir(cluster.home()).output().unwrap()
    };
    let image = |tag: &str| format!("--image=oci://{}/ship/os:{tag}", fixture.registry.host);

    // Only the node names the interface.
    assert!(node_command("set", &["--deploy-interface=bootc"]).status.success());
    let deployed = node_command("deploy", &[&image("latest"), "--ssh-key=key.pub", "--wait"]);
    assert!(deployed.status.success(), "{deployed:?}");
    let before = installed(&cluster, &node);
    assert!(before.starts_with("one ") && before.contains(KEY), "{before}");

    for (tag, cause) in [("unlabelled", "no label containers.bootc"), ("empty", "no program bootc")]
    {
        let rebuilt = node_command("rebuild", &[&image(tag), "--wait"]);
        assert!(String::from_utf8_lossy(&rebuilt.stderr).contains(cause), "{rebuilt:?}");
        assert_eq!(installed(&cluster, &node), before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_missing_podman() {
    let fixture = Fixture::open().await;
    fixture.put("latest", STAND_IN);
    let nowhere = ("BESSEMER_AGENT_PODMAN".to_owned(), "/no/such/podman".to_owned());
    let (cluster, _) = fixture.cluster(vec![nowhere]).await;
    set_pull_secret(&cluster, NAME).await;
    let error = failure(&cluster, NAME, fixture.deployment("latest")).await;
    assert!(error.contains("needs podman") && error.contains("/no/such/podman"), "{error}");
}

fn rebuild() -> bessemer_proto::v1::DeployNodeRequest {
    bessemer_proto::v1::DeployNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: NAME.to_owned(),
        ..Default::default()
    }
}

/// A rebuild keeps the digest, until the content is reset.
async fn repeat_then_reset(cluster: &Cluster, digest: &str) {
    cluster.client.rebuild_node(rebuild()).await.unwrap();
    let repeated =
        cluster.until_state(NAME, "active").await.unwrap().status.unwrap().deployment.unwrap();
    assert!(repeated.container.unwrap().reference.ends_with(digest));
    let order = NodeOrder::new(Action::Rebuild(rebuild()), &["content".to_owned()]);
    cluster.client.submit_order(order).await.unwrap();
}
