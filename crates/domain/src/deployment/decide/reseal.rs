//! Records a request that a member has sealed again.

use crate::deployment::{DriveHolder, StoredRequest};
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::versioned;
use crate::machine::{Event, State, Subject};

/// Does nothing if the request is gone by now, or is sealed like this already.
pub(crate) fn decide(
    state: &State,
    holder: DriveHolder,
    node_version: u64,
    request: &StoredRequest,
) -> Decision {
    if state.stored_request(holder).is_none_or(|it| it == *request) {
        return Ok(Vec::new());
    }
    let request = Box::new(request.clone());
    Ok(vec![match holder {
        DriveHolder::Node(id, slot) => {
            versioned(state, id, Some(node_version))?;
            (Subject::Node(id), Event::RequestResealed { slot, request })
        }
        DriveHolder::Rollout(id) => (Subject::Rollout(id), Event::RolloutResealed { request }),
    }])
}
