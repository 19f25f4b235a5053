//! Finds the machines behind a Redfish BMC, through a conductor.

use std::collections::BTreeSet;

use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::model::ids::NodeName;
use bessemer_domain::network::port::identifies;
use bessemer_domain::node::HardwareType;
use bessemer_domain::{Cause, Invalid, RequestError};
use bessemer_proto::v1;
use bessemer_wire::json;
use bessemer_wire::spec::node_name_for;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::upstream::conductors;

/// A machine that is to have a node.
pub(super) struct Candidate {
    pub(super) request: v1::CreateNodeRequest,
    /// Replaces a generated name that is taken: some boards all have one serial number.
    pub(super) spare_name: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum NotEnrolled {
    #[error(transparent)]
    Refused(#[from] RequestError),
    #[error(transparent)]
    Address(#[from] bessemer_hardware::HardwareError),
    #[error("{0}")]
    Bmc(String),
    #[error("{what} belongs to node {owner} already")]
    Taken { what: String, owner: String },
}

impl From<Invalid> for NotEnrolled {
    fn from(invalid: Invalid) -> Self {
        Self::Refused(invalid.into())
    }
}

impl Api {
    pub(crate) async fn probe_bmc(
        &self,
        _requester: &Requester,
        request: v1::ProbeBmcRequest,
    ) -> Result<v1::ProbeBmcResponse, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let group = request.conductor_group.to_lowercase();
        let reason = "has no online conductor that can read a Redfish BMC";
        let invalid = RequestError::from(Invalid::new("conductor_group", &group, reason));
        let redfish = HardwareType::Redfish.as_str();
        let able: Vec<_> = state.conductors().filter(|it| it.drives(&group, redfish)).collect();
        let mut result =
            Err(if able.is_empty() { invalid } else { invalid.because(Cause::ConductorOffline) });
        for conductor in able {
            if conductor.online {
                let address = &conductor.registration.address;
                result = conductors::probe(&self.transport, address, request.clone()).await;
                if result.as_ref().err().is_none_or(|it| it.invalid().is_some()) {
                    break;
                }
            }
        }
        result
    }

    /// A candidate for each system of the BMC that `bmc` describes.
    pub(super) async fn discover_systems(
        &self,
        requester: &Requester,
        bmc: v1::CreateNodeRequest,
    ) -> Result<Vec<Candidate>, NotEnrolled> {
        let spec = bmc.spec.clone().unwrap_or_default();
        if !HardwareType::named(&spec.driver).is_some_and(HardwareType::is_redfish) {
            return Err(Invalid::new(
                "spec.driver",
                &spec.driver,
                "must be redfish or idrac to discover machines",
            )
            .into());
        }
        let info = json::from_proto("spec.driver_info", spec.driver_info.as_ref())?;
        let address = info.get("redfish_address").and_then(|it| it.as_str()).unwrap_or_default();
        let mut probe = v1::ProbeBmcRequest::default();
        probe.driver_info = spec.driver_info;
        probe.conductor_group = spec.conductor_group;
        probe.read_systems = true;
        let found = self.probe_bmc(requester, probe).await?;
        let is_for_one =
            !bmc.name.is_empty() || !bmc.id.is_empty() || !bmc.port_addresses.is_empty();
        match found.systems.as_slice() {
            _ if !found.error.is_empty() => Err(NotEnrolled::Bmc(found.error)),
            [] => Err(NotEnrolled::Bmc("the BMC lists no system".to_owned())),
            [system] => Ok(vec![candidate(bmc, system, address)]),
            systems if is_for_one => {
                let reason = format!(
                    "is for one machine, as are an id and MAC addresses, and {} were found; omit \
                     them, or set redfish_system_id",
                    systems.len()
                );
                Err(Invalid::new("name", &bmc.name, reason).into())
            }
            systems => Ok(systems
                .iter()
                .map(|system| {
                    let id =
                        system.path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
                    candidate(bmc.clone(), system, &format!("{address} {id}"))
                })
                .collect()),
        }
    }
}

fn candidate(
    mut request: v1::CreateNodeRequest,
    system: &v1::BmcSystem,
    location: &str,
) -> Candidate {
    let info = request.spec.get_or_insert_default().driver_info.get_or_insert_default();
    info.fields.insert("redfish_system_id".to_owned(), system.path.as_str().into());
    if request.port_addresses.is_empty() {
        let addresses = system.mac_addresses.iter().filter_map(|address| address.parse().ok());
        let addresses: BTreeSet<_> =
            addresses.filter(identifies).map(|it| it.to_string()).collect();
        request.port_addresses.extend(addresses);
    }
    let spare_name = request.name.is_empty().then(|| node_name_for(location));
    if let Some(spare_name) = &spare_name {
        let serials = SystemIdentity::new("", [system.serial_number.as_str()]).serials;
        let mut names = serials.iter().map(|serial| node_name_for(serial));
        request.name = names
            .find(|name| name.parse::<NodeName>().is_ok())
            .unwrap_or_else(|| spare_name.clone());
    }
    Candidate { request, spare_name }
}
