//! Restarts, orderly and by `kill -9`.

use std::io::Read as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use bessemer_proto::v1;
use bessemer_proto::v1::image_service_client::ImageServiceClient;
use bytes::Bytes;
use tonic::transport::Channel;

use crate::client::{Cache, connect, error_info, id, list, prepare, spec, wait_for};
use crate::images::{disk, qcow2, sha256};
use crate::origin::{Origin, Served};

#[tokio::test(flavor = "multi_thread")]
async fn restart_keeps_images_and_removes_orphans() {
    let cache = Cache::start().await;
    let (kept_disk, lost_disk) = (disk(50), disk(51));
    let kept = spec(&cache.local("kept", &kept_disk), "");
    let lost = spec(&cache.local("lost", &lost_disk), "");
    let image = cache.prepare(kept.clone()).await.unwrap();
    let lost_image = cache.prepare(lost.clone()).await.unwrap();
    let directory = cache.stop().await;
    let data = directory.path().join("data");
    // A truncated pack, orphaned files, staged files, and an entry that is not JSON.
    let pack = data.join(format!("images/{}.pack", id(&lost_image)));
    std::fs::File::options().write(true).open(pack).unwrap().set_len(1000).unwrap();
    for debris in ["images/x.pack", "staging/x.pack", "downloads/x.part", "catalogue/x.json"] {
        std::fs::write(data.join(debris), b"debris").unwrap();
    }
    let cache = Cache::start_in(directory, |_| {}).await;
    assert_eq!(cache.stored("images").len(), 2);
    assert_eq!(cache.stored("catalogue").len(), 1);
    assert!(cache.stored("staging").is_empty() && cache.stored("downloads").is_empty());
    assert_eq!(cache.prepare(kept).await.unwrap(), image_at(&cache, image));
    assert_eq!(cache.get(id(&lost_image), "pack", "").await.0.as_u16(), 404);
    assert_eq!(id(&cache.prepare(lost).await.unwrap()), id(&lost_image));
}

