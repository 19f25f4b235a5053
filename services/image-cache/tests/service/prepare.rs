//! Images that can be prepared.

use std::io::Write as _;

use bessemer_proto::v1;
use bytes::Bytes;

use crate::client::{Cache, error_info, id, spec, wait_for};
use crate::images::{converted, disk, gzip, qcow2, sha256, xz};
use crate::origin::{Origin, Served};

/// The image's pack decompresses to the disk, and its raw view is the disk.
async fn assert_serves(cache: &Cache, image: &v1::Image, disk: &[u8]) {
    let resolved = image.resolved.as_ref().unwrap();
    assert_eq!(resolved.raw_size_bytes, disk.len() as u64);
    let (status, pack) = cache.get(id(image), "pack", "").await;
    assert_eq!((status.as_u16(), pack.len() as u64), (200, resolved.pack_size_bytes));
    assert!(zstd::decode_all(pack.as_slice()).unwrap() == disk, "the pack is not the disk");
    let (status, raw) = cache.get(id(image), "raw", "").await;
    assert_eq!(status.as_u16(), 200);
    assert!(raw == disk, "the raw view is not the disk");
    assert!(cache.stored("staging").is_empty() && cache.stored("downloads").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_format_from_http_and_from_files_becomes_the_same_image() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(1));
    let mut ids = Vec::new();
    let plain = qcow2(&disk, &[]);
    for (name, format, source) in [
        ("raw", "raw", disk.clone()),
        ("raw.gz", "raw", gzip(&disk)),
        ("raw.zst", "raw", zstd::encode_all(disk.as_slice(), 1).unwrap()),
        ("plain", "qcow2", plain.clone()),
        ("plain.gz", "qcow2", gzip(&plain)),
        ("plain.xz", "qcow2", xz(&plain)),
        ("zlib", "qcow2", qcow2(&disk, &["-c"])),
        ("zstd", "qcow2", qcow2(&disk, &["-c", "-o", "compression_type=zstd"])),
        ("sparse", "vmdk", converted(&disk, "vmdk", &[])),
        ("stream", "vmdk", converted(&disk, "vmdk", &["-o", "subformat=streamOptimized"])),
        ("dynamic", "vhd", converted(&disk, "vpc", &["-o", "force_size=on"])),
        ("vdi", "vdi", converted(&disk, "vdi", &[])),
    ] {
        let url = origin.put_bytes(name, &source);
        let image = cache.prepare(spec(&url, &sha256(&source))).await.unwrap();
        let resolved = image.resolved.clone().unwrap();
        assert_eq!((image.name.as_str(), resolved.source_format.as_str()), (name, format));
        assert_eq!(
            (resolved.raw_hash_algo.as_str(), resolved.raw_hash_value),
            ("sha256", sha256(&disk))
        );
        assert_eq!(image.source_size_bytes, source.len() as u64);
        assert_serves(&cache, &image, &disk).await;
        ids.push(id(&image).to_owned());

        let url = cache.local(name, &source);
        let image = cache.prepare(spec(&url, "")).await.unwrap();
        assert_serves(&cache, &image, &disk).await;
        ids.push(id(&image).to_owned());
    }
    ids.dedup();
    assert_eq!(ids.len(), 1, "the same disk has several ids");
}

#[tokio::test(flavor = "multi_thread")]
async fn prefetch_compresses_better() {
    // An executable is typical image content.
    let mut disk = std::fs::read(std::env::current_exe().unwrap()).unwrap();
    disk.truncate(8 << 20);
    let cache = Cache::start().await;
    let in_haste = cache.prepare(spec(&cache.local("in-haste", &disk), "")).await.unwrap();
    let ahead = cache.prefetch(spec(&cache.local("ahead", &disk), "")).await.unwrap();
    for image in [&in_haste, &ahead] {
        assert_serves(&cache, image, &disk).await;
    }
    let packed = |image: v1::Image| image.resolved.unwrap().pack_size_bytes;
    let (in_haste, ahead) = (packed(in_haste), packed(ahead));
    assert!(ahead * 100 < in_haste * 97, "{ahead} bytes, and {in_haste} in haste");
}

