//! `node enroll`: finds the machines behind Redfish BMCs, and makes them manageable.

pub(super) mod addresses;

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Instant;

use bessemer_client::Goal;
use bessemer_domain::node::HardwareType;
use bessemer_proto::message;
use bessemer_proto::v1::{
    CreateNodeRequest, EnrollMachinesRequest, EnrolledMachine, GetNodeRequest, NodeSpec, PortSpec,
    ProbeBmcRequest, ProbeBmcResponse,
};
use futures::{StreamExt, stream};
use tokio::sync::Semaphore;

use self::addresses::Addresses;
use super::fan_out::{Show, poll_interval, report, together};
use super::selection::REQUESTS_MAX;
use super::wait::follow;
use crate::arguments::{KeyValue, to_struct};
use crate::commands::bmc::{driver_info, pin, with_login_options};
use crate::failure::{Exit, Failure};
use crate::output::escaped;
use crate::session::Session;

/// Maximum number of BMCs that are read concurrently.
pub(crate) const AT_ONCE: usize = 64;

/// `node enroll`.
#[derive(Debug, clap::Args)]
pub(crate) struct Enroll {
    /// BMCs: addresses, URLs, or ranges such as 10.0.7.1-20 and 10.0.7.0/24
    #[arg(required = true, value_name = "BMC")]
    addresses: Vec<Addresses>,
    /// User name for the BMCs
    #[arg(long)]
    username: String,
    /// File with the password
    #[arg(long, value_name = "FILE")]
    password_file: PathBuf,
    /// The node's name, if there is one machine. Default: its serial number, or else its BMC's
    /// address
    #[arg(long)]
    name: Option<String>,
    /// Further keys for every node. With redfish_verify_ca, no certificate is pinned
    #[arg(long, value_name = "KEY=VALUE")]
    driver_info: Vec<KeyValue>,
    /// Conductor group that reaches the BMCs, and gets the nodes
    #[arg(long, default_value = "", hide_default_value = true, value_name = "GROUP")]
    conductor_group: String,
    /// Pin the certificates without asking
    #[arg(short, long)]
    yes: bool,
}

impl Enroll {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let info = driver_info("", Some((&self.username, &self.password_file)), &self.driver_info)?;
        let (bmcs, mut failures) =
            reach(session, &self.addresses, &self.conductor_group, false).await?;
        let bmcs = Vec::from_iter(bmcs.into_iter().map(|(address, it)| (address, it.fingerprint)));
        if self.name.is_some() && bmcs.len() > 1 {
            return Err(Failure::refused(format!(
                "--name is for one machine, and {} were found",
                bmcs.len()
            )));
        }
        if !info.contains_key("redfish_verify_ca") {
            confirm(bmcs.iter().map(|(address, it)| (address.as_str(), it.as_str())), self.yes)?;
        }
        let entry = |(address, fingerprint): &(String, String)| {
            let mut info = info.clone();
            info.insert("redfish_address".to_owned(), address.as_str().into());
            pin(&mut info, fingerprint);
            let spec = NodeSpec {
                driver: HardwareType::Redfish.into_str().to_owned(),
                driver_info: Some(to_struct(&info)),
                conductor_group: self.conductor_group.clone(),
                ..NodeSpec::default()
            };
            CreateNodeRequest {
                name: self.name.clone().unwrap_or_default(),
                spec: Some(spec),
                ..Default::default()
            }
        };
        let entries = bmcs.iter().map(|bmc| Entry {
            label: bmc.0.clone(),
            request: entry(bmc),
            ..Entry::default()
        });
        let enrolled = discover(session, entries.collect(), &mut failures).await?;
        finish(session, &enrolled, true, failures).await
    }
}

/// The BMCs that respond with their fingerprints, and the errors of those that were named
/// individually. No login is sent.
pub(super) async fn reach(
    session: &Session,
    addresses: &[Addresses],
    conductor_group: &str,
    read_labels: bool,
) -> Result<(Vec<(String, ProbeBmcResponse)>, Vec<(String, Failure)>), Failure> {
    let mut seen = BTreeSet::new();
    let all = addresses
        .iter()
        .flat_map(|given| given.all.iter().map(|address| (address, given.is_range)))
        .filter(|(address, _)| seen.insert(*address));
    let read = async |(address, is_range): (&String, bool)| {
        (address.clone(), is_range, probe(session, address, conductor_group, read_labels).await)
    };
    let mut bmcs = Vec::new();
    let mut failures = Vec::new();
    let mut silent = 0;
    for (address, is_range, probed) in
        stream::iter(all).map(read).buffered(AT_ONCE).collect::<Vec<_>>().await
    {
        match probed {
            Ok(probed) if probed.error.is_empty() => bmcs.push((address, probed)),
            Ok(_) if is_range => silent += 1,
            Ok(probed) => failures.push((address, Failure::failed(probed.error))),
            // It is not about one BMC, and would be repeated for the whole range.
            Err(failure) if is_range => return Err(failure),
            Err(failure) => failures.push((address, failure)),
        }
    }
    if silent > 0 {
        eprintln!(
            "{silent} addresses of the ranges have no BMC that answers by Redfish; `bessemer \
                 bmc probe --from-conductor ADDRESS` shows why"
        );
    }
    if bmcs.is_empty() && failures.is_empty() {
        return Err(Failure::failed("no BMC was found"));
    }
    Ok((bmcs, failures))
}

/// A BMC whose machines are to be enrolled.
#[derive(Debug, Default)]
pub(super) struct Entry {
    /// Names it in an error.
    pub(super) label: String,
    pub(super) request: CreateNodeRequest,
    pub(super) ports: Vec<PortSpec>,
    /// The serial number that its machine must have.
    pub(super) serial: Option<String>,
}

