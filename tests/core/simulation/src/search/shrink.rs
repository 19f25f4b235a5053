//! Shortens a failing sequence by delta debugging.

/// A subsequence that still `fails`, and from which no single item can be removed.
pub(super) fn minimize<T: Clone>(mut items: Vec<T>, fails: impl Fn(&[T]) -> bool) -> Vec<T> {
    let mut size = items.len().div_ceil(2).max(1);
    loop {
        let length = items.len();
        // From the end, because later items depend on earlier ones.
        let mut end = length;
        while end > 0 {
            let start = end.saturating_sub(size);
            let candidate = [&items[..start], &items[end..]].concat();
            if fails(&candidate) {
                items = candidate;
            }
            end = start;
        }
        if size == 1 && items.len() == length {
            return items;
        }
        size = size.div_ceil(2);
    }
}
