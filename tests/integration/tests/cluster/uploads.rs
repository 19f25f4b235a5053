//! Uploads and the cache's limit.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bessemer_client::UploadError;
use bessemer_proto::{message, v1};
use bessemer_testkit::{Cluster, Options};
use sha2::{Digest, Sha256, Sha512};

const MIB: usize = 1 << 20;

async fn cluster() -> Cluster {
    let cache_config = format!(
        "keep_used_seconds = 0\ncache_limit_bytes = {}\nmax_image_bytes = {}\n",
        8 * MIB,
        64 * MIB
    );
    Cluster::start(&Options { caches: 2, cache_config, ..Options::site() }).await.unwrap()
}

/// Also returns the number of pieces that were sent.
async fn upload(
    cluster: &Cluster,
    path: &Path,
    checksum: &str,
) -> (Result<v1::ImageSpec, UploadError>, usize) {
    let image = v1::ImageSpec {
        source: format!("file://{}", path.display()),
        checksum: checksum.into(),
        ..Default::default()
    };
    let mut pieces = 0;
    let result = Box::pin(cluster.client.upload_if_needed(path, image, |_| pieces += 1)).await;
    (result, pieces)
}

fn stored_uploads(cluster: &Cluster) -> usize {
    let directories = fs::read_dir(cluster.home())
        .unwrap()
        .filter_map(|it| fs::read_dir(it.unwrap().path().join("uploads")).ok());
    let counts: Vec<_> = directories.map(Iterator::count).collect();
    assert_eq!(counts.len(), 2);
    counts.iter().sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_upload_is_removed_or_never_sent() {
    let cluster = cluster().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    for (bytes, reason, is_sent) in [
        (65 * MIB, "max_image_bytes", false),
        (9 * MIB, "cache_limit_bytes", false),
        (MIB, "expected", true),
    ] {
        fs::write(&file, vec![7; bytes]).unwrap();
        let (result, pieces) = upload(&cluster, file.path(), &"0".repeat(64)).await;
        let error = result.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert_eq!((pieces > 0, stored_uploads(&cluster)), (is_sent, 0), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn zeros_take_no_room_and_content_is_sent_once() {
    let cluster = cluster().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(40 * MIB as u64).unwrap();
    for offset in [70_000, 20 * MIB as u64 - 5] {
        file.as_file().write_all_at(&vec![7; 100_000], offset).unwrap();
    }
    let content = fs::read(&file).unwrap();
    let checksums = [hex::encode(Sha512::digest(&content)), hex::encode(Sha256::digest(&content))];
    for (round, checksum) in checksums.iter().chain(&checksums).enumerate() {
        let (result, pieces) = upload(&cluster, file.path(), checksum).await;
        result.unwrap();
        assert_eq!(pieces > 0, round == 0, "{round}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_upload_holds_its_room_and_can_be_resumed() {
    let cluster = cluster().await;
    let client = &cluster.client;
    let size_bytes = 6 * MIB as u64;
    let id = |number| uuid::Uuid::from_u128(number).to_string();
    let begin = |number| {
        client.begin_upload(message!(v1::BeginUploadRequest { upload_id: id(number), size_bytes }))
    };
    begin(1).await.unwrap();
    let piece =
        Some(v1::UploadImageRequest { upload_id: id(1), offset_bytes: 0, data: vec![7; 512] });
    client.upload_piece(message!(v1::UploadPieceRequest { piece, size_bytes })).await.unwrap();
    assert_eq!(begin(1).await.unwrap().offset_bytes, 512);
    assert_eq!(begin(2).await.unwrap_err().reason(), Some("IMAGE_CACHE_FULL"));
    client
        .end_upload(message!(v1::EndUploadRequest { upload_id: id(1), discard: true }))
        .await
        .unwrap();
    begin(2).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_upload_displaces_no_uploaded_image() {
    let cluster = cluster().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let incompressible = (0..MIB / 32).flat_map(|it| Sha256::digest(it.to_be_bytes()));
    fs::write(&file, incompressible.collect::<Vec<_>>()).unwrap();
    upload(&cluster, file.path(), "").await.0.unwrap();
    fs::write(&file, vec![7; 8 * MIB]).unwrap();
    upload(&cluster, file.path(), &"0".repeat(64)).await.0.unwrap_err();
    assert_eq!(cluster.client.list_images(v1::ListImagesRequest {}).await.unwrap().images.len(), 1);
}
