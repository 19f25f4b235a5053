//! Fuzzes the small parsers of what registries, other servers and callers send. Each gets every
//! input.

use crate::fetch::{download, refusal};
use crate::registry::{Challenge, PullSecret, Reference};
use crate::serve::range::{self, Wanted};

const SEEDS: [&str; 9] = [
    r#"Bearer realm="https://auth.example/token",service=registry,scope="repository:a/b:pull""#,
    "Docker.io/debian:v1.0-x",
    "[::1]:5000/a/b.c@sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
    "bWU6YTpiCg==",
    "bytes=90-500",
    "bytes=-10",
    "bytes 5-9/10",
    "<?xml?><Error><Code>Wrong</Code><Message>not &apos;eu&apos;</Message></Error>",
    r#"{"errors":[{"code":"DENIED","message":"bad\nword at http://h/x?a=1"}]}"#,
];

#[test]
fn fuzz_registry_and_http() {
    bessemer_fuzz::check_text(&SEEDS, |text| {
        if let Some(challenge) = Challenge::parse(text) {
            assert!(matches!(challenge.token_url().scheme(), "http" | "https"));
        }
        if let Ok(reference) = Reference::parse(text) {
            let version = reference.version.to_string();
            let separator = if version.contains(':') { '@' } else { ':' };
            let written =
                format!("{}/{}{separator}{version}", reference.host, reference.repository);
            assert_eq!(Reference::parse(&written).ok(), Some(reference));
        }
        if let Wanted::Part(part) = range::parse(Some(text), 100) {
            assert!(part.start < part.end && part.end <= 100, "{part:?}");
        }
        if let Some(reason) = refusal::quote(text, &["word".to_owned()]) {
            assert!(!reason.contains(char::is_control), "{reason:?}");
        }
        let _ = download::content_range(text);
        let _ = PullSecret(text.to_owned()).login();
    });
}
