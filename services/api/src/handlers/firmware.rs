//! The fleet's firmware, and readings on request.

use bessemer_domain::firmware::queries::{by_model, unusable_baselines};
use bessemer_domain::node::queries::of_selector;
use bessemer_domain::selector::Selector;
use bessemer_domain::{Invalid, RequestError, State};
use bessemer_proto::{message, v1};
use bessemer_wire::firmware::model_to_proto;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::lookup::conductor_address;
use crate::handlers::reference::NodeReference;
use crate::upstream::conductors;

impl Api {
    pub(crate) async fn get_fleet_firmware(
        &self,
        _requester: &Requester,
        request: v1::GetFleetFirmwareRequest,
    ) -> Result<v1::FleetFirmware, RequestError> {
        fleet_firmware(&self.state(Freshness::Latest).await?, &request)
    }

    pub(crate) async fn refresh_firmware(
        &self,
        _requester: &Requester,
        request: v1::RefreshFirmwareRequest,
    ) -> Result<v1::RefreshFirmwareResponse, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let node = request.node.parse::<NodeReference>()?.find(&state)?;
        conductors::read_firmware(&self.transport, &conductor_address(&state, node)?, node).await
    }
}

pub(crate) fn fleet_firmware(
    state: &State,
    request: &v1::GetFleetFirmwareRequest,
) -> Result<v1::FleetFirmware, RequestError> {
    let selector = match request.selector.trim() {
        "" => Selector::default(),
        text => text.parse()?,
    };
    let runbook = match request.runbook.as_str() {
        "" => None,
        name => Some(state.runbook(name).ok_or_else(|| RequestError::not_found("runbook", name))?),
    };
    if runbook.is_some_and(|it| state.baseline(it).is_none()) {
        let reason = "names no firmware version and no BIOS setting, so nothing can be compared";
        return Err(Invalid::new("runbook", &request.runbook, reason).into());
    }
    let nodes = state.nodes().filter(|node| state.selects(&selector, node));
    let models = by_model(state, nodes, runbook, request.all_components);
    let mut warnings = of_selector(&selector, &Vec::from_iter(state.nodes().map(|it| &*it.spec)));
    warnings.extend(unusable_baselines(state));
    Ok(message!(v1::FleetFirmware {
        models: models.into_iter().map(|(name, it)| model_to_proto(name, it)).collect(),
        warnings,
        revision: state.tip().revision.0
    }))
}
