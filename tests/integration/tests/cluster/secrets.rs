//! No secret appears in the processes' files or output.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_client::Client;
use bessemer_proto::v1::{
    DeploymentSpec, GetNodeRequest, ListEventsRequest, NodeSpec, RequestedStep, UpdateNodeRequest,
};
use bessemer_testkit::{Cluster, IpmiSimulator, Options, binary, prost_struct, verb};

use crate::plugins::install;

const NAME: &str = "vault";
const PASSWORD: &str = "pl4nt3d-bmc-7731";
const INSTANCE_TOKEN: &str = "pl4nt3d-instance-5119";

/// The chassis script of a powered-off machine.
const CHASSIS: &str = "#!/bin/sh\nif [ \"$2\" = get ]; then echo \"$3:0\"; fi\n";

/// A node whose BMC requires a password, which the command reads from a file.
async fn enrol(cluster: &Cluster) -> IpmiSimulator {
    let machine = cluster.home().join("bmc");
    fs::create_dir_all(&machine).unwrap();
    let bmc = IpmiSimulator::start(&machine, CHASSIS, PASSWORD).unwrap();
    let aside = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = aside.path().join(name);
        fs::write(&path, format!("{text}\n")).unwrap();
        path.display().to_string()
    };
    let password = file("password", PASSWORD);
    let port = format!("ipmi_port={}", bmc.port);
    let password = format!("ipmi_password=@{password}");
    let create = ["node", "create", "--name", NAME, "--driver", "ipmi", "--driver-info"];
    let more = ["--driver-info", "ipmi_address=127.0.0.1", "--driver-info", "ipmi_username=admin"];
    let more = [&more[..], &["--driver-info", "ipmi_cipher_suite=3", "--driver-info", &password]];
    run(cluster, &[&create[..], &[&port], &more.concat()].concat());
    let spec = NodeSpec {
        instance_info: Some(prost_struct([("app_token", INSTANCE_TOKEN)])),
        ..NodeSpec::default()
    };
    let update_mask = prost_types::FieldMask { paths: vec!["spec.instance_info".into()] };
    let update = UpdateNodeRequest {
        node: NAME.into(),
        spec: Some(spec),
        update_mask: Some(update_mask),
        ..UpdateNodeRequest::default()
    };
    cluster.client.update_node(update).await.unwrap();
    bmc
}

fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = cluster.bessemer(&[1], arguments).unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{arguments:?}: {said} {output:?}");
    said
}

/// Every file below a directory, except those that must hold secrets: keys, tokens and the BMC's
/// files.
fn written(home: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(home).unwrap().map(Result::unwrap) {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if matches!(name.as_str(), "pki" | "secret-keys" | "tokens" | "bmc") {
            continue;
        }
        if entry.file_type().unwrap().is_dir() {
            files.extend(written(&path));
        } else if entry.file_type().unwrap().is_file() {
            files.push(path);
        }
    }
    files
}

fn holders(home: &Path, secret: &str) -> Vec<PathBuf> {
    let holds = |path: &PathBuf| {
        let bytes = fs::read(path).unwrap();
        bytes.windows(secret.len()).any(|window| window == secret.as_bytes())
    };
    written(home).into_iter().filter(holds).collect()
}

/// The BMC accepts the password that the conductor unseals, and no file contains it. A cluster
/// without keys is the control that shows that the search works.
#[tokio::test(flavor = "multi_thread")]
async fn written_files_contain_no_secrets() {
    let open = Cluster::start(&Options { tls: false, ..Options::site() }).await.unwrap();
    let _bmc = enrol(&open).await;
    open.client.manage_node(verb(NAME)).await.unwrap();
    open.until_state(NAME, "manageable").await.unwrap();
    for secret in [PASSWORD, INSTANCE_TOKEN] {
        let found = holders(open.home(), secret);
        assert!(found.iter().any(|path| path.starts_with(open.member_directory(1))), "{found:?}");
    }
    // A support bundle has no secrets, even if they are stored unsealed.
    let bundle = open.home().join("bundle.tar.gz").display().to_string();
    run(&open, &["support-bundle", &bundle]);
    let unpacked = Command::new("tar").args(["-xzOf", &bundle]).output().unwrap();
    let unpacked = String::from_utf8(unpacked.stdout).unwrap();
    assert!(unpacked.contains(NAME) && unpacked.contains("******"), "{unpacked}");
    for secret in [PASSWORD, INSTANCE_TOKEN] {
        assert!(!unpacked.contains(secret), "{unpacked}");
    }
    drop(open);

    let cluster = Cluster::start(&Options::site()).await.unwrap();
    let _bmc = enrol(&cluster).await;
    cluster.client.manage_node(verb(NAME)).await.unwrap();
    cluster.until_state(NAME, "manageable").await.unwrap();
    run(&cluster, &["cluster", "snapshot"]);
    let (export, backup) = (cluster.home().join("export"), cluster.home().join("backup"));
    let mut said = run(&cluster, &["event", "export", &export.display().to_string()]);
    let backup = backup.display().to_string();
    said += &run(&cluster, &["cluster", "backup", "--compress=false", &backup]);
    said += &run(&cluster, &["event", "verify"]);
    said += &run(&cluster, &["node", "show", NAME, "-o", "json"]);
    said += &run(&cluster, &["node", "history", NAME, "-o", "json"]);
    for event in cluster.events(NAME).await.unwrap() {
        said += &String::from_utf8_lossy(&event.record);
    }
    assert!(said.contains("******") && said.contains("sealed:v1:"), "{said}");
    for secret in [PASSWORD, INSTANCE_TOKEN] {
        assert!(!said.contains(secret), "{said}");
        assert_eq!(holders(cluster.home(), secret), Vec::<PathBuf>::new());
    }
    // Nor is a key written anywhere but in its file.
    let keys = fs::read_to_string(cluster.home().join("secret-keys")).unwrap();
    let key = keys.split_whitespace().nth(1).unwrap();
    assert_eq!(holders(cluster.home(), key), Vec::<PathBuf>::new());
}

