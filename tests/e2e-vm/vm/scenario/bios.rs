//! A machine that is set to UEFI gets an image that boots only by BIOS. Its node has no port, and a wrong system UUID, so only
//! the token in its virtual media can identify it.

use anyhow::Context;
use bessemer_proto::v1::{
    CreateNodeRequest, DeploymentSpec, NodeSpec, PowerTarget, SetNodePowerRequest,
};
use bessemer_testkit::{deployment_of, digest_of_file, prost_struct};
use uuid::Uuid;

use super::deploy::{deployment, driver_info, says_its_name};
use crate::domain::{Domain, Link};
use crate::site::Site;

const HOST_NAME: &str = "legacy.example";

pub(crate) async fn run(site: &mut Site) -> anyhow::Result<()> {
    site.serve_ramdisk().await?;
    let mut machine = Domain::new("vm5", Link::User, 1, &site.cluster.home().join("lab"))?;
    site.lab.install(&machine)?;
    deploy_and_reboot(site, &mut machine).await.with_context(|| machine.console.last_words())
}

async fn deploy_and_reboot(site: &Site, machine: &mut Domain) -> anyhow::Result<()> {
    let (cluster, name) = (&site.cluster, machine.name.clone());
    let mut driver_info = driver_info(site, machine);
    driver_info.fields.remove("deploy_iso");
    let spec = NodeSpec {
        driver: "redfish".to_owned(),
        driver_info: Some(driver_info),
        properties: Some(prost_struct([("system_uuid", Uuid::new_v4().to_string().as_str())])),
        automated_clean: Some(false),
        ..NodeSpec::default()
    };
    let request =
        CreateNodeRequest { name: name.clone(), spec: Some(spec), ..CreateNodeRequest::default() };
    cluster.client.create_node(request).await?;
    cluster.make_available(&name).await?;

    let path = site.image.with_file_name("os-bios.raw");
    let image = deployment_of(&path, &digest_of_file(&path)?).image;
    cluster.deploy(&name, DeploymentSpec { image, ..deployment(site, machine, HOST_NAME) }).await?;
    let mode = cluster.until_state(&name, "active").await?.status.unwrap_or_default().boot_mode;
    anyhow::ensure!(mode == "bios", "the boot mode is `{mode}`");
    says_its_name(machine, HOST_NAME).await?;

    machine.console.forget();
    let target = PowerTarget::Reboot.into();
    cluster
        .client
        .set_node_power(SetNodePowerRequest {
            node: name,
            target,
            ..SetNodePowerRequest::default()
        })
        .await?;
    says_its_name(machine, HOST_NAME).await
}
