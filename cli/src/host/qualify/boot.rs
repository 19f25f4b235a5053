//! The level `boot`: an inspection by the agent, which writes to no disk.

use bessemer_client::Goal;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::rules::observe_only;
use bessemer_domain::site::settings::RECORD_CONSOLES;
use bessemer_hardware::Bmc;
use bessemer_hardware::redfish::transcript;
use bessemer_proto::message;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{self, PowerState, PowerTarget};
use bessemer_runtime::text::legacy;
use serde_json::json;

use super::interrupts::note;
use super::options::EXTERNAL;
use super::read::{Server, hardware};
use super::report::{Check, Outcome};
use super::run::{Checked, Run};
use super::services::{NODE, Services, verb};
use super::{disk_summary, disks, network_boot};
use crate::arguments::to_struct;
use crate::commands::bmc::failure;
use crate::failure::Failure;
use crate::output::json;

/// The time that a running system gets to shut down.
const SHUTDOWN_SECONDS: u32 = 180;

/// Returns the node with the agent's survey.
pub(super) async fn run(
    run: &Run<'_>,
    server: &Server,
    services: &Services,
    is_on: bool,
) -> Option<v1::Node> {
    run.check(Check::BootSetup, set_up(run, server, services)).await?;
    // A system that is still shutting down would look restored, and then go off.
    let shutdown = Box::pin(shut_down(run, server, services, is_on));
    run.check_until(&run.interrupts.abandon, Check::Shutdown, shutdown).await?;
    let client = &services.client;
    let boot = async {
        let node = client.inspect_node(verb()).await?;
        let node = run.follow(client, node, Goal::State("manageable")).await?;
        Ok((node, "powered on, and the agent called back".to_owned()))
    };
    let node = run.check(Check::AgentBoot, boot).await;
    if !run.interrupts.stop.is_cancelled() {
        run.collect_logs(client).await;
        judge_console(run, server, node.is_some());
    }
    node.inspect(|node| node.status.iter().for_each(|status| judge_survey(run, status)))
}

/// Finds all that would prevent the boot while the machine still runs.
async fn set_up(run: &Run<'_>, server: &Server, services: &Services) -> Checked<()> {
    let client = &services.client;
    server.offers("power").map_err(Failure::failed)?;
    let way = match &run.options.network_boot {
        Some(range) => serve_network_boot(server, services, range).await?,
        None => {
            let no_cd = |reason| Failure::failed(format!("{reason}; try --network-boot proxy"));
            server.offers("ISO").map_err(no_cd)?;
            "virtual CD".to_owned()
        }
    };
    let records = server.offers("console").is_ok().to_string();
    let set = [(RECORD_CONSOLES.name.to_owned(), records)].into();
    client.update_site_settings(message!(v1::UpdateSiteSettingsRequest { set })).await?;
    let info = JsonMap::from_iter([(observe_only::KEY.to_owned(), false.into())]);
    let spec = message!(v1::NodeSpec {
        driver_info: Some(to_struct(&info)),
        interfaces: [("inspect".to_owned(), "agent".to_owned())].into(),
    });
    services.update(&["driver_info.observe_only", "interfaces"], spec).await?;
    let preview = client.preview_order(disks::order(Action::Inspect(verb()))).await?;
    if preview.would_fail {
        return Err(Failure::failed(preview.notes.join("; ")));
    }
    Ok(((), way))
}

async fn serve_network_boot(
    server: &Server,
    services: &Services,
    range: &str,
) -> Result<String, Failure> {
    server.offers("PXE").map_err(Failure::failed)?;
    let ports = services.client.list_ports(v1::ListPortsRequest::default()).await?.ports;
    let macs: Vec<_> = ports.into_iter().filter_map(|it| Some(it.spec?.address)).collect();
    if macs.is_empty() {
        return Err(Failure::failed("the BMC lists no MAC address; give --port MAC"));
    }
    if range == EXTERNAL {
        let url = format!("http://{}/v1/boot.ipxe", services.http_address());
        note(&format!("  your DHCP server must send this machine's iPXE to {url}"));
        return Ok(format!("network boot from {url}"));
    }
    network_boot::start(services, range, &macs).await?;
    Ok(format!("network boot; dnsmasq answers only {}", macs.join(", ")))
}

