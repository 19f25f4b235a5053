//! Chooses the disks of the arrays to create, without I/O.
//!
//! Arrays with the same hints share their disks. Any other array takes free disks, or else all the
//! disks of one that has chosen before it. Arrays without hints share what is left.

use std::collections::BTreeMap;

use bessemer_domain::disk::survey::{DiskRules, Fate, RootRequest, Survey, Work, plan};
use bessemer_proto::v1::WantedArray;

use crate::task::TaskError;

type Hints = BTreeMap<String, String>;

/// The disks of each array, as sorted indexes into `free`, to which the task's policy was applied.
pub(super) fn choose(free: &Survey, wanted: &[WantedArray]) -> Result<Vec<Vec<usize>>, TaskError> {
    let hints: Vec<_> = wanted.iter().map(sorted_hints).collect();
    let options = hints.iter().map(|all| all.iter().map(|it| matching(free, it)).collect());
    let options: Vec<Vec<Vec<usize>>> = options.collect::<Result<_, _>>()?;
    // Hints that leave no choice come first, so that vaguer ones do not take their disks.
    let mut order: Vec<_> = (0..wanted.len()).filter(|it| !hints[*it].is_empty()).collect();
    order.sort_by_key(|it| options[*it].iter().map(Vec::len).max());
    let mut chosen = vec![Vec::new(); wanted.len()];
    for index in order {
        let same =
            (0..wanted.len()).find(|it| hints[*it] == hints[index] && !chosen[*it].is_empty());
        let of_free = || assign(&options[index], &|disk| !chosen.concat().contains(&disk));
        let of_other = || {
            let mut groups = chosen.iter().filter(|it| it.len() == hints[index].len());
            groups.find_map(|group| assign(&options[index], &|disk| group.contains(&disk)))
        };
        let disks = same.map(|it| chosen[it].clone()).or_else(of_free).or_else(of_other);
        chosen[index] = disks.ok_or_else(|| {
            let reason =
                "match too few disks; arrays may share disks only if they share all of them";
            TaskError::invalid("physical_disks", &*format!("{:?}", hints[index]), reason)
        })?;
    }
    let rest = rest(free, &chosen.concat());
    chosen.iter_mut().filter(|it| it.is_empty()).for_each(|it| it.clone_from(&rest));
    Ok(chosen)
}

fn sorted_hints(array: &WantedArray) -> Vec<Hints> {
    let mut hints: Vec<Hints> =
        array.disks.iter().map(|it| it.hints.clone().into_iter().collect()).collect();
    hints.sort();
    hints
}

/// The disks that hints select, in the order in which root device hints would choose them.
fn matching(free: &Survey, hints: &Hints) -> Result<Vec<usize>, TaskError> {
    let mut request = RootRequest::default();
    request.hints.clone_from(hints);
    request.is_own = true;
    let work = Work::new(Some(request), Fate::Kept);
    let mut rules = DiskRules::default();
    rules.policy.erase_remote_devices = true;
    let mut left = free.clone();
    let mut indexes: Vec<_> = (0..free.disks.len()).collect();
    let mut found = Vec::new();
    let mut next = plan(&left, &rules, &work).approved()?.root;
    while let Some(index) = next {
        left.disks.remove(index);
        found.push(indexes.remove(index));
        next = plan(&left, &rules, &work).root;
    }
    Ok(found)
}

/// A different allowed disk from each list of options.
fn assign(options: &[Vec<usize>], is_allowed: &dyn Fn(usize) -> bool) -> Option<Vec<usize>> {
    let mut options: Vec<_> = options.iter().collect();
    options.sort_by_key(|it| it.len());
    let mut disks = Vec::new();
    for option in options {
        disks.push(option.iter().copied().find(|it| is_allowed(*it) && !disks.contains(it))?);
    }
    disks.sort_unstable();
    Some(disks)
}

/// The disks that are not `taken`. Sticks, cards and persistent memory count only if there is
/// nothing else.
fn rest(free: &Survey, taken: &[usize]) -> Vec<usize> {
    let rank = |index: &usize| free.disks[*index].bus.rank();
    let left = || (0..free.disks.len()).filter(|it| !taken.contains(it));
    let best = left().map(|it| rank(&it)).min();
    left().filter(|it| Some(rank(it)) == best).collect()
}

#[cfg(test)]
mod tests {
    use bessemer_domain::disk::survey::SurveyedDisk;
    use bessemer_domain::inspection::Disk;
    use bessemer_proto::v1::DiskHints;

    use super::*;

    /// Each array is a list of `HINT=VALUE`. The disks `a` to `d` have 8 GiB, and a card has 4.
    fn chosen(arrays: &[&[&str]]) -> Result<Vec<Vec<usize>>, TaskError> {
        let disk = |name: &str| {
            let size_bytes = if name.len() == 1 { 8 << 30 } else { 4 << 30 };
            let serial = name.to_uppercase();
            SurveyedDisk::unexamined(Disk {
                name: name.into(),
                serial,
                size_bytes,
                ..Disk::default()
            })
        };
        let free = Survey {
            disks: ["a", "b", "c", "d", "/dev/mmcblk0"].map(disk).to_vec(),
            ..Survey::default()
        };
        let hint = |text: &&str| {
            let (name, value) = text.split_once('=').unwrap();
            DiskHints { hints: [(name.to_owned(), value.to_owned())].into() }
        };
        let array = |hints: &&[&str]| WantedArray {
            disks: hints.iter().map(hint).collect(),
            ..WantedArray::default()
        };
        choose(&free, &arrays.iter().map(array).collect::<Vec<_>>())
    }

    #[test]
    fn assigns_remaining_disks_to_array_without_hints() {
        assert_eq!(chosen(&[&[], &["name=b", "name=d"]]).unwrap(), [[0, 2], [1, 3]]);
    }

    #[test]
    fn repeated_hint_means_other_disks_than_those_that_are_named() {
        let any = ["size=8", "size=8"];
        assert_eq!(chosen(&[&any, &["name=a", "name=b"]]).unwrap(), [[2, 3], [0, 1]]);
        assert_eq!(chosen(&[&["size=8", "serial=A"]]).unwrap(), [[0, 1]]);
        assert_eq!(chosen(&[&any, &any]).unwrap(), [[0, 1], [0, 1]]);
    }

    #[test]
    fn arrays_share_all_of_their_disks_or_none() {
        let shared = chosen(&[&["name=a", "name=b"], &["serial=B", "serial=A"]]).unwrap();
        assert_eq!(shared, [[0, 1], [0, 1]]);
        for arrays in [&[&["name=a", "name=b"][..], &["name=b", "name=c"]][..], &[&["name=a"; 2]]] {
            let refused = chosen(arrays).unwrap_err().to_string();
            assert!(refused.contains("match too few disks"), "{refused}");
        }
        assert_eq!(chosen(&[&["name=a", "name=e"]]).unwrap_err().reason(), "NO_ROOT_DEVICE");
    }
}
