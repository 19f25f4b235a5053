//! `node import`: enrols the machines of a file, after checking all of them.

mod parts;
mod scan;

use std::path::PathBuf;

use bessemer_domain::ErrorCode;
use bessemer_proto::v1::{
    CreateNodeRequest, EnrollMachinesRequest, EnrolledMachine, GetNodeRequest,
    ListConductorsRequest,
};
use futures::{StreamExt, stream};

use crate::arguments::to_proto;
use crate::commands::node::enroll::addresses::Addresses;
use crate::commands::node::enroll::{AT_ONCE, confirm, finish, read_certificate, report_existing};
use crate::failure::Failure;
use crate::files::input;
use crate::files::inventory::columns::Choice;
use crate::files::inventory::{self, Options, left_out};
use crate::output::{escaped, print};
use crate::session::Session;

/// `node import`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("pins").args(["manage", "scan"]).multiple(true))]
pub(crate) struct Import {
    /// Inventory file; its format is detected from its content
    file: PathBuf,
    /// Hardware type of the machines for which the file names none, or an unknown one. Default:
    /// redfish
    #[arg(long)]
    driver: Option<String>,
    /// BMC user name of the machines for which the file has none
    #[arg(long)]
    username: Option<String>,
    /// File with the BMC password of the machines for which the file has none
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The meaning of a table's column, such as 'address=Service IP' or ignore=Type; repeatable
    #[arg(long, value_name = "FIELD=HEADER")]
    column: Vec<Choice>,
    /// Header of a table's column to keep in the nodes' `extra`; repeatable
    #[arg(long, value_name = "HEADER")]
    extra_column: Vec<String>,
    /// Also pin the certificates of Redfish BMCs, after showing them, and make the nodes
    /// `manageable`. Erases nothing
    #[arg(long)]
    manage: bool,
    /// Find the Redfish BMCs of a table with serial numbers or BMC MAC addresses in this range, such as
    /// 10.0.7.0/24; repeatable. A password goes only to the BMC of its row. Implies --manage
    #[arg(long, value_name = "RANGE")]
    scan: Vec<Addresses>,
    /// Lease file of dnsmasq, ISC dhcpd or Kea, for BMCs that show nothing without a login; repeatable,
    /// the oldest first
    #[arg(long, value_name = "FILE", requires = "scan")]
    leases: Vec<PathBuf>,
    /// Conductor group that reaches the range, and gets the nodes
    #[arg(long, value_name = "GROUP", requires = "scan")]
    conductor_group: Option<String>,
    /// Pin the certificates without asking
    #[arg(short, long, requires = "pins")]
    yes: bool,
    /// Check the file, list its machines, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Import {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        let refuse = |reason: &dyn std::fmt::Display| {
            Failure::refused(format!("{}: {reason}", self.file.display()))
        };
        let bytes =
            input::bytes(&self.file, input::MANIFEST_BYTES_MAX).map_err(|error| refuse(&error))?;
        let password = self.password_file.as_deref().map(input::password).transpose()?;
        let options = Options {
            driver: self.driver,
            username: self.username,
            password,
            columns: self.column,
            extra_columns: self.extra_column,
            scans: !self.scan.is_empty(),
        };
        let file = inventory::read(&bytes, &options).map_err(|reason| refuse(&reason))?;
        file.mapping.iter().for_each(|line| eprintln!("{}", escaped(line)));
        if options.scans {
            let scan = scan::Scan {
                ranges: &self.scan,
                lease_files: &self.leases,
                conductor_group: self.conductor_group.as_deref().unwrap_or_default(),
                is_confirmed: self.yes,
                is_dry_run: self.dry_run,
            };
            return Box::pin(scan.run(session, file, &options)).await;
        }
        let count = file.entries.len();
        let machines = file
            .entries
            .into_iter()
            .map(|(place, entry)| (place, inventory::machine(entry, &options)));
        let machines: Vec<_> = machines.collect();
        for warning in file.warnings.into_iter().chain(left_out(&machines)) {
            eprintln!("warning: {}", escaped(&warning));
        }
        let mut enroll = EnrollMachinesRequest::default();
        let mut places = Vec::new();
        let mut bad = Vec::new();
        for (place, machine) in machines {
            if machine.problems.is_empty() {
                enroll.machines.push(machine.request);
                enroll.ports.extend(machine.ports);
                places.push(place);
            } else {
                bad.push(format!("{place}: {}", machine.problems.join("; ")));
            }
        }
        enroll.dry_run = true;
        let checked = check(session, enroll.clone(), self.dry_run).await?;
        let refused = places.iter().zip(&checked).filter(|(_, it)| !it.error.is_empty());
        bad.extend(refused.map(|(place, it)| format!("{place}: {}", it.error)));

        bad.iter().for_each(|line| eprintln!("{}", escaped(line)));
        if !bad.is_empty() {
            return Err(refuse(&format!(
                "{} of its {} machines cannot be enrolled; nothing was changed",
                bad.len(),
                count
            )));
        }
        if self.dry_run {
            report_existing(&checked, "would update");
            return print(&enroll.machines.iter().zip(&checked).map(line).collect::<String>());
        }
        let failures = if self.manage {
            pin(session, &mut enroll, &checked, self.yes).await?
        } else {
            Vec::new()
        };
        enroll.dry_run = false;
        enroll.manage = self.manage;
        let enrolled = parts::enroll(session, enroll).await?;
        warn_of_ipmi_logins(&enrolled);
        suggest_manage(&enrolled, self.manage);
        finish(session, &enrolled, self.manage, failures).await
    }
}

