//! The gate lets only the holder of a machine change it.

use std::net::SocketAddrV4;

use bessemer_testkit::redfish::SYSTEM;

use crate::redfish_site::Site;

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f564433";

fn identify(site: &Site, uuid: &str, serial: &str) {
    site.bmc(0).bend(SYSTEM, "/UUID", uuid.into());
    site.bmc(0).bend(SYSTEM, "/SerialNumber", serial.into());
}

#[tokio::test(flavor = "multi_thread")]
async fn older_node_of_another_address_cannot_change_the_machine_until_it_takes_it() {
    let site = Site::start(1).await;
    identify(&site, UUID, "SN1");
    // The same address, as one number.
    let own: SocketAddrV4 = site.bmc(0).address.trim_start_matches("http://").parse().unwrap();
    let alias = format!("http://{}:{}", own.ip().to_bits(), own.port());
    let create = "node create --name spare --driver redfish --driver-info redfish_address";
    site.succeeds(&format!("{create}={alias}")).await;
    site.enroll(0, "n", "").await;

    // The request is accepted, because only its conductor learns which machine this is.
    site.fails("node power on spare --wait", &["node n has the same machine"]).await;
    site.succeeds("node manage spare --wait").await;
    for order in ["power off spare", "provide spare --wait"] {
        site.fails(&format!("node {order}"), &["node n has the same machine"]).await;
    }
    assert_eq!(site.bmc(0).orders(), [""; 0]);

    site.succeeds("node accept-machine spare --force").await;
    site.succeeds("node power on spare --wait").await;
    site.fails("node power off n --wait", &["node spare has the same machine"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn machine_without_an_identity_is_started_but_not_stopped() {
    let site = Site::start(1).await;
    identify(&site, UUID, "SN1");
    site.enroll(0, "n", "").await;
    identify(&site, "", "");
    site.succeeds("node power on n --wait").await;
    assert_eq!(site.status("n").await.system_uuid, UUID);
    let orders = site.bmc(0).orders();
    site.fails("node power reboot n --wait", &["cannot be confirmed", "accept-machine n"]).await;
    assert_eq!(site.bmc(0).orders(), orders);
}
