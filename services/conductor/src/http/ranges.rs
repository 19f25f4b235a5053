//! HTTP range requests, with which BMCs read virtual media on demand.

use std::ops::Range;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use http_range_header::parse_range_header;

/// Rewrites a request's range into the one form that the parser here and that of `ServeDir` know.
pub(crate) async fn normalize(mut request: Request) -> Request {
    if let Some(value) = request.headers_mut().get_mut(header::RANGE)
        && let Some(plain) = value.to_str().ok().and_then(|it| plain_range(it).parse().ok())
    {
        *value = plain;
    }
    request
}

/// RFC 9110 allows any case in the unit, and leading zeros. iLO pads numbers to 20 digits.
fn plain_range(range: &str) -> String {
    let range = range.replace([' ', '\t'], "").to_ascii_lowercase();
    let pieces = range.split_inclusive(|letter: char| !letter.is_ascii_digit());
    let plain = pieces.map(|piece| {
        let digits = piece.bytes().take_while(u8::is_ascii_digit).count();
        let zeros = piece.bytes().take_while(|byte| *byte == b'0').count();
        &piece[zeros.min(digits.saturating_sub(1))..]
    });
    plain.collect()
}

/// Responds with the single requested range, or with the whole content.
pub(crate) fn answer(
    total_bytes: u64,
    headers: &HeaderMap,
    content: impl FnOnce(Range<u64>) -> Body,
) -> Response {
    let accepts = [(header::ACCEPT_RANGES, "bytes".to_owned())];
    let length =
        |range: &Range<u64>| [(header::CONTENT_LENGTH, (range.end - range.start).to_string())];
    let all = 0..total_bytes;
    let asked = headers.get(header::RANGE).and_then(|range| range.to_str().ok());
    let asked = asked.and_then(|range| parse_range_header(range).ok());
    match asked.map(|asked| asked.validate(total_bytes)) {
        Some(Ok(ranges)) if ranges.len() == 1 => {
            let range = *ranges[0].start()..*ranges[0].end() + 1;
            let told = format!("bytes {}-{}/{total_bytes}", range.start, range.end - 1);
            let told = [(header::CONTENT_RANGE, told)];
            let length = length(&range);
            (StatusCode::PARTIAL_CONTENT, accepts, told, length, content(range)).into_response()
        }
        Some(Err(_)) => {
            let told = [(header::CONTENT_RANGE, format!("bytes */{total_bytes}"))];
            (StatusCode::RANGE_NOT_SATISFIABLE, told).into_response()
        }
        // A server may ignore a request for several ranges (RFC 9110, 14.2).
        Some(Ok(_)) | None => (accepts, length(&all), content(all)).into_response(),
    }
}

/// Copies into `piece`, which begins at offset `at`, the overlapping part of `new`, which begins at
/// offset `place`.
pub(crate) fn overlay(piece: &mut [u8], at: u64, new: &[u8], place: u64) {
    let begin = at.max(place);
    let end = (at + piece.len() as u64).min(place + new.len() as u64);
    if begin < end {
        let within = |from: u64| (begin - from) as usize..(end - from) as usize;
        piece[within(at)].copy_from_slice(&new[within(place)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padded_range_means_the_plain_one() {
        for (sent, plain) in [
            ("bytes=00000000000000032768-00000000000000034815", "bytes=32768-34815"),
            ("Bytes=000-0100", "bytes=0-100"),
            ("bytes=-0050", "bytes=-50"),
            ("bytes=0-0, 010-", "bytes=0-0,10-"),
        ] {
            assert_eq!(plain_range(sent), plain);
        }
    }

    #[test]
    fn overlay_copies_the_overlap_for_every_range() {
        let old: Vec<u8> = (0..60).collect();
        let mut expected = old.clone();
        expected[20..30].fill(0xff);
        for at in 0..60_usize {
            for end in at..=60 {
                let mut piece = old[at..end].to_vec();
                overlay(&mut piece, at as u64, &[0xff; 10], 20);
                assert_eq!(piece, expected[at..end], "{at}..{end}");
            }
        }
    }
}
