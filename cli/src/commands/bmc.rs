//! `bmc probe`: reads a BMC, directly or through a conductor, and reports what will work.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_conductor::probe_bmc;
use bessemer_hardware::HardwareError;
use bessemer_hardware::redfish::{LOGIN_KEYS, Redfish};
use bessemer_proto::v1::{BmcSystem, ProbeBmcRequest, ProbeBmcResponse};
use bessemer_runtime::chain;
use serde_json::{Map, Value, json};

use crate::arguments::{KeyValue, to_struct};
use crate::failure::Failure;
use crate::files::input;
use crate::output::{Format, fields, print};
use crate::session::Session;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum BmcCommand {
    /// Report a Redfish BMC's vendor, firmware and certificate, and which operations it offers.
    /// Changes nothing
    Probe(ProbeArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ProbeArguments {
    /// The BMC, such as 10.0.7.1 or https://bmc.example:8443
    address: String,
    /// User name for the BMC
    #[arg(long, requires = "password_file")]
    username: Option<String>,
    /// File with the password
    #[arg(long, value_name = "FILE", requires = "username")]
    password_file: Option<PathBuf>,
    /// Further keys, as for a node. Without redfish_verify_ca, the login is sent to whichever
    /// certificate the address presents
    #[arg(long, value_name = "KEY=VALUE")]
    driver_info: Vec<KeyValue>,
    /// Also save the BMC's resources, without secrets, for a bug report. Serial numbers and
    /// addresses are kept
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
    /// Have a conductor of the site read the BMC, instead of this computer
    #[arg(long, conflicts_with = "record")]
    from_conductor: bool,
    /// Conductor group to use with --from-conductor
    #[arg(long, value_name = "GROUP", requires = "from_conductor")]
    conductor_group: Option<String>,
}

pub(crate) fn failure(error: HardwareError) -> Failure {
    match error {
        HardwareError::Bmc { .. } => Failure::failed(with_login_options(&chain(&error))),
        _ => Failure::refused(chain(&error)),
    }
}

/// A BMC's error for a command that takes the login as options, and not as a node's keys.
pub(crate) fn with_login_options(error: &str) -> String {
    error.replace(LOGIN_KEYS, "check --username, and the password in --password-file")
}

/// Builds a BMC's `driver_info` from the arguments.
pub(crate) fn driver_info(
    address: &str,
    login: Option<(&str, &Path)>,
    more: &[KeyValue],
) -> Result<Map<String, Value>, Failure> {
    let mut info = Map::from_iter([("redfish_address".to_owned(), address.into())]);
    if let Some((username, path)) = login {
        info.insert("redfish_username".to_owned(), username.into());
        info.insert("redfish_password".to_owned(), input::password(path)?.into());
    }
    info.extend(more.iter().map(|pair| (pair.key.clone(), pair.value.clone())));
    Ok(info)
}

/// Pins the certificate, unless there is none or the user has set `redfish_verify_ca`.
pub(crate) fn pin(driver_info: &mut Map<String, Value>, fingerprint: &str) {
    if !fingerprint.is_empty() {
        driver_info.entry("redfish_verify_ca").or_insert_with(|| fingerprint.into());
    }
}

pub(crate) fn succeeded(probed: ProbeBmcResponse) -> Result<ProbeBmcResponse, Failure> {
    if probed.error.is_empty() {
        Ok(probed)
    } else {
        Err(Failure::failed(with_login_options(&probed.error)))
    }
}

impl BmcCommand {
    pub(crate) const fn needs_cluster(&self) -> bool {
        let Self::Probe(arguments) = self;
        arguments.from_conductor
    }

    pub(crate) async fn run(
        self,
        session: Option<&Session>,
        format: Format,
    ) -> Result<(), Failure> {
        let Self::Probe(arguments) = self;
        let login = arguments.username.as_deref().zip(arguments.password_file.as_deref());
        let mut info = driver_info(&arguments.address, login, &arguments.driver_info)?;
        let probe = async |info: &Map<String, Value>, read_operations| {
            let mut request = ProbeBmcRequest::default();
            request.driver_info = Some(to_struct(info));
            request.conductor_group = arguments.conductor_group.clone().unwrap_or_default();
            request.read_operations = read_operations;
            succeeded(match session {
                Some(session) => session.client.probe_bmc(request).await?,
                None => probe_bmc(Redfish::default(), info, &request).await.map_err(failure)?,
            })
        };
        let fingerprint = probe(&info, false).await?.fingerprint;
        pin(&mut info, &fingerprint);
        let fingerprint = Some(fingerprint).filter(|it| !it.is_empty());
        // Printed before logging in, so that it is also shown if the credentials are wrong.
        if format.is_prose() {
            let shown = fingerprint.as_deref().unwrap_or("none: plain HTTP");
            print(&fields(&[("Certificate", shown.to_owned())]))?;
        }
        // First, because a BMC that cannot be probed is the one worth recording.
        if let Some(path) = &arguments.record {
            record(&info, path).await?;
        }
        let systems = probe(&info, true).await?.systems;
        if format.is_prose() {
            return systems.iter().try_for_each(|system| print(&format!("\n{}", text(system))));
        }
        let systems: Vec<_> = systems.iter().map(data).collect();
        format.data(&json!({"fingerprint": fingerprint, "systems": systems}))
    }
}

async fn record(driver_info: &Map<String, Value>, path: &Path) -> Result<(), Failure> {
    let redfish = Redfish::default();
    let tree = redfish.machine(driver_info).map_err(failure)?.record().await;
    redfish.log_out(Duration::ZERO).await;
    let tree = Value::from_iter(tree.map_err(failure)?);
    let file =
        std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path);
    file.and_then(|mut file| writeln!(file, "{tree:#}"))
        .map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))
}

fn text(system: &BmcSystem) -> String {
    let mut shown = vec![
        ("System", system.path.clone()),
        ("Model", format!("{} {}", system.vendor, system.product).trim().to_owned()),
        ("Architecture", system.architecture.clone()),
        ("BMC", system.bmc.clone()),
        ("Profile", system.profile.clone()),
    ];
    shown.extend(system.operations.iter().map(|it| {
        let result = match (it.offered, it.detail.as_str()) {
            (true, "") => "yes".to_owned(),
            (true, remark) => format!("yes ({remark})"),
            (false, reason) => format!("no: {reason}"),
        };
        (it.name.as_str(), result)
    }));
    fields(&shown)
}

fn data(system: &BmcSystem) -> Value {
    let operations = system.operations.iter().map(|it| {
        let key = if it.offered { "remark" } else { "reason" };
        (it.name.as_str(), json!({"offered": it.offered, key: it.detail}))
    });
    json!({
        "system": system.path,
        "vendor": system.vendor,
        "product": system.product,
        "architecture": system.architecture,
        "bmc": system.bmc,
        "profile": system.profile,
        "operations": operations.collect::<Value>(),
    })
}
