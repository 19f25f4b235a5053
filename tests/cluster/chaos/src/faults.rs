//! Fault injection.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context;
use bessemer_proto::v1::ListNodesRequest;
use bessemer_testkit::{Cluster, Cut, Process};
use clap::ValueEnum;
use tokio::time::{Instant, sleep, sleep_until};

/// A killed process's downtime: up to long enough for an election and for leases to expire.
const DOWNTIME_MILLISECONDS: std::ops::Range<u64> = 200..6000;

/// A conductor's pause, which is longer than its lease.
const PAUSED: Duration = Duration::from_secs(8);

/// A member's pause, which is long enough for an election.
const MEMBER_PAUSED: Duration = Duration::from_secs(4);

/// The rate of a throttled link, which is below the traffic between members.
const SLOW_BYTES_PER_SECOND: u64 = 16 << 10;

/// The largest clock offset in either direction. Step deadlines use the owning conductor's clock,
/// and the shortest is a minute.
const CLOCK_OFF_SECONDS_MAX: i64 = 20;

/// How long a restarted member may take to catch up and answer a read.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(180);

/// The set of faults to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// Kill a random process, pause a conductor beyond its lease, or throttle the link between the
    /// agents and the cache.
    Random,
    /// As `random`, plus one-way or two-way partitions (of a member, a conductor with its machines,
    /// the cache, NATS, or a majority of members), a throttled link to a member, and clock jumps on
    /// members and conductors. Requires root.
    Network,
    /// Kill one or all members, or pause one until another is elected.
    Members,
    /// Kill all members at once, every time.
    Blackout,
    /// Restart all members and conductors one at a time, as in an upgrade.
    Rolling,
    /// No faults, as a baseline.
    None,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    KillMember,
    KillAllMembers,
    PauseMember,
    KillConductor,
    PauseConductor,
    KillCache,
    SlowNetwork,
    KillNats,
    EmptyNats,
    CutMember,
    MuteMember,
    DeafMember,
    CutMajority,
    SlowMember,
    CutConductor,
    CutCache,
    CutNats,
    MemberClock,
    ConductorClock,
    Restart,
}

const RANDOM: [Fault; 8] = [
    Fault::KillMember,
    Fault::PauseMember,
    Fault::KillConductor,
    Fault::PauseConductor,
    Fault::KillCache,
    Fault::SlowNetwork,
    Fault::KillNats,
    Fault::EmptyNats,
];

const ON_HOSTS: [Fault; 10] = [
    Fault::CutMember,
    Fault::MuteMember,
    Fault::DeafMember,
    Fault::CutMajority,
    Fault::SlowMember,
    Fault::CutConductor,
    Fault::CutCache,
    Fault::CutNats,
    Fault::MemberClock,
    Fault::ConductorClock,
];

const MEMBERS: [Fault; 3] = [Fault::KillMember, Fault::KillAllMembers, Fault::PauseMember];

/// Chooses random faults, and counts them by kind.
pub(crate) struct Faults {
    kind: Kind,
    random: fastrand::Rng,
    told: BTreeMap<Fault, u32>,
}

impl Faults {
    pub(crate) fn new(kind: Kind, seed: u64) -> Self {
        Self { kind, random: fastrand::Rng::with_seed(seed), told: BTreeMap::new() }
    }

    /// A summary of the counts.
    pub(crate) fn told(&self) -> String {
        let each: Vec<_> =
            self.told.iter().map(|(fault, count)| format!("{count} {fault:?}")).collect();
        if each.is_empty() { "no faults".to_owned() } else { each.join(", ") }
    }

    /// Injects faults periodically until `until`, and heals all of them.
    pub(crate) async fn inject_until(
        &mut self,
        cluster: &mut Cluster,
        until: Instant,
        every: Duration,
    ) -> anyhow::Result<()> {
        let mut next = Instant::now();
        while self.kind != Kind::None && next < until {
            sleep_until(next).await;
            // The next fault could restart it, and hide the failure.
            check_nats(cluster)?;
            match self.kind {
                Kind::Random => self.one_of(&RANDOM, cluster).await?,
                Kind::Network => {
                    let faults: &[Fault] = if self.random.bool() { &RANDOM } else { &ON_HOSTS };
                    self.one_of(faults, cluster).await?;
                }
                Kind::Members => self.one_of(&MEMBERS, cluster).await?,
                Kind::Blackout => self.one_of(&[Fault::KillAllMembers], cluster).await?,
                Kind::Rolling => self.rolling_restart(cluster).await?,
                Kind::None => {}
            }
            next = Instant::now().max(next + every);
        }
        Ok(())
    }

