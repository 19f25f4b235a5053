//! The command line of `qualify`, checked before the BMC is contacted.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use bessemer_domain::boot::StaticNetwork;
use bessemer_domain::model::JsonMap;
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::node::rules::observe_only;
use bessemer_domain::node::{NodeSpec, key_problems};
use bessemer_domain::site::settings;

use super::disk_summary::is_same_serial;
use super::report::Level;
use crate::arguments::{ArgumentError, KeyValue, duration, read_object};
use crate::commands::bmc::driver_info;
use crate::commands::disk_argument::serial;
use crate::failure::Failure;
use crate::host::{addresses, ramdisk};

/// The value of `--network-boot` for a DHCP server that the user points at this host.
pub(super) const EXTERNAL: &str = "external";

#[derive(Debug, clap::Args)]
pub(crate) struct Qualify {
    /// The Redfish BMC, such as 10.0.7.1 or https://bmc.example:8443
    pub(super) bmc: String,
    /// User name for the BMC
    #[arg(long, requires = "password_file")]
    pub(super) username: Option<String>,
    /// File with the password
    #[arg(long, value_name = "FILE", requires = "username")]
    pub(super) password_file: Option<PathBuf>,
    /// Further keys, as for a node. Without redfish_verify_ca, the login is sent to whichever
    /// certificate the address presents
    #[arg(long, value_name = "KEY=VALUE", value_parser = with_text)]
    driver_info: Vec<(KeyValue, String)>,
    /// Level `boot`: stop the machine with this serial number, and boot the agent. Writes to no disk
    #[arg(long, value_name = "SERIAL")]
    pub(super) reboot: Option<String>,
    /// Level `deploy`: also write a test system to the disk with this serial number. Its data is
    /// lost. For a disk in a software array, repeat it for the other members; the array is lost
    #[arg(long, value_name = "DISK", value_parser = serial, requires = "reboot")]
    pub(super) overwrite: Vec<String>,
    /// Level `erase`: also erase all of that disk. Give its serial number again
    #[arg(long, value_name = "DISK", value_parser = serial, requires = "overwrite")]
    pub(super) erase: Option<String>,
    /// This host's IP address, as the machine reaches it. Default: the one that leads to the BMC
    #[arg(long, value_name = "IP")]
    pub(super) address: Option<IpAddr>,
    /// This host's IP address on the BMC's network, if the BMC cannot reach --address
    #[arg(long, value_name = "IP", requires = "address")]
    pub(super) bmc_address: Option<IpAddr>,
    /// Boot from the network, not a virtual CD. dnsmasq answers only this machine: with these
    /// addresses, or beside another DHCP server. With `external`, your own server does
    #[arg(long, value_name = "FIRST,LAST|proxy|external")]
    pub(super) network_boot: Option<String>,
    /// A MAC address of the machine that its BMC does not list, for network boot; repeatable
    #[arg(long = "port", value_name = "MAC")]
    pub(super) ports: Vec<MacAddress>,
    /// The machine's network as network_data.json, if it has no DHCP or needs a bond or VLAN
    #[arg(long, value_name = "FILE", conflicts_with = "network_boot")]
    pub(super) network_data: Option<PathBuf>,
    /// Fail a check that takes longer, such as 15m, and restore the machine. The shutdown and the
    /// erasure keep their own limits. Default: the conductor's limits, which give a silent machine almost two hours
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(super) timeout: Option<Duration>,
    /// The deploy ramdisk. Default: the package's
    #[arg(long, value_name = "DIR")]
    pub(super) ramdisk_dir: Option<PathBuf>,
    /// The archive to create. Default: bessemer-qualify-TIME.tar.gz
    #[arg(long, value_name = "FILE")]
    pub(super) archive: Option<PathBuf>,
}

fn with_text(text: &str) -> Result<(KeyValue, String), ArgumentError> {
    Ok((text.parse()?, text.to_owned()))
}

