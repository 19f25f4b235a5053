//! Finds the machines behind a Redfish BMC, through a conductor.

use std::collections::BTreeSet;

use bessemer_domain::bmc::login::{self, DoubtCause, PASSWORD_KEY};
use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{NodeId, NodeName};
use bessemer_domain::network::port::identifies;
use bessemer_domain::node::{HardwareType, NodeSpec};
use bessemer_domain::{Cause, Invalid, RequestError};
use bessemer_proto::{message, v1};
use bessemer_wire::spec::node_name_for;
use bessemer_wire::{json, spec};

use super::known::{Known, identity_of};
use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::upstream::conductors;

pub(super) const ADDRESS_KEY: &str = "redfish_address";
pub(super) const SYSTEM_KEY: &str = "redfish_system_id";

/// A machine that is to have a node.
pub(super) struct Candidate {
    pub(super) request: v1::CreateNodeRequest,
    /// Replaces a generated name that is taken: some boards all have one serial number.
    pub(super) spare_name: Option<String>,
    pub(super) sighting: Sighting,
}

/// What a BMC has shown of a candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sighting {
    /// The BMC was not read.
    None,
    /// It shows nothing until its password is changed.
    DemandsNewPassword,
    /// A machine that no node is known to have.
    Unknown,
    /// The machine of this node, which the node's own address still reaches.
    Known(NodeId),
    /// The machine of this node, at a new address.
    Moved(NodeId),
}

impl Sighting {
    pub(super) const fn node(self) -> Option<NodeId> {
        match self {
            Self::Known(node) | Self::Moved(node) => Some(node),
            Self::None | Self::DemandsNewPassword | Self::Unknown => None,
        }
    }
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
        let redfish = HardwareType::Redfish.into_str();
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

    /// A candidate for each system of the BMC that `bmc` describes, or only for the one with `serial`.
    pub(super) async fn discover_systems(
        &self,
        requester: &Requester,
        known: &Known<'_>,
        mut bmc: v1::CreateNodeRequest,
        serial: Option<&str>,
    ) -> Result<Vec<Candidate>, NotEnrolled> {
        let spec = spec::from_proto(bmc.spec.as_ref())?;
        if !spec.hardware_type().is_some_and(HardwareType::is_redfish) {
            let reason = "must be redfish or idrac to discover machines";
            return Err(Invalid::new("spec.driver", &spec.driver, reason).into());
        }
        let address =
            spec.driver_info.get(ADDRESS_KEY).and_then(|it| it.as_str()).unwrap_or_default();
        let (info, mut found) = self.log_in(requester, known, &spec, serial).await?;
        bmc.spec.get_or_insert_default().driver_info = Some(json::to_proto(&info));
        if found.demands_new_password {
            // The name and the ports may be those of another machine, or of a node that exists.
            bmc.name = node_name_for(address);
            bmc.port_addresses.clear();
            let sighting = Sighting::DemandsNewPassword;
            return Ok(vec![Candidate { request: bmc, spare_name: None, sighting }]);
        }
        if !found.error.is_empty() {
            return Err(NotEnrolled::Bmc(found.error));
        }
        let is_alone = found.systems.len() == 1;
        if let Some(serial) = serial {
            keep_serial(&mut found.systems, serial)?;
        }
        let is_for_one =
            !bmc.name.is_empty() || !bmc.id.is_empty() || !bmc.port_addresses.is_empty();
        match found.systems.len() {
            0 => return Err(NotEnrolled::Bmc("the BMC lists no system".to_owned())),
            count @ 2.. if is_for_one => {
                let reason = format!(
                    "is for one machine, as are an id and MAC addresses, and {count} were found; omit \
                     them, or set redfish_system_id"
                );
                return Err(Invalid::new("name", &bmc.name, reason).into());
            }
            _ => {}
        }
        let mut candidates = Vec::new();
        for system in &found.systems {
            let id = system.path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
            let location = if is_alone { address.to_owned() } else { format!("{address} {id}") };
            let sighting = self.sighting(requester, known, &spec, system).await?;
            candidates.push(candidate(bmc.clone(), system, &location, sighting));
        }
        Ok(candidates)
    }

    async fn read_systems(
        &self,
        requester: &Requester,
        group: &str,
        info: &JsonMap,
    ) -> Result<v1::ProbeBmcResponse, RequestError> {
        let probe = message!(v1::ProbeBmcRequest {
            driver_info: Some(json::to_proto(info)),
            conductor_group: group.to_owned(),
            read_systems: true,
        });
        self.probe_bmc(requester, probe).await
    }

