//! `node set --protect-disk`.

use bessemer_proto::v1::{Node, UpdateNodeRequest};
use prost_types::value::Kind;
use prost_types::{ListValue, Value};
use serde_json::json;

use crate::arguments::to_proto;
use crate::commands::disk_argument::Disk;

const KEY: &str = "skip_block_devices";

/// The path of the protected disks in a field mask.
pub(super) const PATH: &str = "spec.properties.skip_block_devices";

/// Makes the request protect the disks in addition to those that `node` protects. Returns
/// whether any of them is new.
pub(super) fn add(request: &mut UpdateNodeRequest, node: &Node, disks: &[Disk]) -> bool {
    if disks.is_empty() {
        return false;
    }
    let stored = node.spec.as_ref().and_then(|spec| spec.properties.as_ref()?.fields.get(KEY));
    let mut values = match stored.and_then(|it| it.kind.clone()) {
        None | Some(Kind::NullValue(_)) => Vec::new(),
        Some(Kind::ListValue(list)) => list.values,
        // A malformed value may be meant to protect a disk, so it stays, and the server names it.
        kind => vec![Value { kind }],
    };
    let stored_count = values.len();
    for (key, value) in disks.iter().map(Disk::hint) {
        let entry = to_proto(&json!({key: value}));
        if !values.contains(&entry) {
            values.push(entry);
        }
    }
    let is_new = values.len() > stored_count;
    let properties = request.spec.get_or_insert_default().properties.get_or_insert_default();
    let list = Value { kind: Some(Kind::ListValue(ListValue { values })) };
    properties.fields.insert(KEY.to_owned(), list);
    // Otherwise the request could drop a protection that was added since the node was read.
    if request.version == 0 {
        request.version = node.version;
    }
    is_new
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::NodeSpec;

    use super::*;
    use crate::arguments::to_struct;

    #[test]
    fn protection_keeps_earlier_entries_and_repeats_none() {
        let spec = |list: serde_json::Value| {
            let properties = Some(to_struct(json!({KEY: list}).as_object().unwrap()));
            Some(NodeSpec { properties, ..NodeSpec::default() })
        };
        let disks = ["A", "0815", "wwn=0x5"].map(|it| it.parse().unwrap());
        let stored = json!([{"size": 8}, {"serial": "A"}]);
        let node = Node { spec: spec(stored), version: 7, ..Node::default() };
        let mut request = UpdateNodeRequest::default();
        assert!(!add(&mut request.clone(), &node, &disks[..1]));
        assert!(add(&mut request, &node, &disks));
        let all = json!([{"size": 8}, {"serial": "A"}, {"serial": "0815"}, {"wwn": "0x5"}]);
        assert_eq!((request.spec, request.version), (spec(all), 7));
    }
}