/// Stalled prefetches must not block a deployment.
#[tokio::test(flavor = "multi_thread")]
async fn prefetches_leave_slot_for_deployment() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(16));
    let content = Bytes::copy_from_slice(&disk);
    let stalled = Served { content, stall_after: Some(1 << 20), ..Served::default() };
    let names = ["first", "second"];
    let ahead = names.map(|name| {
        let url = origin.put(name, stalled.clone());
        Box::pin(cache.prefetch(spec(&url, &sha256(&disk))))
    });
    let waited_for = async {
        wait_for("a preparation ahead", || async {
            names.iter().any(|name| !origin.requests(name).is_empty()).then_some(())
        })
        .await;
        cache.prepare(spec(&cache.local("disk", &disk), "")).await.unwrap()
    };
    tokio::select! {
        image = waited_for => assert_eq!(image.name, "disk"),
        (ended, ..) = futures::future::select_all(ahead) => panic!("it ended: {ended:?}"),
    }
}

/// Starts a prefetch that stalls, and queues `image` behind it.
async fn prefetch_behind_another(
    cache: &Cache,
    origin: &Origin,
    image: &v1::ImageSpec,
) -> tonic::Streaming<v1::PrepareImageResponse> {
    let content = Bytes::from(disk(17));
    let digest = sha256(&content);
    let stalled = Served { content, stall_after: Some(1 << 20), ..Served::default() };
    let prefetch = async |image| {
        let image = Some(image);
        let request = v1::PrepareImageRequest { image, in_every_cache: true, ..Default::default() };
        cache.grpc.clone().prepare_image(request).await.unwrap().into_inner()
    };
    prefetch(spec(&origin.put("stalled", stalled), &digest)).await;
    wait_for("the first preparation", || async {
        (!origin.requests("stalled").is_empty()).then_some(())
    })
    .await;
    prefetch(image.clone()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_promotes_queued_prefetch() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(18));
    let image = spec(&cache.local("disk", &disk), "");
    let _ahead = prefetch_behind_another(&cache, &origin, &image).await;
    cache.prepare(image).await.unwrap();
}