    /// Reads a BMC with the password that Bessemer has given it, or else with the given one.
    /// Returns the `driver_info` of the last attempt too.
    async fn log_in(
        &self,
        requester: &Requester,
        known: &Known<'_>,
        spec: &NodeSpec,
        serial: Option<&str>,
    ) -> Result<(JsonMap, v1::ProbeBmcResponse), NotEnrolled> {
        let mut logins = vec![spec.driver_info.clone()];
        let mut withheld = None;
        if let Some(node) = known.by_account(spec, serial) {
            let doubt = known.state.login(node.id).doubt.as_ref();
            if doubt.is_some_and(|doubt| doubt.cause == DoubtCause::Change && !doubt.is_rejected) {
                let reason =
                    "has a password change that is not settled; try again in a few minutes";
                return Err(Invalid::new("node", &node.label(), reason).into());
            }
            let rest = doubt.map(|doubt| doubt.rest(known.state.now())).unwrap_or_default();
            if !rest.is_zero() {
                let reason = format!(
                    "has recent failed logins, and another could lock its BMC's account; wait {} minutes, \
                     or see `bessemer node password --recover`",
                    rest.as_secs().div_ceil(60)
                );
                return Err(Invalid::new("node", &node.label(), reason).into());
            }
            match self.rotated_password(known.state, node) {
                // Another certificate may be another BMC, which must not learn the node's password.
                Some(_) if login::pin(&node.spec) != login::pin(spec) => {
                    withheld = Some(node.label())
                }
                Some(password) => {
                    let mut info = spec.driver_info.clone();
                    info.insert(PASSWORD_KEY.to_owned(), password.into());
                    logins.insert(0, info);
                    logins.dedup();
                }
                None => {}
            }
        }
        let mut last = Default::default();
        for info in logins {
            let found = self.read_systems(requester, &spec.conductor_group, &info).await?;
            last = (info, found);
            if !last.1.is_login_rejected {
                return Ok(last);
            }
        }
        let Some(name) = withheld else { return Ok(last) };
        Err(NotEnrolled::Bmc(format!(
            "the BMC rejects the given password, and has another certificate than node {name}, whose \
             password Bessemer has set. If the certificate was renewed, give the password from \
             `bessemer node password {name}`"
        )))
    }

    /// A node keeps an address that still works, such as a host name.
    async fn sighting(
        &self,
        requester: &Requester,
        known: &Known<'_>,
        spec: &NodeSpec,
        system: &v1::BmcSystem,
    ) -> Result<Sighting, NotEnrolled> {
        let Some(node) = known.by_identity(spec, system) else { return Ok(Sighting::Unknown) };
        if known.state.nodes_on_controller_of(spec).any(|other| other.id == node.id) {
            return Ok(Sighting::Known(node.id));
        }
        let info = self.unsealed_driver_info(node);
        let old = self.read_systems(requester, &node.spec.conductor_group, &info).await?;
        let is_there = old.systems.iter().any(|other| identity_of(other) == identity_of(system));
        Ok(match is_there {
            false => Sighting::Moved(node.id),
            true if login::pin(&node.spec).is_none_or(|pin| login::pin(spec) == Some(pin)) => {
                Sighting::Known(node.id)
            }
            // Two boards report the same values.
            true => Sighting::Unknown,
        })
    }
}

/// Keeps the systems that have this serial number. Some BMCs show none while the machine is off.
fn keep_serial(systems: &mut Vec<v1::BmcSystem>, serial: &str) -> Result<(), Invalid> {
    let wanted = SystemIdentity::new("", [serial]);
    let found =
        Vec::from_iter(systems.iter().flat_map(|system| system.serial_numbers.clone())).join(", ");
    systems.retain(|system| identity_of(system).same_serial(&wanted) != Some(false));
    if systems.is_empty() && !found.is_empty() {
        let reason = format!(
            "is not that of the BMC's machine, which reports {found}; correct or remove it"
        );
        return Err(Invalid::new("serial number", serial, reason));
    }
    Ok(())
}

fn candidate(
    mut request: v1::CreateNodeRequest,
    system: &v1::BmcSystem,
    location: &str,
    sighting: Sighting,
) -> Candidate {
    let info = request.spec.get_or_insert_default().driver_info.get_or_insert_default();
    info.fields.insert(SYSTEM_KEY.to_owned(), system.path.as_str().into());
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
    Candidate { request, spare_name, sighting }
}
