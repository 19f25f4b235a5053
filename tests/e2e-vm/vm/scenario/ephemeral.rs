//! A machine runs a user's kernel and initramfs from the ISO that a conductor builds, with its config drive in the second
//! virtual media slot: by openstacksdk over HTTP with UEFI, and then from local files with BIOS.

use anyhow::Context;
use bessemer_proto::v1::{DeploymentSpec, NodeSpec};
use bessemer_testkit::{python, verb};
use tokio::process::Command;

use super::BOOT_LIMIT;
use super::deploy::{OWNERS_KEY, deployment, manageable, says_its_name};
use crate::domain::{Domain, Link};
use crate::ramdisk::{build_live_system, repository};
use crate::site::Site;

pub(crate) async fn run(site: &mut Site) -> anyhow::Result<()> {
    site.serve_ramdisk().await?;
    build_live_system(site.cluster.home()).await?;
    let mut machine = Domain::new("vm6", Link::User, 1, &site.cluster.home().join("lab"))?;
    site.lab.install(&machine)?;
    boot_twice(site, &mut machine).await.with_context(|| machine.console.last_words())
}

async fn boot_twice(site: &Site, machine: &mut Domain) -> anyhow::Result<()> {
    let (cluster, name, home) = (&site.cluster, machine.name.clone(), site.cluster.home());
    manageable(site, machine, NodeSpec { automated_clean: Some(false), ..NodeSpec::default() })
        .await?;
    cluster.client.provide_node(verb(&name)).await?;
    cluster.until_state(&name, "available").await?;

    std::fs::create_dir_all(home.join(".ssh"))?;
    std::fs::write(home.join(".ssh/id_ed25519.pub"), format!("{OWNERS_KEY}\n"))?;
    let mut script =
        Command::new(python(env!("CARGO_TARGET_TMPDIR").as_ref(), "python-ironicclient==6.3.0"));
    script.env("HOME", home).envs(cluster.openstack_environment()?);
    script.arg(repository().join("tests/e2e-vm/ephemeral.py"));
    let output = script
        .args([&name, &site.served("live.vmlinuz"), &site.served("live.initramfs"), "10.0.2.15"])
        .output()
        .await?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    // The script names no host, so the node's name is used.
    says_its_name(machine, &name).await?;

    cluster.client.undeploy_node(verb(&name)).await?;
    cluster.until_state(&name, "available").await?;
    machine.console.forget();
    let set = cluster
        .bessemer(&[1], &["node", "set", &name, "--property", "capabilities=boot_mode:bios"])?;
    anyhow::ensure!(set.status.success(), "{set:?}");
    let local = DeploymentSpec {
        image: None,
        kernel: format!("file://{}/live.vmlinuz", home.display()),
        ramdisk: format!("file://{}/live.initramfs", home.display()),
        kernel_arguments: "console=ttyS0 site=a;b".to_owned(),
        ..deployment(site, machine, "sixth.example")
    };
    cluster.deploy(&name, local).await?;
    let mode = cluster.until_state(&name, "active").await?.status.unwrap_or_default().boot_mode;
    anyhow::ensure!(mode == "bios", "the boot mode is `{mode}`");
    machine.console.line(&["Command line:", "site=a;b"], BOOT_LIMIT).await?;
    says_its_name(machine, "sixth.example").await
}
