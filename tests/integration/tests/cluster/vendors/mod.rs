//! The conformance suite for BMCs: every operation, through a cluster, against recorded trees.
//!
//! `BESSEMER_BMC_TREES` names folders of recordings and of archives of `qualify`, separated by
//! colons.
//! `example.json` is an invented tree for the tests that need only one.

mod features;
mod ignored;
mod names;
mod operations;
mod qualify;
mod quirks;
mod readings;
mod variants;

use std::fs;
use std::path::{Path, PathBuf};

use bessemer_testkit::redfish::{Archive, Recorded, Tree};
use bessemer_testkit::{free_port, with_partition_table};
use futures::{StreamExt, stream};
use operations::Machine;

use crate::baremetal::WebServer;
use crate::redfish_site::Site;

const FIRMWARE: &str = "new\0firmware";

/// The number of machines that are tested concurrently.
const AT_ONCE: usize = 10;

/// A site whose conductor serves the deploy ISO by HTTP and HTTPS, with the files that the operations use.
struct Lab {
    site: Site,
    web: WebServer,
    ramdisk: tempfile::TempDir,
    http_port: u16,
}

impl Lab {
    async fn start(bmcs: Vec<Recorded>) -> Self {
        Self::with_config(bmcs, "").await
    }

    /// `more` has further tables of the conductor's configuration.
    async fn with_config(bmcs: Vec<Recorded>, more: &str) -> Self {
        let ramdisk = tempfile::tempdir().unwrap();
        for architecture in ["", "arm64"] {
            let directory = ramdisk.path().join(architecture);
            fs::create_dir_all(&directory).unwrap();
            for name in ["vmlinuz", "initramfs.zst", "cmdline", "bessemer-ramdisk.iso"] {
                fs::write(directory.join(name), format!("ramdisk{architecture}")).unwrap();
            }
        }
        let (http, https) = (free_port(), free_port());
        let config = format!(
            "[http]\ninsecure = true\nlisten = \"127.0.0.1:{http}\"\nramdisk_dir = {:?}\n[http.https]\nlisten = \"127.0.0.1:{https}\"\n{more}",
            ramdisk.path()
        );
        let site = Site::with_config(bmcs.len(), config).await;
        for (number, recorded) in bmcs.into_iter().enumerate() {
            site.bmc(number).serve(recorded);
            site.bmc(number).service().has_login = true;
        }
        let files = [
            ("password", "secret".into()),
            ("live.iso", "live".into()),
            ("bios.bin", FIRMWARE.into()),
        ];
        for (name, content) in
            files.into_iter().chain([("disk.raw", with_partition_table(vec![7; 4 << 20]))])
        {
            fs::write(site.cluster.home().join(name), content).unwrap();
        }
        Self { web: WebServer::start(&site.cluster).await, site, ramdisk, http_port: http }
    }

    fn file(&self, name: &str) -> String {
        self.site.cluster.home().join(name).display().to_string()
    }
}

fn example() -> Tree {
    Tree::parse(include_bytes!("example.json")).unwrap()
}

/// The files in the folders with this suffix, by their names without it.
fn recordings(suffix: &str) -> Vec<(String, PathBuf)> {
    let folders = std::env::var("BESSEMER_BMC_TREES")
        .expect("BESSEMER_BMC_TREES names a folder of recordings");
    let named =
        |path: PathBuf| Some((path.file_name()?.to_str()?.strip_suffix(suffix)?.into(), path));
    let entries = std::env::split_paths(&folders).flat_map(|it| fs::read_dir(it).unwrap());
    let mut files: Vec<_> = entries.filter_map(|entry| named(entry.unwrap().path())).collect();
    files.sort();
    files
}

fn recorded_bmcs() -> Vec<(String, Recorded)> {
    let mut bmcs = Vec::new();
    for (name, file) in recordings(".json") {
        bmcs.extend(variants::of(&name, &Tree::parse(&fs::read(file).unwrap()).unwrap()));
    }
    for (name, file) in recordings(".tar.gz") {
        bmcs.push((name, Recorded::new(Archive::open(&file).unwrap().tree)));
    }
    assert!(!bmcs.is_empty(), "BESSEMER_BMC_TREES has no recordings");
    bmcs
}

/// Runs the suite, and returns a row of the table for each BMC.
async fn rows(bmcs: Vec<(String, Recorded)>) -> Vec<String> {
    let (names, bmcs): (Vec<_>, Vec<_>) = bmcs.into_iter().unzip();
    let lab = Lab::start(bmcs).await;
    let runs = names
        .into_iter()
        .enumerate()
        .map(|(number, name)| Machine { lab: &lab, number, name }.row());
    stream::iter(runs).buffered(AT_ONCE).collect().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invented_bmc_passes_every_operation() {
    let rows = rows(vec![("example".to_owned(), Recorded::new(example()))]).await;
    assert_eq!(
        rows,
        [
            "| example | standard | yes | yes | yes | yes | yes | 1 MAC, 2 disks | 2 | yes | 3 | upload | yes |"
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs recordings: set BESSEMER_BMC_TREES, and run the shard full-7"]
async fn recorded_bmcs_pass_whatever_they_offer() {
    qualify::check_archives();
    let rows = rows(recorded_bmcs()).await;
    println!("{}", rows.join("\n"));

    // A BMC that the documentation lists must have the documented result.
    let page = fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/supported-hardware.md"),
    )
    .unwrap();
    for row in &rows {
        let name = row.split_inclusive(" |").next().unwrap();
        assert!(
            page.lines().filter(|line| line.starts_with(name)).all(|line| line == row),
            "the documentation differs from: {row}"
        );
    }
}
