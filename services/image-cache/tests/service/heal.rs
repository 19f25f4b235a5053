//! Corrupt stored data is never served. It is repaired from the source, or the failure is reported.

use std::fs::File;
use std::os::unix::fs::FileExt;

use bessemer_proto::v1;
use bytes::Bytes;

use crate::client::{Cache, id, spec, wait_for};
use crate::images::{disk, qcow2, sha256, xz};
use crate::origin::{Origin, Served};

/// Flips bits at several places of an image's pack.
pub(crate) fn damage(cache: &Cache, id: &str) {
    let path = cache.data("images").join(format!("{id}.pack"));
    let pack = File::options().read(true).write(true).open(path).unwrap();
    let frames_end = pack.metadata().unwrap().len() - 200;
    for at in [0, 100, frames_end / 2, frames_end - 1] {
        let mut byte = [0];
        pack.read_exact_at(&mut byte, at).unwrap();
        pack.write_all_at(&[byte[0] ^ 0x55], at).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repairs_pack_from_source() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(40));
    let (plain, packed) = (qcow2(&disk, &["-c"]), xz(&qcow2(&disk, &[])));
    for (source, content) in [
        (origin.put_bytes("disk", &plain), &plain),
        (cache.local("disk", &plain), &plain),
        (origin.put_bytes("disk.xz", &packed), &packed),
    ] {
        let prepared = cache.prepare(spec(&source, &sha256(content))).await.unwrap();
        let (_, whole) = cache.get(id(&prepared), "pack", "").await;
        damage(&cache, id(&prepared));
        let (status, body) = cache.get(id(&prepared), "pack", "").await;
        assert_eq!(status.as_u16(), 503, "{}", String::from_utf8_lossy(&body));
        let healed = wait_for("healing", || async {
            let (status, pack) = cache.get(id(&prepared), "pack", "").await;
            // A response that began before a later frame was found damaged ends early.
            (status.as_u16() == 200 && !pack.is_empty()).then_some(pack)
        });
        assert!(healed.await == whole);
        let (_, raw) = cache.get(id(&prepared), "raw", "").await;
        assert!(raw == disk);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_finds_and_repairs_unread_damage() {
    let cache = Cache::start().await;
    let prepared = cache.prepare(spec(&cache.local("disk", &disk(44)), "")).await.unwrap();
    let verify = || async {
        let request = v1::VerifyImageRequest { image: "disk".to_owned() };
        let mut answers = cache.grpc.clone().verify_image(request).await.unwrap().into_inner();
        let mut last = None;
        while let Some(answer) = answers.message().await.unwrap() {
            last = Some(answer);
        }
        last.unwrap()
    };
    let whole = verify().await;
    assert_eq!((whole.damaged_chunk_count, whole.image.as_ref()), (0, Some(&prepared)));
    assert_eq!(whole.checked_bytes, whole.total_bytes);
    damage(&cache, id(&prepared));
    assert!(verify().await.damaged_chunk_count > 0);
    wait_for("healing", || async { (verify().await.damaged_chunk_count == 0).then_some(()) }).await;
}

/// The response ends with the last verified frame before the damage.
#[tokio::test(flavor = "multi_thread")]
async fn response_ends_before_damage() {
    use futures::StreamExt as _;

    let (cache, disk) = (Cache::start().await, disk(41));
    let image = cache.prepare(spec(&cache.local("disk", &disk), "")).await.unwrap();
    let (_, whole) = cache.get(id(&image), "pack", "").await;
    let path = cache.data("images").join(format!("{}.pack", id(&image)));
    let pack = File::options().write(true).open(path).unwrap();
    let at = whole.len() * 3 / 4;
    pack.write_all_at(&[whole[at] ^ 1], at as u64).unwrap();
    let response = cache.http.get(format!("{}/pack", image.urls[0])).send().await.unwrap();
    assert_eq!(response.status().as_u16(), 200);
    let mut received = Vec::new();
    let mut failed = false;
    let mut pieces = response.bytes_stream();
    while let Some(piece) = pieces.next().await {
        match piece {
            Ok(piece) => received.extend_from_slice(&piece),
            Err(_) => failed = true,
        }
    }
    assert!(failed && received.len() <= at);
    assert!(received == whole[..received.len()]);
}

/// Simulates a transient error, as from an unresponsive file system.
#[tokio::test(flavor = "multi_thread")]
async fn keeps_image_while_source_is_unreachable() {
    let (cache, disk) = (Cache::start().await, disk(45));
    let image = cache.prepare(spec(&cache.local("disk", &disk), "")).await.unwrap();
    let source = cache.directory.path().join("files/disk");
    std::fs::remove_file(&source).unwrap();
    // Opening a socket fails even for root.
    let _socket = std::os::unix::net::UnixListener::bind(&source).unwrap();
    damage(&cache, id(&image));
    for _ in 0..50 {
        let (status, body) = cache.get(id(&image), "pack", "").await;
        assert_eq!(status.as_u16(), 503, "{}", String::from_utf8_lossy(&body));
    }
    // Restore atomically: a missing or partial source would be a permanent error.
    cache.local("back", &disk);
    std::fs::rename(source.with_file_name("back"), &source).unwrap();
    wait_for("healing", || async {
        (cache.get(id(&image), "raw", "").await.1 == disk).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drops_unrepairable_image_with_reason_and_prepares_it_again() {
    let origin = Origin::start().await;
    let cache = Cache::start_in(tempfile::tempdir().unwrap(), |config| {
        config.max_image_bytes = 1 << 44;
    })
    .await;
    let (first, second, third) = (disk(42), disk(43), disk(46));
    let changed = Served { content: Bytes::copy_from_slice(&first), ..Served::default() };
    // This exceeds the free space.
    let grown = Served { announced_bytes: Some(1 << 43), ..changed.clone() };
    for (name, content, later, reason) in [
        ("gone", &first, None, "IMAGE_SOURCE_REFUSED"),
        ("changed", &second, Some(changed), "IMAGE_CHECKSUM_MISMATCH"),
        ("grown", &third, Some(grown), "OUT_OF_SPACE"),
    ] {
        let source = origin.put_bytes(name, content);
        let image = cache.prepare(spec(&source, &sha256(content))).await.unwrap();
        origin.remove(name);
        if let Some(served) = later {
            origin.put(name, served);
        }
        damage(&cache, id(&image));
        let body = wait_for("giving up", || async {
            let (status, body) = cache.get(id(&image), "pack", "").await;
            (status.as_u16() == 410).then_some(body)
        });
        let body = String::from_utf8(body.await).unwrap();
        assert!(body.contains(reason), "{body}");
        let stored = cache.stored("images");
        assert!(!stored.iter().any(|name| name.starts_with(id(&image))), "{stored:?}");

        origin.put_bytes(name, content);
        let again = cache.prepare(spec(&source, &sha256(content))).await.unwrap();
        assert_eq!(id(&again), id(&image));
        let (status, raw) = cache.get(id(&again), "raw", "").await;
        assert!(status.as_u16() == 200 && &raw == content);
    }
}

/// A permanent error would make readers give up.
#[tokio::test(flavor = "multi_thread")]
async fn reports_not_found_until_image_is_prepared_again() {
    let (cache, before, after) = (Cache::start().await, disk(47), disk(48));
    let request = spec(&cache.local("disk", &before), "");
    let image = cache.prepare(request.clone()).await.unwrap();
    std::fs::remove_file(cache.data("images").join(format!("{}.pack", id(&image)))).unwrap();
    assert_eq!(cache.get(id(&image), "pack", "").await.0.as_u16(), 404);
    let again = cache.prepare(request.clone()).await.unwrap();
    assert_eq!(id(&again), id(&image));

    // The re-encoded chunks differ, as with another version of zstd.
    cache.local("disk", &after);
    damage(&cache, id(&image));
    wait_for("dropping", || async {
        let status = cache.get(id(&image), "pack", "").await.0.as_u16();
        assert!(matches!(status, 503 | 404), "{status}");
        (status == 404).then_some(())
    })
    .await;
    let anew = cache.prepare(request).await.unwrap();
    assert!(cache.get(id(&anew), "raw", "").await.1 == after);
}
