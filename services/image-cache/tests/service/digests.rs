//! Raw digests that are computed after the image is published.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::process::Command;

use bessemer_proto::v1;

use crate::client::{Cache, ask, error_info, id, spec, wait_for};
use crate::images::{disk, qemu_img, sha256, text};

/// A sparse raw image of 1 GiB, the same as qcow2, and the raw image's digest by another program.
fn large_image(cache: &Cache) -> (v1::ImageSpec, v1::ImageSpec, String) {
    let url = cache.local("large.raw", &disk(1));
    let raw = cache.directory.path().join("files/large.raw");
    let qcow2 = raw.with_extension("qcow2");
    File::options().write(true).open(&raw).unwrap().set_len(1 << 30).unwrap();
    qemu_img(&["convert", "-f", "raw", "-O", "qcow2", text(&raw), text(&qcow2)]);
    let output = Command::new("openssl").args(["dgst", "-sha256", "-r", text(&raw)]).output();
    let digest = String::from_utf8(output.unwrap().stdout).unwrap()[..64].to_owned();
    let checksum = sha256(&fs::read(&qcow2).unwrap());
    (spec(&url, &digest), spec(&format!("file://{}", qcow2.display()), &checksum), digest)
}

fn without_digest(image: v1::ImageSpec) -> v1::PrepareImageRequest {
    v1::PrepareImageRequest { image: Some(image), digest_optional: true, ..Default::default() }
}

fn digest_of(image: &v1::Image) -> &str {
    &image.resolved.as_ref().unwrap().raw_hash_value
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_does_not_wait_for_the_digest_and_other_callers_do() {
    let cache = Cache::start().await;
    let (_, qcow2, digest) = large_image(&cache);
    let early = ask(&cache.grpc, without_digest(qcow2.clone())).await.unwrap();
    assert_eq!(digest_of(&early), "");

    let by_id = v1::PrepareImageRequest {
        image_id: id(&early).to_owned(),
        ..without_digest(spec("file:///gone", ""))
    };
    assert_eq!(id(&ask(&cache.grpc, by_id).await.unwrap()), id(&early));

    let complete = cache.prepare(qcow2).await.unwrap();
    assert_eq!((id(&complete), digest_of(&complete)), (id(&early), digest.as_str()));
}

#[tokio::test(flavor = "multi_thread")]
async fn digest_is_computed_after_a_restart_and_from_a_repaired_pack() {
    let cache = Cache::start().await;
    let (_, qcow2, digest) = large_image(&cache);
    let image = ask(&cache.grpc, without_digest(qcow2)).await.unwrap();
    let entry_file = cache.data("catalogue").join(&cache.stored("catalogue")[0]);
    let pack = cache.data("images").join(format!("{}.pack", id(&image)));
    let directory = cache.stop().await;
    let entry = fs::read_to_string(&entry_file).unwrap();
    fs::write(&entry_file, entry.replace(&digest, "")).unwrap();
    File::options().write(true).open(pack).unwrap().write_all_at(b"damage", 1000).unwrap();

    let _cache = Cache::start_in(directory, |_| {}).await;
    wait_for("the stored digest", || async {
        fs::read_to_string(&entry_file).unwrap().contains(&digest).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn source_is_verified_before_an_image_without_digest_is_published() {
    let cache = Cache::start().await;
    let (raw, qcow2, digest) = large_image(&cache);
    for source in [&raw, &qcow2] {
        let wrong = spec(&source.source, &"0".repeat(64));
        let refusal = ask(&cache.grpc, without_digest(wrong)).await.unwrap_err();
        assert_eq!(error_info(&refusal).0, "IMAGE_CHECKSUM_MISMATCH");
        assert_eq!(cache.stored("images"), Vec::<String>::new());
    }
    // The checksum of a raw source is its raw digest.
    assert_eq!(digest_of(&ask(&cache.grpc, without_digest(raw)).await.unwrap()), digest);
}
