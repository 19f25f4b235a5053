//! Config drives that clients send as finished volumes.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use bessemer_testkit::{Cluster, Options, run, with_partition_table};
use sha2::{Digest, Sha256};

use crate::baremetal::baremetal;
use crate::images::partitions;

/// Nova's metadata versions.
const VERSIONS: [&str; 10] = [
    "2012-08-10",
    "2013-04-04",
    "2013-10-17",
    "2015-10-15",
    "2016-06-30",
    "2016-10-06",
    "2017-02-22",
    "2018-08-27",
    "2020-10-14",
    "latest",
];

fn incompressible(seed: u8, bytes: usize) -> Vec<u8> {
    (0_u32..)
        .flat_map(|block| {
            Sha256::new().chain_update([seed]).chain_update(block.to_le_bytes()).finalize()
        })
        .take(bytes)
        .collect()
}

/// A drive at Nova's default limits: 64 KiB of user data in every version, and five injected files
/// of 10 KiB.
fn nova_files() -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    let user_data = incompressible(9, 65_535);
    for version in VERSIONS {
        let meta_data = format!(
            r#"{{"uuid": "a", "launch_index": 0, "random_seed": "{version}", "files": [{{"content_path": "/content/0000"}}]}}"#
        );
        for (name, content) in [
            ("meta_data.json", meta_data.as_bytes()),
            ("user_data", &user_data),
            ("vendor_data.json", br#"{"cloud-init": "static"}"#),
            ("vendor_data2.json", b"{}"),
            ("network_data.json", br#"{"links": [], "networks": [], "services": []}"#),
        ] {
            files.insert(format!("openstack/{version}/{name}"), content.to_vec());
        }
    }
    for version in ["2009-04-04", "latest"] {
        files
            .insert(format!("ec2/{version}/meta-data.json"), br#"{"instance-id": "i-1"}"#.to_vec());
        files.insert(format!("ec2/{version}/user-data"), user_data.clone());
    }
    files.extend(
        (0..5).map(|number| {
            (format!("openstack/content/000{number}"), incompressible(number, 10_240))
        }),
    );
    files.insert("openstack/content/0005".to_owned(), Vec::new());
    files
}

/// A file of the config drive in the disk's last partition, as isoinfo extracts it.
pub(crate) fn drive_file(disk: &Path, path: &str) -> Vec<u8> {
    let start: u64 = partitions(disk).pop().unwrap().split(',').next().unwrap().parse().unwrap();
    let (mut volume, file) = (vec![0; 4 << 20], disk.with_extension("drive"));
    fs::File::open(disk).unwrap().read_exact_at(&mut volume, start * 512).unwrap();
    fs::write(&file, volume).unwrap();
    Command::new("isoinfo")
        .args(["-R", "-x", &format!("/{path}"), "-i"])
        .arg(file)
        .output()
        .unwrap()
        .stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_keeps_every_file_of_a_volume_as_nova_builds_it() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    let (home, files) = (cluster.home(), nova_files());
    for (path, content) in &files {
        let path = home.join("drive").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    let build = "genisoimage -ldots -allow-lowercase -allow-multidot -l -quiet -J -r -V config-2 drive | gzip | base64 > drive.b64";
    run(Command::new("sh").args(["-c", build]).current_dir(home), "apt-get install genisoimage");
    fs::write(home.join("raw.img"), with_partition_table(vec![7; 4 << 20])).unwrap();
    let disk = cluster.disk(&cluster.available_node("n", 256 << 20).await.unwrap());

    let set = format!("node set n --instance-info image_source=file://{}/raw.img", home.display());
    baremetal(
        &cluster,
        &[&set, &format!("node deploy n --config-drive {}/drive.b64", home.display())],
    )
    .await;
    cluster.until_state("n", "active").await.unwrap();
    for (path, content) in &files {
        assert!(drive_file(&disk, path) == *content, "{path}");
    }

    let (image, directory) = (home.join("raw.img"), home.join("drive"));
    let rebuild = [
        "node",
        "rebuild",
        "n",
        "--wait",
        "--image",
        image.to_str().unwrap(),
        "--config-drive",
        directory.to_str().unwrap(),
    ];
    let rebuilt = cluster.bessemer(&[1], &rebuild).unwrap();
    assert!(rebuilt.status.success(), "{rebuilt:?}");
    for path in [
        "openstack/content/0004",
        "ec2/latest/user-data",
        "openstack/latest/vendor_data.json",
        "openstack/latest/vendor_data2.json",
    ] {
        assert!(drive_file(&disk, path) == files[path], "{path} of a directory");
    }
}
