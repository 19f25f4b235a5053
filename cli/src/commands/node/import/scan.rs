//! `node import --scan`: finds the BMCs of a vendor's table, and enrolls their machines.

use std::path::PathBuf;
use std::time::SystemTime;

use bessemer_wire::spec::node_name_for;
use serde_json::Value;

use crate::commands::node::enroll::addresses::Addresses;
use crate::commands::node::enroll::{Entry, confirm, discover, finish, reach};
use crate::failure::Failure;
use crate::files::input;
use crate::files::inventory::leases::Leases;
use crate::files::inventory::matching::{self, Bmc, Row};
use crate::files::inventory::{self, Inventory, Options, left_out};
use crate::output::{escaped, print};
use crate::session::Session;

/// Stands for the address of a row while the file is checked.
const ANY_ADDRESS: &str = "bmc.invalid";

pub(super) struct Scan<'a> {
    pub(super) ranges: &'a [Addresses],
    pub(super) lease_files: &'a [PathBuf],
    pub(super) conductor_group: &'a str,
    pub(super) is_confirmed: bool,
    pub(super) is_dry_run: bool,
}

impl Scan<'_> {
    pub(super) async fn run(
        self,
        session: &Session,
        mut file: Inventory,
        options: &Options,
    ) -> Result<(), Failure> {
        let rows = check(&mut file, options)?;
        let leases = self.leases()?;
        let (reached, mut failures) =
            reach(session, self.ranges, self.conductor_group, true).await?;
        let bmcs = reached.iter().map(|(address, shown)| Bmc {
            address,
            serial_numbers: &shown.serial_numbers,
            mac_addresses: &shown.mac_addresses,
        });
        let matches = matching::find(&rows, &Vec::from_iter(bmcs), &leases);
        let (mut entries, mut pins) = (Vec::new(), Vec::new());
        for (((place, entry), row), found) in file.entries.into_iter().zip(rows).zip(matches) {
            let label = format!("{place} ({row})");
            match found {
                Ok(found) => {
                    let (address, shown) = &reached[found.bmc];
                    pins.push((format!("{label}: {address}"), shown.fingerprint.as_str()));
                    let entry = self.located(entry, &row, (address, &shown.fingerprint), options);
                    entries.push(Entry {
                        label,
                        serial: row.serial.filter(|_| !found.is_by_serial),
                        ..entry
                    });
                }
                Err(reason) => failures.push((label, Failure::failed(reason.to_string()))),
            }
        }
        if self.is_dry_run {
            print(
                &pins
                    .iter()
                    .map(|(found, _)| format!("would enroll {found}\n"))
                    .collect::<String>(),
            )?;
            failures.iter().for_each(|(label, failure)| {
                eprintln!("{}", escaped(&format!("{label}: {failure}")))
            });
            return match failures.len() {
                0 => Ok(()),
                count => Err(Failure::failed(format!(
                    "the scan did not find {count} of the machines; nothing was changed"
                ))),
            };
        }
        confirm(pins.iter().map(|(found, pin)| (found.as_str(), *pin)), self.is_confirmed)?;
        let enrolled = discover(session, entries, &mut failures).await?;
        finish(session, &enrolled, true, failures).await
    }

    fn leases(&self) -> Result<Leases, Failure> {
        let mut leases = Leases::default();
        for path in self.lease_files {
            let refuse = |reason: &dyn std::fmt::Display| {
                Failure::refused(format!("--leases {}: {reason}", path.display()))
            };
            let text = input::file_or_stdin(path, input::MANIFEST_BYTES_MAX)
                .map_err(|error| refuse(&error))?;
            leases.add(&text, SystemTime::now()).map_err(|error| refuse(&error))?;
        }
        Ok(leases)
    }

    /// The request for a row whose BMC has this address and certificate.
    fn located(
        &self,
        mut entry: Value,
        row: &Row,
        (address, pin): (&str, &str),
        options: &Options,
    ) -> Entry {
        let is_named = entry.get("name").is_some();
        entry["pm_addr"] = address.into();
        if !pin.is_empty() {
            entry["redfish_verify_ca"] = pin.into();
        }
        let inventory::Machine { mut request, ports, .. } = inventory::machine(entry, options);
        if !is_named {
            // Without a name, the node gets the serial number that the BMC reports.
            request.name = row.serial.as_deref().map(node_name_for).unwrap_or_default();
        }
        self.conductor_group.clone_into(&mut request.spec.get_or_insert_default().conductor_group);
        Entry { request, ports, ..Entry::default() }
    }
}

/// Takes the identifying values out of the entries, and checks the rest before any BMC is contacted.
fn check(file: &mut Inventory, options: &Options) -> Result<Vec<Row>, Failure> {
    let (mut rows, mut machines) = (Vec::new(), Vec::new());
    for (place, entry) in &mut file.entries {
        let row = Row::take(entry);
        let mut placed = entry.clone();
        if let Some(keys) = placed.as_object_mut() {
            keys.insert("pm_addr".to_owned(), ANY_ADDRESS.into());
        }
        let mut machine = inventory::machine(placed, options);
        let driver = machine.request.spec.as_ref().map_or("redfish", |spec| &spec.driver);
        if !["redfish", "idrac"].contains(&driver) {
            machine
                .problems
                .push(format!("--scan finds only Redfish BMCs, and its driver is {driver}"));
        }
        match row {
            Ok(row) => rows.push(row),
            Err(problem) => machine.problems.push(problem.to_string()),
        }
        machines.push((place.clone(), machine));
    }
    for warning in std::mem::take(&mut file.warnings).into_iter().chain(left_out(&machines)) {
        eprintln!("warning: {}", escaped(&warning));
    }
    let count = machines.len();
    machines.retain(|(_, machine)| !machine.problems.is_empty());
    for (place, machine) in &machines {
        eprintln!("{}", escaped(&format!("{place}: {}", machine.problems.join("; "))));
    }
    match machines.len() {
        0 => Ok(rows),
        bad => Err(Failure::refused(format!(
            "{bad} of {count} machines cannot be enrolled; nothing was changed"
        ))),
    }
}
