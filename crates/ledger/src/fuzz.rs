//! Fuzzes the readers of the log, of the blocks in event files, and of backups. The first byte of an
//! input chooses the reader. Checksums are computed afresh, so that the rest is parsed.

use std::path::Path;

use bessemer_domain::EventHash;
use ring::digest::{SHA256, digest};

use crate::{backup, log, store};

const HEADER: &str = concat!(
    r#"{"format":"bessemer-backup","version":1,"#,
    r#""cluster_id":"00000000-0000-0000-0000-000000000000","restoration":null,"revision":4,"#,
    r#""hash":"HASH","at":1,"member_id":1,"members":[[1,{"address":"a:1"}]],"software":"0.3.0"}"#,
);
const EVENTS: &str = include_str!("../../domain/tests/core/frozen/upgrade/events.jsonl");
const STATE: &str = r#"{"nodes":{},"tip":{"revision":4,"hash":"HASH"}}"#;

#[test]
fn fuzz_ledger() {
    let seeds = [
        [vec![0], log::fuzz::seed()].concat(),
        [vec![1], store::fuzz::seed()].concat(),
        format!("\x02{HEADER}\n{EVENTS}{STATE}").into_bytes(),
    ];
    bessemer_fuzz::check(&seeds, |input| {
        let Some((choice, bytes)) = input.split_first() else { return };
        match choice % 3 {
            0 => log::fuzz::replay(bytes),
            1 => store::fuzz::read_block(bytes),
            _ => verify_backup(&String::from_utf8_lossy(bytes)),
        }
    });
}

/// The lines are a header, the records of events, and a state. `HASH` stands for the last event's.
fn verify_backup(text: &str) {
    let lines: Vec<_> = text.lines().collect();
    let [header, records @ .., state] = &lines[..] else { return };
    let mut hash = EventHash::default();
    let mut events = String::new();
    for record in records {
        hash = hash.chain(record.as_bytes());
        events.push_str(&format!("{hash} {record}\n"));
    }
    let body = format!("{header}\n{events}{state}\n").replace("HASH", &hash.to_string());
    let sha256 = hex::encode(digest(&SHA256, body.as_bytes()));
    let file = format!("{body}{{\"sha256\":\"{sha256}\"}}\n");
    let _ = backup::verify_from(Path::new("backup"), file.as_bytes());
}