    async fn one_of(&mut self, faults: &[Fault], cluster: &mut Cluster) -> anyhow::Result<()> {
        let fault = faults[self.random.usize(..faults.len())];
        *self.told.entry(fault).or_default() += 1;
        let away = Duration::from_millis(self.random.u64(DOWNTIME_MILLISECONDS));
        let (member, conductor, cache) = (
            self.random.usize(..cluster.members.len()),
            self.random.usize(..cluster.conductors.len()),
            self.random.usize(..cluster.caches.len()),
        );
        match fault {
            Fault::KillMember => killed(&mut cluster.members[member], away).await,
            Fault::KillAllMembers => {
                cluster.members.iter_mut().for_each(Process::kill);
                cluster.members.iter_mut().try_for_each(Process::restart)
            }
            Fault::PauseMember => {
                cluster.members[member].pause()?;
                sleep(MEMBER_PAUSED).await;
                cluster.members[member].resume()
            }
            Fault::KillConductor => killed(&mut cluster.conductors[conductor], away).await,
            Fault::PauseConductor => {
                cluster.conductors[conductor].pause()?;
                sleep(PAUSED).await;
                cluster.conductors[conductor].resume()
            }
            Fault::KillCache => killed(&mut cluster.caches[cache].process, away).await,
            Fault::SlowNetwork => {
                let limit = |bytes_per_second| {
                    cluster
                        .caches
                        .iter()
                        .for_each(|cache| cache.proxy.limit_bytes_per_second(bytes_per_second));
                };
                limit(1 << 20);
                sleep(away).await;
                limit(0);
                Ok(())
            }
            Fault::KillNats => match &mut cluster.nats {
                Some(nats) => killed(&mut nats.process, away).await,
                None => Ok(()),
            },
            Fault::EmptyNats => cluster.nats.as_mut().map_or(Ok(()), |nats| nats.lose_everything()),
            Fault::CutMember => cut(&[&cluster.members[member]], Cut::Whole, away).await,
            Fault::MuteMember => cut(&[&cluster.members[member]], Cut::Mute, away).await,
            Fault::DeafMember => cut(&[&cluster.members[member]], Cut::Deaf, away).await,
            Fault::CutMajority => {
                let others = (0..cluster.members.len()).filter(|place| *place != member);
                let others: Vec<_> = others.map(|place| &cluster.members[place]).collect();
                cut(&others, Cut::Whole, away).await
            }
            Fault::SlowMember => {
                let host = cluster.members[member].host();
                host.limit_bytes_per_second(SLOW_BYTES_PER_SECOND)?;
                sleep(away).await;
                host.limit_bytes_per_second(0)
            }
            Fault::CutConductor => cut(&[&cluster.conductors[conductor]], Cut::Whole, PAUSED).await,
            Fault::CutCache => cut(&[&cluster.caches[cache].process], Cut::Whole, away).await,
            Fault::CutNats => match &cluster.nats {
                Some(nats) => cut(&[&nats.process], Cut::Whole, away).await,
                None => Ok(()),
            },
            Fault::MemberClock => self.jump_clock(&cluster.members[member]),
            Fault::ConductorClock => self.jump_clock(&cluster.conductors[conductor]),
            Fault::Restart => Ok(()),
        }
    }

    /// The offset remains until the next jump.
    fn jump_clock(&mut self, process: &Process) -> anyhow::Result<()> {
        let ahead = self.random.i64(-CLOCK_OFF_SECONDS_MAX..=CLOCK_OFF_SECONDS_MAX);
        process.host().set_clock_ahead(ahead)
    }

    async fn rolling_restart(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let conductors = cluster.conductors.len();
        for (place, id) in (0..cluster.members.len()).zip(1..) {
            cluster.members[place].stop()?;
            cluster.members[place].restart()?;
            // The other two keep the cluster ready, so only this member can tell that it is back.
            let member = cluster.client_of(&[id])?.with_deadline(REJOIN_TIMEOUT);
            let read = member.list_nodes(ListNodesRequest::default()).await;
            read.with_context(|| format!("member {id} did not rejoin"))?;
            cluster.ready(conductors).await?;
            *self.told.entry(Fault::Restart).or_default() += 1;
        }
        for place in 0..conductors {
            cluster.conductors[place].stop()?;
            cluster.conductors[place].restart()?;
            cluster.ready(conductors).await?;
            *self.told.entry(Fault::Restart).or_default() += 1;
        }
        Ok(())
    }
}

/// Fails with the server's exit status and log if it has ended by itself.
pub(crate) fn check_nats(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.nats.as_mut().map_or(Ok(()), |nats| nats.process.check_running())
}

async fn cut(processes: &[&Process], cut: Cut, away: Duration) -> anyhow::Result<()> {
    processes.iter().try_for_each(|process| process.host().cut(cut))?;
    sleep(away).await;
    processes.iter().try_for_each(|process| process.host().mend(cut))
}

async fn killed(process: &mut Process, away: Duration) -> anyhow::Result<()> {
    process.kill();
    sleep(away).await;
    process.restart()
}
