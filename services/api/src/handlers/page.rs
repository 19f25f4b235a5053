//! Pagination: page sizes and tokens.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use bessemer_domain::{Invalid, State};
use prost::Message;
use uuid::Uuid;

/// The maximum and the default page size.
const SIZE_MAX: usize = 1000;
const SIZE_DEFAULT: usize = 100;

/// A page's size limit, unless a single item exceeds it. gRPC clients accept 4 MiB by default.
pub(crate) const BYTES_MAX: usize = 4_000_000;

/// The effective page size for a requested `size`.
pub(crate) fn size(size: u32) -> usize {
    match usize::try_from(size) {
        Ok(0) => SIZE_DEFAULT,
        Ok(size) => size.min(SIZE_MAX),
        Err(_) => SIZE_MAX,
    }
}

/// The id after which a page begins; none for the first.
pub(crate) fn after(token: &str) -> Result<Option<Uuid>, Invalid> {
    if token.is_empty() {
        return Ok(None);
    }
    decode(token).map(|(id, _)| Some(id)).ok_or_else(|| {
        Invalid::new("page_token", token, "is not a next_page_token that this API gave")
    })
}

/// Takes up to `size` items, or fewer if they are large. Also returns the next page's token, which
/// is empty on the last page.
fn fill<M: Message>(items: impl Iterator<Item = (Uuid, M)>, size: usize) -> (Vec<M>, String) {
    let (mut page, mut bytes, mut last) = (Vec::new(), 0, None);
    for (id, item) in items {
        bytes += item.encoded_len();
        if let Some(last) = last.filter(|_| page.len() == size || bytes > BYTES_MAX) {
            return (page, token(last));
        }
        last = Some(id);
        page.push(item);
    }
    (page, String::new())
}

fn token(last: Uuid) -> String {
    BASE64.encode(last.as_bytes())
}

/// The last id of the previous page, and the revision of the listing if the token has it.
fn decode(token: &str) -> Option<(Uuid, Option<u64>)> {
    let bytes = BASE64.decode(token).ok()?;
    let (id, rest) = bytes.split_first_chunk()?;
    let revision =
        if rest.is_empty() { None } else { Some(u64::from_be_bytes(rest.try_into().ok()?)) };
    Some((Uuid::from_bytes(*id), revision))
}

/// As [`fill`], and also returns the oldest revision at which a page of the listing was read.
/// `token` is that of the request.
pub(crate) fn fill_at<M: Message>(
    state: &State,
    token: &str,
    items: impl Iterator<Item = (Uuid, M)>,
    size: usize,
) -> (Vec<M>, String, u64) {
    let earlier = decode(token).and_then(|(_, revision)| revision);
    let revision = state.tip().revision.0.min(earlier.unwrap_or(u64::MAX));
    let (page, mut next) = fill(items, size);

    if let Some((id, _)) = decode(&next) {
        next = BASE64.encode([id.as_bytes().as_slice(), &revision.to_be_bytes()].concat());
    }
    (page, next, revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_ends_where_the_next_begins() {
        let items = |first: u64| (first..=5).map(|it| (Uuid::from_u128(it.into()), it));
        let (page, token) = fill(items(1), 2);
        assert_eq!((page, after(&token)), (vec![1, 2], Ok(Some(Uuid::from_u128(2)))));
        assert_eq!(fill(items(4), 2), (vec![4, 5], String::new()));
        assert_eq!(fill(items(6), 2), (vec![], String::new()));
    }

    #[test]
    fn splits_large_items_across_pages() {
        let items = |sizes: &[usize]| {
            let texts: Vec<_> = sizes.iter().map(|size| "x".repeat(*size)).collect();
            (1..).map(Uuid::from_u128).zip(texts)
        };
        let half = BYTES_MAX / 2;
        for (sizes, fitting) in
            [(&[half, half, 1][..], 1), (&[half, 1, half], 2), (&[2 * BYTES_MAX, 1], 1)]
        {
            let (page, token) = fill(items(sizes), 10);
            assert_eq!(page.len(), fitting);
            assert_eq!(after(&token), Ok(Some(Uuid::from_u128(fitting as u128))));
        }
    }

    #[test]
    fn rejects_invalid_page_token() {
        for token in ["x", "!!!", "AAAA"] {
            assert_eq!(after(token).unwrap_err().field, "page_token");
        }
        assert_eq!(after(""), Ok(None));
    }

    #[test]
    fn sizes_are_bounded() {
        assert_eq!([size(0), size(7), size(u32::MAX)], [100, 7, 1000]);
    }
}
