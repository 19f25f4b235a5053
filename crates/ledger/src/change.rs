//! Membership changes, and their validation against the current membership.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::MemberId;

/// An idempotent change of the membership or the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Change {
    /// Adds a member that replicates the log but does not vote.
    AddLearner {
        id: MemberId,
        /// `host:port` of its listener.
        address: String,
    },
    /// Promotes a learner that has caught up to a voter.
    Promote { id: MemberId },
    /// Removes a member. A leader first transfers leadership.
    Remove {
        id: MemberId,
        /// Skips the check that the remaining voters have a quorum.
        force: bool,
    },
    /// Transfers leadership to another voter.
    TransferLeader { id: MemberId },
}

/// The result of a [`Change`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// False if the change was already in effect.
    pub changed: bool,
    /// The log entry that holds it, if this call wrote one.
    pub log_index: Option<u64>,
}

impl Changed {
    pub(crate) const NOTHING: Self = Self { changed: false, log_index: None };
}

/// A change was refused or timed out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ChangeError {
    /// No such member.
    #[error("no API service {id}; the API services are {}", list(members))]
    Unknown { id: MemberId, members: Vec<MemberId> },
    #[error("the API service address `{address}` is not of the form HOST:PORT")]
    Address { address: String },
    /// The id or the address belongs to a member already.
    #[error(
        "API service {holder} has address {held}, {given} was given; \
         remove API service {holder} first, or add the new one under another id and address"
    )]
    Taken {
        /// The conflicting member.
        holder: MemberId,
        held: String,
        /// The member and address that were to be added.
        given: String,
    },
    /// The change requires a voter.
    #[error("API service {id} is a learner; promote it first")]
    Learner { id: MemberId },
    /// The member has not caught up with the log.
    #[error(
        "API service {id} is not ready after {waited:?}: {}; retry when it has caught up",
        behind(*up, *lag)
    )]
    Behind {
        id: MemberId,
        /// Whether it responds to the leader.
        up: bool,
        /// The number of log entries that it lacks, if known.
        lag: Option<u64>,
        waited: Duration,
    },
    #[error("API service {id} is the last voter and cannot be removed")]
    LastVoter { id: MemberId },
    /// The voters would have no quorum after the change.
    #[error(
        "of the voters after the change, {}, {needed} are needed and only {} answer; \
         start {} again, or remove those that are gone first",
        list(voters),
        count(up),
        list(down)
    )]
    Quorum {
        /// The voters after the change.
        voters: Vec<MemberId>,
        /// The voters that respond to the leader.
        up: Vec<MemberId>,
        down: Vec<MemberId>,
        /// The size of a quorum.
        needed: usize,
    },
    /// The change may still take effect. A retry is safe.
    #[error(
        "not done within {waited:?}: waiting for {waits_for}; it may still complete, and a retry is safe"
    )]
    TimedOut { waited: Duration, waits_for: String },
    /// This member has failed or was shut down.
    #[error("this API service has stopped: {reason}")]
    Stopped { reason: String },
}

fn list(members: &[MemberId]) -> String {
    members.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn count(members: &[MemberId]) -> String {
    match members {
        [] => "none".to_owned(),
        some => format!("{} ({})", some.len(), list(some)),
    }
}

fn behind(up: bool, lag: Option<u64>) -> String {
    match (up, lag) {
        (false, _) => "it does not answer the leader".to_owned(),
        (true, None) => "it has no log entries yet".to_owned(),
        (true, Some(lag)) => format!("it lacks {lag} log entries"),
    }
}

/// A Raft membership.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Group {
    pub(crate) voters: BTreeSet<MemberId>,
    /// Voters and learners.
    pub(crate) addresses: BTreeMap<MemberId, String>,
}

impl Group {
    /// The membership after `change`; `None` if it stays the same.
    pub(crate) fn after(&self, change: &Change) -> Result<Option<Self>, ChangeError> {
        let mut group = self.clone();
        match change {
            Change::AddLearner { id, address } => {
                check_address(address)?;
                let holder =
                    self.addresses.iter().find(|(other, held)| *other == id || *held == address);
                match holder {
                    Some((holder, held)) if holder == id && held == address => return Ok(None),
                    Some((holder, held)) => {
                        return Err(ChangeError::Taken {
                            holder: *holder,
                            held: held.clone(),
                            given: format!("API service {id} at {address}"),
                        });
                    }
                    None => group.addresses.insert(*id, address.clone()),
                };
            }
            Change::Promote { id } => {
                self.known(*id)?;
                group.voters.insert(*id);
            }
            Change::Remove { id, .. } => {
                group.voters.remove(id);
                group.addresses.remove(id);
                if group.voters.is_empty() {
                    return Err(ChangeError::LastVoter { id: *id });
                }
            }
            Change::TransferLeader { id } => {
                self.known(*id)?;
                if !self.voters.contains(id) {
                    return Err(ChangeError::Learner { id: *id });
                }
            }
        }
        Ok((group != *self).then_some(group))
    }

