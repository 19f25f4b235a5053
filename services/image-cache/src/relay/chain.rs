//! One chain of agents. The parent of a member is the member before it.
//!
//! A chain is as fast as its slowest link, so a member that delays others is *demoted*: it moves to
//! the end. Members are compared by the bytes that they report:
//!
//! - A member that receives clearly less than its parent is demoted. If the next child is slow too,
//!   the cause is the parent, which is demoted instead.
//! - A demoted member that still falls behind is *detached*: it reads from the caches, and has no
//!   child.
//! - A member that reads from the caches has no parent to be compared with. One of its followers
//!   therefore reads from the caches for a moment too. This is a *probe*.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use bessemer_image::pack::MAX_FRAME_BYTES;
use bessemer_proto::v1::RelayPeer;

/// An agent that has dropped this many parents probably cannot reach any, and gets no other.
pub(super) const DROPS_MAX: usize = 3;

/// Longer than a conductor needs to take a node over.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(6);

/// The time that a member stays after it has received everything. Its child gets the last frames
/// meanwhile, or else another source before this one is powered off.
const COMPLETE_TIMEOUT: Duration = Duration::from_millis(1200);

/// A demoted member can be ahead of its new parent, and then receives nothing until that has caught
/// up. It is detached after this many measurements.
const SLOW_MEASUREMENTS_MAX: u32 = 3;

/// The shortest measurement that is judged. A longer one is more exact, but hides a sudden stall.
const MEASURE_MIN: Duration = Duration::from_millis(1900);
const MEASURE_MAX: Duration = Duration::from_secs(6);

/// A healthy child trails its parent by the frames that are in transit.
const SLACK_BYTES: u64 = 2 * MAX_FRAME_BYTES as u64;

/// How long the result of a probe counts. A probe can halve the chain's rate while it lasts.
const PROBE_VALIDITY: Duration = Duration::from_secs(30);

/// In bytes per second. A head below it is always probed again.
const STALLED_RATE: f64 = 32_768.0;

/// An agent's status.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) peer: RelayPeer,
    pub(super) received_bytes: u64,
    pub(super) remaining_bytes: u64,
    /// The addresses of the parents that have failed.
    pub(super) dropped: Vec<String>,
}

#[derive(Debug)]
struct Member {
    node: String,
    report: Report,
    reported_at: Instant,
    /// The last report in which it still needed data.
    incomplete_at: Instant,
    demotions: u32,
    /// Its number of probes. Followers take turns, because a slow one proves nothing.
    probes: u32,
    /// Whether its last child was demoted for being slow.
    is_suspect: bool,
    is_detached: bool,
    /// Consecutive measurements in which it was slower than its parent.
    slow_measurements: u32,
    measurement: Measurement,
    /// The last probe of this member.
    baseline: Option<Baseline>,
}

/// The counters at the start of a period in which a member has had one source.
#[derive(Debug)]
struct Measurement {
    parent: Option<String>,
    since: Instant,
    own_bytes: u64,
    /// From the parent's first report after `since`. The parent's period thus lies within the
    /// member's, and a late report cannot make the member look slow.
    parent_bytes: Option<u64>,
}

/// A rate that no follower could beat, in bytes per second.
#[derive(Debug, Clone, Copy)]
struct Baseline {
    rate: f64,
    at: Instant,
}

#[derive(Debug)]
struct Probe {
    head: String,
    head_rate: f64,
    prober: String,
}

#[derive(Debug, Default)]
pub(super) struct Chain {
    members: Vec<Member>,
    probe: Option<Probe>,
    /// For a first member that has not been probed itself.
    baseline: Option<Baseline>,
}

impl Member {
    fn new(node: &str, report: Report, now: Instant) -> Self {
        let own_bytes = report.received_bytes;
        Self {
            node: node.to_owned(),
            report,
            reported_at: now,
            incomplete_at: now,
            slow_measurements: 0,
            demotions: 0,
            probes: 0,
            is_suspect: false,
            is_detached: false,
            measurement: Measurement { parent: None, since: now, own_bytes, parent_bytes: None },
            baseline: None,
        }
    }

