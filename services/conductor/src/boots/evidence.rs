//! The evidence of one boot, and the cause that it suggests if no agent or installer comes of it.

use std::fmt;
use std::net::IpAddr;

use bessemer_hardware::BootStatus;
use bessemer_runtime::contacts::{self, Contact};

/// Firmware that boots an ISO reads at least its kernel and ramdisk, which are this share of it.
const BOOTED_PERCENT_MIN: u64 = 20;

const NO_NETWORK: &str = "check its cable, DHCP or network_data, and that it can reach this site's \
                          address (or http.ramdisk_api_urls); its console shows its addresses and routes";

/// The way in which a machine is booted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Route {
    /// An ISO that this conductor serves for the node alone, at this scheme, host and port.
    OwnIso(String),
    /// An ISO of another server, or one that all nodes share.
    OtherIso,
    /// A boot script of a conductor.
    Script,
    /// The conductors may take no part in it.
    #[default]
    Other,
}

/// The requests for one file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Download {
    pub(super) client: Option<IpAddr>,
    pub(super) bytes: u64,
    pub(super) size_bytes: u64,
    /// The status of the latest response, if that was an error.
    pub(super) refusal: Option<u16>,
}

impl Download {
    const fn is_enough_to_boot(&self) -> bool {
        self.bytes > 0 && self.bytes * 100 >= self.size_bytes * BOOTED_PERCENT_MIN
    }

    fn describe(&self, name: &str) -> String {
        let client = client_name(self.client);
        match self.refusal {
            Some(status) => format!("{client} requested the {name} and got status {status}"),
            None => {
                format!(
                    "{client} fetched {} of the {name} ({})",
                    amount(self.bytes),
                    amount(self.size_bytes)
                )
            }
        }
    }
}

/// The latest piece of a file that another conductor has served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RemoteDownload {
    pub(super) name: String,
    pub(super) end: u64,
    pub(super) size: u64,
}

impl fmt::Display for RemoteDownload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} up to byte {} of {}", self.name, self.end, self.size)
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Evidence {
    pub(crate) route: Route,
    /// Whether another conductor has started the boot, and may have served its files.
    pub(crate) is_inherited: bool,
    pub(crate) bmc_address: Option<IpAddr>,
    /// The BMC's latest response, or its error.
    pub(crate) status: Option<Result<BootStatus, String>>,
    pub(crate) has_medium: Option<bool>,
    pub(super) iso: Option<Download>,
    /// Whether the BMC fetched the ISO before the power-on, so that its bytes show no boot.
    is_iso_copied: bool,
    /// The text is the reason why the script makes the machine wait, if it does.
    pub(super) script: Option<Contact>,
    pub(super) is_script_of_another_conductor: bool,
    pub(super) ramdisk: Option<Download>,
    /// The latest file that another conductor has served, and how far.
    pub(super) remote_download: Option<RemoteDownload>,
    /// The latest failed handshake or refused lookup, and whether it is known to be this machine's.
    pub(super) refusal: Option<(Contact, bool)>,
    /// The ledger's description of a lookup that matches the wrong or several nodes.
    pub(crate) conflict: Option<String>,
    /// The conductor's address, if the agent has found its node.
    pub(crate) sent_to: Option<String>,
}

