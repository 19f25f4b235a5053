//! Decodes a compressed response body (RFC 9110, 8.4). iLO compresses its registries unasked.

use std::io::{self, Read};

use flate2::read::{MultiGzDecoder, ZlibDecoder};

/// No JSON or text begins like this. Some BMCs send gzip without the header.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The plain form of a body with this `Content-Encoding`, cut off after `limit` bytes.
pub(super) fn decode(body: Vec<u8>, encoding: &str, limit: usize) -> io::Result<Vec<u8>> {
    let decoder: Box<dyn Read> = if body.starts_with(&GZIP_MAGIC) {
        Box::new(MultiGzDecoder::new(&body[..]))
    } else if encoding.trim().eq_ignore_ascii_case("deflate") && !body.is_empty() {
        Box::new(ZlibDecoder::new(&body[..]))
    } else {
        return Ok(body);
    };
    let mut plain = Vec::new();
    decoder.take(limit as u64).read_to_end(&mut plain)?;
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::read::{GzEncoder, ZlibEncoder};

    use super::*;

    #[test]
    fn decodes_up_to_the_limit() {
        let plain = &b"{\"Id\": 1}"[..];
        let mut gzip = Vec::new();
        GzEncoder::new(plain, Compression::fast()).read_to_end(&mut gzip).unwrap();
        let mut zlib = Vec::new();
        ZlibEncoder::new(plain, Compression::fast()).read_to_end(&mut zlib).unwrap();
        for (body, encoding) in
            [(&gzip[..], "gzip"), (&gzip, ""), (&zlib, "Deflate"), (plain, "gzip"), (plain, "")]
        {
            assert_eq!(decode(body.to_vec(), encoding, 100).unwrap(), plain, "{encoding}");
        }
        assert_eq!(decode(gzip.clone(), "gzip", 3).unwrap(), plain[..3]);
        decode(gzip[..12].to_vec(), "gzip", 100).unwrap_err();
    }
}
