//! Scheduled backups, their copies, and the keys that a restore needs.

use axum::body::Bytes;
use axum::http::{Method, StatusCode, Uri};

use super::{NODE, Site, assert_refused};

/// An object store with the bucket `good`, which saves its one object as the file `copy`.
async fn object_store(site: &Site) -> String {
    let path = site.path("copy");
    let handle = async move |method: Method, uri: Uri, body: Bytes| {
        if !uri.path().starts_with("/good/prefix/") {
            return (StatusCode::NOT_FOUND, b"<Error><Code>NoSuchBucket</Code></Error>".to_vec());
        }
        if method == Method::PUT {
            std::fs::write(&path, body).unwrap();
        }
        (StatusCode::OK, std::fs::read(&path).unwrap())
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(handle)).into_future());
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn compressed_copy_restores_with_the_right_key_only() {
    let mut site = Site::of(1).await;
    site.until(1, "doctor", "the newest is").await;
    site.must(1, NODE).await;
    std::fs::rename(site.path("h1/var/backups"), site.path("earlier")).unwrap();
    let store = object_store(&site).await;
    site.must(1, &format!("cluster settings backup.s3_url={store}/other")).await;
    site.until(1, "doctor", "backup-s3-credentials must exist").await;
    site.write(1, "backup-s3-credentials", "aws_access_key_id=a\naws_secret_access_key=b\n");
    site.until(1, "doctor", "404 Not Found: NoSuchBucket").await;
    site.must(1, &format!("cluster settings backup.s3_url={store}/good/prefix")).await;
    site.until(1, "doctor", "1 active").await;

    std::fs::write(site.path("right.json"), site.read(1, "join.json")).unwrap();
    let name = site.read(1, "secret-keys").split(' ').next().unwrap().to_owned();
    site.write(1, "secret-keys", &format!("{name} {}\n", "A".repeat(43)));
    site.until(1, "doctor", &format!("{name} of API service 1 opens none")).await;
    site.kill(1);

    let copy = std::fs::read(site.path("copy")).unwrap();
    assert_eq!(serde_json::from_slice::<serde_json::Value>(&copy[..8192]).unwrap()["version"], 2);
    std::fs::write(site.path("cut"), &copy[..copy.len() - 1]).unwrap();
    assert_refused(site.init(7, "--restore cut --keys right.json").await, "cut: ");
    assert_refused(site.init(7, "--restore copy --keys h1/etc").await, "open none");
    site.init(7, "--restore copy --keys right.json").await.unwrap();
    site.serve(7).await;
    assert_eq!(site.must(7, "node list -o name").await, "kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_lists_backups_without_a_quorum() {
    let mut site = Site::of(1).await;
    site.until(1, "doctor", "the newest is").await;
    site.join(2, 1).await;
    site.kill(1);
    site.kill(2);
    site.start_all(&[1]);
    site.until(1, "doctor", "h1/var/backups/2").await;
    assert_refused(site.run(1, "doctor").await, "unknown  nodes");
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_backup_is_replaced() {
    for length in [0, 8300] {
        assert_replaced_after_cut(length).await;
    }
}

async fn assert_replaced_after_cut(length: u64) {
    let site = Site::of(1).await;
    site.until(1, "doctor", "the newest is").await;
    let path = site.path("h1/var/backups").read_dir().unwrap().next().unwrap().unwrap().path();
    std::fs::File::options().write(true).open(&path).unwrap().set_len(length).unwrap();
    let is_replaced =
        async || path.with_extension("damaged").metadata().map_err(|it| it.to_string());
    bessemer_testkit::wait_for("the new backup", super::LIMIT, is_replaced).await.unwrap();
    site.until(1, "doctor", "the newest is").await;
}
