//! Finishes the enrollment of a BMC that shows its machine only after `manage` has changed its password.

use std::time::Duration;

use bessemer_domain::RequestError;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::node::ProvisionState;
use bessemer_proto::v1;
use tokio::time::{Instant, sleep};

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;

/// Leaves both readings their share of the time that a client waits.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(75);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Api {
    pub(crate) async fn enroll_machines(
        &self,
        requester: &Requester,
        request: v1::EnrollMachinesRequest,
    ) -> Result<v1::EnrollMachinesResponse, RequestError> {
        let repeated =
            (request.discover && request.manage && !request.dry_run).then(|| request.clone());
        let mut response = Box::pin(self.enroll_once(requester, request)).await?;
        let Some(request) = repeated else { return Ok(response) };
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        let mut changed = Vec::new();
        for machine in &mut response.machines {
            let Ok(node) = machine.node_id.parse() else { continue };
            if !machine.demands_new_password {
                continue;
            }
            match self.await_change(node, deadline).await {
                Ok(()) => changed.push(machine.index),
                Err(error) => (machine.error, machine.is_bmc_error) = (error, true),
            }
        }
        if changed.is_empty() {
            return Ok(response);
        }
        let again = Box::pin(self.enroll_once(requester, only(request, &changed))).await?;
        let first =
            Vec::from_iter(response.machines.extract_if(.., |it| changed.contains(&it.index)));
        for mut machine in again.machines {
            let earlier = &first[machine.index as usize];
            if machine.node_id == earlier.node_id {
                machine.existed = earlier.existed;
            }
            (machine.index, machine.demands_new_password) = (earlier.index, true);
            response.machines.push(machine);
        }
        response.machines.sort_by_key(|machine| machine.index);
        Ok(response)
    }

    /// Waits for the node's `manage`, which also fails after the change if the BMC has several systems.
    async fn await_change(&self, id: NodeId, deadline: Instant) -> Result<(), String> {
        loop {
            let state = self.state(Freshness::Latest).await.map_err(|error| error.to_string())?;
            let node = state.node(id).ok_or("its node was deleted meanwhile")?;
            let is_verifying = node.provision.state == ProvisionState::Verifying;
            if !is_verifying && self.rotated_password(&state, node).is_some() {
                return Ok(());
            }
            if !is_verifying || Instant::now() > deadline {
                let cause = node.last_error.as_deref().filter(|_| !is_verifying);
                let cause =
                    cause.unwrap_or("it has none yet; repeat the enrollment in a few minutes");
                return Err(format!(
                    "the BMC of node {} demands a new password: {cause}",
                    node.label()
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The request for only these of its entries.
fn only(mut request: v1::EnrollMachinesRequest, indexes: &[u32]) -> v1::EnrollMachinesRequest {
    let serials = (0..)
        .zip(indexes)
        .filter_map(|(new, old)| Some((new, request.serial_numbers.get(old)?.clone())));
    request.serial_numbers = serials.collect();
    request.machines =
        indexes.iter().map(|index| request.machines[*index as usize].clone()).collect();
    let address = |text: &String| text.parse::<MacAddress>().ok();
    let addresses =
        Vec::from_iter(request.machines.iter().flat_map(|it| &it.port_addresses).map(address));
    request.ports.retain(|port| addresses.contains(&address(&port.address)));
    request
}
