//! `node enroll`: finds the machines behind Redfish BMCs, and makes them manageable.

mod addresses;
mod fleet;

use std::io::IsTerminal;
use std::path::PathBuf;

use bessemer_domain::lookup::identifies;
use bessemer_domain::port::MacAddress;
use bessemer_proto::v1::{CreateNodeRequest, NodeSpec};
use bessemer_runtime::chain;
use futures::{StreamExt, stream};

use self::addresses::Addresses;
pub(crate) use self::fleet::Fleet;
use crate::arguments::{KeyValue, to_struct};
use crate::bmc::{Direct, driver_info};
use crate::failure::Failure;
use crate::output::escaped;
use crate::session::Session;

/// BMCs that are read at a time.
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
    /// The node's name, if there is one machine. Default: its serial number, or else its BMC's address
    #[arg(long)]
    name: Option<String>,
    /// Further keys for every node. With redfish_verify_ca, no certificate is pinned
    #[arg(long, value_name = "KEY=VALUE")]
    driver_info: Vec<KeyValue>,
    /// Pin the certificates without asking
    #[arg(short, long)]
    yes: bool,
}

impl Enroll {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let mut fleet = Fleet::read(session).await?;
        let (bmcs, mut failures) = self.reach().await?;
        if !self.driver_info.iter().any(|pair| pair.key == "redfish_verify_ca") {
            confirm(bmcs.iter().map(|(address, bmc)| (address.as_str(), bmc)), self.yes)?;
        }
        let read = async |(address, bmc): &(String, Direct)| {
            let found = machines(address, bmc).await;
            bmc.log_out().await;
            (address.clone(), found)
        };
        let mut found = Vec::new();
        for (address, outcome) in
            stream::iter(&bmcs).map(read).buffered(AT_ONCE).collect::<Vec<_>>().await
        {
            match outcome {
                Ok(machines) => found.extend(machines),
                Err(failure) => failures.push((address, failure)),
            }
        }
        match (self.name, found.as_mut_slice()) {
            (Some(name), [only]) => only.0.name = name,
            (Some(_), [_, _, ..]) => {
                return Err(Failure::refused(format!(
                    "--name is for one machine, and {} were found",
                    found.len()
                )));
            }
            _ => {}
        }
        let mut wanted: Vec<CreateNodeRequest> = Vec::new();
        for (mut new, by_address) in found {
            let reserved = if let Some(node) = fleet.existing(&new) {
                super::label(node).clone_into(&mut new.name);
                Ok(())
            } else {
                // Some boards all have one serial number.
                if wanted.iter().any(|other| other.name == new.name) {
                    new.name = by_address;
                }
                fleet.reserve(&new)
            };
            match reserved {
                Ok(()) => wanted.push(new),
                Err(reason) => failures.push((new.name, Failure::refused(reason))),
            }
        }
        fleet.enrol(session, &wanted, true, failures).await
    }

    /// The BMCs that answer, and why those that were named singly do not. No login is sent yet.
    async fn reach(&self) -> Result<(Vec<(String, Direct)>, Vec<(String, Failure)>), Failure> {
        let common =
            driver_info("", Some((&self.username, &self.password_file)), &self.driver_info)?;
        let mut all: Vec<_> = self
            .addresses
            .iter()
            .flat_map(|given| given.all.iter().map(|address| (address, given.is_range)))
            .collect();
        let mut seen = std::collections::BTreeSet::new();
        all.retain(|(address, _)| seen.insert(*address));
        let open = async |(address, is_range): (&String, bool)| {
            let mut info = common.clone();
            info.insert("redfish_address".to_owned(), address.as_str().into());
            (address.clone(), is_range, Direct::open(info).await)
        };
        let (mut bmcs, mut failures, mut silent) = (Vec::new(), Vec::new(), 0);
        for (address, is_range, outcome) in
            stream::iter(all).map(open).buffered(AT_ONCE).collect::<Vec<_>>().await
        {
            match outcome {
                Ok(bmc) => bmcs.push((address, bmc)),
                Err(_) if is_range => silent += 1,
                Err(failure) => failures.push((address, failure)),
            }
        }
        if silent > 0 {
            eprintln!(
                "{silent} addresses of the ranges have no BMC that answers by Redfish; `bessemer bmc probe ADDRESS` shows why"
            );
        }
        if bmcs.is_empty() && failures.is_empty() {
            return Err(Failure::failed("no BMC was found"));
        }
        Ok((bmcs, failures))
    }
}

/// Shows the certificates that are to be pinned, and asks whether the login may be sent.
pub(crate) fn confirm<'a>(
    bmcs: impl Iterator<Item = (&'a str, &'a Direct)>,
    yes: bool,
) -> Result<(), Failure> {
    let mut count = 0;
    for (address, bmc) in bmcs {
        count += 1;
        let certificate = bmc
            .fingerprint
            .as_deref()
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

/// A node for each system of the BMC, with a second name that is made from the address.
async fn machines(
    address: &str,
    bmc: &Direct,
) -> Result<Vec<(CreateNodeRequest, String)>, Failure> {
    let systems = bmc.machines().await?;
    let mut found = Vec::new();
    for (path, machine) in &systems {
        let (serial, interfaces) = machine
            .serial_and_interfaces()
            .await
            .map_err(|error| Failure::failed(chain(&error)))?;
        let addresses = interfaces
            .iter()
            .filter_map(|it| it.mac_address.parse::<MacAddress>().ok())
            .filter(identifies);
        let addresses: std::collections::BTreeSet<_> = addresses.map(|it| it.to_string()).collect();
        let mut info = bmc.driver_info.clone();
        info.insert("redfish_system_id".to_owned(), path.as_str().into());
        let system = if systems.len() > 1 {
            path.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
        } else {
            ""
        };
        let by_address =
            name_from(&format!("{} {system}", address.rsplit("://").next().unwrap_or(address)));
        let serial =
            bessemer_domain::node::SystemIdentity::new("", &[serial]).serials.into_iter().next();
        let new = CreateNodeRequest {
            name: serial
                .map(|serial| name_from(&serial))
                .filter(|name| name.parse::<bessemer_domain::ids::NodeName>().is_ok())
                .unwrap_or_else(|| by_address.clone()),
            spec: Some(NodeSpec {
                driver: "redfish".to_owned(),
                driver_info: Some(to_struct(&info)),
                ..NodeSpec::default()
            }),
            port_addresses: addresses.into_iter().collect(),
            ..CreateNodeRequest::default()
        };
        found.push((new, by_address));
    }
    Ok(found)
}

/// A name that is also a host name.
pub(crate) fn name_from(text: &str) -> String {
    let words: Vec<_> = text
        .split(|it: char| !it.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();
    format!("node-{}", words.join("-").to_ascii_lowercase())
}
