//! The table of node keys, and the page that is generated from it.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

use bessemer_domain::model::secret::holds_secret;
use bessemer_domain::node::{KEYS, Support};

use crate::generated::assert_stored;

const INTRODUCTION: &str = "\
# Node keys

<!-- Generated from crates/domain/src/node/keys.tsv by `BLESS=1 cargo test -p bessemer-domain node_keys`. -->

The keys of `driver_info`, `instance_info` and `properties` that have a meaning in Bessemer or in Ironic.

- **Honoured** keys have the effect described.
- **Unsupported** keys have no effect. `bessemer node validate` and `bessemer doctor` report them, unless the value is empty or
  means the same as leaving the key out.
- **Harmless** keys have no effect, and need none.
- **Secret** keys are [masked and sealed](security.md#secrets-of-nodes).

Other keys are stored and otherwise ignored. A probable misspelling, a key in the wrong section and an unusable value are stored too, but
every change, preview and operation of the node warns of them; REST does so in the `Warning` header of a creation or a change. A `*`
stands for any ending. `capabilities` is a key of both `properties` and `instance_info`.
";

#[test]
fn page_is_up_to_date() {
    let mut page = INTRODUCTION.to_owned();
    for section in ["driver_info", "instance_info", "properties", "capabilities"] {
        write!(
            page,
            "\n## `{section}`\n\n| key | support | effect or alternative |\n|---|---|---|\n"
        )
        .unwrap();
        for key in KEYS.iter().filter(|key| key.section == section) {
            let support = match key.support {
                Support::Honoured => "honoured",
                Support::Unsupported => "unsupported",
                Support::Harmless => "harmless",
            };
            let secret = if holds_secret(key.name) { ", secret" } else { "" };
            writeln!(
                page,
                "| `{}` | {support}{secret} | {} |",
                key.name,
                key.note.replace('|', "\\|")
            )
            .unwrap();
        }
    }
    assert_eq!(page.lines().filter(|line| line.starts_with("| `")).count(), KEYS.len());
    assert_stored(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/node-keys.md"),
        &page,
    );
}

#[test]
fn each_key_has_one_row() {
    let mut seen = BTreeSet::new();
    for key in KEYS.iter() {
        assert!(seen.insert((key.section, key.name)), "{key:?}");
    }
}
