//! The level `read`. Its node has `observe_only`, so the conductor cannot change the machine.

use std::net::{IpAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use bessemer_client::Goal;
use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::HardwareType;
use bessemer_domain::node::rules::observe_only;
use bessemer_hardware::Bmc;
use bessemer_hardware::redfish::{Finding, Machine, Probe, Redfish, transcript};
use bessemer_proto::{message, v1};
use serde_json::Value;

use super::archive::TREE_BEFORE;
use super::disk_summary::is_same_serial;
use super::hazards;
use super::interrupts::note;
use super::report::{Check, Level, Outcome};
use super::run::{Checked, Run};
use super::services::{NODE, Services, verb};
use crate::arguments::to_struct;
use crate::commands::bmc::{failure, pin};
use crate::failure::{Failure, failed};
use crate::output::quantity;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The server under test, as its BMC describes it.
pub(super) struct Server {
    pub(super) machine: Machine,
    /// With the pinned certificate.
    pub(super) driver_info: JsonMap,
    pub(super) probe: Probe,
    pub(super) identity: SystemIdentity,
    /// The values that `--reboot` accepts. The first is the one on the machine's label.
    pub(super) serials: Vec<String>,
}

impl Server {
    pub(super) fn offers(&self, operation: &str) -> Finding {
        let found = self.probe.operations.iter().find(|it| it.0 == operation);
        found.map_or_else(|| Err("not probed".to_owned()), |it| it.1.clone())
    }
}

/// Probes and records the BMC. Fails if the options do not fit it.
pub(super) async fn probe(run: &Run<'_>, redfish: &Redfish) -> Result<Option<Server>, Failure> {
    let mut driver_info = run.inputs.driver_info.clone();
    redfish.machine(&driver_info).map_err(failure)?;
    let mut is_logged_in = false;
    let work = async {
        let mut unverified = driver_info.clone();
        unverified.insert("redfish_verify_ca".to_owned(), false.into());
        let certificate = redfish.machine(&unverified)?.fingerprint().await?;
        pin(&mut driver_info, &certificate.map(|it| format!("sha256:{it}")).unwrap_or_default());
        let machine = redfish.machine(&driver_info)?;
        let info = machine.identity().await;
        is_logged_in = !info.as_ref().is_err_and(|it| it.is_login_rejected() || it.is_retryable());
        let info = info?;
        let probe = machine.probe().await?;
        let identity = SystemIdentity::new(&info.uuid, &info.serials);
        let is_real = |it: &&String| identity.serials.iter().any(|real| is_same_serial(it, real));
        let real = info.serials.iter().rev().filter(is_real);
        let mut serials: Vec<_> = real.map(|it| it.trim().to_owned()).collect();
        if serials.is_empty() {
            serials.push(identity.uuid.clone().unwrap_or_else(|| run.options.bmc.clone()));
        }
        let detail = format!("{}, profile {}", probe.system, probe.profile);
        Ok((Server { machine, driver_info: driver_info.clone(), probe, identity, serials }, detail))
    };
    let server = run.check(Check::Probe, async { work.await.map_err(failure) }).await;
    if let Some(server) = &server {
        check_consent(run, server)?;
        describe(run, server);
    }
    // A BMC that cannot be probed is the one worth recording. A rejected login is not repeated.
    if is_logged_in {
        let machine = redfish.machine(&driver_info).map_err(failure)?;
        let record = async {
            let tree = machine.record().await.map_err(failure)?;
            let detail = format!("{} resources", tree.len());
            let tree = Value::from_iter(tree);
            let found = server.iter().flat_map(|it| hazards::of_restart(&tree, &it.probe.system));
            for warning in found.chain(transcript::read(hazards::refused_reads)) {
                note(&format!("  {warning}"));
                run.add_note(warning);
            }
            run.attach(TREE_BEFORE, tree);
            Ok(((), detail))
        };
        run.check(Check::Recording, record).await;
    }
    Ok(server)
}

fn check_consent(run: &Run<'_>, server: &Server) -> Result<(), Failure> {
    match &run.options.reboot {
        Some(given) if !server.serials.iter().any(|it| is_same_serial(it, given)) => {
            let message = format!(
                "--reboot names `{given}`, but the machine behind this BMC is `{}`; nothing was changed",
                server.serials[0]
            );
            Err(Failure::refused(message).hint("check the BMC's address, and the machine's label"))
        }
        _ => Ok(()),
    }
}

fn describe(run: &Run<'_>, server: &Server) {
    let Probe { summary, bmc, operations, .. } = &server.probe;
    let mut report = run.report.borrow_mut();
    report.model = format!("{} {}", summary.vendor, summary.product).trim().to_owned();
    report.serial_number.clone_from(&server.serials[0]);
    report.bmc_version.clone_from(bmc);
    for (name, finding) in operations {
        match finding {
            Ok(_) => report.advertised.push(name),
            Err(reason) => report.not_offered.push(format!("{name}: {reason}")),
        }
    }
}

pub(super) async fn start(run: &Run<'_>, server: &Server, directory: &Path) -> Option<Services> {
    let work = async {
        if run.options.level() == Level::Read {
            let services = Box::pin(Services::start(directory, None, None, None)).await?;
            return Ok((services, "on loopback".to_owned()));
        }
        let address = own_address(run, server)?;
        let ramdisk = run.inputs.ramdisk.as_deref();
        let bmc_address = run.options.bmc_address;
        let services =
            Box::pin(Services::start(directory, Some(address), bmc_address, ramdisk)).await?;
        let for_bmc = bmc_address.map(|it| format!("; for the BMC at {it}")).unwrap_or_default();
        let ports = services.addresses.map(|it| it.port().to_string()).join(", ");
        Ok((services, format!("at {address}, ports {ports}{for_bmc}")))
    };
    run.check_until(&run.interrupts.abandon, Check::Services, Box::pin(work)).await
}

/// `--address`, or else the source address of the route to the BMC. No packet is sent.
pub(super) fn own_address(run: &Run<'_>, server: &Server) -> Result<IpAddr, Failure> {
    let by_route = || {
        let bmc = server.machine.origin().socket_addrs(|| None)?;
        let bmc = bmc.iter().min_by_key(|it| it.is_ipv6()).ok_or(std::io::ErrorKind::NotFound)?;
        let socket = UdpSocket::bind(if bmc.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
        socket.connect(bmc)?;
        socket.local_addr().map(|it| it.ip())
    };
    let address = run.options.address.map_or_else(by_route, Ok);
    address.map_err(failed("cannot find this host's address; give --address"))
}

/// Returns whether the node is enrolled.
pub(super) async fn inspect(run: &Run<'_>, server: &Server, services: &Services) -> bool {
    if run.check(Check::Enrollment, enroll(run, server, services)).await.is_none() {
        return false;
    }
    let client = &services.client;
    let inspection = async {
        let node = client.inspect_node(verb()).await?;
        let node = run.follow(client, node, Goal::State("manageable")).await?;
        let inventory = node.status.and_then(|it| it.inventory).unwrap_or_default();
        Ok(((), hardware(&inventory)))
    };
    if run.check(Check::Inspection, inspection).await.is_some() {
        // The probe gives up at the first error, where an inspection goes on with a note.
        run.report.borrow_mut().not_offered.retain(|it| !it.starts_with("inspection:"));
    }
    if run.check(Check::Sensors, sensors(run, services)).await == Some(0) {
        run.record(Check::Sensors, Outcome::NotOffered, "the BMC reports no sensor");
    }
    true
}

async fn enroll(run: &Run<'_>, server: &Server, services: &Services) -> Checked<()> {
    let mut driver_info = server.driver_info.clone();
    driver_info.insert(observe_only::KEY.to_owned(), true.into());
    // The only system that this node deploys is the test system, which has nothing to save.
    driver_info.insert("shutdown_seconds".to_owned(), 1.into());
    let boot_interface = if run.options.network_boot.is_some() { "ipxe" } else { "" };
    let spec = message!(v1::NodeSpec {
        driver: HardwareType::Redfish.into_str().to_owned(),
        driver_info: Some(to_struct(&driver_info)),
        network_data: Some(to_struct(&run.inputs.network_data)),
        boot_interface: boot_interface.to_owned(),
        automated_clean: Some(false),
        interfaces: [("inspect".to_owned(), "redfish".to_owned())].into(),
    });
    let request = message!(v1::CreateNodeRequest {
        name: NODE.to_owned(),
        spec: Some(spec),
        port_addresses: run.options.ports.iter().map(ToString::to_string).collect(),
    });
    let client = &services.client;
    client.create_node(request).await?;
    let node =
        run.follow(client, client.manage_node(verb()).await?, Goal::State("manageable")).await?;
    let status = node.status.unwrap_or_default();
    if SystemIdentity::new(&status.system_uuid, &status.serial_numbers) != server.identity {
        return Err(Failure::failed("the BMC now reports another machine than in the probe"));
    }
    let power = if status.power_state() == v1::PowerState::On { "on" } else { "off" };
    let mode = if status.boot_mode.is_empty() { "unknown" } else { &status.boot_mode };
    let secure_boot = if status.secure_boot == Some(true) { " with Secure Boot" } else { "" };
    Ok(((), format!("power {power}, boot mode {mode}{secure_boot}")))
}

/// Returns their number.
async fn sensors(run: &Run<'_>, services: &Services) -> Checked<usize> {
    let read = |refresh| {
        services.client.get_node_health(v1::GetNodeHealthRequest { node: NODE.to_owned(), refresh })
    };
    let mut health = read(true).await?;
    while health.is_reading {
        tokio::time::sleep(POLL_INTERVAL).await;
        health = read(false).await?;
    }
    if !health.error.is_empty() {
        return Err(Failure::failed(health.error));
    }
    for sensor in health.sensors.iter().filter(|it| !["", "OK"].contains(&it.health.as_str())) {
        run.add_note(format!("sensor {}: {}", sensor.name, sensor.health));
    }
    let count = health.sensors.len();
    let overall = if health.health.is_empty() { "unknown" } else { &health.health };
    Ok((count, format!("{count} read, health {overall}")))
}

/// A BMC that withholds a part reports none of it.
pub(super) fn hardware(inventory: &v1::Inventory) -> String {
    let count =
        |number: usize| if number == 0 { "none listed".to_owned() } else { number.to_string() };
    format!(
        "processors: {}, memory: {}, disks: {}, network ports: {}",
        count(inventory.cpu_count as usize),
        quantity::bytes(inventory.memory_bytes),
        count(inventory.disks.len()),
        count(inventory.interfaces.len())
    )
}