/// The contents of the files that the options name.
pub(super) struct Inputs {
    pub(super) driver_info: JsonMap,
    pub(super) network_data: JsonMap,
    pub(super) ramdisk: Option<PathBuf>,
}

impl Qualify {
    pub(super) fn level(&self) -> Level {
        match (&self.reboot, self.overwrite.first(), &self.erase) {
            (_, _, Some(_)) => Level::Erase,
            (_, Some(_), _) => Level::Deploy,
            (Some(_), ..) => Level::Boot,
            _ => Level::Read,
        }
    }

    pub(super) fn inputs(&self) -> Result<Inputs, Failure> {
        self.check()?;
        let ramdisk = ramdisk::find(self.ramdisk_dir.as_deref())?;
        if ramdisk.is_none() && self.level() >= Level::Boot {
            return Err(Failure::refused("--reboot needs a deploy ramdisk, and none is installed")
                .hint("install the package, or run deploy/ramdisk/build and give --ramdisk-dir"));
        }
        let login = self.username.as_deref().zip(self.password_file.as_deref());
        let pairs: Vec<_> = self.driver_info.iter().map(|it| it.0.clone()).collect();
        let driver_info = driver_info(&self.bmc, login, &pairs)?;
        let spec = NodeSpec { driver_info, ..NodeSpec::default() };
        if let Some(problem) = key_problems(&spec).pop() {
            return Err(Failure::refused(problem.message));
        }
        spec.boot_time().map_err(|it| Failure::refused(it.to_string()))?;
        let network_data = self
            .read_network_data()
            .map_err(|reason| Failure::refused(format!("--network-data: {reason}")))?;
        Ok(Inputs { driver_info: spec.driver_info, network_data, ramdisk })
    }

    /// The value of `--driver-info` for `key` as it was typed, if that is a file or a public key.
    pub(super) fn public_value(&self, key: &str) -> Option<&str> {
        let (_, text) = self.driver_info.iter().rfind(|it| it.0.key == key)?;
        let (_, value) = text.split_once('=')?;
        (value.starts_with('@') || key == "console_ssh_hostkey").then_some(value)
    }

    fn read_network_data(&self) -> Result<JsonMap, ArgumentError> {
        let file = self.network_data.as_ref().map(|it| read_object(&it.to_string_lossy()));
        let data = bessemer_wire::json::from_proto("network_data", file.transpose()?.as_ref());
        data.and_then(|data| StaticNetwork::read(&data).map(|_| data)).map_err(ArgumentError::Field)
    }

    fn check(&self) -> Result<(), Failure> {
        for (option, serials) in
            [("--reboot", self.reboot.as_slice()), ("--overwrite", &self.overwrite)]
        {
            if serials.iter().any(|it| it.trim().is_empty()) {
                return Err(Failure::refused(format!("{option} needs a serial number")));
            }
        }
        if let Some((erased, written)) = self.erase.as_ref().zip(self.overwrite.first())
            && !is_same_serial(erased, written)
        {
            return Err(Failure::refused("--erase must name the same disk as --overwrite"));
        }
        let own = [observe_only::KEY, "redfish_address", "deploy_iso", "redfish_deploy_iso"];
        if let Some((pair, _)) = self.driver_info.iter().find(|it| own.contains(&it.0.key.as_str()))
        {
            let key = &pair.key;
            return Err(Failure::refused(format!(
                "--driver-info {key} is set by `qualify`; omit it"
            )));
        }
        addresses::check(self.address, self.bmc_address)?;
        if let Some(range) = &self.network_boot
            && !["proxy", EXTERNAL].contains(&range.as_str())
            && settings::address_range(range).is_none()
        {
            return Err(Failure::refused(format!(
                "--network-boot `{range}` must be `proxy`, `external` or a range such as \
                 10.0.7.100,10.0.7.110"
            )));
        }
        Ok(())
    }
}
