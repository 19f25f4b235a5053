//! Debian's container registry, behind a login, and disk images that nodes get from it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_proto::v1::{DeploymentSpec, ImageSpec};
use bessemer_testkit::{
    Cluster, Options, Process, digest_of_prefix, free_port, wait_for, with_partition_table,
};
use reqwest::header::{CONTENT_TYPE, LOCATION};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::rebuild_warnings::warnings;

/// `me:word`, as `htpasswd -B` writes it.
const LOGINS: &str = "me:$2b$05$abcdefghijklmnopqrstuuQDoL5Sa/TtfS/XN4AY/jgq.HBbO1BTu\n";

/// `me:word` in base64.
pub(crate) const PULL_SECRET: &str = "bWU6d29yZA==";

/// A registry that requires a login.
pub(crate) struct Registry {
    pub(crate) host: String,
    log: PathBuf,
    _process: Process,
}

impl Registry {
    /// Keeps its files in `home`.
    pub(crate) async fn start(home: &Path) -> Self {
        let (host, shown) = (format!("127.0.0.1:{}", free_port()), home.display());
        let config = format!(
            "version: 0.1\nstorage: {{filesystem: {{rootdirectory: {shown}/registry}}}}\nhttp: {{addr: '{host}'}}\n\
             auth: {{htpasswd: {{realm: test, path: {shown}/logins}}}}\n"
        );
        std::fs::write(home.join("registry.yml"), config).unwrap();
        std::fs::write(home.join("logins"), LOGINS).unwrap();
        let arguments = ["serve".to_owned(), home.join("registry.yml").display().to_string()];
        let program = Path::new("docker-registry");
        let process = Process::start("registry", program, &arguments, home).unwrap();
        wait_for("registry", Duration::from_secs(60), async || {
            tokio::net::TcpStream::connect(&host).await.map(drop).map_err(|it| it.to_string())
        })
        .await
        .unwrap();
        Self { host, log: home.join("registry.log"), _process: process }
    }

    /// The number of blobs that it has sent, from its access log.
    pub(crate) fn blob_downloads(&self) -> usize {
        let log = std::fs::read_to_string(&self.log).unwrap();
        log.lines()
            .filter(|line| line.contains("\"GET /v2/") && line.contains("/blobs/sha256:"))
            .count()
    }

    /// A small cluster whose image cache can reach it, and has no login.
    pub(crate) fn cluster_options(&self) -> Options {
        let cache_config = format!("[http]\ninsecure_registries = [\"{}\"]\n", self.host);
        Options { cache_config, ..Options::site() }
    }

    /// Stores a blob, and returns its descriptor.
    async fn put_blob(&self, content: &[u8]) -> Value {
        let uploads = format!("http://{}/v2/os/blobs/uploads/", self.host);
        let begun = send(reqwest::Client::new().post(uploads)).await;
        let (location, digest) = (begun.headers()[LOCATION].to_str().unwrap(), sha256(content));
        let upload = reqwest::Client::new().put(format!("{location}&digest=sha256:{digest}"));
        send(upload.body(content.to_vec())).await;
        descriptor("application/octet-stream", content)
    }

    /// Stores a `manifest` or an `index`, and returns its descriptor.
    async fn put_document(&self, tag: &str, kind: &str, mut document: Value) -> Value {
        let media_type = format!("application/vnd.oci.image.{kind}.v1+json");
        (document["schemaVersion"], document["mediaType"]) = (json!(2), json!(media_type));
        let content = document.to_string();
        let put = reqwest::Client::new().put(format!("http://{}/v2/os/manifests/{tag}", self.host));
        send(put.header(CONTENT_TYPE, &media_type).body(content.clone())).await;
        descriptor(&media_type, content.as_bytes())
    }
}

async fn send(request: reqwest::RequestBuilder) -> reqwest::Response {
    request.basic_auth("me", Some("word")).send().await.unwrap().error_for_status().unwrap()
}