/// A plug-in that writes its input to the given path.
const PLUGIN: &str = r#"#!/bin/sh
case $1 in
describe)
    echo '{"steps": [{"name": "license", "args": {"license_key": {"type": "string", "required": true},'
    echo '"out": {"type": "string", "required": true}}}]}'
    ;;
run)
    input=$(cat)
    text() { printf '%s\n' "$input" | sed -n 's/.*"'"$1"'":"\([^"]*\)".*/\1/p'; }
    text license_key > "$(text out)"
    echo '{"result": {}}'
    ;;
esac
"#;

const LICENSE: &str = "pl4nt3d-license-8842";

/// A secret among the arguments of a step reaches the plug-in, and is written nowhere on the way.
#[tokio::test(flavor = "multi_thread")]
async fn secret_step_arguments_reach_only_the_plugin() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    install(&cluster, "license", PLUGIN);
    cluster.available_node("licensed", 64 << 20).await.unwrap();
    let aside = tempfile::tempdir().unwrap();
    let out = aside.path().join("out");
    let args = [("license_key", LICENSE), ("out", out.to_str().unwrap())];
    let step = RequestedStep {
        step: "license".to_owned(),
        args: Some(prost_struct(args)),
        priority: Some(90),
        ..RequestedStep::default()
    };
    let wanted = DeploymentSpec {
        deploy_interface: "custom-agent".to_owned(),
        deploy_steps: vec![step],
        ..DeploymentSpec::default()
    };
    cluster.deploy("licensed", wanted).await.unwrap();
    let node = cluster.until_state("licensed", "active").await.unwrap();
    assert_eq!(fs::read_to_string(out).unwrap().trim(), LICENSE);
    assert!(!format!("{node:?}").contains(LICENSE), "{node:?}");
    assert_eq!(holders(cluster.home(), LICENSE), Vec::<PathBuf>::new());

    let rotate = async || cluster.client.rotate_secrets(Default::default()).await;
    assert_eq!(rotate().await.unwrap().nodes_with_old_steps, [""; 0]);
    let file = cluster.home().join("secret-keys");
    let keys = run(&cluster, &["secrets", "key"]) + &fs::read_to_string(&file).unwrap();
    fs::write(&file, keys).unwrap();
    assert_eq!(rotate().await.unwrap().nodes_with_old_steps, [""; 0]);
    let last = cluster.events("licensed").await.unwrap().pop().unwrap();
    assert!(String::from_utf8_lossy(&last.record).contains("node.request_resealed"));
    fs::write(&file, "not a key").unwrap();
    assert!(rotate().await.unwrap_err().to_string().contains("secret_keys_file"));
}

/// A new key seals both new and existing secrets, so the old key can be removed.
#[tokio::test(flavor = "multi_thread")]
async fn rotates_keys_without_restart() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    let _bmc = enrol(&cluster).await;
    let file = cluster.home().join("secret-keys");
    let old = fs::read_to_string(&file).unwrap();
    let new = Command::new(binary("bessemer")).args(["secrets", "key"]).output().unwrap().stdout;
    let new = String::from_utf8(new).unwrap();
    let name = |line: &str| line.split_whitespace().next().unwrap().to_owned();
    fs::write(&file, format!("{new}{old}")).unwrap();
    // Members may take a second to reload the keys, so repeat the rotation.
    bessemer_testkit::wait_for("secrets by the new key", PATIENCE, async || {
        let said = run(&cluster, &["secrets", "rotate"]);
        assert!(said.contains("of 1 nodes"), "{said}");
        let last = cluster.events(NAME).await.unwrap().pop().unwrap();
        let record = String::from_utf8_lossy(&last.record).into_owned();
        let is_new = record.contains(&format!("sealed:v1:{}:", name(&new)));
        let is_old = record.contains(&format!("sealed:v1:{}:", name(&old)));
        if is_new && !is_old { Ok(()) } else { Err(record) }
    })
    .await
    .unwrap();
    fs::write(&file, &new).unwrap();
    cluster.client.manage_node(verb(NAME)).await.unwrap();
    cluster.until_state(NAME, "manageable").await.unwrap();
}

