//! The hardware types of this conductor, by Ironic's names.

use std::num::NonZeroU32;
use std::time::Duration;

use bessemer_domain::State;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::bmc::login::PASSWORD_KEY;
use bessemer_domain::boot::queries::boot_mode;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{ConductorId, NodeId};
use bessemer_domain::node::{HardwareType, Node};
use bessemer_hardware::fake::{AgentRunner, Fake};
use bessemer_hardware::ipmi::Ipmi;
use bessemer_hardware::redfish::{Redfish, Timeouts};
use bessemer_hardware::{Bmc, HardwareError, manual};
use bessemer_secrets as secrets;
use bessemer_secrets::KeyRing;
use strum::VariantArray;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::bmc::gate::{Drivers, boot_mode_to_hardware};
use crate::cluster::epoch::Epoch;
use crate::config::{Config, RedfishConfig};

/// A session that is idle this long belongs to a node that has moved, was deleted or has a new
/// password.
const SESSION_IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// How long a conductor that stops waits for BMCs to end its sessions.
const LOGOUT_TIMEOUT: Duration = Duration::from_secs(2);

/// The BMC drivers.
pub(crate) struct HardwareTypes {
    /// The keys that unseal node secrets.
    keys: Option<KeyRing>,
    fake: Option<Fake>,
    ipmi: Ipmi,
    redfish: Redfish,
}

impl HardwareTypes {
    /// `runner` starts the agents of `fake` machines.
    pub(crate) fn new(
        config: &Config,
        redfish: Redfish,
        runner: AgentRunner,
        keys: Option<KeyRing>,
    ) -> Self {
        let ipmi = Ipmi { program: config.ipmi.ipmitool.clone() };
        let timeouts = redfish_timeouts(&config.redfish);
        let redfish = redfish.with_ipmi(ipmi.clone()).with_timeouts(timeouts);
        Self {
            keys,
            fake: config.fake.as_ref().map(|fake| Fake {
                machines_dir: fake.machines_dir.clone(),
                runner,
                steps_dir: fake.steps_dir.clone(),
                api_urls: config.api_urls.clone(),
                ca_file: config.tls.ca_file.clone(),
            }),
            redfish,
            ipmi,
        }
    }

    /// Ends idle Redfish sessions, and all of them when the conductor stops.
    pub(crate) fn end_sessions(&self, stop: CancellationToken) -> impl Future<Output = ()> + use<> {
        let redfish = self.redfish.clone();
        async move {
            let idle = async {
                loop {
                    sleep(SESSION_IDLE_TIMEOUT / 5).await;
                    redfish.log_out(SESSION_IDLE_TIMEOUT).await;
                }
            };
            tokio::select! { () = idle => {}, () = stop.cancelled() => {} }
            timeout(LOGOUT_TIMEOUT, redfish.log_out(Duration::ZERO)).await.ok();
        }
    }

    fn driver_info(&self, node: &Node) -> Result<JsonMap, HardwareError> {
        secrets::node_values(self.keys.as_ref(), node, secrets::Section::DriverInfo, |_| true)
            .map_err(|error| HardwareError::Secret { reason: error.to_string() })
    }

    /// The `driver` values that this conductor supports.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        let enabled = HardwareType::VARIANTS
            .iter()
            .filter(|it| **it != HardwareType::Fake || self.fake.is_some());
        enabled.map(|it| it.into_str())
    }
}

impl Drivers for HardwareTypes {
    fn machine(
        &self,
        state: &State,
        node: NodeId,
        own: &ConductorId,
        epoch: Epoch,
    ) -> Result<Box<dyn Bmc>, HardwareError> {
        let spec = state.node(node).map(|node| &node.spec);
        let driver = spec.map_or("", |spec| spec.driver.as_str());
        let driver_info = state.node(node).map(|node| self.driver_info(node)).transpose()?;
        match (HardwareType::named(driver), &self.fake, &driver_info) {
            (Some(HardwareType::Fake), Some(fake), Some(driver_info)) => {
                let ports = state.ports().of(node).map(|port| port.spec.address.to_string());
                let machine = fake.machine(&node.to_string(), driver_info, ports.collect())?;
                Ok(Box::new(machine.on_behalf_of(own.as_str(), epoch.0)))
            }
            (Some(HardwareType::Ipmi), _, Some(driver_info)) => {
                let mode = state.node(node).and_then(boot_mode::known).map(boot_mode_to_hardware);
                Ok(Box::new(self.ipmi.machine(driver_info)?.with_boot_mode(mode)))
            }
            (Some(HardwareType::Redfish | HardwareType::Idrac), _, Some(driver_info)) => {
                let boots_by_http =
                    spec.is_some_and(|spec| spec.boot_interface_name() == "redfish-https");
                let machine = self.redfish.machine(driver_info)?.with_http_boot(boots_by_http);
                Ok(Box::new(machine.with_chosen_system(state.chosen_system(node).cloned())))
            }
            (Some(HardwareType::ManualManagement), ..) => {
                let is_on =
                    state.node(node).is_some_and(|node| node.power.state == Some(PowerState::On));
                Ok(Box::new(manual::Machine::new(is_on)))
            }
            _ => Err(HardwareError::UnknownDriver {
                driver: driver.to_owned(),
                known: self.names().collect::<Vec<_>>().join(", "),
            }),
        }
    }

    fn with_password(&self, node: &Node, password: &str) -> Result<Box<dyn Bmc>, HardwareError> {
        let mut driver_info = self.driver_info(node)?;
        driver_info.insert(PASSWORD_KEY.to_owned(), password.into());
        Ok(Box::new(self.redfish.machine(&driver_info)?))
    }

    fn keys(&self) -> Option<&KeyRing> {
        self.keys.as_ref()
    }
}

pub(crate) fn redfish_timeouts(config: &RedfishConfig) -> Timeouts {
    let seconds = |seconds: NonZeroU32| Duration::from_secs(seconds.get().into());
    Timeouts {
        connect: seconds(config.connect_timeout_seconds),
        request: seconds(config.request_timeout_seconds),
    }
}