/// Sends the dry run. If the user has asked for no more, the site needs no conductor yet.
async fn check(
    session: &Session,
    enroll: EnrollMachinesRequest,
    is_dry_run: bool,
) -> Result<Vec<EnrolledMachine>, Failure> {
    let mut checked = parts::enroll(session, enroll).await?;
    if is_dry_run
        && session.client.list_conductors(ListConductorsRequest {}).await?.conductors.is_empty()
    {
        eprintln!(
            "warning: the site has no conductor yet, which the import needs; duplicates are \
                 not checked"
        );
        checked
            .iter_mut()
            .filter(|it| it.error_reason == ErrorCode::NoConductorForDriver.reason())
            .for_each(|it| it.error.clear());
    }
    Ok(checked)
}

fn suggest_manage(enrolled: &[EnrolledMachine], is_managed: bool) {
    if !is_managed && enrolled.iter().any(|it| !it.existed) {
        eprintln!(
            "note: repeat with --manage to make the nodes `manageable`; unlike `node manage`, that \
             also pins self-signed BMC certificates"
        );
    }
}

fn warn_of_ipmi_logins(enrolled: &[EnrolledMachine]) {
    if enrolled.iter().flat_map(|it| &it.updated).any(|key| key.starts_with("ipmi_")) {
        eprintln!(
            "warning: new IPMI logins of nodes that are already managed are not verified; \
             `bessemer node health NODE` tries one"
        );
    }
}

/// A machine of a dry run.
fn line((new, checked): (&CreateNodeRequest, &EnrolledMachine)) -> String {
    let what = if checked.existed { "exists" } else { "would create" };
    let info = &crate::output::json(new)["spec"]["driver_info"];
    let address = info["redfish_address"].as_str().or_else(|| info["ipmi_address"].as_str());
    format!(
        "{what} {}: BMC {}, MAC addresses [{}]\n",
        new.name,
        address.unwrap_or("none"),
        new.port_addresses.join(" ")
    )
}

/// The certificate to confirm: that of a BMC that is not verified yet, or whose pin is outdated.
async fn certificate(
    session: &Session,
    new: &CreateNodeRequest,
    checked: &EnrolledMachine,
) -> Result<Option<String>, Failure> {
    let spec = &crate::output::json(new)["spec"];
    let info = &spec["driver_info"];
    let Some(address) =
        info["redfish_address"].as_str().filter(|_| info["redfish_verify_ca"].is_null())
    else {
        return Ok(None);
    };
    let mut stored = serde_json::Value::Null;
    if checked.existed {
        let request = GetNodeRequest { node: checked.node_id.clone(), ..Default::default() };
        stored = crate::output::json(&session.client.get_node(request).await?);
    }
    let trust = &stored["spec"]["driver_info"]["redfish_verify_ca"];
    let is_pinned = trust.as_str().is_some_and(|it| it.starts_with("sha256:"));
    let is_verified = checked.existed && stored["status"]["provision_state"] != "enroll";
    if !is_pinned && (is_verified || !trust.is_null()) {
        return Ok(None);
    }
    let group = if checked.existed { &stored["spec"] } else { spec }["conductor_group"].as_str();
    let probed = read_certificate(session, address, group.unwrap_or_default()).await;
    match probed.and_then(crate::commands::bmc::succeeded) {
        Err(failure) if checked.existed => {
            eprintln!("warning: the certificate of {} was not compared: {failure}", checked.name);
            Ok(None)
        }
        probed => Ok(Some(probed?.fingerprint)
            .filter(|it| trust != it && !(checked.existed && it.is_empty()))),
    }
}

/// Pins certificates. New machines whose BMC does not respond are taken out of the request.
async fn pin(
    session: &Session,
    enroll: &mut EnrollMachinesRequest,
    checked: &[EnrolledMachine],
    yes: bool,
) -> Result<Vec<(String, Failure)>, Failure> {
    let machines = std::mem::take(&mut enroll.machines);
    let read = stream::iter(machines.iter().zip(checked))
        .map(|(new, checked)| certificate(session, new, checked));
    let certificates: Vec<_> = read.buffered(AT_ONCE).collect().await;
    let found = machines.iter().zip(&certificates);
    confirm(
        found.filter_map(|(new, it)| Some((new.name.as_str(), it.as_ref().ok()?.as_deref()?))),
        yes,
    )?;
    let mut failures = Vec::new();
    for (mut new, certificate) in machines.into_iter().zip(certificates) {
        match certificate {
            Ok(fingerprint) => {
                let pin = fingerprint.filter(|it| !it.is_empty()).map(|it| to_proto(&it.into()));
                let info = new.spec.get_or_insert_default().driver_info.get_or_insert_default();
                info.fields.extend(pin.map(|pin| ("redfish_verify_ca".to_owned(), pin)));
                enroll.machines.push(new);
            }
            Err(failure) => {
                enroll.ports.retain(|port| !new.port_addresses.contains(&port.address));
                failures.push((new.name, failure));
            }
        }
    }
    Ok(failures)
}