fn sha256(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

fn descriptor(media_type: &str, content: &[u8]) -> Value {
    let digest = format!("sha256:{}", sha256(content));
    json!({"mediaType": media_type, "digest": digest, "size": content.len()})
}

/// The error of a deployment that must fail.
pub(crate) async fn failure(cluster: &Cluster, name: &str, deployment: DeploymentSpec) -> String {
    cluster.deploy(name, deployment).await.unwrap();
    let node = wait_for("failed deployment", Duration::from_secs(120), async || {
        let status = cluster.node(name).await.map_err(|it| it.to_string())?.status.unwrap();
        match status.provision_state.as_str() {
            "deploy failed" => Ok(status),
            other => Err(format!("{other} ({})", status.last_error)),
        }
    });
    node.await.unwrap().last_error
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_gets_the_disk_for_its_architecture_by_its_own_pull_secret() {
    let home = tempfile::tempdir().unwrap();
    let registry = Registry::start(home.path()).await;
    let cluster = Cluster::start(&registry.cluster_options()).await.unwrap();
    let kinds = [
        ("x86_64", "amd64", with_partition_table(vec![1; 1 << 20])),
        ("aarch64", "arm64", with_partition_table(vec![2; 1 << 20])),
    ];
    let mut images = Vec::new();
    for (_, architecture, disk) in &kinds {
        let (config, layer) = (registry.put_blob(b"{}").await, registry.put_blob(disk).await);
        let manifest = json!({"config": config, "layers": [layer]});
        let mut image = registry.put_document(architecture, "manifest", manifest).await;
        image["platform"] = json!({"architecture": architecture, "os": "linux"});
        images.push(image);
    }
    registry.put_document("12", "index", json!({"manifests": images})).await;
    let image =
        ImageSpec { source: format!("oci://{}/os:12", registry.host), ..Default::default() };
    let deployment = DeploymentSpec { image: Some(image), ..DeploymentSpec::default() };
    let set = |name: &str, flag: &str, value: String| {
        let output = cluster.bessemer(&[1], &["node", "set", name, flag, &value]).unwrap();
        assert!(output.status.success(), "{output:?}");
    };

    for (cpu_arch, name, disk) in &kinds {
        let node = cluster.available_node(name, 64 << 20).await.unwrap();
        set(name, "--property", format!("cpu_arch={cpu_arch}"));
        set(name, "--driver-info", format!("image_pull_secret={PULL_SECRET}"));
        cluster.deploy(name, deployment.clone()).await.unwrap();
        cluster.until_state(name, "active").await.unwrap();
        assert_eq!(digest_of_prefix(&cluster.disk(&node), 1 << 20).unwrap(), sha256(disk));
    }

    // A node without the login fails, although the image is cached.
    cluster.available_node("stranger", 64 << 20).await.unwrap();
    set("stranger", "--property", "cpu_arch=x86_64".to_owned());
    let error = failure(&cluster, "stranger", deployment).await;
    assert!(error.contains("401") && error.contains("image_pull_secret"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuild_reports_a_moved_tag_until_the_content_is_reset() {
    let home = tempfile::tempdir().unwrap();
    let registry = Registry::start(home.path()).await;
    let cluster = Cluster::start(&registry.cluster_options()).await.unwrap();
    let push = async |byte: u8| {
        let disk = with_partition_table(vec![byte; 1 << 20]);
        let config = registry.put_blob(b"{}").await;
        let manifest = json!({"config": config, "layers": [registry.put_blob(&disk).await]});
        registry.put_document("stable", "manifest", manifest).await;
        sha256(&disk)
    };
    let node = cluster.available_node("m", 64 << 20).await.unwrap();
    let on_disk = || digest_of_prefix(&cluster.disk(&node), 1 << 20).unwrap();
    let run = |line: &str| warnings(&cluster, line);
    run(&format!("node set m --driver-info image_pull_secret={PULL_SECRET}"));
    let old = push(1).await;
    run(&format!("node deploy m --image oci://{}/os:stable --wait", registry.host));
    assert_eq!(run("node rebuild m --wait"), "");

    let new = push(2).await;
    assert!(run("node rebuild m --wait").starts_with("warning: m: the image's tag has moved"));
    assert_eq!(on_disk(), old);

    assert_eq!(run("node rebuild m --reset content --wait"), "");
    assert_eq!(on_disk(), new);
}