impl Evidence {
    /// Takes in contacts, which are sorted latest first. With `is_shared`, the node's error is read
    /// by a project, which must not learn of other machines.
    pub(super) fn add_contacts(&mut self, found: Vec<Contact>, is_shared: bool) {
        let (downloads, found): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|it| it.kind == contacts::DOWNLOAD);
        // This conductor reports its own downloads too, until a step waits for the boot.
        let is_remote = self.iso.is_none() && self.ramdisk.is_none();
        let download = downloads
            .into_iter()
            .next()
            .filter(|_| is_remote)
            .and_then(|it| it.download)
            .map(|(name, end, size)| RemoteDownload { name, end, size });
        self.remote_download = download.or_else(|| self.remote_download.take());
        let (scripts, refusals): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|it| it.kind == contacts::SCRIPT);
        if self.script.is_none() && !scripts.is_empty() {
            self.script = scripts.into_iter().next();
            self.is_script_of_another_conductor = true;
        }
        let own = [self.bmc_address, self.script.as_ref().and_then(|it| it.address)];
        let is_own = |it: &Contact| {
            !it.node.is_empty() || (it.address.is_some() && own.contains(&it.address))
        };
        let own_refusal = refusals.iter().find(|it| is_own(it)).map(|it| (it.clone(), true));
        let other = refusals.into_iter().next().filter(|_| !is_shared).map(|it| (it, false));
        self.refusal = own_refusal.or(other).or_else(|| self.refusal.take());
    }

    pub(crate) fn new(route: Route, bmc_address: Option<IpAddr>) -> Self {
        Self { route, bmc_address, ..Self::default() }
    }

    pub(crate) fn note_power_on(&mut self) {
        self.is_iso_copied = self.iso.as_ref().is_some_and(Download::is_enough_to_boot);
    }

    /// The observations, in the order of a boot.
    pub(crate) fn summary(&self) -> String {
        let mut seen = vec![match &self.status {
            Some(Ok(status)) if !status.is_on => "the BMC reports the machine as off".to_owned(),
            Some(Err(error)) => format!("powered on; the BMC cannot be read: {error}"),
            Some(Ok(_)) | None => "powered on".to_owned(),
        }];
        seen.extend(self.stage().map(|stage| format!("boot progress {stage}")));
        seen.extend((self.has_medium == Some(false)).then(|| "the virtual CD is empty".to_owned()));
        seen.extend(self.iso.as_ref().map(|iso| iso.describe("ISO")));
        seen.extend(
            self.script
                .as_ref()
                .map(|it| format!("{} fetched the boot script", client_name(it.address))),
        );
        seen.extend(self.ramdisk.as_ref().map(|ramdisk| ramdisk.describe("ramdisk")));
        seen.extend(
            self.remote_download.as_ref().map(|it| format!("another conductor served {it}")),
        );
        match &self.route {
            _ if self.is_inherited => seen.push("another conductor saw the start".to_owned()),
            Route::OwnIso(_) if self.iso.is_none() => {
                seen.push("no request for the ISO".to_owned())
            }
            Route::Script if self.script.is_none() => {
                seen.push("no request for the boot script".to_owned());
            }
            Route::OwnIso(_) | Route::OtherIso | Route::Script | Route::Other => {}
        }
        seen.extend(self.refusal.as_ref().map(describe_refusal));
        seen.extend(self.conflict.as_ref().map(|_| "its lookup was refused".to_owned()));
        seen.extend(self.sent_to.as_ref().map(|_| "the agent found its node".to_owned()));
        seen.join(", ")
    }

    /// The likely cause and the observations. `doctor` finds the cause by this form.
    pub(crate) fn explanation(&self) -> String {
        format!("likely cause: {}. Seen: {}", self.cause(), self.summary())
    }

    /// The observations and the likely cause, for a boot that may only be slow.
    pub(crate) fn outlook(&self) -> String {
        format!("{}. If nothing follows, the likely cause: {}", self.summary(), self.cause())
    }

    /// The likely cause, with what to check. The latest stage that has evidence decides.
    fn cause(&self) -> String {
        if let Some(conflict) = &self.conflict {
            return format!("the agent runs, but its lookup is refused: {conflict}");
        }
        if matches!(&self.status, Some(Ok(status)) if !status.is_on) {
            return "the machine did not stay on; check its power supplies and the BMC's event log"
                .to_owned();
        }
        if let Some(address) = &self.sent_to {
            return format!(
                "the agent found its node, but cannot reach the conductor at {address}; check the \
                 route, the firewall and the conductor's advertised_address"
            );
        }
        let own_refusal = self.refusal.as_ref().filter(|it| it.1);
        let cause = own_refusal.map(|it| self.cause_of_refusal(it));
        let cause = cause.or_else(|| self.cause_in_firmware()).or_else(|| self.cause_in_delivery());
        cause.unwrap_or_else(|| match &self.refusal {
            Some(refusal) => format!(
                "{}. If that was another machine: {}",
                self.cause_of_refusal(refusal),
                self.cause_after_delivery()
            ),
            None => self.cause_after_delivery(),
        })
    }

    fn stage(&self) -> Option<&str> {
        self.status.as_ref()?.as_ref().ok()?.stage.as_deref()
    }

    /// Whether the firmware has handed over to a boot loader.
    fn has_left_firmware(&self) -> bool {
        matches!(self.stage(), Some("OSBootStarted" | "OSRunning"))
    }

    fn cause_in_firmware(&self) -> Option<String> {
        let has_booted_iso = self.iso.as_ref().is_some_and(Download::is_enough_to_boot);
        // Some BMCs never report a later stage.
        let has_booted = self.script.is_some() || (has_booted_iso && !self.is_iso_copied);
        let cause = match self.stage()? {
            "SetupEntered" => {
                "the machine waits in its firmware's setup; look at its console for a prompt or an error"
            }
            stage if is_self_test(stage) && !has_booted => {
                "the firmware has not finished its self-test; check the BMC's event log for a \
                 hardware fault, or raise boot_seconds"
            }
            _ => return None,
        };
        Some(cause.to_owned())
    }

    fn cause_in_delivery(&self) -> Option<String> {
        let refused = self.iso.iter().chain(&self.ramdisk).find_map(|it| it.refusal);
        if let Some(status) = refused {
            return Some(format!(
                "the conductor could not serve a boot file (status {status}); check \
                 http.ramdisk_dir and the conductor's log"
            ));
        }
        let has_booted_iso = self.iso.as_ref().is_some_and(Download::is_enough_to_boot);
        if self.has_medium == Some(false) && (!has_booted_iso || self.is_iso_copied) {
            let text = "the BMC has dropped the ISO; check its event log, and whether another tool \
                        uses its virtual media";
            return Some(text.to_owned());
        }
        match (&self.route, &self.script) {
            (_, Some(script)) if !script.text.is_empty() => {
                Some(format!("the boot script makes the machine wait: {}", script.text))
            }
            _ if self.is_inherited => None,
            (Route::OwnIso(server), _) if self.iso.is_none() => Some(format!(
                "the BMC never fetched the ISO; it must reach {server}, so check its route, \
                 --bmc-address, http.advertised_url and driver_info.external_http_url"
            )),
            (Route::OwnIso(_), _) if !has_booted_iso => Some(if self.has_left_firmware() {
                "the machine booted another system than the ISO; check its boot order and boot mode"
                    .to_owned()
            } else {
                "the BMC reaches the ISO, but the machine did not boot it; check the boot mode, \
                 Secure Boot and the console"
                    .to_owned()
            }),
            (Route::Script, None) => Some(
                "the machine never requested its boot script; check DHCP, the boot port's cable \
                 and VLAN, and that the node has that port's MAC address"
                    .to_owned(),
            ),
            _ => None,
        }
    }

    fn cause_after_delivery(&self) -> String {
        let is_delivered = self.iso.iter().chain(&self.ramdisk).any(Download::is_enough_to_boot)
            || self.remote_download.as_ref().is_some_and(|it| it.end == it.size);
        match &self.route {
            _ if self.is_iso_copied => format!(
                "the BMC copied the ISO before the start, and the machine did not boot it or has no \
                 network; check its boot order and boot mode. Otherwise {NO_NETWORK}"
            ),
            _ if is_delivered => {
                format!("the ramdisk was loaded, but nothing has called from it; {NO_NETWORK}")
            }
            _ if self.script.is_some() && !self.is_script_of_another_conductor => {
                "the machine got its boot script, but no ramdisk from this conductor; check that \
                 it can fetch the script's URLs, and its console"
                    .to_owned()
            }
            Route::OtherIso => format!(
                "the ISO was not booted, or its system has no network; check that the BMC can \
                 fetch deploy_iso. Otherwise {NO_NETWORK}"
            ),
            _ => format!(
                "the machine did not boot the ramdisk, or that has no network; {NO_NETWORK}"
            ),
        }
    }

    fn cause_of_refusal(&self, (contact, is_own): &(Contact, bool)) -> String {
        let is_bmc = contact.address == self.bmc_address && self.iso.is_none();
        let cause = match contact.kind.as_str() {
            contacts::TLS if is_bmc && matches!(self.route, Route::OwnIso(_)) => {
                "the BMC's TLS handshake for the ISO fails; give [http.https] a certificate that the \
                 BMC trusts, or serve plain HTTP with http.insecure"
            }
            contacts::TLS => {
                "the agent's TLS handshake fails; check the machine's clock, and that the ramdisk \
                 has this cluster's CA and https:// URLs"
            }
            _ if *is_own => "the agent runs, but the cluster does not accept it for this node",
            _ => {
                "the agent runs, but matches no node; if the lookup is this machine's, add its MAC \
                 address with `bessemer port create`"
            }
        };
        cause.to_owned()
    }
}

/// Whether a stage of Redfish's `BootProgress` is part of the firmware's self-test.
pub(crate) fn is_self_test(stage: &str) -> bool {
    stage.ends_with("InitializationStarted") || stage == "PCIResourceConfigStarted"
}

fn describe_refusal((contact, is_own): &(Contact, bool)) -> String {
    let doubt = if *is_own { "" } else { " (perhaps another machine's)" };
    if contact.kind == contacts::TLS {
        format!("a TLS handshake{doubt} from {} {}", client_name(contact.address), contact.text)
    } else {
        format!("a lookup{doubt} was refused: {}", contact.text)
    }
}

fn client_name(address: Option<IpAddr>) -> String {
    address.map_or_else(|| "a client".to_owned(), |address| address.to_string())
}

fn amount(bytes: u64) -> String {
    match bytes {
        ..0x10_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => format!("{} MiB", bytes >> 20),
    }
}