    fn known(&self, id: MemberId) -> Result<(), ChangeError> {
        if self.addresses.contains_key(&id) {
            return Ok(());
        }
        Err(ChangeError::Unknown { id, members: self.addresses.keys().copied().collect() })
    }

    /// Fails unless a quorum of the voters is in `up`.
    pub(crate) fn check_quorum(&self, up: &BTreeSet<MemberId>) -> Result<(), ChangeError> {
        let needed = self.voters.len() / 2 + 1;
        let (up, down): (Vec<_>, Vec<_>) = self.voters.iter().partition(|voter| up.contains(voter));
        if up.len() >= needed {
            return Ok(());
        }
        Err(ChangeError::Quorum { voters: self.voters.iter().copied().collect(), up, down, needed })
    }
}

pub(crate) fn check_address(address: &str) -> Result<(), ChangeError> {
    let well_formed = address.rsplit_once(':').is_some_and(|(host, port)| {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host_fits = match bare {
            Some(bare) => bare.parse::<std::net::Ipv6Addr>().is_ok(),
            None => {
                !host.is_empty()
                    && host
                        .bytes()
                        .all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
            }
        };
        host_fits && port.parse::<u16>().is_ok_and(|port| port != 0)
    });
    if well_formed { Ok(()) } else { Err(ChangeError::Address { address: address.to_owned() }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<MemberId> {
        ids.iter().copied().map(MemberId).collect()
    }

    /// Voters and learners, each at `hID:1`.
    fn group(voters: &[u64], learners: &[u64]) -> Group {
        let all = voters.iter().chain(learners);
        Group {
            voters: ids(voters),
            addresses: all.map(|id| (MemberId(*id), format!("h{id}:1"))).collect(),
        }
    }

    fn add(id: u64, address: &str) -> Change {
        Change::AddLearner { id: MemberId(id), address: address.to_owned() }
    }

    fn promote(id: u64) -> Change {
        Change::Promote { id: MemberId(id) }
    }

    fn remove(id: u64) -> Change {
        Change::Remove { id: MemberId(id), force: false }
    }

    #[test]
    fn applies_membership_changes() {
        let three = group(&[1, 2, 3], &[]);
        let cases = [
            (add(4, "h4:1"), Some(group(&[1, 2, 3], &[4]))),
            (add(2, "h2:1"), None),
            (promote(3), None),
            (remove(3), Some(group(&[1, 2], &[]))),
            (remove(9), None),
            (Change::TransferLeader { id: MemberId(2) }, None),
        ];
        for (change, after) in cases {
            assert_eq!(three.after(&change), Ok(after), "{change:?}");
        }
        let with_learner = group(&[1], &[2]);
        assert_eq!(with_learner.after(&promote(2)), Ok(Some(group(&[1, 2], &[]))));
        assert_eq!(with_learner.after(&remove(2)), Ok(Some(group(&[1], &[]))));
    }

    #[test]
    fn rejects_invalid_changes() {
        let group = group(&[1, 2], &[3]);
        let refused = |change: Change| group.after(&change).unwrap_err().to_string();
        assert!(refused(add(2, "h9:1")).contains("API service 2 has address h2:1"));
        assert!(refused(add(9, "h2:1")).contains("API service 2 has address h2:1"));
        assert_eq!(refused(promote(9)), "no API service 9; the API services are 1, 2, 3");
        assert!(refused(Change::TransferLeader { id: MemberId(3) }).contains("is a learner"));
        for address in ["", "h", ":1", "h:", "h:0", "h:65536", "http://h:1", "h h:1", "::1:1"] {
            assert!(refused(add(9, address)).contains("HOST:PORT"), "{address}");
        }
        for address in ["h.example:1", "10.0.0.1:6385", "[::1]:6385"] {
            assert!(group.after(&add(9, address)).is_ok(), "{address}");
        }
        let alone = super::tests::group(&[1], &[2]);
        assert_eq!(alone.after(&remove(1)), Err(ChangeError::LastVoter { id: MemberId(1) }));
    }

    #[test]
    fn quorum_needs_majority_of_voters() {
        let cases: [(&[u64], &[u64], bool); 7] = [
            (&[1], &[1], true),
            (&[1, 2], &[1], false),
            (&[1, 2, 3], &[1, 3], true),
            (&[1, 2, 3], &[3, 9], false),
            (&[1, 2, 3, 4], &[1, 2], false),
            (&[1, 2, 3, 4], &[1, 2, 4], true),
            (&[1, 2, 3, 4, 5], &[1, 2, 4], true),
        ];
        for (voters, up, decides) in cases {
            let checked = group(voters, &[]).check_quorum(&ids(up));
            assert_eq!(checked.is_ok(), decides, "{voters:?} {up:?}");
        }
        let error = group(&[1, 2, 3], &[]).check_quorum(&ids(&[2])).unwrap_err().to_string();
        assert!(error.contains("1, 2, 3, 2 are needed and only 1 (2) answer"), "{error}");
        assert!(error.contains("start 1, 3 again"), "{error}");
    }
}
