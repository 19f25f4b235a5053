//! The inputs of a diagnosis.

use std::fmt;
use std::time::{Duration, SystemTime};

use bessemer_domain::RequestError;
use bessemer_proto::v1::{ClusterStatus, Conductor, Member, Node, ProcessVersion};

/// The observations of a cluster.
pub(super) struct Observations {
    pub(super) members: Vec<ExaminedMember>,
    pub(super) conductors: Vec<Conductor>,
    pub(super) processes: Vec<ProcessVersion>,
    pub(super) nodes: Vec<Node>,
    /// The number of images, or the error from listing them.
    pub(super) images: Result<usize, NoCache>,
    pub(super) now: SystemTime,
    /// Whether `bessemer init` set the site up.
    pub(super) has_hosts: bool,
    pub(super) has_quorum: bool,
    /// Whether cleaning erases all data on every node.
    pub(super) erases_all: bool,
}

/// A member and its reported status.
pub(super) struct ExaminedMember {
    pub(super) member: Member,
    pub(super) said: Result<MemberReport, RequestError>,
}

impl ExaminedMember {
    /// Whether it responds to the examining member, or at least to the leader.
    pub(super) fn is_there(&self) -> bool {
        self.said.is_ok() || self.member.up == Some(true)
    }
}

/// A member's status response.
pub(super) struct MemberReport {
    pub(super) status: ClusterStatus,
    /// The absolute offset of its clock from the majority's, less the response time.
    pub(super) skew: Duration,
}

/// No image cache has listed its images.
#[derive(Debug)]
pub(super) struct NoCache {
    /// The URL and the error of each configured cache.
    pub(super) errors: Vec<(String, RequestError)>,
}

impl fmt::Display for NoCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.errors.is_empty() {
            return f.write_str("none is configured");
        }
        let errors = self.errors.iter().map(|(url, error)| format!("{url}: {error}"));
        f.write_str(&Vec::from_iter(errors).join("; "))
    }
}
