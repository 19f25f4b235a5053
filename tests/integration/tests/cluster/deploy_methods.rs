//! The `baremetal` commands, `ironic.conf` settings and Metal3 manifests with which Ironic's users
//! choose a deploy method.

use std::fs;
use std::process::Command;

use bessemer_proto::v1::Node;
use bessemer_testkit::redfish::RedfishSimulator;
use bessemer_testkit::{Cluster, Options, free_port, run, with_partition_table};

use crate::baremetal::{WebServer, baremetal, download, refused};
use crate::images::tool;

const DISK_BYTES: u64 = 256 << 20;

fn options(member_config: &str) -> Options {
    Options { member_config: member_config.to_owned(), ..Options::site() }
}

/// Bytes that do not compress, and differ by `seed`.
fn noise(seed: u32, bytes: usize) -> Vec<u8> {
    let states = std::iter::successors(Some(seed), |it| {
        Some(it.wrapping_mul(1_664_525).wrapping_add(1_013_904_223))
    });
    states.map(|state| (state >> 24) as u8).take(bytes).collect()
}

/// Writes `raw.img` and `raw.img.md5sum` to the cluster's directory. Returns the content and its
/// SHA-512.
fn raw_image(cluster: &Cluster) -> (Vec<u8>, String) {
    let image = with_partition_table(noise(1, 4 << 20));
    fs::write(cluster.home().join("raw.img"), &image).unwrap();
    let sum = |program| {
        run(
            Command::new(program).arg("raw.img").current_dir(cluster.home()),
            "apt-get install coreutils",
        )
    };
    fs::write(cluster.home().join("raw.img.md5sum"), sum("md5sum")).unwrap();
    (image, sum("sha512sum")[..128].to_owned())
}

/// Waits for the deployment, compares the disk, and returns the download source that was used.
async fn deployed(cluster: &Cluster, name: &str, image: &[u8]) -> String {
    let node = cluster.until_state(name, "active").await.unwrap();
    let mut written = vec![0; image.len()];
    std::io::Read::read_exact(&mut fs::File::open(cluster.disk(&node)).unwrap(), &mut written)
        .unwrap();
    assert!(written[512..] == image[512..], "the disk of {name} differs from the image");
    node.status.unwrap().deployment.unwrap().spec.unwrap().image_download_source
}

