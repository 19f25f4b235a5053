//! The hardware type, which makes a [`Machine`] from a node's `driver_info`.

use std::time::Duration;

use serde_json::{Map, Value};

use super::access::{self, Access};
use super::clients::{Clients, Timeouts};
use super::console;
use super::machine::Machine;
use super::media::{MediaServer, Mirror};
use super::memory::Memories;
use super::service::Service;
use super::session::Sessions;
use crate::driver_info::{forced_persistence, text};
use crate::ipmi::Ipmi;
use crate::profile::Profile;
use crate::{HardwareError, ssh};

/// The hardware type, with the connections and sessions that its machines share.
#[derive(Clone, Default)]
pub struct Redfish {
    /// The default for nodes without a `deploy_iso`.
    deploy_iso: Option<String>,
    /// The driver for serial consoles.
    ipmi: Ipmi,
    mirror: Option<Mirror>,
    media_server: Option<MediaServer>,
    timeouts: Timeouts,
    clients: Clients,
    sessions: Sessions,
    memories: Memories,
}

impl std::fmt::Debug for Redfish {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Redfish").finish_non_exhaustive()
    }
}

impl Redfish {
    /// The hardware type. `deploy_iso` is the URL of the ISO with the deploy ramdisk, as BMCs reach
    /// it, for machines whose `driver_info` has no `deploy_iso`.
    #[must_use]
    pub fn new(deploy_iso: Option<String>) -> Self {
        Self { deploy_iso, ..Self::default() }
    }

    /// Sets the `ipmitool` for serial consoles.
    #[must_use]
    pub fn with_ipmi(self, ipmi: Ipmi) -> Self {
        Self { ipmi, ..self }
    }

    /// Sets the timeouts for nodes that set none.
    #[must_use]
    pub fn with_timeouts(self, timeouts: Timeouts) -> Self {
        Self { timeouts, ..self }
    }

    /// A driver for the first request of a probe, which gives up within seconds if the BMC completes
    /// no handshake. A slow BMC keeps its time to respond, and a configured timeout still applies.
    #[must_use]
    pub fn for_first_contact(&self) -> Self {
        let mut timeouts = self.timeouts;
        if timeouts.connect == Timeouts::default().connect {
            timeouts.connect = Duration::from_secs(8);
        }
        Self::default().with_timeouts(timeouts)
    }

    /// Declares that every image below the URL `http` is also served below `https`, for BMCs that
    /// require it.
    #[must_use]
    pub fn with_https_mirror(self, http: String, https: String) -> Self {
        Self { mirror: Some(Mirror { http, https }), ..self }
    }

    /// Declares that BMCs reach the images below the URL `for_machines` only below `for_bmcs`. An
    /// HTTPS mirror then is that of `for_bmcs`.
    #[must_use]
    pub fn with_media_server(self, for_machines: String, for_bmcs: String) -> Self {
        Self { media_server: Some(MediaServer { for_machines, for_bmcs }), ..self }
    }

    /// Ends the sessions that were not used for `idle`. BMCs have room for only a few.
    pub async fn log_out(&self, idle: Duration) {
        self.memories.prune();
        self.sessions.log_out(idle).await;
    }

    /// The machine that a node's `driver_info` names, by Ironic's keys: `redfish_address`,
    /// `redfish_system_id`, `redfish_username`, `redfish_password`, `redfish_verify_ca`,
    /// `redfish_auth_type`, `deploy_iso`. For its serial console it may have keys of hardware type
    /// `ipmi`, too.
    ///
    /// # Errors
    /// [`HardwareError::DriverInfo`] and [`HardwareError::DriverInfoMissing`];
    /// [`HardwareError::Io`] when the file of `redfish_verify_ca` cannot be read.
    pub fn machine(&self, driver_info: &Map<String, Value>) -> Result<Machine, HardwareError> {
        let access = Access::read(driver_info)?;
        let own_iso = [text(driver_info, "deploy_iso")?, text(driver_info, "redfish_deploy_iso")?];
        let own_iso = own_iso.into_iter().flatten().find(|iso| !iso.is_empty()).map(str::to_owned);
        let deploy_iso = own_iso.or_else(|| self.deploy_iso.clone());
        let timeouts = self.timeouts.of_node(driver_info)?;
        let http = (self.clients.get(&access.trust, timeouts)?, timeouts.request);
        let memory = self.memories.of(&access);
        let service =
            Service::new(&access, http, self.sessions.clone(), memory, deploy_iso.as_deref());
        let ipmi_info = console::ipmi_info(&access, driver_info);
        let ipmi = self.ipmi.clone();
        let protocol = text(driver_info, "vmedia_transport_protocol")?;
        let needs_https_media =
            protocol.is_some_and(|protocol| protocol.eq_ignore_ascii_case("https"));
        Ok(Machine {
            service,
            system_path: access.system_path,
            chosen_system: None,
            deploy_iso,
            ipmi,
            ipmi_info,
            has_ipmi_keys: driver_info
                .keys()
                .any(|key| key.starts_with("ipmi_") && key != "ipmi_verify_ca"),
            ssh: ssh::Keys::read(driver_info)?,
            boots_by_http: false,
            forced_persistence: forced_persistence(driver_info),
            profile: Profile::configured(driver_info)?,
            mirror: self.mirror.clone(),
            media_server: self.media_server.clone(),
            needs_https_media,
        })
    }
}

/// Parses the keys that say how the BMC is reached.
pub(crate) fn check(driver_info: &Map<String, Value>) -> Result<(), HardwareError> {
    ssh::Keys::read(driver_info)?;
    access::Access::read(driver_info).map(drop)
}