#[tokio::test(flavor = "multi_thread")]
async fn entry_of_an_unknown_version_is_left_alone() {
    let cache = Cache::start().await;
    let source = spec(&cache.local("disk", &disk(52)), "");
    cache.prepare(source.clone()).await.unwrap();
    let (entry, images) =
        (cache.data("catalogue").join(&cache.stored("catalogue")[0]), cache.stored("images"));
    let directory = cache.stop().await;
    let newer = std::fs::read_to_string(&entry)
        .unwrap()
        .replace(r#""entry_version": 1"#, r#""entry_version": 2"#);
    assert!(newer.contains(r#""entry_version": 2"#));
    std::fs::write(&entry, &newer).unwrap();

    let cache = Cache::start_in(directory, |_| {}).await;
    assert_eq!(cache.stored("images"), images);
    cache.prepare(source).await.unwrap();
    assert_eq!(std::fs::read_to_string(&entry).unwrap(), newer);
}

/// The image with the restarted cache's new URL.
fn image_at(cache: &Cache, mut image: bessemer_proto::v1::Image) -> bessemer_proto::v1::Image {
    image.urls = vec![cache.url(id(&image))];
    image
}

/// A cache in a process of its own. Killed when dropped.
pub(crate) struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Process {
    async fn start(directory: &Path) -> (Self, ImageServiceClient<Channel>) {
        Self::start_with(directory, "").await
    }

    /// The number of open file descriptors.
    pub(crate) fn open_files(&self) -> usize {
        list(Path::new(&format!("/proc/{}/fd", self.0.id()))).len()
    }

    pub(crate) fn rss_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
    }

    /// Starts a cache with additional configuration.
    pub(crate) async fn start_with(
        directory: &Path,
        more: &str,
    ) -> (Self, ImageServiceClient<Channel>) {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let config = directory.join("cache.toml");
        let data = directory.join("data");
        let text = format!(
            "data_dir = {data:?}\ngrpc_listen = \"{port}\"\nhttp_listen = \"127.0.0.1:0\"\n{more}"
        );
        std::fs::write(&config, text).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_bessemer-image-cache"))
            .arg("--config")
            .arg(&config)
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut process = Self(child);
        // The cache listens before it has loaded its catalogue, so wait for a response.
        let client = wait_for("the cache's answer", || async {
            let mut client = connect(port).await.ok()?;
            client.list_images(v1::ListImagesRequest {}).await.ok()?;
            Some(client)
        });
        let client = tokio::select! {
            client = client => client,
            status = wait_for("exit", || std::future::ready(process.0.try_wait().unwrap())) => {
                let mut log = String::new();
                process.0.stderr.take().unwrap().read_to_string(&mut log).unwrap();
                panic!("the cache ended with {status}: {log}");
            }
        };
        (process, client)
    }
}

/// Waits until `bytes` of a download are stored, and returns the file.
async fn stored_part(downloads: &Path, bytes: usize) -> PathBuf {
    wait_for("the download's part", || async {
        let part = list(downloads).into_iter().find(|name| name.ends_with(".part"))?;
        let part = downloads.join(part);
        let length = std::fs::metadata(&part).ok()?.len();
        (length == bytes as u64).then_some(part)
    })
    .await
}

/// After a kill during or just after the download, the next process requests only the remainder.
#[tokio::test(flavor = "multi_thread")]
async fn resumes_download_after_kill_9() {
    let disk = disk(52);
    let source = qcow2(&disk, &[]);
    let half = source.len() / 2;
    for stored in [half, source.len()] {
        let (directory, origin) = (tempfile::tempdir().unwrap(), Origin::start().await);
        let content = Bytes::copy_from_slice(&source);
        let served = Served { content, etag: Some("\"1\""), ..Served::default() };
        let url = origin.put("disk", Served { stall_after: Some(half), ..served.clone() });
        let request = || spec(&url, &sha256(&source));

        let (process, client) = Process::start(directory.path()).await;
        let preparing = tokio::spawn({
            let request = request();
            async move { prepare(&client, request).await }
        });
        let downloads = directory.path().join("data/downloads");
        let part = stored_part(&downloads, half).await;
        drop(process);
        assert!(preparing.await.unwrap().is_err());
        std::fs::write(part, &source[..stored]).unwrap();

        origin.put("disk", served);
        let (_process, client) = Process::start(directory.path()).await;
        let image = prepare(&client, request()).await.unwrap();
        assert_eq!(image.resolved.unwrap().raw_hash_value, sha256(&disk));
        assert_eq!(origin.requests("disk"), ["".to_owned(), format!("bytes={stored}-")]);
        assert!(list(&downloads).is_empty());
    }
}

/// A stale or corrupt partial download is not used.
#[tokio::test(flavor = "multi_thread")]
async fn restarts_download_of_changed_content() {
    let (before, after) = (qcow2(&disk(53), &[]), qcow2(&disk(54), &[]));
    let half = before.len() / 2;
    let end = half as u64 - 4096;
    // With a corrupt first byte it is not recognised as qcow2.
    for (etag, damaged_at) in [("\"2\"", None), ("\"1\"", Some(end)), ("\"1\"", Some(0))] {
        let (cache, origin) = (Cache::start().await, Origin::start().await);
        let content = Bytes::copy_from_slice(if damaged_at.is_some() { &after } else { &before });
        let half_served =
            Served { content, etag: Some("\"1\""), stall_after: Some(half), ..Served::default() };
        let mut request = spec(&origin.put("disk", half_served), &sha256(&after));
        request.disk_format = "qcow2".to_owned();
        let client = cache.grpc.clone();
        let preparing = tokio::spawn({
            let request = request.clone();
            async move { prepare(&client, request).await }
        });
        let part = stored_part(&cache.data("downloads"), half).await;
        let directory = cache.stop().await;
        assert!(preparing.await.unwrap().is_err());
        if let Some(at) = damaged_at {
            let part = std::fs::File::options().write(true).open(part).unwrap();
            part.write_all_at(&[0x5a; 4096], at).unwrap();
        }

        let content = Bytes::copy_from_slice(&after);
        origin.put("disk", Served { content, etag: Some(etag), ..Served::default() });
        let cache = Cache::start_in(directory, |_| {}).await;
        cache.prepare(request).await.unwrap();
        let requests = origin.requests("disk");
        assert_eq!(requests, ["".to_owned(), format!("bytes={half}-"), "".to_owned()]);
    }
}

/// The server announces more than it has. The received data is kept if it can be resumed; the space
/// for the rest is not.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_download_frees_reserved_space() {
    let (cache, origin) = (Cache::start().await, Origin::start().await);
    let source = qcow2(&disk(55), &[]);
    for (name, etag, kept) in [("lost", None, 0), ("resumable", Some("\"1\""), 2)] {
        let (content, announced_bytes) = (Bytes::copy_from_slice(&source), Some(64 << 20));
        let url = origin.put(name, Served { content, etag, announced_bytes, ..Served::default() });
        let error = cache.prepare(spec(&url, &sha256(&source))).await.unwrap_err();
        assert_eq!(error_info(&error).0, "IMAGE_TRUNCATED", "{error}");
        assert_eq!(cache.stored("downloads").len(), kept);
    }
    let part = stored_part(&cache.data("downloads"), source.len()).await;
    let taken_bytes = std::fs::metadata(part).unwrap().blocks() * 512;
    assert!(taken_bytes < 2 * source.len() as u64, "{taken_bytes} bytes are taken");
}
