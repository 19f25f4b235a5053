//! `node import`: enrols the machines of a file, after checking all of them.

use std::path::PathBuf;

use bessemer_proto::v1::{CreateNodeRequest, EnrollMachinesRequest, EnrolledMachine};
use futures::{StreamExt, stream};

use crate::arguments::to_proto;
use crate::commands::node::enroll::{AT_ONCE, confirm, finish, read_certificate};
use crate::failure::Failure;
use crate::files::input::{self};
use crate::files::inventory::{Defaults, entries, request};
use crate::output::{escaped, print};
use crate::session::Session;

/// `node import`.
#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    /// The file; its format is found from its content
    file: PathBuf,
    /// Hardware type of the machines for which the file names none
    #[arg(long, default_value = "redfish")]
    driver: String,
    /// BMC user name of the machines for which the file has none
    #[arg(long)]
    username: Option<String>,
    /// File with the BMC password of the machines for which the file has none
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Header of a table's column to keep in the nodes' `extra`; repeatable
    #[arg(long, value_name = "HEADER")]
    extra_column: Vec<String>,
    /// Also pin the certificates of Redfish BMCs, after showing them, and make the nodes `manageable`. Erases nothing
    #[arg(long)]
    manage: bool,
    /// Pin the certificates without asking
    #[arg(short, long, requires = "manage")]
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
        let defaults =
            Defaults { driver: self.driver.clone(), username: self.username.clone(), password };
        let mut warnings = Vec::new();
        let entries =
            entries(&bytes, &self.extra_column, &mut warnings).map_err(|reason| refuse(&reason))?;
        let count = entries.len();
        let mut enroll = EnrollMachinesRequest::default();
        let mut places = Vec::new();
        let mut bad = Vec::new();
        for (place, entry) in entries {
            let mut lost = Vec::new();
            let checked = request(entry, &defaults, &mut lost);
            warnings.extend(lost.into_iter().map(|what| format!("{place}: left out: {what}")));
            match checked {
                Ok(new) => {
                    enroll.machines.push(new);
                    places.push(place);
                }
                Err(reason) => bad.push(format!("{place}: {reason}")),
            }
        }
        enroll.dry_run = true;
        let checked = session.client.enroll_machines(enroll.clone()).await?.machines;
        let refused = places.iter().zip(&checked).filter(|(_, it)| !it.error.is_empty());
        bad.extend(refused.map(|(place, it)| format!("{place}: {}", it.error)));
        warnings.iter().for_each(|warning| eprintln!("warning: {}", escaped(warning)));
        bad.iter().for_each(|line| eprintln!("{}", escaped(line)));
        if !bad.is_empty() {
            return Err(refuse(&format!(
                "{} of its {} machines cannot be enrolled; nothing was changed",
                bad.len(),
                count
            )));
        }
        if self.dry_run {
            let line = |(new, checked): (&CreateNodeRequest, &EnrolledMachine)| {
                let (what, info) = (
                    if checked.existed { "exists" } else { "would create" },
                    &crate::output::json(new)["spec"]["driver_info"],
                );
                let address = info["redfish_address"]
                    .as_str()
                    .or_else(|| info["ipmi_address"].as_str())
                    .unwrap_or("none");
                format!(
                    "{what} {}: BMC {address}, MAC addresses [{}]\n",
                    new.name,
                    new.port_addresses.join(" ")
                )
            };
            return print(&enroll.machines.iter().zip(&checked).map(line).collect::<String>());
        }
        let failures = if self.manage {
            pin(session, &mut enroll.machines, &checked, self.yes).await?
        } else {
            Vec::new()
        };
        enroll.dry_run = false;
        enroll.manage = self.manage;
        let enrolled = session.client.enroll_machines(enroll).await?.machines;
        finish(session, &enrolled, self.manage, failures).await
    }
}

/// Pins the certificates of new Redfish nodes that name no CA. Those whose BMC does not answer are taken out of `wanted`.
async fn pin(
    session: &Session,
    wanted: &mut Vec<CreateNodeRequest>,
    checked: &[EnrolledMachine],
    yes: bool,
) -> Result<Vec<(String, Failure)>, Failure> {
    let new = wanted.iter().zip(checked).filter(|(_, checked)| !checked.existed);
    let unpinned = new.filter_map(|(new, _)| {
        let info = &crate::output::json(new)["spec"]["driver_info"];
        let address = info["redfish_address"].as_str()?.to_owned();
        let group = &new.spec.as_ref()?.conductor_group;
        info.get("redfish_verify_ca").is_none().then(|| (new.name.clone(), address, group.clone()))
    });
    let opened: Vec<_> = stream::iter(unpinned)
        .map(async |(name, address, group)| {
            let probed = read_certificate(session, &address, &group).await;
            (
                name,
                probed.and_then(crate::commands::bmc::succeeded).map(|probed| probed.fingerprint),
            )
        })
        .buffered(AT_ONCE)
        .collect()
        .await;
    confirm(
        opened.iter().filter_map(|(name, bmc)| Some((name.as_str(), bmc.as_deref().ok()?))),
        yes,
    )?;
    let mut failures = Vec::new();
    for (name, bmc) in opened {
        match bmc {
            Ok(fingerprint) => {
                let info = wanted
                    .iter_mut()
                    .find(|new| new.name == name)
                    .and_then(|new| new.spec.as_mut()?.driver_info.as_mut());
                if let Some(info) = info.filter(|_| !fingerprint.is_empty()) {
                    info.fields
                        .insert("redfish_verify_ca".to_owned(), to_proto(&fingerprint.into()));
                }
            }
            Err(failure) => {
                wanted.retain(|new| new.name != name);
                failures.push((name, failure));
            }
        }
    }
    Ok(failures)
}
