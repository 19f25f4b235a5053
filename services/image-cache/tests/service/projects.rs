//! A project's access to the cache's logins and space.

use std::fs::File;
use std::io::Read;

use bessemer_image_cache::{CredentialsConfig, S3Config};
use bessemer_proto::{message, v1};
use bytes::Bytes;
use tonic::Status;

use crate::client::{Cache, ask, spec};
use crate::images::{disk, sha256};
use crate::origin::{Origin, Served};

async fn cache_with_logins(origin: &Origin) -> Cache {
    let directory = tempfile::tempdir().unwrap();
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "pass word\n").unwrap();
    Cache::start_in(directory, |config| {
        let host = origin.host().to_owned();
        config.http.insecure_registries = vec![host.clone()];
        config.http.credentials = vec![CredentialsConfig {
            host,
            username: "me".to_owned(),
            password_file: secret.clone(),
        }];
        config.s3 = Some(S3Config {
            endpoint: origin.url().to_owned(),
            region: "eu".to_owned(),
            bucket_in_host: false,
            access_key_id: Some("KEY".to_owned()),
            secret_access_key_file: Some(secret),
            session_token_file: None,
            access_key_id_file: None,
        });
    })
    .await
}

fn private(content: &[u8]) -> Served {
    let authorization = Some("Basic bWU6cGFzcyB3b3Jk");
    Served { content: Bytes::copy_from_slice(content), authorization, ..Served::default() }
}

async fn prepare_for_red(
    cache: &Cache,
    image: v1::ImageSpec,
    prefix: &str,
) -> Result<v1::Image, Status> {
    let granted_prefixes = vec![prefix.to_owned()];
    let access = Some(message!(v1::SourceAccess { project: "red".to_owned(), granted_prefixes }));
    ask(&cache.grpc, v1::PrepareImageRequest { image: Some(image), access, ..Default::default() })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn private_source_needs_a_grant_also_when_it_is_cached() {
    let origin = Origin::start().await;
    let disk = disk(3);
    let digest = sha256(&disk);
    let content = Bytes::copy_from_slice(&disk);
    origin.put("object", Served { content, signed_with: Some("KEY"), ..Served::default() });
    let cache = cache_with_logins(&origin).await;
    for source in [origin.put("file", private(&disk)), "s3://bucket/object".to_owned()] {
        for checksum in [&"0".repeat(64), &digest, &digest] {
            let error =
                prepare_for_red(&cache, spec(&source, checksum), "s3://red").await.unwrap_err();
            assert!(error.message().contains("projects.sources"), "{error}");
            assert!(!error.message().contains(&digest), "{error}");
            cache.prepare(spec(&source, &digest)).await.unwrap();
        }
        prepare_for_red(&cache, spec(&source, &digest), &source).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn public_image_needs_no_grant_but_its_private_checksum_file_does() {
    let origin = Origin::start().await;
    let disk = disk(4);
    let source = origin.put_bytes("public", &disk);
    let sums = origin.put("SHA256SUMS", private(format!("{}  public\n", sha256(&disk)).as_bytes()));
    let cache = cache_with_logins(&origin).await;
    prepare_for_red(&cache, spec(&source, &sha256(&disk)), "s3://red").await.unwrap();
    let error = prepare_for_red(&cache, spec(&source, &sums), "s3://red").await.unwrap_err();
    assert!(error.message().contains("projects.sources"), "{error}");
    prepare_for_red(&cache, spec(&source, &sums), &sums).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn redirect_takes_the_login_only_to_a_granted_url() {
    let origin = Origin::start().await;
    let disk = disk(5);
    let location = Some(origin.put("blue", private(&disk)));
    let source = origin.put("red", Served { location, ..private(b"") });
    let cache = cache_with_logins(&origin).await;
    let image = spec(&source, &sha256(&disk));
    let error = prepare_for_red(&cache, image.clone(), &source).await.unwrap_err();
    assert!(error.message().contains("401"), "{error}");
    prepare_for_red(&cache, image, origin.url()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn download_ends_once_it_outgrows_the_cache() {
    let origin = Origin::start().await;
    let mut content = vec![0; 32 << 20];
    File::open("/dev/urandom").unwrap().read_exact(&mut content).unwrap();
    let image = |source: String| spec(&source, &"0".repeat(64));
    let stall_after = Some(content.len() - 1);
    let served =
        Served { content: content.into(), chunked: true, stall_after, ..Served::default() };
    let directory = tempfile::tempdir().unwrap();
    let cache = Cache::start_in(directory, |config| config.cache_limit_bytes = 1 << 20).await;
    let error = prepare_for_red(&cache, image(origin.put("large", served)), "*").await.unwrap_err();
    assert!(error.message().contains("cache_limit_bytes"), "{error}");
    assert_eq!(origin.requests("large").len(), 1, "it ends before the stalled server is retried");
    assert_eq!([cache.stored("staging"), cache.stored("downloads")].concat(), [""; 0]);
}
