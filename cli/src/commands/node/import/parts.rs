//! Sends the machines of a large file in several requests.

use std::collections::{HashMap, HashSet};

use bessemer_proto::v1::{CreateNodeRequest, EnrollMachinesRequest, EnrolledMachine};
use prost::Message;

use crate::failure::Failure;
use crate::session::Session;

/// A member refuses a request that would be too large once it is decoded, which can take a hundred
/// times its bytes.
const PART_BYTES: usize = 256 << 10;

/// The result for each machine. A member finds the duplicates within a part, and a dry run adds those
/// that repeat a value of an earlier part.
pub(super) async fn enroll(
    session: &Session,
    whole: EnrollMachinesRequest,
) -> Result<Vec<EnrolledMachine>, Failure> {
    let (mut results, mut earlier) = (Vec::new(), HashSet::new());
    for part in split(whole) {
        let own = Vec::from_iter(part.machines.iter().map(unique_values));
        let is_dry_run = part.dry_run;
        let mut machines = match session.client.enroll_machines(part).await {
            Err(error) if !is_dry_run && !results.is_empty() => {
                let hint = format!(
                    "the first {} machines were sent; repeat the command for the rest",
                    results.len()
                );
                return Err(Failure::from(error).after_change().hint(hint));
            }
            response => response?.machines,
        };
        for (machine, values) in
            machines.iter_mut().zip(&own).filter(|it| is_dry_run && it.0.error.is_empty())
        {
            if let Some(value) = values.iter().find(|value| earlier.contains(*value)) {
                machine.error = format!("{value} is that of an earlier machine in the file");
            }
        }
        earlier.extend(own.into_iter().flatten());
        results.extend(machines);
    }
    Ok(results)
}

fn split(mut whole: EnrollMachinesRequest) -> Vec<EnrollMachinesRequest> {
    let ports = std::mem::take(&mut whole.ports).into_iter();
    let mut ports: HashMap<_, _> = ports.map(|port| (port.address.clone(), port)).collect();
    let (mut parts, mut bytes) = (Vec::new(), 0);
    for machine in std::mem::take(&mut whole.machines) {
        if parts.is_empty() || bytes >= PART_BYTES {
            parts.push(whole.clone());
            bytes = 0;
        }
        let own = Vec::from_iter(
            machine.port_addresses.iter().filter_map(|address| ports.remove(address)),
        );
        bytes += machine.encoded_len() + own.iter().map(Message::encoded_len).sum::<usize>();
        if let Some(part) = parts.last_mut() {
            part.machines.push(machine);
            part.ports.extend(own);
        }
    }
    parts
}

/// The values that no two machines can have, as an error names them.
fn unique_values(machine: &CreateNodeRequest) -> Vec<String> {
    let info = &crate::output::json(machine)["spec"]["driver_info"];
    let keys = [
        "redfish_address",
        "redfish_system_id",
        "ipmi_address",
        "ipmi_port",
        "ipmi_target_channel",
        "ipmi_target_address",
    ];
    let texts = keys.into_iter().map(|key| &info[key]).filter(|value| !value.is_null());
    let bmc = Vec::from_iter(
        texts.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_lowercase)),
    );
    let named = [("name", &machine.name), ("uuid", &machine.id), ("BMC", &bmc.join(" "))];
    let addresses = machine.port_addresses.iter().map(|address| ("MAC address", address));
    let given = named.into_iter().chain(addresses).filter(|(_, value)| !value.is_empty());
    given.map(|(kind, value)| format!("{kind} {value}")).collect()
}

#[cfg(test)]
mod tests {
    use bessemer_proto::message;
    use bessemer_proto::v1::PortSpec;

    use super::*;

    #[test]
    fn parts_are_bounded_and_keep_each_port_with_its_machine() {
        let addresses = Vec::from_iter((0..20_000).map(|number| format!("{number:017}")));
        let machine = |address: &String| CreateNodeRequest {
            port_addresses: vec![address.clone()],
            ..Default::default()
        };
        let port = |address: &String| PortSpec { address: address.clone(), ..Default::default() };
        let parts = split(message!(EnrollMachinesRequest {
            machines: addresses.iter().map(machine).collect(),
            ports: addresses.iter().rev().map(port).collect(),
            manage: true,
        }));
        assert!(
            parts.len() > 1
                && parts.iter().all(|part| part.manage && part.encoded_len() < PART_BYTES * 2)
        );
        let pairs = parts.iter().flat_map(|part| part.machines.iter().zip(&part.ports));
        assert!(
            pairs
                .map(|(machine, port)| [&machine.port_addresses[0], &port.address])
                .eq(addresses.iter().map(|it| [it; 2]))
        );
    }
}