/// Enrolls the machines behind BMCs, and starts `manage`.
pub(super) async fn discover(
    session: &Session,
    entries: Vec<Entry>,
    failures: &mut Vec<(String, Failure)>,
) -> Result<Vec<EnrolledMachine>, Failure> {
    let mut enrolled = Vec::new();
    for (entry, mut machine) in send(session, &entries).await? {
        if machine.demands_new_password && machine.error.is_empty() {
            eprintln!("{}: the BMC demands a new password, and gets one", escaped(&entry.label));
        }
        machine.error = with_login_options(&machine.error);
        match failure_of(&machine) {
            Some(failure) => failures.push((entry.label.clone(), failure)),
            None => enrolled.push(machine),
        }
    }
    Ok(enrolled)
}

async fn send<'a>(
    session: &Session,
    entries: &'a [Entry],
) -> Result<Vec<(&'a Entry, EnrolledMachine)>, Failure> {
    let mut found = Vec::new();
    for entries in entries.chunks(AT_ONCE) {
        let serials =
            (0..).zip(entries).filter_map(|(index, entry)| Some((index, entry.serial.clone()?)));
        let request = message!(EnrollMachinesRequest {
            machines: entries.iter().map(|entry| entry.request.clone()).collect(),
            ports: entries.iter().flat_map(|entry| entry.ports.clone()).collect(),
            serial_numbers: serials.collect(),
            discover: true,
            manage: true,
        });
        let machines = session.client.enroll_machines(request).await?.machines;
        found.extend(
            machines.into_iter().map(|machine| (&entries[machine.index as usize], machine)),
        );
    }
    Ok(found)
}

pub(crate) async fn read_certificate(
    session: &Session,
    address: &str,
    conductor_group: &str,
) -> Result<ProbeBmcResponse, Failure> {
    probe(session, address, conductor_group, false).await
}

async fn probe(
    session: &Session,
    address: &str,
    conductor_group: &str,
    read_labels: bool,
) -> Result<ProbeBmcResponse, Failure> {
    let mut request = message!(ProbeBmcRequest { read_labels });
    request.driver_info = Some(to_struct(&driver_info(address, None, &[])?));
    conductor_group.clone_into(&mut request.conductor_group);
    Ok(session.client.probe_bmc(request).await?)
}

fn failure_of(machine: &EnrolledMachine) -> Option<Failure> {
    let exit = if machine.is_bmc_error { Exit::Failed } else { Exit::Refused };
    (!machine.error.is_empty()).then(|| Failure::new(exit, &machine.error))
}

/// Prints the warnings, and what became of the fields that were given for existing nodes.
pub(crate) fn report_existing(machines: &[EnrolledMachine], verb: &str) {
    for machine in machines.iter().filter(|it| it.error.is_empty()) {
        let name = &machine.name;
        for warning in &machine.warnings {
            eprintln!("warning: {name}: {}", escaped(warning));
        }
        if !machine.updated.is_empty() {
            eprintln!("{name}: {verb} {}", escaped(&machine.updated.join(", ")));
        }
        if !machine.not_applied.is_empty() {
            eprintln!(
                "warning: {name} exists, and keeps its own {}; `bessemer node set` and `bessemer \
                 port` change those",
                escaped(&machine.not_applied.join(", "))
            );
        }
    }
}

/// Waits until the nodes are verified if they are `managed`, and prints them with the `failures`.
pub(crate) async fn finish(
    session: &Session,
    machines: &[EnrolledMachine],
    managed: bool,
    failures: Vec<(String, Failure)>,
) -> Result<(), Failure> {
    report_existing(machines, "updated");
    let began = Instant::now();
    let by_name: BTreeMap<_, _> = machines.iter().map(|it| (it.name.as_str(), it)).collect();
    let requests = Semaphore::new(REQUESTS_MAX);
    let one = async |name: &str, show: Show<'_>| {
        let machine = by_name[name];
        failure_of(machine).map_or(Ok(()), Err)?;
        let permit = requests.acquire().await;
        let node = session
            .client
            .get_node(GetNodeRequest { node: machine.node_id.clone(), ..Default::default() })
            .await?;
        drop(permit);
        if !managed || !["enroll", "verifying"].contains(&super::name::state(&node)) {
            return Ok(node);
        }
        follow(
            session,
            node,
            &Goal::State("manageable"),
            Default::default(),
            poll_interval(machines.len()),
            show,
        )
        .await
    };
    let names: Vec<_> = machines.iter().map(|machine| machine.name.clone()).collect();
    let mut outcomes = together(&names, one).await;
    outcomes.extend(failures.into_iter().map(|(name, failure)| (name, Err(failure))));
    report(session, outcomes, 0, began.elapsed())
}

/// Shows the certificates that are to be pinned, and asks whether the login may be sent.
pub(crate) fn confirm<'a>(
    bmcs: impl Iterator<Item = (&'a str, &'a str)>,
    yes: bool,
) -> Result<(), Failure> {
    let mut count = 0;
    for (address, fingerprint) in bmcs {
        count += 1;
        let certificate = Some(fingerprint)
            .filter(|it| !it.is_empty())
            .unwrap_or("no certificate: the password is sent unencrypted");
        eprintln!("{}  {certificate}", escaped(address));
    }
    if yes || count == 0 {
        return Ok(());
    }
    let mut answer = String::new();
    if std::io::stdin().is_terminal() {
        eprint!("Trust these BMCs and send them the password? [y/N] ");
        std::io::stdin().read_line(&mut answer).ok();
    }
    if ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        return Ok(());
    }
    Err(Failure::refused("the certificates were not confirmed; nothing was done")
        .hint("compare them with those in the BMCs, and add --yes"))
}