/// An unsealed config drive is in the history in the clear. Readers get those events masked,
/// and marked as such.
#[tokio::test(flavor = "multi_thread")]
async fn masks_historical_plaintext_secrets_for_readers() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    run(&cluster, &["cluster", "settings", "seal_config_drives=false"]);
    cluster.available_node(NAME, 1 << 26).await.unwrap();
    let instance_info = Some(prost_struct([("configdrive", PASSWORD)]));
    let update = UpdateNodeRequest {
        node: NAME.into(),
        spec: Some(NodeSpec { instance_info, ..NodeSpec::default() }),
        update_mask: Some(prost_types::FieldMask { paths: vec!["spec.instance_info".into()] }),
        ..UpdateNodeRequest::default()
    };
    cluster.client.update_node(update).await.unwrap();
    let reader = cluster.pki.as_ref().unwrap().transport("reader", "rita").unwrap();
    let reader = Client::over(&reader, cluster.api_urls()).unwrap().with_deadline(PATIENCE);
    let request = ListEventsRequest { page_size: 1000, ..ListEventsRequest::default() };
    let told = reader.list_events(request.clone()).await.unwrap().events;
    let admin = cluster.client.list_events(request).await.unwrap().events;
    assert_eq!(told.len(), admin.len());
    let text = |events: &[bessemer_proto::v1::Event]| {
        events.iter().map(|it| String::from_utf8_lossy(&it.record).into_owned()).collect::<String>()
    };
    assert!(text(&admin).contains(PASSWORD), "who keeps history has all of it");
    assert!(!text(&told).contains(PASSWORD) && text(&told).contains("******"));
    assert!(told.iter().any(|event| event.masked) && told.iter().any(|event| !event.masked));
    let get = GetNodeRequest { node: NAME.into(), ..GetNodeRequest::default() };
    let node = format!("{:?}", reader.get_node(get).await.unwrap());
    assert!(!node.contains(PASSWORD) && node.contains("******"));
}

const PATIENCE: std::time::Duration = std::time::Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn readers_see_no_user_data_and_no_tokens_in_urls() {
    const SECRET: &str = "pl4nt3d0";
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    cluster.available_node(NAME, 1 << 26).await.unwrap();
    let user_data = cluster.home().join("user-data");
    fs::write(&user_data, format!("#cloud-config\npassword: {SECRET}\n")).unwrap();
    let origin = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/os.raw?signature={SECRET}", origin.local_addr().unwrap());
    tokio::spawn(axum::serve(origin, axum::Router::new()).into_future());
    run(&cluster, &["node", "set", NAME, "--property", &format!("mirror={url}")]);
    let (checksum, user_data) = ("ab".repeat(32), user_data.display().to_string());
    run(
        &cluster,
        &[
            "node",
            "deploy",
            NAME,
            "--image",
            &url,
            "--checksum",
            &checksum,
            "--user-data",
            &user_data,
        ],
    );
    cluster.until_state(NAME, "deploy failed").await.unwrap();

    let pki = cluster.pki.as_ref().unwrap();
    let reader =
        Client::over(&pki.transport("reader", "looker").unwrap(), cluster.api_urls()).unwrap();
    let node =
        reader.get_node(GetNodeRequest { node: NAME.into(), ..Default::default() }).await.unwrap();
    let events = reader
        .list_events(ListEventsRequest { page_size: 1000, ..Default::default() })
        .await
        .unwrap();
    let logs = [&cluster.members[0], &cluster.conductors[0], &cluster.caches[0].process]
        .map(|it| it.last_words());
    for shown in [format!("{node:?}"), format!("{events:?}"), logs.concat()] {
        assert!(shown.contains("os.raw") && !shown.contains(SECRET), "{shown}");
    }
    let drive = node.status.unwrap().deployment.unwrap().spec.unwrap().config_drive.unwrap();
    assert_eq!(drive.user_data, b"******");
}

#[tokio::test(flavor = "multi_thread")]
async fn rotate_without_keys_names_the_setting() {
    let cluster = Cluster::start(&Options { tls: false, ..Options::site() }).await.unwrap();
    let output = cluster.bessemer(&[1], &["secrets", "rotate"]).unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains("secret_keys_file"), "{errors}");
}
