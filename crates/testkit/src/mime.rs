//! Reads a MIME message as cloud-init does, with Python's parser.

use std::process::Command;

const READ: &str = "
import email, json, sys
parts = [it for it in email.message_from_string(sys.argv[1]).walk() if not it.is_multipart()]
print(json.dumps([it.get_payload(decode=True).decode() for it in parts]))";

/// The decoded text of each part, in order.
///
/// # Panics
/// If Python cannot read the message.
#[must_use]
pub fn mime_parts(message: &str) -> Vec<String> {
    let output = Command::new("python3").args(["-c", READ, message]).output();
    let output = output.expect("python3 is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("the program prints a list of texts")
}