/// Never cuts the power of a running system, which could lose data on any of its disks.
async fn shut_down(
    run: &Run<'_>,
    server: &Server,
    services: &Services,
    was_on: bool,
) -> Checked<()> {
    if !was_on {
        if server.machine.is_on().await.map_err(failure)? {
            return Err(Failure::failed("something else has just powered the machine on"));
        }
        return Ok(((), "not needed: the machine was off".to_owned()));
    }
    note(&format!("  the system gets {SHUTDOWN_SECONDS} s, also after an interrupt"));
    let Err(cause) = switch_off(run, services, PowerTarget::SoftOff, SHUTDOWN_SECONDS).await else {
        return Ok(((), "the running system shut down".to_owned()));
    };
    let may_act = |it: &transcript::Entry| it.is_change() && !matches!(it.status, Some(400..500));
    if transcript::read(|all| all.iter().any(may_act)) {
        let text = "the system was asked to shut down, and may still do so";
        run.report.borrow_mut().not_restored.push(text.to_owned());
    }
    Err(Failure::failed(format!("{}; power the machine off yourself, and repeat", cause.message())))
}

pub(super) async fn power_off(run: &Run<'_>, services: &Services) {
    let work = async {
        switch_off(run, services, PowerTarget::Off, 0).await?;
        Ok(((), "the BMC shows the machine as off".to_owned()))
    };
    run.check(Check::PowerOff, work).await;
}

async fn switch_off(
    run: &Run<'_>,
    services: &Services,
    target: PowerTarget,
    limit_seconds: u32,
) -> Result<(), Failure> {
    let request = message!(v1::SetNodePowerRequest {
        node: NODE.to_owned(),
        target: target.into(),
        limit_seconds
    });
    let node = services.client.set_node_power(request).await?;
    Box::pin(run.follow(&services.client, node, Goal::Power(PowerState::Off))).await.map(drop)
}

fn judge_console(run: &Run<'_>, server: &Server, has_booted: bool) {
    if let Err(reason) = server.offers("console") {
        return run.record(Check::Console, Outcome::NotOffered, reason);
    }
    let evidence = run.evidence.borrow();
    let lines = || evidence.logs.iter().flat_map(|it| &it.1);
    let shown: Vec<_> = lines().filter(|it| it.source == "console").collect();
    let error = lines().find_map(|it| legacy::console_error(&it.text));
    let shows_ramdisk = shown.iter().any(|it| it.text.to_lowercase().contains("bessemer"));
    let (result, detail) = match (shown.last(), error) {
        _ if shows_ramdisk && has_booted => (Outcome::Ok, format!("{} lines", shown.len())),
        (Some(last), _) if !has_booted => (Outcome::Ok, format!("its last line: {}", last.text)),
        (_, Some(error)) => (Outcome::Failed, error.to_owned()),
        _ if has_booted => {
            let cause = "it showed nothing of the ramdisk; check that this host reaches the BMC by \
                         IPMI or SSH, and that the firmware redirects a serial port at 115200 baud";
            (Outcome::Failed, cause.to_owned())
        }
        _ => return,
    };
    run.record(Check::Console, result, detail);
}

fn judge_survey(run: &Run<'_>, status: &v1::NodeStatus) {
    let inventory = status.inventory.clone().unwrap_or_default();
    let survey: Vec<_> = status.survey.iter().map(json).collect();
    run.attach("machine.json", json!({"inventory": json(&inventory), "survey": survey}));
    run.report.borrow_mut().disks = disk_summary::summaries(&status.survey);
    for port in inventory.details.iter().flat_map(|it| &it.interfaces) {
        if let Some(v1::Neighbour { system_name, port_id, .. }) = &port.neighbour {
            run.add_note(format!("{} is connected to {system_name} {port_id}", port.name));
        }
    }
    if status.survey.is_empty() {
        let cause = "the agent found no disk; a RAID controller may have no volume, or no driver";
        run.record(Check::Survey, Outcome::Failed, cause);
    } else {
        run.record(Check::Survey, Outcome::Ok, hardware(&inventory));
    }
}
