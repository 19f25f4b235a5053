//! User data as the deployed system reads it.

use std::borrow::Cow;
use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_domain::deployment::ConfigDrive;
use flate2::read::MultiGzDecoder;

const UNZIPPED_BYTES_MAX: usize = 64 << 20;

/// The content of gzipped user data. Anything else, or more than the limit, stays as it is.
pub(crate) fn unzipped(bytes: &[u8]) -> Cow<'_, [u8]> {
    let mut content = Vec::new();
    match MultiGzDecoder::new(bytes).take(UNZIPPED_BYTES_MAX as u64).read_to_end(&mut content) {
        Ok(length) if length < UNZIPPED_BYTES_MAX => content.into(),
        _ => bytes.into(),
    }
}

/// Whether a system would read the same user data from both drives. gzip records a time, so the
/// same text has other bytes each time that it is compressed.
#[must_use]
pub fn has_same_content(one: &ConfigDrive, other: &ConfigDrive) -> bool {
    let content = |drive: &ConfigDrive| {
        Some(unzipped(&BASE64.decode(drive.user_data.as_ref()?).ok()?).into_owned())
    };
    content(one).is_some_and(|it| Some(it) == content(other))
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, GzBuilder};

    use super::*;

    fn drive(text: &str, zipped_at: Option<u32>) -> ConfigDrive {
        let mut bytes = text.as_bytes().to_vec();
        if let Some(time) = zipped_at {
            bytes.clear();
            let mut zipped =
                GzBuilder::new().mtime(time).read(text.as_bytes(), Compression::fast());
            zipped.read_to_end(&mut bytes).unwrap();
        }
        ConfigDrive { user_data: Some(BASE64.encode(bytes)), ..ConfigDrive::default() }
    }

    #[test]
    fn compression_is_no_difference() {
        assert!(has_same_content(&drive("a", Some(1)), &drive("a", Some(2))));
        assert!(has_same_content(&drive("a", Some(1)), &drive("a", None)));
        assert!(!has_same_content(&drive("a", Some(1)), &drive("b", Some(1))));
    }
}
