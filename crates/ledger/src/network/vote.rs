//! A vote request that members of every release understand.
//!
//! A voter ignores its leader's lease if that leader has asked the candidate to take over. Up to
//! 0.3.0 the request has a flag for that, and since then it has the leader's vote. A rolling upgrade
//! transfers the leadership between both versions, so a request carries both.

use openraft::raft::VoteRequest;
use serde::{Deserialize, Serialize};

use crate::raft::{LogId, TypeConfig, Vote};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct VoteMessage {
    vote: Vote,
    last_log_id: Option<LogId>,
    #[serde(default)]
    leadership_transfer: bool,
    leadership_transfer_from: Option<Vote>,
}

impl From<VoteRequest<TypeConfig>> for VoteMessage {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        let leadership_transfer = leadership_transfer_from.is_some();
        Self { vote, last_log_id, leadership_transfer, leadership_transfer_from }
    }
}

impl VoteMessage {
    /// `own` is the receiver's vote. The flag alone stands for the leader of the previous term.
    pub(super) fn into_request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let is_next_term = self.vote.leader_id.term == own.leader_id.term + 1;
        let implied = (self.leadership_transfer && is_next_term).then_some(own);
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: self.leadership_transfer_from.or(implied),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::MemberId;

    fn released_request(is_transfer: bool) -> Value {
        json!({
            "vote": {"leader_id": {"term": 5, "voted_for": 2}, "committed": false},
            "last_log_id": null,
            "leadership_transfer": is_transfer,
        })
    }

    #[test]
    fn flag_of_an_older_member_overrides_only_the_previous_terms_lease() {
        for (is_transfer, term, overrides) in [(true, 4, true), (true, 5, false), (false, 4, false)]
        {
            let own = Vote::new_committed(term, MemberId(1));
            let message: VoteMessage =
                serde_json::from_value(released_request(is_transfer)).unwrap();
            assert_eq!(
                message.into_request(own).leadership_transfer_from,
                overrides.then_some(own)
            );
        }
    }

    #[test]
    fn request_has_the_fields_that_an_older_member_reads() {
        for leader in [None, Some(Vote::new_committed(4, MemberId(1)))] {
            let mut request = VoteRequest::new(Vote::new(5, MemberId(2)), None);
            request.leadership_transfer_from = leader;
            let mut expected = released_request(leader.is_some());
            expected["leadership_transfer_from"] = json!(leader);
            assert_eq!(json!(VoteMessage::from(request)), expected);
        }
    }
}
