//! Inspection: collects data from the BMC and the agent, and applies hooks and inspection rules.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::firmware::Firmware;
use bessemer_domain::inspection::queries::plugin_data;
use bessemer_domain::inspection::{
    InterfaceDetails, Inventory, InventoryDetails, Module, NetworkInterface, findings_with,
};
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::PortId;
use bessemer_domain::plan::{Inspected, StepResult};
use tokio::time::timeout;
use uuid::Uuid;

use super::common::context::{Context, bmc, node_of};
use super::common::job::{Failure, Job};
use super::common::machine;
use super::{firmware, prepare_agent};
use crate::bmc::storage::disk_of;

/// A large server has a resource for each of 50 parts.
const MODULES_TIMEOUT: Duration = Duration::from_secs(120);

/// Boots the agent, and applies the rules that exist when it calls back.
pub(super) async fn run(context: &Context, job: &Job, resume: bool) -> Result<StepResult, Failure> {
    let inventory = match prepare_agent::run(context, job, resume).await? {
        StepResult::Agent(inventory) if inventory != Inventory::default() => inventory,
        _ => {
            let message = "the agent sent no inventory; ironic-python-agent sends one with \
                           `ipa-inspection-collectors=default` on its command line";
            return Err(Failure::new(Reason::NoInventory, message));
        }
    };
    // Some BMCs list the firmware of network cards only while the machine runs.
    let firmware = firmware::inspected(context, job).await;
    let inventory = with_modules(context, job, inventory).await;
    let node = node_of(context, job)?;
    let data = context.cluster.replica.look(|state| plugin_data(state, &node, &inventory));
    judge(context, job, inventory, data, firmware)
}

/// Reads the inventory from the BMC. The machine's power is not touched.
pub(super) async fn out_of_band(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    let (found, errors) = job.retry(async || bmc.inventory().await).await?;
    if let Some(first) = errors.first() {
        let count = errors.len();
        let note =
            format!("the inventory is partial, without {count} of the BMC's resources: {first}");
        super::common::read_back::note(context, job, note).await?;
    }
    machine::observe(context, job).await?;
    machine::record_summary(context, job, found.summary.clone()).await?;
    // The BMC's list of drives never chooses a root disk.
    let inventory = with_modules(context, job, from_bmc(found)).await;
    judge(context, job, inventory, JsonMap::new(), firmware::inspected(context, job).await)
}

/// Adds the parts that the BMC lists. The inspection succeeds without them.
async fn with_modules(context: &Context, job: &Job, mut inventory: Inventory) -> Inventory {
    let Ok(bmc) = bmc(context, job) else { return inventory };
    let listed = timeout(MODULES_TIMEOUT, bmc.modules()).await;
    if let (Ok(Ok(listed)), Some(details)) = (listed, &mut inventory.details) {
        let module = |bessemer_hardware::Module { kind, slot, model, serial }| Module {
            kind: kind.to_owned(),
            slot,
            model,
            serial,
        };
        details.modules = listed.into_iter().map(module).collect();
    }
    inventory
}

fn from_bmc(found: bessemer_hardware::Inventory) -> Inventory {
    let disks = found.disks.iter().map(disk_of);
    let speeds = found.interfaces.iter().map(|it| InterfaceDetails {
        name: it.id.clone(),
        speed_mbps: it.speed_mbps,
        ..InterfaceDetails::default()
    });
    let details = InventoryDetails {
        bios_version: found.bios_version,
        interfaces: speeds.collect(),
        is_from_bmc: true,
        ..InventoryDetails::default()
    };
    let interfaces = found.interfaces.into_iter();
    Inventory {
        cpu_architecture: found.summary.architecture,
        cpu_model: found.cpu_model,
        cpu_count: found.cpu_count,
        memory_bytes: found.memory_bytes,
        disks: disks.collect(),
        interfaces: interfaces
            .map(|it| NetworkInterface {
                name: it.id,
                mac_address: it.mac_address,
                addresses: Vec::new(),
                has_carrier: it.has_carrier,
            })
            .collect(),
        system_vendor: found.summary.vendor,
        system_product: found.summary.product,
        system_serial: found.serial,
        details: Some(Box::new(details)),
    }
}

/// Applies the hooks and rules.
fn judge(
    context: &Context,
    job: &Job,
    inventory: Inventory,
    plugin_data: JsonMap,
    firmware: Option<Firmware>,
) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let state = context.cluster.replica.state();
    let rules = state.inspection_rules().iter().map(|rule| &rule.spec);
    let found =
        findings_with(&context.settings.inspection.hooks, rules, &node, &inventory, plugin_data)
            .map_err(|reason| Failure::new(Reason::InspectionRule, reason))?;
    for message in &found.messages {
        tracing::info!(node.id = %node.id, message, "inspection rule");
    }
    let ports = found.ports.into_iter().map(|address| (PortId::new(Uuid::now_v7()), address));
    let (changes, ports) = (found.changes, ports.collect());
    let inspected = Inspected { inventory, changes, ports, firmware };
    Ok(StepResult::Inspected(Box::new(inspected)))
}
