//! A conductor holds only its own nodes, and still answers for every machine.

use bessemer_testkit::{Cluster, Options, free_port};

use crate::redfish_site::{Site, mac_address};

#[tokio::test(flavor = "multi_thread")]
async fn conductor_answers_the_boot_script_of_a_node_outside_its_share() {
    let address = format!("127.0.0.1:{}", free_port());
    let conductor_config = format!("[http]\ninsecure = true\nlisten = \"{address}\"\n");
    let options = Options { members: 3, conductor_config, ..Options::site() };
    let mut cluster = Cluster::start(&options).await.unwrap();
    // A drained conductor owns no nodes.
    for command in [
        "node create --name far --driver ipmi --port 52:54:00:00:09:01",
        "conductor drain c0 --force",
    ] {
        let output = cluster.bessemer(&[1], &command.split(' ').collect::<Vec<_>>()).unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let script = async |mac: &str| {
        let url = format!("http://{address}/v1/boot.ipxe?mac=&mac={mac}");
        reqwest::get(url).await.unwrap().text().await.unwrap()
    };
    assert!(script("52-54-00-00-09-01").await.contains("node far boots from its disk"));
    assert!(script("52-54-00-00-09-02").await.contains("no node has an address"));

    cluster.members[1].kill();
    cluster.members[2].kill();
    assert!(
        script("52-54-00-00-09-01").await.contains("node far boots from its disk"),
        "without a quorum"
    );

    cluster.members[0].kill();
    let waiting = script("52-54-00-00-09-01").await;
    assert!(
        waiting.contains("no API service responds") && !waiting.contains("sanboot"),
        "{waiting}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn conductor_opens_the_sealed_urls_of_a_node_outside_its_share() {
    let address = format!("127.0.0.1:{}", free_port());
    let site =
        Site::with_config(1, format!("[http]\ninsecure = true\nlisten = \"{address}\"\n")).await;
    let mac = mac_address(0);
    site.enroll(0, "n", &format!("--port {mac} --boot-interface ipxe --automated-clean false"))
        .await;
    let kernel = "http://images.example/kernel?signature=pl4nt3d";
    let sources = format!(
        "--deploy-interface ramdisk --kernel {kernel} --ramdisk http://images.example/ramdisk"
    );
    site.succeeds(&format!("node deploy n --provide {sources} --wait")).await;
    let url = format!("http://{address}/v1/boot.ipxe?mac={mac}");
    let script = async || reqwest::get(&url).await.unwrap().text().await.unwrap();
    let own = script().await;
    assert!(own.contains(kernel), "{own}");

    site.succeeds("conductor drain c0 --force").await;
    site.until("n", |it| it.conductor.is_empty()).await;
    assert_eq!(script().await, own);
}
