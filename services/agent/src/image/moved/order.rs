//! Dependency ordering for assembling chunks in place.

use std::collections::{BTreeMap, BTreeSet};

/// Orders chunks so that none is overwritten before all reads from it. `parts` maps a chunk to
/// those it reads from. Cycles are broken by omitting chunks.
pub(super) fn order(parts: &BTreeMap<u64, BTreeSet<u64>>) -> Vec<u64> {
    // The pending readers of each chunk.
    let mut readers: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
    for (&chunk, from) in parts {
        for &part in from.iter().filter(|part| **part != chunk && parts.contains_key(part)) {
            readers.entry(part).or_default().insert(chunk);
        }
    }
    let mut free: Vec<u64> =
        parts.keys().copied().filter(|chunk| !readers.contains_key(chunk)).collect();
    let mut left: BTreeSet<u64> = parts.keys().copied().collect();
    let mut order = Vec::new();
    loop {
        while let Some(chunk) = free.pop() {
            if left.remove(&chunk) {
                order.push(chunk);
                no_longer_reads(chunk, parts, &mut readers, &mut free);
            }
        }
        // Break the cycle at the chunk with the fewest readers.
        let count = |chunk: &u64| readers.get(chunk).map_or(0, BTreeSet::len);
        let Some(opened) = left.iter().copied().min_by_key(count) else { return order };
        for reader in readers.remove(&opened).unwrap_or_default() {
            left.remove(&reader);
            no_longer_reads(reader, parts, &mut readers, &mut free);
        }
        free.push(opened);
    }
}

/// Frees the chunks whose last pending reader was `chunk`.
fn no_longer_reads(
    chunk: u64,
    parts: &BTreeMap<u64, BTreeSet<u64>>,
    readers: &mut BTreeMap<u64, BTreeSet<u64>>,
    free: &mut Vec<u64>,
) {
    for part in &parts[&chunk] {
        if let Some(waiting) = readers.get_mut(part) {
            waiting.remove(&chunk);
            if waiting.is_empty() {
                readers.remove(part);
                free.push(*part);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(of: &[(u64, &[u64])]) -> BTreeMap<u64, BTreeSet<u64>> {
        of.iter().map(|(chunk, from)| (*chunk, from.iter().copied().collect())).collect()
    }

    /// Asserts that no chunk reads from one that was already overwritten.
    fn check(parts: &BTreeMap<u64, BTreeSet<u64>>, order: &[u64]) {
        for (place, chunk) in order.iter().enumerate() {
            let overwritten = &order[..place];
            let lost: Vec<_> = parts[chunk].iter().filter(|it| overwritten.contains(it)).collect();
            assert!(lost.is_empty(), "{chunk} needs {lost:?} in {order:?}");
        }
    }

    #[test]
    fn orders_all_chunks_after_one_way_shift() {
        let later = parts(&[(1, &[0, 1]), (2, &[1, 2]), (3, &[2, 3]), (4, &[3, 9])]);
        let earlier = parts(&[(1, &[1, 2]), (2, &[2, 3]), (3, &[3, 4]), (4, &[4, 5])]);
        for parts in [later, earlier] {
            let order = order(&parts);
            assert_eq!(order.len(), 4);
            check(&parts, &order);
        }
    }

    #[test]
    fn breaks_cycle_by_omitting_one_chunk() {
        let circle = parts(&[(1, &[2]), (2, &[3]), (3, &[1]), (7, &[7])]);
        let order = order(&circle);
        assert_eq!(order.len(), 3, "{order:?}");
        check(&circle, &order);
    }

    #[test]
    fn order_never_reads_overwritten_chunk() {
        let mut state = 1_u64;
        let mut random = move |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % below
        };
        for _ in 0..200 {
            let chunks = 1 + random(40);
            let parts: BTreeMap<u64, BTreeSet<u64>> = (0..chunks)
                .map(|chunk| (chunk, (0..random(4)).map(|_| random(chunks + 5)).collect()))
                .collect();
            let order = order(&parts);
            check(&parts, &order);
            assert!(!order.is_empty());
        }
    }
}
