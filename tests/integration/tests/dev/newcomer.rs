//! A beginner's mistakes, and the output of the everyday commands.

use tempfile::TempDir;

use super::*;

/// Two `manageable` machines, and the path of an image.
pub(super) async fn with_machines() -> (Dev, TempDir, String) {
    let data = tempfile::tempdir().unwrap();
    let arguments = ["--listen", "127.0.0.1:0", "--machines", "2"];
    let dev = Dev::start(&arguments, data.path()).await;
    dev.json("node manage machine-[1-2] --wait").await;
    let image = data.path().join("disk.raw");
    std::fs::write(&image, with_partition_table(vec![7; 1 << 20])).unwrap();
    (dev, data, image.display().to_string())
}

/// Both streams.
pub(super) async fn text(dev: &Dev, line: &str) -> String {
    let output = dev.bessemer(line).await;
    said(&output) + &String::from_utf8_lossy(&output.stdout)
}

#[tokio::test]
async fn mistaken_key_is_named_by_every_write_and_every_preview() {
    let (dev, data, image) = with_machines().await;
    let manifest = data.path().join("node.yaml");
    let properties = "{driver: fake, properties: {cpu_arc: x86_64}}";
    let node =
        format!("apiVersion: bessemer/v1\nkind: Node\nmetadata: {{name: c}}\nspec: {properties}");
    std::fs::write(&manifest, node).unwrap();
    for line in [
        "node set machine-1 --property cpu_arc=x86_64",
        "node set machine-[1-2] --owner ops",
        "node create --name b --driver fake --driver-info cpu_arch=x86_64",
        &format!("apply -f {} --dry-run", manifest.display()),
        &format!("node deploy machine-1 --image {image} --provide --dry-run"),
        "node provide machine-1 --wait",
        &format!("rollout plan machine-1 --image {image}"),
        &format!("rollout apply machine-1 --image {image} --dry-run"),
    ] {
        let shown = text(&dev, line).await;
        assert!(shown.contains("cpu_arch?"), "{line}: {shown}");
    }
    let shown = text(&dev, "node list --select extra.rak=r1").await;
    assert!(shown.contains("no node has the key extra.rak"), "{shown}");
    dev.interrupt().await;
}

#[tokio::test]
async fn first_error_names_the_option_to_add() {
    let (dev, _data, image) = with_machines().await;
    for (options, expected) in [
        (format!("--image {image}"), "add --provide"),
        (format!("--image {image} --dry-run"), "add --provide"),
        ("--image http://127.0.0.1:9/a --provide".to_owned(), "add --checksum"),
        ("--image http://127.0.0.1:9/a --provide --dry-run".to_owned(), "add --checksum"),
        (format!("--image {image} --provide --dry-run"), "--ssh-key or --user-data"),
    ] {
        let shown = text(&dev, &format!("node deploy machine-1 {options}")).await;
        assert!(shown.contains(expected), "{options}: {shown}");
        assert!(!shown.contains("os_hash") && !shown.contains("it allows"), "{options}: {shown}");
    }
    dev.interrupt().await;
}

#[tokio::test]
async fn rest_client_on_the_grpc_port_learns_where_its_api_is() {
    bessemer_runtime::install_tls_provider();
    for arguments in [&["--listen", "127.0.0.1:0"][..], &["--listen", "127.0.0.1:0", "--tls"]] {
        let data = tempfile::tempdir().unwrap();
        let dev = Dev::start(arguments, data.path()).await;
        let builder = || reqwest::Client::builder().tls_danger_accept_invalid_certs(true);
        let plain = dev.api.replace("https:", "http:");
        for (client, url) in [(builder().http1_only(), &dev.api), (builder(), &plain)] {
            let response =
                client.build().unwrap().get(format!("{url}/v1/nodes")).send().await.unwrap();
            assert_eq!(response.status(), 400, "{url}");
            assert!(response.text().await.unwrap().contains("the Ironic REST API is"), "{url}");
        }
        dev.interrupt().await;
    }
}

