//! `bmc probe`: reads a BMC directly, without a cluster, and reports what will work.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_hardware::HardwareError;
use bessemer_hardware::redfish::{Machine, Probe, Redfish};
use bessemer_runtime::chain;
use serde_json::{Map, Value, json};

use crate::arguments::KeyValue;
use crate::failure::Failure;
use crate::input;
use crate::output::{Format, fields, print};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum BmcCommand {
    /// Report a Redfish BMC's vendor, firmware and certificate, and which operations it offers. Changes nothing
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
    /// Further keys, as for a node. Without redfish_verify_ca, the login is sent to whichever certificate the address presents
    #[arg(long, value_name = "KEY=VALUE")]
    driver_info: Vec<KeyValue>,
    /// Also save the BMC's resources, without secrets, for a bug report. Serial numbers and addresses are kept
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
}

fn failure(error: HardwareError) -> Failure {
    match error {
        HardwareError::Bmc { .. } => Failure::failed(chain(&error)),
        _ => Failure::refused(chain(&error)),
    }
}

/// A BMC that is reached directly.
pub(crate) struct Direct {
    redfish: Redfish,
    /// The keys by which a node would reach it. Without `redfish_verify_ca` from the user, they pin its certificate.
    pub(crate) driver_info: Map<String, Value>,
    /// `sha256:…` of its certificate; `None` for plain HTTP.
    pub(crate) fingerprint: Option<String>,
}

impl Direct {
    /// Reads the certificate, without sending the login.
    pub(crate) async fn open(mut driver_info: Map<String, Value>) -> Result<Self, Failure> {
        let redfish = Redfish::default();
        let mut unverified = driver_info.clone();
        unverified.insert("redfish_verify_ca".to_owned(), false.into());
        let fingerprint =
            redfish.machine(&unverified).map_err(failure)?.fingerprint().await.map_err(failure)?;
        let fingerprint = fingerprint.map(|fingerprint| format!("sha256:{fingerprint}"));
        if let Some(fingerprint) = &fingerprint {
            driver_info.entry("redfish_verify_ca").or_insert_with(|| fingerprint.as_str().into());
        }
        Ok(Self { redfish, driver_info, fingerprint })
    }

    fn bmc(&self) -> Result<Machine, Failure> {
        self.redfish.machine(&self.driver_info).map_err(failure)
    }

    /// The machines of the BMC with their paths, or only the one that the keys name.
    pub(crate) async fn machines(&self) -> Result<Vec<(String, Machine)>, Failure> {
        let mut paths = self.bmc()?.system_paths().await.map_err(failure)?;
        if let Some(named) = self.driver_info.get("redfish_system_id").and_then(Value::as_str) {
            paths = vec![named.to_owned()];
        }
        let machine = |path: String| {
            let mut info = self.driver_info.clone();
            info.insert("redfish_system_id".to_owned(), path.as_str().into());
            Ok((path, self.redfish.machine(&info).map_err(failure)?))
        };
        paths.into_iter().map(machine).collect()
    }

    pub(crate) async fn log_out(&self) {
        self.redfish.log_out(Duration::ZERO).await;
    }
}

/// The `driver_info` of a BMC from what the command line says.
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

impl BmcCommand {
    pub(crate) async fn run(self, format: Format) -> Result<(), Failure> {
        let Self::Probe(arguments) = self;
        let login = arguments.username.as_deref().zip(arguments.password_file.as_deref());
        let direct =
            Direct::open(driver_info(&arguments.address, login, &arguments.driver_info)?).await?;
        let result = probe(&direct, arguments.record.as_deref(), format).await;
        direct.log_out().await;
        result
    }
}

async fn probe(direct: &Direct, record: Option<&Path>, format: Format) -> Result<(), Failure> {
    // Before anything that needs the login, so that it is also shown when that is wrong.
    if format.is_prose() {
        print(&fields(&[(
            "Certificate",
            direct.fingerprint.clone().unwrap_or_else(|| "none: plain HTTP".to_owned()),
        )]))?;
    }
    // First, because a BMC that cannot be probed is the one worth recording.
    if let Some(path) = record {
        let tree = direct.bmc()?.record().await.map_err(failure)?;
        let file = std::fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(path);
        file.and_then(|mut file| writeln!(file, "{:#}", Value::from_iter(tree))).map_err(
            |error| Failure::failed(format!("cannot write {}: {error}", path.display())),
        )?;
    }
    let mut probes = Vec::new();
    for (_, machine) in direct.machines().await? {
        probes.push(machine.probe().await.map_err(failure)?);
    }
    if format.is_prose() {
        return probes.iter().try_for_each(|probe| print(&format!("\n{}", text(probe))));
    }
    format.data(&json!({"fingerprint": direct.fingerprint, "systems": probes.iter().map(data).collect::<Vec<_>>()}))
}

fn text(probe: &Probe) -> String {
    let mut shown = vec![
        ("System", probe.system.clone()),
        ("Model", format!("{} {}", probe.summary.vendor, probe.summary.product).trim().to_owned()),
        ("Architecture", probe.summary.architecture.clone()),
        ("BMC", probe.bmc.clone()),
        ("Profile", probe.profile.to_owned()),
    ];
    shown.extend(probe.operations.iter().map(|(name, finding)| match finding {
        Ok(remark) if remark.is_empty() => (*name, "yes".to_owned()),
        Ok(remark) => (*name, format!("yes ({remark})")),
        Err(reason) => (*name, format!("no: {reason}")),
    }));
    fields(&shown)
}

fn data(probe: &Probe) -> Value {
    let operations = probe.operations.iter().map(|(name, finding)| match finding {
        Ok(remark) => (*name, json!({"offered": true, "remark": remark})),
        Err(reason) => (*name, json!({"offered": false, "reason": reason})),
    });
    json!({
        "system": probe.system,
        "vendor": probe.summary.vendor,
        "product": probe.summary.product,
        "architecture": probe.summary.architecture,
        "bmc": probe.bmc,
        "profile": probe.profile,
        "operations": operations.collect::<Value>(),
    })
}
