//! Assigns nodes to conductors by consistent hashing with virtual nodes.
//!
//! Processes of all versions must agree on the ring, so its hash, points and tie-breaking rule
//! never change.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::conductor::Conductor;
use crate::model::ids::{ConductorId, NodeId};
use crate::model::subject::Subject;

/// Points of each conductor on the circle. 128 keep the largest share of 10 conductors within about
/// 25 % of the mean.
const POINTS_PER_CONDUCTOR: u32 = 128;

/// The rings of all conductor groups and hardware types.
#[derive(Debug, Clone, Default)]
pub struct Rings {
    /// By conductor group, then by hardware type.
    by_domain: BTreeMap<String, BTreeMap<String, Arc<Ring>>>,
    publishers: Arc<Ring>,
}

/// One hash ring: sorted points, each belonging to a conductor.
#[derive(Debug, Clone, Default)]
struct Ring {
    /// Sorted by name.
    conductors: Vec<ConductorId>,
    /// A position on the ring and an index into `conductors`. Ties go to the name that sorts first.
    points: Vec<(u64, usize)>,
}

impl Rings {
    /// The rings of the conductors that are online. Subjects are assigned to those that publish, or
    /// to all if none is known to publish.
    pub fn new<'a>(conductors: impl Iterator<Item = &'a Conductor>) -> Self {
        let mut online: Vec<_> = conductors.filter(|conductor| conductor.online).collect();
        online.sort_by_key(|conductor| &conductor.id);
        let mut members: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for conductor in online.iter().filter(|conductor| conductor.takes_nodes()) {
            for hardware_type in &conductor.registration.hardware_types {
                members
                    .entry((&conductor.registration.conductor_group, hardware_type))
                    .or_default()
                    .push(&conductor.id);
            }
        }
        // Every process rebuilds the rings on each conductor event. Most rings have the same
        // members, so they are shared.
        let mut built = BTreeMap::new();
        let mut ring_of = |names: Vec<&'a ConductorId>| {
            Arc::clone(built.entry(names).or_insert_with_key(|names| Arc::new(Ring::new(names))))
        };
        // A draining conductor keeps publishing.
        if online.iter().any(|conductor| conductor.publishes_to.is_some()) {
            online.retain(|conductor| conductor.publishes_to.is_some());
        }
        let publishers = ring_of(online.iter().map(|conductor| &conductor.id).collect());
        let mut by_domain: BTreeMap<String, BTreeMap<_, _>> = BTreeMap::new();
        for ((group, hardware_type), names) in members {
            by_domain
                .entry(group.clone())
                .or_default()
                .insert(hardware_type.clone(), ring_of(names));
        }
        Self { by_domain, publishers }
    }

    /// The conductor that owns a node of that group and hardware type; none when no online one can
    /// drive it.
    #[must_use]
    pub fn owner(&self, group: &str, hardware_type: &str, node: NodeId) -> Option<&ConductorId> {
        let ring = self.by_domain.get(group)?.get(hardware_type)?;
        ring.at(hash(node.as_uuid().as_bytes()))
    }

    /// The conductor that publishes a subject's events; none when no conductor is online.
    #[must_use]
    pub fn publisher(&self, subject: &Subject) -> Option<&ConductorId> {
        self.publishers.at(match subject {
            Subject::Node(id) => hash(id.as_uuid().as_bytes()),
            Subject::Cluster
            | Subject::Port(_)
            | Subject::Portgroup(_)
            | Subject::Chassis(_)
            | Subject::VolumeConnector(_)
            | Subject::VolumeTarget(_)
            | Subject::Conductor(_)
            | Subject::Allocation(_)
            | Subject::Template(_)
            | Subject::InspectionRule(_)
            | Subject::Rollout(_) => hash(subject.to_string().as_bytes()),
        })
    }
}

impl Ring {
    /// `conductors` must be sorted.
    fn new(conductors: &[&ConductorId]) -> Self {
        let of_each = conductors.iter().enumerate().flat_map(|(index, conductor)| {
            (0..POINTS_PER_CONDUCTOR).map(move |point| (point_of(conductor, point), index))
        });
        let mut points: Vec<_> = of_each.collect();
        points.sort_unstable();
        Self { conductors: conductors.iter().copied().cloned().collect(), points }
    }

    /// The conductor at the first point at or after `place`, wrapping around.
    fn at(&self, place: u64) -> Option<&ConductorId> {
        let after = self.points.partition_point(|(point, _)| *point < place);
        self.points
            .get(after)
            .or_else(|| self.points.first())
            .map(|(_, index)| &self.conductors[*index])
    }
}

fn point_of(conductor: &ConductorId, point: u32) -> u64 {
    let mut key = conductor.as_str().as_bytes().to_vec();
    key.push(0);
    key.extend_from_slice(&point.to_le_bytes());
    hash(&key)
}

/// The first eight bytes of BLAKE3, little endian.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    let digest = blake3::hash(bytes);
    let (head, _) = digest.as_bytes().split_first_chunk().expect("a digest has 32 bytes");
    u64::from_le_bytes(*head)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;
    use crate::conductor::Registration;
    use crate::model::Timestamp;
    use crate::model::ids::Incarnation;

    fn conductor(name: &str) -> Conductor {
        Conductor {
            id: ConductorId::try_new(name).unwrap(),
            version: 1,
            registration: Registration {
                incarnation: Incarnation::new(Uuid::nil()),
                conductor_group: String::new(),
                hardware_types: BTreeSet::from(["fake".to_owned()]),
                address: String::new(),
                settings: Default::default(),
            },
            online: true,
            since: Timestamp::default(),
            draining: false,
            http_url: None,
            publishes_to: None,
        }
    }

    fn owners(conductors: &[Conductor], nodes: u128) -> Vec<ConductorId> {
        let rings = Rings::new(conductors.iter());
        (0..nodes)
            .map(|n| rings.owner("", "fake", NodeId::new(Uuid::from_u128(n))).unwrap().clone())
            .collect()
    }

    #[test]
    fn owner_matches_frozen_assignment() {
        // Frozen: processes of different versions must agree on these.
        let conductors: Vec<_> = ["a", "b", "c"].map(conductor).into();
        let owners: String = owners(&conductors, 24).iter().map(ConductorId::as_str).collect();
        assert_eq!(owners, FROZEN_OWNERS);
    }

    const FROZEN_OWNERS: &str = "aabbbbcaacacabcbbacbbcbc";

    #[test]
    fn owner_spreads_nodes_evenly() {
        let conductors: Vec<_> = (0..10).map(|n| conductor(&format!("c{n}"))).collect();
        let mut shares = BTreeMap::<_, u32>::new();
        for owner in owners(&conductors, 20_000) {
            *shares.entry(owner).or_default() += 1;
        }
        assert_eq!(shares.len(), 10);
        for (conductor, share) in shares {
            assert!((1_300..2_700).contains(&share), "{conductor} owns {share} of 20000");
        }
    }

    proptest! {
        #[test]
        fn removing_conductor_moves_only_its_nodes(count in 2_usize..8, lost in 0_usize..8) {
            let all: Vec<_> = (0..count).map(|n| conductor(&format!("c{n}"))).collect();
            let lost = &all[lost % count];
            let rest: Vec<_> = all.iter().filter(|c| c.id != lost.id).cloned().collect();
            for (before, after) in owners(&all, 500).into_iter().zip(owners(&rest, 500)) {
                prop_assert!(before == after || before == lost.id);
            }
        }
    }
}
