//! Tokens, keys and certificates.

use super::{LIMIT, NODE, Site, assert_refused};

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_join_file_brings_back_neither_tokens_nor_keys() {
    let mut site = Site::of(1).await;
    std::fs::write(site.path("old.json"), site.read(1, "join.json")).unwrap();
    let first = site.read(1, "dashboard-token");
    let issued = site.must(1, "token issue alice --role reader").await;
    site.until(1, "token list", "admin").await;
    site.must(1, "token revoke admin").await;
    site.must(1, "secrets rotate --new-key").await;

    site.must(1, "cluster backup early").await;
    std::fs::write(site.path("stale.json"), site.read(1, "join.json")).unwrap();
    site.init(2, "--join old.json").await.unwrap();
    assert_eq!(site.read(2, "secret-keys"), site.read(1, "secret-keys"));
    assert_eq!(site.read(2, "secret-keys").lines().count(), 2);
    site.serve(2).await;
    for host in [1, 2] {
        site.until_status(host, &format!("-H X-Auth-Token:{issued}"), "200").await;
        site.until_status(host, &format!("-H X-Auth-Token:{first}"), "401").await;
    }

    let old_authority = site.read(1, "ca.pem");
    site.must(2, "host rotate-authority").await;
    assert_eq!(site.read(1, "ca.pem"), site.read(2, "ca.pem"));
    assert!(!site.read(1, "ca.pem").contains(&old_authority));
    site.must(1, NODE).await;
    assert_refused(site.init(3, "--join old.json").await, "host join-token");
    assert!(!site.path("h3/etc/ca-key.pem").exists());

    site.must(1, "cluster backup late").await;
    site.kill(1);
    assert_refused(site.init(3, "--restore early --keys h1/etc").await, "API service 2 at");
    site.kill(2);
    assert_refused(site.init(3, "--restore late --keys stale.json").await, "authority was rotated");
    site.init(3, "--restore late --keys h1/etc").await.unwrap();
    site.serve(3).await;
    site.must(3, "cluster backup later").await;
    site.kill(3);
    assert_refused(
        site.init(4, "--restore later --keys stale.json").await,
        "authority was rotated",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_catches_up_on_rotations_and_is_refused_once_retired() {
    let mut site = Site::of(3).await;
    site.must(1, NODE).await;
    let certificate = site.read(3, "member.pem");
    site.kill(3);
    site.until(1, "doctor", "API service 3 at").await;
    assert_refused(site.run(1, "host rotate-authority").await, "host `3` must take part");
    assert_refused(site.run(1, "host retire 2").await, "no quorum");
    site.must(1, "host renew-certificates").await;
    site.must(2, "secrets rotate --new-key").await;
    site.serve(3).await;
    site.until_file(3, "secret-keys", &site.read(1, "secret-keys")).await;
    assert_ne!(site.read(3, "member.pem"), certificate);

    let as_third = "--cert h3/etc/admin.pem --key h3/etc/admin-key.pem";
    site.until_status(1, as_third, "200").await;
    site.must(3, "host retire 3").await;
    site.until_status(1, as_third, "401").await;
    site.hosts.get_mut(&3).unwrap().ended(LIMIT).await.unwrap();
    site.must(1, "host retire 3").await;
    assert_eq!(site.must(1, "conductor list -o name").await, "host-1\nhost-2");
    assert_refused(site.init(3, "").await, "has been retired");
    site.kill(1);
    site.kill(2);
    assert_refused(site.init(3, "--recover").await, "was removed or retired");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_expires_soon_is_renewed_with_its_names() {
    let site = Site::of(1).await;
    site.must(1, "pki issue member 1 --dir h1/etc --host metal.test --valid-for 1d --force").await;
    let is_renewed = async || {
        let mut openssl = tokio::process::Command::new("openssl");
        openssl.args(["x509", "-noout", "-ext", "subjectAltName", "-checkend", "30000000", "-in"]);
        let output = openssl.arg(site.path("h1/etc/member.pem")).output().await.unwrap();
        output.status.success().then(|| super::said(&output)).ok_or_else(|| super::said(&output))
    };
    let names = bessemer_testkit::wait_for("the renewal", LIMIT, is_renewed).await.unwrap();
    assert!(names.contains("metal.test") && names.contains(&site.address(1)), "{names}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_token_ends_when_it_or_its_issuers_token_is_revoked() {
    let site = Site::of(1).await;
    let first = site.must(1, "host join-token").await;
    let listed = site.json(1, "token list --join").await;
    site.must(1, &format!("token revoke {}", listed[0]["sha256"].as_str().unwrap())).await;
    assert_refused(site.init(2, &format!("--join {first}")).await, "join token");

    let pasted = site.must(1, "host join-token").await;
    site.must(1, &format!("token revoke {pasted}")).await;

    let token = site.must(1, "token issue anna --role admin").await;
    std::fs::write(site.path("anna"), token).unwrap();
    let second = site.must(1, "--token-file anna host join-token").await;
    site.must(1, "token revoke anna").await;
    let listed = site.json(1, "token list --join").await;
    assert_eq!((&listed[0]["name"], &listed[0]["state"]), (&"anna".into(), &"revoked".into()));
    assert_refused(site.init(2, &format!("--join {second}")).await, "admin who issued it");
    assert!(!site.path("h2/etc/ca-key.pem").exists());
}
