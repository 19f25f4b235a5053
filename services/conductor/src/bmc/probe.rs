//! Reads a Redfish BMC that need not have a node.

use std::time::Duration;

use bessemer_domain::model::JsonMap;
use bessemer_hardware::HardwareError;
use bessemer_hardware::redfish::{Finding, Machine, Redfish};
use bessemer_proto::v1::{BmcOperation, BmcSystem, ProbeBmcRequest, ProbeBmcResponse};
use bessemer_runtime::chain;

/// Reads what `request` asks for from the BMC that `driver_info` describes, and logs out.
///
/// # Errors
/// If `driver_info` is invalid. An error of the BMC is part of the response.
pub async fn probe_bmc(
    redfish: Redfish,
    driver_info: &JsonMap,
    request: &ProbeBmcRequest,
) -> Result<ProbeBmcResponse, HardwareError> {
    let mut response = ProbeBmcResponse::default();
    let result = read(&redfish, driver_info, request, &mut response).await;
    redfish.log_out(Duration::ZERO).await;
    match result {
        Err(error @ HardwareError::Bmc { .. }) => {
            response.is_login_rejected = error.is_login_rejected();
            response.demands_new_password = error.demands_new_password();
            response.error = chain(&error);
        }
        other => other?,
    }
    Ok(response)
}

async fn read(
    redfish: &Redfish,
    driver_info: &JsonMap,
    request: &ProbeBmcRequest,
    response: &mut ProbeBmcResponse,
) -> Result<(), HardwareError> {
    let with = |redfish: &Redfish, key: &str, value: serde_json::Value| {
        let mut info = driver_info.clone();
        info.insert(key.to_owned(), value);
        redfish.machine(&info)
    };
    let first = with(&redfish.for_first_contact(), "redfish_verify_ca", false.into())?;
    if let Some(fingerprint) = first.fingerprint().await? {
        response.fingerprint = format!("sha256:{fingerprint}");
    }
    if request.read_labels {
        // Over the pinned connection, so that the labels belong to the fingerprint.
        let trust = Some(&response.fingerprint).filter(|pin| !pin.is_empty());
        let pinned = with(
            redfish,
            "redfish_verify_ca",
            trust.map_or(serde_json::Value::Bool(false), |pin| pin.as_str().into()),
        )?;
        let labels = pinned.labels().await.unwrap_or_default();
        response.serial_numbers = labels.serial_numbers;
        response.mac_addresses = labels.mac_addresses;
    }
    if !request.read_systems && !request.read_operations {
        return Ok(());
    }
    let paths = match driver_info.get("redfish_system_id").and_then(|path| path.as_str()) {
        Some(named) => vec![named.to_owned()],
        None => redfish.machine(driver_info)?.system_paths().await?,
    };
    for path in paths {
        let machine = with(redfish, "redfish_system_id", path.as_str().into())?;
        let mut system = BmcSystem::default();
        system.path = path;
        if request.read_systems {
            let (identity, interfaces) = machine.identity_and_interfaces().await?;
            system.serial_number = identity.serials.first().cloned().unwrap_or_default();
            (system.uuid, system.serial_numbers) = (identity.uuid, identity.serials);
            system.mac_addresses = interfaces.into_iter().map(|it| it.mac_address).collect();
        }
        if request.read_operations {
            Box::pin(read_operations(&machine, &mut system)).await?;
        }
        response.systems.push(system);
    }
    Ok(())
}

async fn read_operations(machine: &Machine, system: &mut BmcSystem) -> Result<(), HardwareError> {
    let probe = machine.probe().await?;
    system.path = probe.system;
    system.vendor = probe.summary.vendor;
    system.product = probe.summary.product;
    system.architecture = probe.summary.architecture;
    system.bmc = probe.bmc;
    system.profile = probe.profile.to_owned();
    system.operations = probe.operations.into_iter().map(operation).collect();
    Ok(())
}

pub(super) fn operation((name, finding): (&str, Finding)) -> BmcOperation {
    let mut operation = BmcOperation::default();
    operation.name = name.to_owned();
    operation.offered = finding.is_ok();
    operation.detail = finding.unwrap_or_else(|reason| reason);
    operation
}