    fn restart_measurement(&mut self, parent: Option<String>) {
        let own_bytes = self.report.received_bytes;
        let since = self.reported_at;
        self.measurement = Measurement { parent, since, own_bytes, parent_bytes: None };
    }

    fn measured_time(&self) -> Duration {
        self.reported_at - self.measurement.since
    }

    fn measured_bytes(&self) -> u64 {
        self.report.received_bytes.saturating_sub(self.measurement.own_bytes)
    }

    fn rate(&self) -> f64 {
        self.measured_bytes() as f64 / self.measured_time().as_secs_f64()
    }
}

impl Chain {
    pub(super) const fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn contains(&self, node: &str) -> bool {
        self.position(node).is_some()
    }

    pub(super) fn remove(&mut self, node: &str) {
        self.retain(|member| member.node != node);
    }

    /// Removes the members that are no longer reported.
    pub(super) fn expire(&mut self, now: Instant) {
        self.retain(|member| now - member.reported_at < MEMBER_TIMEOUT);
    }

    /// Records a member's report, and returns its parent.
    pub(super) fn update(&mut self, node: &str, report: Report, now: Instant) -> Option<RelayPeer> {
        if let Some(index) = self.position(node) {
            self.record(index, report, now);
            self.retain(|member| member.reported_at - member.incomplete_at < COMPLETE_TIMEOUT);
            self.judge(self.position(node)?);
        } else if report.remaining_bytes > 0 {
            let index = self.members.iter().take_while(|member| member.demotions == 0).count();
            self.members.insert(index, Member::new(node, report, now));
        }
        let index = self.position(node)?;
        let parent = self.parent_of(index).map(|it| (it.node.clone(), it.report.peer.clone()));
        let (parent, peer) = parent.unzip();
        if self.members[index].measurement.parent != parent {
            self.members[index].restart_measurement(parent);
        }
        peer
    }

    fn position(&self, node: &str) -> Option<usize> {
        self.members.iter().position(|member| member.node == node)
    }

    fn retain(&mut self, keep: impl Fn(&Member) -> bool) {
        self.members.retain(keep);
        let probe = self.probe.take();
        self.probe = probe.filter(|it| self.contains(&it.head) && self.contains(&it.prober));
    }

    fn parent_of(&self, index: usize) -> Option<&Member> {
        let member = &self.members[index];
        let parent = &self.members[index.checked_sub(1)?];
        let dropped = &member.report.dropped;
        let reads_from_cache = member.is_detached
            || dropped.len() >= DROPS_MAX
            || dropped.contains(&parent.report.peer.address)
            || self.probe.as_ref().is_some_and(|probe| probe.prober == member.node);
        (!reads_from_cache).then_some(parent)
    }

    fn record(&mut self, index: usize, mut report: Report, now: Instant) {
        let member = &mut self.members[index];
        // The list only grows, so that one agent can cause a bounded number of demotions.
        let accused =
            report.dropped.split_off(member.report.dropped.len().min(report.dropped.len()));
        report.dropped = [member.report.dropped.as_slice(), &accused].concat();
        let received_bytes = report.received_bytes;
        let has_restarted = member.report.peer != report.peer;
        if report.remaining_bytes > 0 {
            member.incomplete_at = now;
        }
        let parent = member.measurement.parent.clone();
        member.report = report;
        member.reported_at = now;
        let node = member.node.clone();
        if let Some(child) = self.members.get_mut(index + 1)
            && child.measurement.parent.as_ref() == Some(&node)
        {
            child.measurement.parent_bytes.get_or_insert(received_bytes);
        }
        if has_restarted {
            self.members[index].restart_measurement(None);
            self.demote(index, "its agent has restarted");
        } else if let Some(parent) = parent.and_then(|parent| self.position(&parent))
            && accused.contains(&self.members[parent].report.peer.address)
        {
            self.demote(parent, "its child dropped it");
        }
    }

    fn judge(&mut self, index: usize) {
        let member = &self.members[index];
        let parent = self.parent_of(index).map(|parent| &parent.node);
        if member.report.remaining_bytes == 0
            || member.measured_time() < MEASURE_MIN
            || member.measurement.parent.as_ref() != parent
        {
            return;
        }
        if parent.is_some() {
            self.compare_with_parent(index);
        } else if let Some(probe) = self.probe.take_if(|probe| probe.prober == member.node) {
            self.end_probe(&probe, index);
        } else {
            self.check_head(index);
        }
    }

