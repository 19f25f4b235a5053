//! Words the refusal of an order by the options that its user has to add.

use bessemer_client::{Error, Refusal};

use crate::failure::Failure;

const CHECKSUM: &str = "add --checksum with the image's SHA-256 or SHA-512, or with the path or \
                        URL of a list such as SHA256SUMS";

/// The failure of a command that has the option `--checksum`, and perhaps `--provide`.
pub(crate) fn with_options(error: Error) -> Failure {
    match &error {
        Error::Refused(refusal) => match in_options(refusal) {
            Some((message, hint)) => Failure::refused(message).hint(hint),
            None => error.into(),
        },
        Error::Unreachable { .. } => error.into(),
    }
}

/// The message and the hint, if an option is missing.
pub(super) fn in_options(refusal: &Refusal) -> Option<(String, &'static str)> {
    let detail = |key: &str| refusal.metadata.get(key).map_or("", String::as_str);
    let lacks_checksum = refusal.reason == "IMAGE_CHECKSUM_MISSING"
        || (detail("field").ends_with("image.checksum")
            && refusal.metadata.get("value").is_some_and(String::is_empty));
    if lacks_checksum {
        return Some(("an image from this source needs a checksum".to_owned(), CHECKSUM));
    }
    (detail("state") == "manageable" && detail("verb") == "deploy").then(|| {
        let hint = "add --provide: it cleans the node first, which erases its disks";
        (
            format!(
                "node {} is `manageable`, and must be cleaned before it is deployed",
                detail("node")
            ),
            hint,
        )
    })
}