/// Its signature is at its end, so it has to be declared; undeclared, it is a raw disk with one
/// more sector.
#[tokio::test(flavor = "multi_thread")]
async fn reads_fixed_vhd_as_declared() {
    let (cache, disk) = (Cache::start().await, disk(12));
    let source = converted(&disk, "vpc", &["-o", "subformat=fixed,force_size=on"]);
    let url = cache.local("fixed", &source);
    for declared in ["vhd", "vpc"] {
        let mut spec = spec(&url, "");
        spec.disk_format = declared.to_owned();
        assert_serves(&cache, &cache.prepare(spec).await.unwrap(), &disk).await;
    }
    assert_serves(&cache, &cache.prepare(spec(&url, "")).await.unwrap(), &source).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_digest_follows_ironics_rule() {
    let (cache, disk) = (Cache::start().await, disk(2));
    let image = qcow2(&disk, &[]);
    let (raw_url, qcow2_url) = (cache.local("raw", &disk), cache.local("qcow2", &image));
    let digest = |algorithm: &str, bytes: &[u8]| {
        let algorithm = algorithm.parse().unwrap();
        let mut hasher = bessemer_image::digest::Hasher::new(algorithm);
        hasher.update(bytes);
        hasher.finish().to_string()
    };
    for (given, of_raw, of_qcow2) in [
        ("md5", "sha256", "sha256"),
        ("sha256", "sha256", "sha256"),
        ("sha512", "sha512", "sha512"),
    ] {
        for (url, source, expected) in [(&raw_url, &disk, of_raw), (&qcow2_url, &image, of_qcow2)] {
            let mut spec = spec(url, "");
            spec.os_hash_algo = given.to_owned();
            spec.os_hash_value = digest(given, source).to_uppercase();
            let resolved = cache.prepare(spec).await.unwrap().resolved.unwrap();
            assert_eq!(resolved.raw_hash_algo, expected);
            assert_eq!(resolved.raw_hash_value, digest(expected, &disk));
        }
    }
}

/// Each connection breaks after 400 kB; ranges continue where the last one ended.
#[tokio::test(flavor = "multi_thread")]
async fn resumes_interrupted_download() {
    const CUT_AFTER_BYTES: usize = 400_000;
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(3));
    let sources = [
        ("raw", disk.clone()),
        ("qcow2", qcow2(&disk, &[])),
        ("qcow2.xz", xz(&qcow2(&disk, &[]))),
        ("raw.gz", gzip(&disk)),
    ];
    for (name, source) in sources {
        for etag in [Some("\"1\""), None] {
            let name = format!("{name}-{}", etag.is_some());
            let content = Bytes::copy_from_slice(&source);
            let cut_after = Some(CUT_AFTER_BYTES);
            let url = origin.put(&name, Served { content, etag, cut_after, ..Served::default() });
            let image = cache.prepare(spec(&url, &sha256(&source))).await.unwrap();
            assert_serves(&cache, &image, &disk).await;
            let requests = origin.requests(&name);
            assert_eq!(requests.len(), source.len().div_ceil(CUT_AFTER_BYTES), "{requests:?}");
            assert_eq!(requests[1], format!("bytes={CUT_AFTER_BYTES}-"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prepares_source_of_unknown_length() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(4));
    for (name, source) in [("raw", disk.clone()), ("qcow2", qcow2(&disk, &["-c"]))] {
        let content = Bytes::copy_from_slice(&source);
        let url = origin.put(name, Served { content, chunked: true, ..Served::default() });
        let image = cache.prepare(spec(&url, &sha256(&source))).await.unwrap();
        assert_serves(&cache, &image, &disk).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shares_download_even_after_first_caller_leaves() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(5));
    let content = Bytes::copy_from_slice(&disk);
    let stalled = Served { content, stall_after: Some(2_000_000), ..Served::default() };
    let url = origin.put("disk", stalled);
    let request = || v1::PrepareImageRequest {
        image: Some(spec(&url, &sha256(&disk))),
        ..v1::PrepareImageRequest::default()
    };
    let mut first = cache.grpc.clone().prepare_image(request()).await.unwrap().into_inner();
    assert!(first.message().await.unwrap().is_some());
    let mut second = cache.grpc.clone().prepare_image(request()).await.unwrap().into_inner();
    drop(first);
    assert!(second.message().await.unwrap().is_some());
    assert_eq!(origin.requests("disk").len(), 1);
    drop(second);

    let url = origin.put_bytes("other", &disk);
    let calls = (0..8).map(|_| cache.prepare(spec(&url, &sha256(&disk))));
    let images = futures::future::join_all(calls).await;
    assert!(
        images.iter().all(|image| id(image.as_ref().unwrap()) == id(images[0].as_ref().unwrap()))
    );
    assert_eq!(origin.requests("other").len(), 1);
    // A later request is served without the origin.
    origin.remove("other");
    cache.prepare(spec(&url, &sha256(&disk))).await.unwrap();
    assert_eq!(origin.requests("other").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_checksum_file_url() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(6));
    let url = origin.put_bytes("my disk.img", &disk).replace(' ', "%20");
    let gnu = format!("{}  other.img\n{} *my disk.img\n", "0".repeat(64), sha256(&disk));
    let sums = origin.put_bytes("SHA256SUMS", gnu.as_bytes());
    let image = cache.prepare(spec(&url, &sums)).await.unwrap();
    assert_eq!(image.name, "my disk.img");
    assert_serves(&cache, &image, &disk).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prepares_changed_local_file_again() {
    let cache = Cache::start().await;
    let (before, after) = (disk(7), disk(8));
    let url = cache.local("disk", &before);
    let first = cache.prepare(spec(&url, "")).await.unwrap();
    assert_eq!(id(&cache.prepare(spec(&url, "")).await.unwrap()), id(&first));
    cache.local("disk", &after[..after.len() - 512]);
    let second = cache.prepare(spec(&url, "")).await.unwrap();
    assert_serves(&cache, &second, &after[..after.len() - 512]).await;
}

/// Simulates a file that is still being copied.
#[tokio::test(flavor = "multi_thread")]
async fn rejects_local_file_modified_during_preparation() {
    let cache = Cache::start().await;
    let request = spec(&cache.local("disk", &disk(15)), "");
    let path = cache.directory.path().join("files/disk");
    let mut file = std::fs::File::options().append(true).open(path).unwrap();
    let writing = async {
        while file.write_all(b"x").is_ok() {
            tokio::task::yield_now().await;
        }
    };
    let prepared = tokio::select! {
        prepared = cache.prepare(request.clone()) => prepared,
        () = writing => panic!("it cannot be written to"),
    };
    assert_eq!(error_info(&prepared.unwrap_err()).0, "IMAGE_SOURCE_CHANGED");
    cache.prepare(request).await.unwrap();
}

/// Linking and unlinking, as in an atomic replacement, does not change the open file's content.
#[tokio::test(flavor = "multi_thread")]
async fn accepts_local_file_relinked_during_preparation() {
    let (cache, disk) = (Cache::start().await, disk(49));
    let request = spec(&cache.local("disk", &disk), &sha256(&disk));
    let files = cache.directory.path().join("files");
    let (name, other) = (files.join("disk"), files.join("other"));
    let linking = async {
        while std::fs::hard_link(&name, &other).and_then(|()| std::fs::remove_file(&other)).is_ok()
        {
            tokio::task::yield_now().await;
        }
    };
    let prepared = tokio::select! {
        prepared = cache.prepare(request) => prepared,
        () = linking => panic!("it cannot be linked"),
    };
    assert_serves(&cache, &prepared.unwrap(), &disk).await;
}

/// Otherwise the new content would be cached under the old file's key.
#[tokio::test(flavor = "multi_thread")]
async fn rejects_local_file_replaced_while_queued() {
    let (cache, origin, replacement) = (Cache::start().await, Origin::start().await, disk(20));
    let image = spec(&cache.local("disk", &disk(19)), "");
    let mut updates = prefetch_behind_another(&cache, &origin, &image).await;
    cache.local("new", &replacement);
    let files = cache.directory.path().join("files");
    std::fs::rename(files.join("new"), files.join("disk")).unwrap();
    origin.remove("stalled");
    let ended = async {
        loop {
            match updates.message().await {
                Ok(update) => assert!(update.is_some(), "it was prepared"),
                Err(error) => break error,
            }
        }
    };
    let turn = wait_for("its turn", || {
        origin.break_connections();
        std::future::ready(None)
    });
    let error = tokio::select! { error = ended => error, never = turn => never };
    assert_eq!(error_info(&error).0, "IMAGE_SOURCE_CHANGED");
    assert_serves(&cache, &cache.prepare(image).await.unwrap(), &replacement).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn finds_image_by_id_prefix_or_name() {
    let mut cache = Cache::start().await;
    let url = cache.local("disk.img", &disk(9));
    let image = cache.prepare(spec(&url, "")).await.unwrap();
    for reference in [id(&image), &id(&image)[..8], "disk.img"] {
        let request = v1::GetImageRequest { image: reference.to_owned() };
        assert_eq!(cache.grpc.get_image(request).await.unwrap().into_inner(), image);
    }
    for reference in [&id(&image)[..7], "other", ""] {
        let request = v1::GetImageRequest { image: reference.to_owned() };
        let error = cache.grpc.get_image(request).await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::NotFound);
    }
    let list = cache.grpc.list_images(v1::ListImagesRequest {}).await.unwrap().into_inner();
    assert_eq!(list.images, [image]);
}

/// A deployment's request has no name, and must not rename the image.
#[tokio::test(flavor = "multi_thread")]
async fn keeps_explicit_image_name() {
    let mut cache = Cache::start().await;
    let image = spec(&cache.local("disk.img", &disk(9)), "");
    cache.prepare(image.clone()).await.unwrap();
    let named = v1::PrepareImageRequest {
        image: Some(image.clone()),
        name: "debian".to_owned(),
        ..v1::PrepareImageRequest::default()
    };
    let mut updates = cache.grpc.prepare_image(named).await.unwrap().into_inner();
    while updates.message().await.unwrap().is_some() {}
    assert_eq!(cache.prepare(image).await.unwrap().name, "debian");
}

/// Basic authentication credentials are not forwarded on a redirect.
#[tokio::test(flavor = "multi_thread")]
async fn sends_credentials_only_to_their_server() {
    let (origin, other, disk) = (Origin::start().await, Origin::start().await, disk(14));
    let directory = tempfile::tempdir().unwrap();
    let password_file = directory.path().join("password");
    std::fs::write(&password_file, "pass word\n").unwrap();
    let content = Bytes::copy_from_slice(&disk);
    // `me:pass word`
    let authorization = Some("Basic bWU6cGFzcyB3b3Jk");
    let closed = Served { content, authorization, ..Served::default() };
    let url = origin.put("closed", closed.clone());
    let elsewhere = Served { location: Some(other.put("closed", closed)), ..Served::default() };
    let redirected = origin.put("redirected", elsewhere);
    let host = origin.host().to_owned();
    let cache = Cache::start_in(directory, |config| {
        // Neither has TLS.
        config.http.insecure_registries = vec![host.clone(), other.host().to_owned()];
        config.http.credentials = vec![bessemer_image_cache::CredentialsConfig {
            host,
            username: "me".to_owned(),
            password_file,
        }];
    })
    .await;
    let image = cache.prepare(spec(&url, &sha256(&disk))).await.unwrap();
    assert_serves(&cache, &image, &disk).await;
    let error = cache.prepare(spec(&redirected, &sha256(&disk))).await.unwrap_err();
    assert_eq!(error_info(&error).0, "IMAGE_SOURCE_REFUSED");
    assert!(error.message().contains("[[http.credentials]]"), "{error}");
    assert_eq!(other.requests("closed").len(), 1);
}

/// What a shell command writes to `out`, in a directory with `disk.raw`, `disk.vmdk` and `notes.ovf`.
fn published(disk: &[u8], command: &str) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    let vmdk = converted(disk, "vmdk", &["-o", "subformat=streamOptimized"]);
    for (name, content) in [("disk.raw", disk), ("disk.vmdk", &vmdk), ("notes.ovf", b"<Envelope/>")]
    {
        std::fs::write(directory.path().join(name), content).unwrap();
    }
    let output = std::process::Command::new("sh")
        .args(["-c", command])
        .current_dir(directory.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    std::fs::read(directory.path().join("out")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn prepares_compressed_and_archived_sources() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(71));
    for (command, number) in [
        "pzstd -q disk.raw -o out",
        "xz -0 --format=lzma <disk.raw >out",
        "tar czf out notes.ovf disk.raw",
        "fallocate -d disk.raw; tar --format=oldgnu -Sczf out disk.raw",
        "tar --format=ustar -cf out notes.ovf disk.vmdk",
        "python3 -m zipfile -c out notes.ovf disk.raw",
        "python3 -m zipfile -c out disk.vmdk",
    ]
    .into_iter()
    .zip(0..)
    {
        let source = published(&disk, command);
        let url = origin.put_bytes(&format!("published-{number}"), &source);
        let image = cache
            .prepare(spec(&url, &sha256(&source)))
            .await
            .unwrap_or_else(|error| panic!("{command}: {error}"));
        assert_serves(&cache, &image, &disk).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requires_exactly_one_disk_in_archive() {
    let (cache, disk) = (Cache::start().await, disk(72));
    for (command, reason) in [
        ("tar cf out disk.vmdk disk.raw", "more than one"),
        ("python3 -m zipfile -c out disk.raw disk.vmdk", "more than one"),
        ("tar czf out notes.ovf", "no uncompressed disk image"),
    ] {
        let source = published(&disk, command);
        let error = cache
            .prepare(spec(&cache.local("archive", &source), &sha256(&source)))
            .await
            .unwrap_err();
        assert!(error.message().contains(reason), "{command}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_checksum_of_encoded_or_decoded_content() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(73));
    let content = Bytes::from(gzip(&disk));
    let url = origin.put(
        "disk.raw",
        Served { content: content.clone(), content_encoding: Some("gzip"), ..Served::default() },
    );
    let error = cache.prepare(spec(&url, &sha256(b"other"))).await.unwrap_err();
    assert_eq!(error_info(&error).0, "IMAGE_CHECKSUM_MISMATCH");
    for checksum in [sha256(&disk), sha256(&content)] {
        assert_serves(&cache, &cache.prepare(spec(&url, &checksum)).await.unwrap(), &disk).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cut_download_is_repeated_if_the_server_refuses_a_range() {
    let origin = Origin::start().await;
    let source = qcow2(&disk(81), &[]);
    let served = Served {
        content: source.clone().into(),
        cut_after: Some(source.len() * 2 / 3),
        refuses_ranges: true,
        ..Served::default()
    };
    let url = origin.put("disk.qcow2", served);
    let image = Cache::start().await.prepare(spec(&url, &sha256(&source))).await.unwrap();
    assert_eq!(image.resolved.unwrap().raw_hash_value, sha256(&disk(81)));
    assert_eq!(origin.requests("disk.qcow2").len(), 3);
}
