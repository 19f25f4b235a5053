//! Fuzzes OCI manifests and indices: results and errors stay short for any input.

#![no_main]

use bessemer_image::oci::{Document, Refused};
use bessemer_image_fuzz::target;

/// Longest message that a user should have to read.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

target!(|content| {
    let check = |refused: Refused| assert!(refused.to_string().len() <= MESSAGE_BYTES_MAX);
    match Document::parse(content) {
        Ok(document) => {
            let _ = document.image_for(None).map_err(check);
            let _ = document.image_for(Some("x86_64")).map_err(check);
            let _ = document.only_layer().map_err(check);
            let _ = document.check_container().map_err(check);
        }
        Err(refused) => check(refused),
    }
});