#[tokio::test]
async fn watch_prints_the_list_and_then_each_change() {
    let (dev, _data, _) = with_machines().await;
    let mut watch = Command::new(binary("bessemer"))
        .args(["node", "list", "--watch", "--api", &dev.api])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut next =
        async || tokio::time::timeout(LIMIT, lines.next_line()).await.unwrap().unwrap().unwrap();
    assert!(next().await.starts_with("NAME "));
    assert!(next().await.contains(" manageable ") && next().await.contains(" manageable "));

    dev.json("node set machine-1 --extra in_no_column=1").await;
    dev.json("node maintenance on machine-2").await;
    let changed = next().await;
    assert!(changed.starts_with("machine-2 ") && changed.contains("(maintenance)"), "{changed}");
    dev.interrupt().await;
}

#[tokio::test]
async fn history_has_operations_unless_all_events_are_wanted() {
    let (dev, _data, _) = with_machines().await;
    let short = text(&dev, "node history machine-1").await;
    assert!(short.contains(" manage ") && short.contains("succeeded"), "{short}");
    assert!(!short.contains("node.created"), "{short}");
    assert!(text(&dev, "node history machine-1 --events").await.contains("node.created"));
    dev.interrupt().await;
}

#[tokio::test]
async fn version_is_that_of_the_client_even_without_a_cluster() {
    let (dev, _data, _) = with_machines().await;
    let versions = dev.json("version").await;
    assert_eq!(versions["client"], versions["cluster"]["processes"][0]["version"]);
    let api = dev.api.clone();
    dev.interrupt().await;
    let output = bessemer(&api, "version").await;
    assert!(output.stdout.starts_with(b"Client ") && output.status.code() == Some(4), "{output:?}");
    assert!(bessemer(&api, "version --client").await.status.success());
}

#[tokio::test]
async fn dashboard_previews_the_chosen_disk_before_it_deploys() {
    bessemer_runtime::install_tls_provider();
    let (dev, _data, image) = with_machines().await;
    dev.json("node provide machine-1 --wait").await;
    let browser = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
    let browser = browser.build().unwrap();
    let form = format!("{}/nodes/machine-1/deploy", dev.dashboard);
    let page = browser.get(&form).send().await.unwrap().text().await.unwrap();
    let (_, rest) = page.split_once("name=\"root_disk\" value=\"").unwrap();
    let disk = rest.split('"').next().unwrap();
    let post = async |previewed: &str| {
        let body = format!("image=file://{image}&root_disk={disk}&previewed_disk={previewed}");
        let request = browser.post(&form).header("origin", &dev.dashboard).body(body);
        request.header("content-type", "application/x-www-form-urlencoded").send().await.unwrap()
    };

    assert!(post("").await.text().await.unwrap().contains("Nothing was done yet"));
    assert_eq!(dev.json("node show machine-1").await["status"]["provision_state"], "available");
    assert_eq!(post(disk).await.status(), 303);
    let node = dev.json("node show machine-1").await;
    let (key, value) = disk.split_once('=').unwrap();
    assert_eq!(node["status"]["deployment"]["spec"]["root_device"][key], value);
    dev.interrupt().await;
}

#[tokio::test]
async fn dashboard_shows_the_step_at_which_a_plan_has_failed() {
    bessemer_runtime::install_tls_provider();
    let (dev, _data, image) = with_machines().await;
    dev.json("node provide machine-1 --wait").await;
    let deploy = format!("node deploy machine-1 --image {image} --root-device serial=none --wait");
    assert_eq!(dev.bessemer(&deploy).await.status.code(), Some(1));
    let page = reqwest::get(format!("{}/nodes/machine-1", dev.dashboard)).await.unwrap();
    let page = page.text().await.unwrap();
    let (_, failed) = page.split_once("<tr class=\"step failed\">").expect(&page);
    assert!(failed.split("</tr>").next().unwrap().contains("NO_ROOT_DEVICE"), "{failed}");
    dev.interrupt().await;
}
