//! Rendezvous hashing: clients agree without coordination on which server to try first for a key,
//! and adding or removing a server moves no keys between the others.

use crate::conductor::ring::hash;

/// The indexes of `servers` in order of preference for `key`. Clients with the same server names,
/// in any order, get the same ranking.
#[must_use]
pub fn preference(key: &str, servers: &[String]) -> Vec<usize> {
    let weight = |server: &String| hash(format!("{key}\0{server}").as_bytes());
    let mut indexes: Vec<_> = (0..servers.len()).collect();
    indexes.sort_by_cached_key(|index| {
        std::cmp::Reverse((weight(&servers[*index]), &servers[*index]))
    });
    indexes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn servers(count: usize) -> Vec<String> {
        (0..count).map(|number| format!("http://cache-{number}:6390")).collect()
    }

    #[test]
    fn preference_is_independent_of_server_order() {
        let forward = servers(5);
        let backward: Vec<_> = forward.iter().rev().cloned().collect();
        for image in 0..50 {
            let key = format!("https://images/{image}.qcow2");
            let names = |servers: &[String]| -> Vec<_> {
                preference(&key, servers).into_iter().map(|index| servers[index].clone()).collect()
            };
            assert_eq!(names(&forward), names(&backward));
        }
    }

    #[test]
    fn preference_is_balanced_and_moves_only_keys_of_removed_server() {
        let (all, rest) = (servers(4), servers(3));
        let mut first = [0; 4];
        for image in 0..4000 {
            let key = format!("https://images/{image}.qcow2");
            let (before, after) = (preference(&key, &all), preference(&key, &rest));
            first[before[0]] += 1;
            let without_lost: Vec<_> = before.into_iter().filter(|index| *index != 3).collect();
            assert_eq!(without_lost, after);
        }
        assert!(first.iter().all(|share| (900..1100).contains(share)), "{first:?}");
    }
}
