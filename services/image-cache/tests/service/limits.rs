//! Which images a cache keeps: its limits of size and age, pins, and evictions.

use bessemer_proto::v1;

use crate::client::{Cache, error_info, spec, wait_for};
use crate::images::{disk, sha256};
use crate::origin::{Origin, Served};

/// A cache with room for one image.
async fn small(keep_used_seconds: u64) -> Cache {
    Cache::start_in(tempfile::tempdir().unwrap(), |config| {
        config.cache_limit_bytes = 3 << 20;
        config.keep_used_seconds = keep_used_seconds;
    })
    .await
}

/// Prepares one of several images.
async fn prepare(cache: &Cache, name: &str, seed: u64) -> Result<v1::Image, tonic::Status> {
    cache.prepare(spec(&cache.local(name, &disk(seed)), "")).await
}

async fn names(cache: &Cache) -> Vec<String> {
    let list = cache.grpc.clone().list_images(v1::ListImagesRequest {}).await.unwrap();
    let mut names: Vec<_> = list.into_inner().images.into_iter().map(|it| it.name).collect();
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn evicts_unused_image_for_new_one() {
    let cache = small(0).await;
    prepare(&cache, "first", 10).await.unwrap();
    prepare(&cache, "second", 11).await.unwrap();
    assert_eq!(names(&cache).await, ["second"]);
    assert_eq!((cache.stored("catalogue").len(), cache.stored("images").len()), (1, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn full_cache_rejects_new_image_but_accepts_same_one() {
    let cache = small(3600).await;
    prepare(&cache, "first", 10).await.unwrap();
    let error = prepare(&cache, "second", 11).await.unwrap_err();
    assert_eq!(error_info(&error).0, "IMAGE_CACHE_FULL");
    assert!(error.message().contains("cache_limit_bytes is 3145728"), "{error}");
    assert!(cache.stored("staging").is_empty());
    prepare(&cache, "same", 10).await.unwrap();
    assert_eq!(names(&cache).await, ["first", "same"]);
    assert_eq!(cache.stored("images").len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn expires_unused_image_unless_pinned() {
    let mut cache = Cache::start().await;
    prepare(&cache, "pinned", 10).await.unwrap();
    let pin = v1::PinImageRequest { image: "pinned".to_owned(), pinned: true };
    cache.grpc.pin_image(pin).await.unwrap();
    let cache = Cache::start_in(cache.stop().await, |config| {
        config.cache_ttl_seconds = 1;
        config.keep_used_seconds = 0;
    })
    .await;
    prepare(&cache, "unused", 11).await.unwrap();
    wait_for("the end of the unused image", async || {
        (names(&cache).await == ["pinned"]).then_some(())
    })
    .await;
    assert_eq!(cache.stored("images").len(), 2);
}

/// A pin protects an image in a full cache, and survives a restart.
#[tokio::test(flavor = "multi_thread")]
async fn evict_respects_pins_and_needs_force_when_in_use() {
    let for_two = |config: &mut bessemer_image_cache::Config| {
        config.cache_limit_bytes = 4 << 20;
        config.keep_used_seconds = 0;
    };
    let mut cache = Cache::start_in(tempfile::tempdir().unwrap(), for_two).await;
    let pin = |pinned| v1::PinImageRequest { image: "first".to_owned(), pinned };
    prepare(&cache, "first", 13).await.unwrap();
    assert!(cache.grpc.pin_image(pin(true)).await.unwrap().into_inner().pinned);
    let mut cache = Cache::start_in(cache.stop().await, for_two).await;
    for name in ["second", "third"] {
        prepare(&cache, name, name.len() as u64).await.unwrap();
    }
    assert_eq!(names(&cache).await, ["first", "third"]);

    let evict = |name: &str, force| v1::EvictImageRequest { image: name.to_owned(), force };
    let error = cache.grpc.evict_image(evict("first", true)).await.unwrap_err();
    assert_eq!(error_info(&error).0, "IMAGE_PINNED");
    assert!(!cache.grpc.pin_image(pin(false)).await.unwrap().into_inner().pinned);
    let usual = |config: &mut bessemer_image_cache::Config| config.keep_used_seconds = 3600;
    let mut cache = Cache::start_in(cache.stop().await, usual).await;
    let error = cache.grpc.evict_image(evict("third", false)).await.unwrap_err();
    assert_eq!(error_info(&error).0, "IMAGE_IN_USE");
    let evicted = cache.grpc.evict_image(evict("third", true)).await.unwrap().into_inner();
    assert_eq!(evicted.image.unwrap().name, "third");
    assert_eq!(cache.stored("images").len(), 2);
    let error = cache.grpc.evict_image(evict("third", true)).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_downloads_do_not_block_other_images() {
    let (cache, origin, disk) = (Cache::start().await, Origin::start().await, disk(70));
    let stalled =
        Served { content: disk.clone().into(), stall_after: Some(1 << 20), ..Served::default() };
    let names = ["first", "second"];
    let stalling = names.map(|name| {
        Box::pin(cache.prepare(spec(&origin.put(name, stalled.clone()), &sha256(&disk))))
    });
    let other = async {
        wait_for("both downloads", || async {
            names.iter().all(|name| !origin.requests(name).is_empty()).then_some(())
        })
        .await;
        prepare(&cache, "other", 71).await.unwrap()
    };
    tokio::select! {
        image = other => assert_eq!(image.name, "other"),
        (ended, ..) = futures::future::select_all(stalling) => panic!("a stalled download ended first: {ended:?}"),
    }
}