fn steps(node: Node) -> Vec<String> {
    node.status.unwrap().plan.unwrap().steps.into_iter().map(|step| step.name).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn direct_deploys_from_every_source_with_the_sites_download_source() {
    let site = "force_raw_images = false\n[agent]\nimage_download_source = \"http\"\nstream_raw_images = false\n";
    let cluster = Cluster::start(&options(site)).await.unwrap();
    let (web, (image, sha512)) = (WebServer::start(&cluster).await, raw_image(&cluster));
    let by_http = format!(
        "--instance-info image_source={}/raw.img --instance-info image_disk_format=raw",
        web.url
    );
    let by_sha512 = format!(
        "{by_http} --instance-info image_os_hash_algo=sha512 --instance-info image_os_hash_value={sha512}"
    );
    let cases = [
        (by_sha512.clone(), "http"),
        (format!("{by_http} --instance-info image_checksum={}/raw.img.md5sum", web.url), "http"),
        (format!("{by_sha512} --driver-info image_download_source=local"), "local"),
        (
            format!(
                "{by_sha512} --driver-info image_download_source=http --instance-info image_download_source=local"
            ),
            "local",
        ),
        (format!("{by_sha512} --instance-info image_download_source=swift"), "http"),
        (
            format!("--instance-info image_source=file://{}/raw.img", cluster.home().display()),
            "local",
        ),
    ];
    let mut lines = Vec::new();
    for (number, (settings, _)) in cases.iter().enumerate() {
        cluster.available_node(&format!("n{number}"), DISK_BYTES).await.unwrap();
        lines.extend([format!("node set n{number} {settings}"), format!("node deploy n{number}")]);
    }
    baremetal(&cluster, &lines.iter().map(String::as_str).collect::<Vec<_>>()).await;
    for (number, (settings, source)) in cases.iter().enumerate() {
        assert_eq!(deployed(&cluster, &format!("n{number}"), &image).await, *source, "{settings}");
    }

    refused(
        &cluster,
        &["node set n0 --instance-info swap_mb=512", "node rebuild n0"],
        &["swap_mb", "whole-disk"],
    )
    .await;
    let missing = format!("node set n1 --instance-info image_checksum={}/none.md5sum", web.url);
    refused(&cluster, &[&missing, "node rebuild n1 --wait"], &["none.md5sum", "404"]).await;
    let untouched = cluster.node("n1").await.unwrap().status.unwrap();
    assert_eq!(
        untouched.power_state(),
        bessemer_proto::v1::PowerState::On,
        "a rebuild with a wrong checksum file leaves the system running"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn metal3_manifests_deploy_a_raw_image_with_an_md5sum_url_by_default() {
    let cluster = Cluster::start(&options("")).await.unwrap();
    let (web, (image, _)) = (WebServer::start(&cluster).await, raw_image(&cluster));
    let spec = format!(
        "{{image: {{format: raw, url: '{0}/raw.img', checksum: '{0}/raw.img.md5sum', checksumType: md5}}}}",
        web.url
    );
    for name in ["host", "one", "two"] {
        cluster.available_node(name, DISK_BYTES).await.unwrap();
    }
    baremetal(
        &cluster,
        &["node set one --resource-class baremetal", "node set two --resource-class baremetal"],
    )
    .await;
    let cluster_api = "apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3";
    let manifests = format!(
        "{cluster_api}\nkind: Metal3Machine\nmetadata: {{name: machine}}\nspec: {spec}\n---\n\
         {cluster_api}\nkind: Metal3MachineTemplate\nmetadata: {{name: template}}\nspec: {{template: {{spec: {spec}}}}}\n"
    );
    let file = cluster.home().join("manifests.yaml");
    fs::write(&file, manifests).unwrap();
    let applied = cluster.bessemer(&[1], &["apply", "-f", file.to_str().unwrap()]).unwrap();
    assert!(applied.status.success(), "{applied:?}");
    // A BareMetalHost as Metal3's operator sends it.
    let host = format!(
        "node set host --instance-info image_source={0}/raw.img --instance-info image_disk_format=raw \
         --instance-info image_os_hash_algo=md5 --instance-info image_os_hash_value={0}/raw.img.md5sum",
        web.url
    );
    baremetal(&cluster, &[&host, "node deploy host"]).await;
    for name in ["host", "one", "two"] {
        assert_eq!(deployed(&cluster, name, &image).await, "local");
        let deployment = cluster.node(name).await.unwrap().status.unwrap().deployment.unwrap();
        assert_eq!(deployment.image.unwrap().raw_hash_algo, "sha256");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn md5_is_refused_at_validation_where_the_cache_forbids_it() {
    let cluster =
        Cluster::start(&Options { cache_config: "allow_md5 = false\n".to_owned(), ..options("") })
            .await
            .unwrap();
    cluster.available_node("n", DISK_BYTES).await.unwrap();
    let digest = format!(
        "node set n --instance-info image_source=http://127.0.0.1:9/a --instance-info image_checksum={}",
        "a".repeat(32)
    );
    let listed = "node set n --instance-info image_os_hash_algo=md5 --instance-info image_os_hash_value=http://127.0.0.1:9/a.md5sum";
    for setting in [digest.as_str(), listed] {
        assert!(
            baremetal(&cluster, &[setting, "node validate n -f value"]).await.contains("allow_md5")
        );
        refused(&cluster, &["node deploy n"], &["image_checksum", "allow_md5", "400"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_interfaces_are_chosen_per_node_among_the_enabled_ones() {
    let cluster = Cluster::start(&options("")).await.unwrap();
    let names = ["direct", "ansible", "anaconda", "ramdisk", "custom-agent", "bootc"];
    let lines = names.map(|name| {
        [
            format!("node create --driver ipmi --name {name} --deploy-interface {name}"),
            format!("node set direct --deploy-interface {name}"),
        ]
    });
    baremetal(&cluster, &lines.as_flattened().iter().map(String::as_str).collect::<Vec<_>>()).await;
    let container = "node set bootc --instance-info image_source=oci://registry.example/os:9 --instance-info bootc_tpm2_luks=true \
        --instance-info bootc_authorized_keys='ssh-ed25519 AAAA a' --instance-info image_pull_secret=bWU6d29yZA== \
        --instance-info bootc_filesystem=xfs --driver-info image_download_source=http";
    assert!(
        baremetal(&cluster, &[container, "node validate bootc -f value"])
            .await
            .contains("deploy True")
    );

    let cluster =
        Cluster::start(&options("enabled_deploy_interfaces = \"direct,ramdisk\"\n")).await.unwrap();
    cluster.available_node("n", DISK_BYTES).await.unwrap();
    let parts = ["bootc", "enabled_deploy_interfaces", "direct, ramdisk"];
    refused(&cluster, &["node create --driver ipmi --deploy-interface bootc"], &parts).await;
    refused(
        &cluster,
        &["node set n --deploy-interface ramdisk", "node set n --deploy-interface bootc"],
        &parts,
    )
    .await;
    let deploy = cluster
        .bessemer(
            &[1],
            &["node", "deploy", "n", "--deploy-interface", "bootc", "--image", "oci://a/b"],
        )
        .unwrap();
    assert!(
        String::from_utf8_lossy(&deploy.stderr).contains("enabled_deploy_interfaces"),
        "{deploy:?}"
    );
    assert!(!baremetal(&cluster, &["driver show ipmi -f json"]).await.contains("bootc"));
}

#[tokio::test(flavor = "multi_thread")]
async fn cleaning_follows_the_sites_erase_priorities_and_the_nodes_switch() {
    let cases: [(&str, &[&str]); 2] = [
        (
            "erase_devices_priority = 0\nerase_devices_metadata_priority = 10",
            &["erase_devices_metadata"],
        ),
        (
            "erase_devices_priority = 20\nerase_devices_metadata_priority = 10",
            &["erase_devices", "erase_devices_metadata"],
        ),
    ];
    for (priorities, expected) in cases {
        let cluster = Cluster::start(&options(&format!("[deploy]\n{priorities}\n"))).await.unwrap();
        cluster.enrol("n", 16 << 20).await.unwrap();
        baremetal(&cluster, &["node set n --no-automated-clean"]).await;
        cluster.make_available("n").await.unwrap();
        assert_eq!(steps(cluster.node("n").await.unwrap()), ["verify"]);
        baremetal(&cluster, &["node set n --automated-clean", "node manage n", "node provide n"])
            .await;
        let cleaned = steps(cluster.until_state("n", "available").await.unwrap());
        assert_eq!(cleaned[1..cleaned.len() - 1], *expected);
    }
}

/// A machine behind a Redfish BMC, and a conductor with a stand-in for the deploy ramdisk. The
/// virtual machine scenarios boot the real one.
struct RamdiskSite {
    cluster: Cluster,
    simulator: RedfishSimulator,
    web: WebServer,
    conductor_url: String,
    _ramdisk: tempfile::TempDir,
}

impl RamdiskSite {
    const MAC: &str = "52:54:00:00:05:01";

    async fn start() -> Self {
        let ramdisk = tempfile::tempdir().unwrap();
        fs::create_dir_all(ramdisk.path().join("loaders/isolinux")).unwrap();
        for name in ["vmlinuz", "initramfs.zst", "loaders/esp.img", "loaders/isolinux/isolinux.bin"]
        {
            fs::write(ramdisk.path().join(name), noise(2, 4096)).unwrap();
        }
        fs::write(ramdisk.path().join("cmdline"), "quiet").unwrap();
        let listen = format!("127.0.0.1:{}", free_port());
        let conductor_config = format!(
            "[http]\ninsecure = true\nlisten = \"{listen}\"\nramdisk_dir = {:?}\n",
            ramdisk.path()
        );
        let cluster = Cluster::start(&Options { conductor_config, ..options("") }).await.unwrap();
        // The ramdisk is gzipped, which the cache must not undo, and no size is a multiple of a
        // sector.
        let initramfs = [&[0x1f, 0x8b, 8, 0][..], &noise(4, (5 << 20) + 17)].concat();
        for (name, content) in [
            ("live.kernel", noise(3, 1_300_001)),
            ("live.initramfs", initramfs),
            ("live.iso", noise(5, 3 << 20)),
        ] {
            fs::write(cluster.home().join(name), content).unwrap();
        }
        let simulator = RedfishSimulator::start(1).unwrap();
        simulator.bmcs()[0].add_usb_drive();
        let (id, address) = (uuid::Uuid::new_v4(), &simulator.bmcs()[0].address);
        let create = format!(
            "node create --uuid {id} --name n --driver redfish --driver-info redfish_address={address} --no-automated-clean"
        );
        baremetal(&cluster, &[&create, &format!("port create --node {id} {}", Self::MAC)]).await;
        cluster.make_available("n").await.unwrap();
        Self {
            web: WebServer::start(&cluster).await,
            cluster,
            simulator,
            conductor_url: format!("http://{listen}"),
            _ramdisk: ramdisk,
        }
    }

    /// The prefixes of the URLs of the cluster's files.
    fn bases(&self) -> [String; 2] {
        [format!("file://{}", self.cluster.home().display()), self.web.url.clone()]
    }

    fn file(&self, name: &str) -> Vec<u8> {
        fs::read(self.cluster.home().join(name)).unwrap()
    }

    async fn deploy(&self, boot_interface: &str, instance_info: &str, options: &str) {
        let interfaces =
            format!("node set n --boot-interface {boot_interface} --deploy-interface ramdisk");
        baremetal(
            &self.cluster,
            &[
                &interfaces,
                &format!("node set n {instance_info}"),
                &format!("node deploy n {options}"),
            ],
        )
        .await;
        self.cluster.until_state("n", "active").await.unwrap();
    }

    async fn undeploy(&self) {
        self.cluster.client.undeploy_node(bessemer_testkit::verb("n")).await.unwrap();
        self.cluster.until_state("n", "available").await.unwrap();
    }

    /// The URLs of the inserted media, in the order of the drives.
    fn media(&self) -> Vec<String> {
        self.simulator.bmcs()[0].media()
    }

    /// A file of the ISO at `url`, as isoinfo extracts it.
    async fn extract(&self, url: &str, path: &str) -> Vec<u8> {
        let iso = self.cluster.home().join("downloaded.iso");
        fs::write(&iso, download(url).await).unwrap();
        Command::new("isoinfo").args(["-R", "-x", path, "-i"]).arg(iso).output().unwrap().stdout
    }

    /// The URL in the line of the node's iPXE script that begins with `command`.
    async fn script_url(&self, command: &str) -> String {
        let script = String::from_utf8(
            download(&format!("{}/v1/boot.ipxe?mac={}", self.conductor_url, Self::MAC)).await,
        )
        .unwrap();
        let line = script
            .lines()
            .find(|line| line.starts_with(command))
            .unwrap_or_else(|| panic!("{script}"));
        line.split(' ').find(|word| word.starts_with("http")).unwrap().to_owned()
    }
}

fn kernel_and_ramdisk(base: &str) -> String {
    format!(
        "--instance-info kernel={base}/live.kernel --instance-info ramdisk={base}/live.initramfs \
         --instance-info image_source={base}/live.initramfs --instance-info ramdisk_kernel_arguments=console=ttyS1"
    )
}

const CONFIG_DRIVE: &str = r#"--config-drive '{"meta_data": {"name": "worker", "public_keys": {"0": "ssh-ed25519 AAAA"}}, "network_data": {"links": [], "networks": [], "services": []}}'"#;

#[tokio::test(flavor = "multi_thread")]
async fn ramdisk_boots_by_virtual_media_with_a_config_drive_in_the_second_slot() {
    let site = RamdiskSite::start().await;
    for base in site.bases() {
        site.deploy("redfish-virtual-media", &kernel_and_ramdisk(&base), CONFIG_DRIVE).await;
        let [iso, drive] = site.media().try_into().unwrap();
        assert!(site.extract(&iso, "/vmlinuz").await == site.file("live.kernel"), "{base}");
        assert!(site.extract(&iso, "/initrd").await == site.file("live.initramfs"), "{base}");
        assert!(
            site.extract(&iso, "/boot/grub/grub.cfg")
                .await
                .starts_with(b"linux /vmlinuz 'console=ttyS1'")
        );
        assert!(
            tool("isoinfo", &["-d", "-i"], &site.cluster.home().join("downloaded.iso"))
                .contains("El Torito")
        );
        let meta_data = site.extract(&drive, "/openstack/latest/meta_data.json").await;
        assert!(String::from_utf8(meta_data).unwrap().contains("ssh-ed25519 AAAA"));

        // A BMC reads ranges for as long as the machine runs, even after the cache has dropped the
        // files.
        let whole = download(&iso).await;
        for name in ["live.kernel", "live.initramfs"] {
            assert!(
                site.cluster
                    .bessemer(&[1], &["image", "evict", name, "--force"])
                    .unwrap()
                    .status
                    .success()
            );
        }
        let part = reqwest::Client::new()
            .get(&iso)
            .header("range", "bytes=1000-3000000")
            .send()
            .await
            .unwrap();
        assert!(part.bytes().await.unwrap() == whole[1000..=3_000_000]);
        site.undeploy().await;
        assert_eq!(site.media(), [""; 0]);
        assert_eq!(reqwest::get(&iso).await.unwrap().status(), 404);
        for name in ["live.kernel", "live.initramfs"] {
            site.cluster.bessemer(&[1], &["image", "evict", name, "--force"]).unwrap();
        }

        site.deploy(
            "redfish-virtual-media",
            &format!("--instance-info boot_iso={base}/live.iso"),
            "",
        )
        .await;
        assert!(download(&site.media()[0]).await == site.file("live.iso"), "{base}");
        site.undeploy().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ramdisk_boots_by_ipxe() {
    let site = RamdiskSite::start().await;
    for base in site.bases() {
        site.deploy("ipxe", &kernel_and_ramdisk(&base), "").await;
        assert!(
            download(&site.script_url("kernel").await).await == site.file("live.kernel"),
            "{base}"
        );
        assert!(
            download(&site.script_url("initrd").await).await == site.file("live.initramfs"),
            "{base}"
        );
        site.undeploy().await;
        site.deploy("ipxe", &format!("--instance-info boot_iso={base}/live.iso"), "").await;
        assert!(
            download(&site.script_url("sanboot").await).await == site.file("live.iso"),
            "{base}"
        );
        site.undeploy().await;
    }
    let kernel = format!("node set n {}", kernel_and_ramdisk(&site.web.url));
    refused(
        &site.cluster,
        &[&kernel, &format!("node deploy n {CONFIG_DRIVE}")],
        &["configdrive", "redfish-virtual-media"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ramdisk_with_an_unusable_file_fails_before_the_machine_is_touched() {
    let site = RamdiskSite::start().await;
    fs::write(site.cluster.home().join("page.html"), "<html>Log in first</html>").unwrap();
    let set =
        format!("node set n --deploy-interface ramdisk {}", kernel_and_ramdisk(&site.web.url));
    baremetal(&site.cluster, &[&set]).await;
    let orders = site.simulator.bmcs()[0].orders();
    for (kernel, reason) in [
        ("file:///etc/hostname".to_owned(), "file_roots"),
        (format!("{}/missing", site.web.url), "404"),
        (format!("{}/page.html", site.web.url), "it is text"),
    ] {
        refused(
            &site.cluster,
            &[&format!("node set n --instance-info kernel={kernel}"), "node deploy n --wait"],
            &[reason],
        )
        .await;
    }
    assert_eq!(site.simulator.bmcs()[0].orders(), orders);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nodes_own_agent_gets_the_rest_url_and_the_sites_parameters() {
    let site = RamdiskSite::start().await;
    let url = &site.web.url;
    for line in [
        "cluster settings agent.kernel_append_params=ipa-insecure=1",
        &format!(
            "node set n --boot-interface ipxe --driver-info deploy_kernel={url}/live.kernel --driver-info deploy_ramdisk={url}/live.initramfs"
        ),
        "node manage n --wait",
        "node inspect n",
    ] {
        let output = site.cluster.bessemer(&[1], &Vec::from_iter(line.split(' '))).unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
    let rest = site.cluster.rest_url(1).unwrap();
    let expected = format!("ipa-api-url={rest} ipa-inspection-collectors=default ipa-insecure=1");
    bessemer_testkit::wait_for(
        "the agent's script",
        std::time::Duration::from_secs(60),
        async || {
            let script =
                download(&format!("{}/v1/boot.ipxe?mac={}", site.conductor_url, RamdiskSite::MAC))
                    .await;
            let script = String::from_utf8(script).unwrap();
            script.contains(&expected).then_some(()).ok_or(script)
        },
    )
    .await
    .unwrap();
}
