//! One machine, with the settings of its node.

use serde_json::{Map, Value};

use super::media::{MediaServer, Mirror};
use super::power;
use super::service::Service;
use crate::ipmi::Ipmi;
use crate::profile::Profile;
use crate::{FenceCheck, HardwareError, ssh};

/// A machine behind a BMC that serves Redfish.
pub struct Machine {
    pub(super) service: Service,
    /// `redfish_system_id`.
    pub(super) system_path: Option<String>,
    /// See [`Self::with_chosen_system`].
    pub(super) chosen_system: Option<String>,
    /// The URL's query may contain a credential.
    pub(super) deploy_iso: Option<String>,
    pub(super) ipmi: Ipmi,
    /// The `driver_info` for IPMI to the same BMC.
    pub(super) ipmi_info: Map<String, Value>,
    /// Whether the node has its own `ipmi_*` keys.
    pub(super) has_ipmi_keys: bool,
    pub(super) ssh: ssh::Keys,
    pub(super) boots_by_http: bool,
    /// `bmc_profile`.
    pub(super) profile: Option<&'static Profile>,
    pub(super) mirror: Option<Mirror>,
    pub(super) media_server: Option<MediaServer>,
    /// `vmedia_transport_protocol`.
    pub(super) needs_https_media: bool,
    pub(super) forced_persistence: Option<bool>,
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine").field("service", &self.service).finish_non_exhaustive()
    }
}

impl Machine {
    /// Sets whether the firmware loads ISOs by UEFI HTTP boot instead of from a virtual CD.
    #[must_use]
    pub fn with_http_boot(self, boots_by_http: bool) -> Self {
        Self { boots_by_http, ..self }
    }

    /// Sets an earlier result of [`crate::Bmc::chosen_system`]. It applies for as long as the BMC has that
    /// system, whatever others it lists.
    #[must_use]
    pub fn with_chosen_system(self, chosen_system: Option<String>) -> Self {
        Self { chosen_system, ..self }
    }

    pub(super) async fn switch(
        &self,
        way: power::Transition,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        power::switch(&self.service, self.system().await?, way, entitled).await
    }
}