    fn compare_with_parent(&mut self, index: usize) {
        let has_follower = self.members.get(index + 1).is_some_and(|next| !next.is_detached);
        let Ok([parent, member]) = self.members.get_disjoint_mut([index - 1, index]) else {
            return;
        };
        let start = member.measurement.parent_bytes.unwrap_or(u64::MAX);
        let offered_bytes = parent.report.received_bytes.saturating_sub(start);
        let is_slow = member.measured_bytes().saturating_add(SLACK_BYTES) < offered_bytes / 4 * 3;
        if !is_slow && member.measured_time() < MEASURE_MAX {
            return;
        }
        member.restart_measurement(Some(parent.node.clone()));
        member.slow_measurements = if is_slow { member.slow_measurements + 1 } else { 0 };
        let is_peer = member.demotions <= parent.demotions;
        let is_behind = member.report.remaining_bytes > parent.report.remaining_bytes;
        if !is_slow {
            parent.is_suspect &= offered_bytes <= 2 * SLACK_BYTES;
        } else if parent.is_suspect && (is_peer || is_behind) {
            self.demote(index - 1, "its children were slow twice");
        } else if is_peer {
            parent.is_suspect = true;
            self.demote(index, "it is slower than its parent");
        } else if is_behind || (!has_follower && member.slow_measurements > SLOW_MEASUREMENTS_MAX) {
            self.detach(index);
        } else if has_follower {
            self.demote(index, "it does not need what its parent receives");
        }
    }

    /// Starts a probe if a member that reads from the caches may be delaying its followers.
    fn check_head(&mut self, index: usize) {
        let head = &self.members[index];
        let rate = head.rate();
        let baseline = head.baseline.or_else(|| self.baseline.filter(|_| index == 0));

        let is_plausible = baseline.is_some_and(|baseline| {
            rate >= (baseline.rate * 0.6).max(STALLED_RATE)
                && head.reported_at - baseline.at < PROBE_VALIDITY
        });
        let followers = (index + 1..self.len()).take_while(|it| self.parent_of(*it).is_some());
        let prober =
            followers.filter(|it| self.members[*it].report.remaining_bytes > 0).max_by_key(|it| {
                let follower = &self.members[*it];
                (Reverse(follower.probes), follower.demotions == head.demotions)
            });
        if let Some(prober) = prober.filter(|_| !is_plausible && self.probe.is_none()) {
            let head = head.node.clone();
            let prober = &mut self.members[prober];
            prober.probes = prober.probes.saturating_add(1);
            self.probe = Some(Probe { head, head_rate: rate, prober: prober.node.clone() });
        }
        self.members[index].restart_measurement(None);
    }

    fn end_probe(&mut self, probe: &Probe, prober: usize) {
        let rate = self.members[prober].rate();
        let at = self.members[prober].reported_at;
        let Some(head) = self.position(&probe.head) else { return };
        let baseline = Some(Baseline { rate: rate.max(probe.head_rate), at });
        if head == 0 {
            self.baseline = baseline;
        }
        if rate > probe.head_rate * 1.5 {
            self.demote(head, "a follower reads faster from the cache");
        } else {
            self.members[head].baseline = baseline;
            // The probe has taken a part of the cache's link.
            self.members[head].restart_measurement(None);
        }
    }

    fn detach(&mut self, index: usize) {
        let mut member = self.members.remove(index);
        tracing::info!(node.id = member.node, "relay member reads from the caches from now on");
        member.is_detached = true;
        // Keeps it behind all others, so that it never becomes a parent.
        member.demotions = u32::MAX;
        self.members.push(member);
    }

    fn demote(&mut self, index: usize, reason: &str) {
        let mut member = self.members.remove(index);
        tracing::info!(node.id = member.node, reason, "relay member moved to the end of its chain");
        member.demotions = member.demotions.saturating_add(1);
        member.is_suspect = false;
        member.baseline = None;
        let index = self.members.partition_point(|other| other.demotions <= member.demotions);
        self.members.insert(index, member);
    }
}
