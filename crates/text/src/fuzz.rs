//! Fuzzes the readers of text, YAML and user data, and the masking of URLs. Each gets every input.

use crate::yaml::{self, MergeKeyPolicy};
use crate::{decode, decode_lossy, first_boot, legacy, redact, user_data, without_value};

const SEEDS: [&[u8]; 9] = [
    b"# Owned by ops.\n---\n#cloud-config\nusers: [default, {name: ops}]\ndisable_root: no\n",
    b"#cloud-config\r\nusers:\r\n- name: ops\r\nruncmd:\r\n- |\r\n  id\r\na: !!binary aGk=\r\n",
    b"## template: jinja\n#cloud-config\nallow_public_ssh_keys: false\n",
    b"\xc3\xa9: &v 22.10\nb: &b {os: *v, c: [0x1F, True]}\nn: {<<: *b, c: .inf}\n---\n1e5",
    b"\xef\xbb\xbf#!/bin/sh\r\nid\r\n",
    b"\xff\xfea\0:\0 \x001\0\r\0\n\0",
    br#"{"ignition": {"version": "3.4.0"}, "url": "https://u:p/w@h/x?s=1,oci://[::1]:5/a"}"#,
    b"BMC b: GET /: <a>http://c1/v1/config-drives/0b5c3a1e-7e0f-4c55-9d0b-6f1f6c1d2e3f/\
      11111111-2222-4333-8444-555555555555.img</a>; last: x; then: y",
    b"invalid type: string \"hunter2\", expected a map",
];

#[test]
fn fuzz_text() {
    bessemer_fuzz::check(&SEEDS, |bytes| {
        let text = decode_lossy(bytes);
        if let Ok(strict) = decode(bytes) {
            assert_eq!(strict, text);
        }
        let _ = yaml::documents(&text, MergeKeyPolicy::Merge, |it| it.written.into());
        let _ = user_data::checked(bytes.to_vec());
        let _ = first_boot::examine(bytes, &["ssh-ed25519 AAAAC3 me"]);
        for masked in [redact::text(&text), redact::markup(&text)] {
            assert!(masked == text || text.contains("://"), "{masked}");
        }
        let _ = without_value(&text);
        let _ = legacy::without_contexts(legacy::cause_in(&text));
    });
}
