//! Generates the published JSON Schema of event records, and checks it against the frozen events.

use std::borrow::Cow;
use std::path::Path;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

use crate::machine::{EventRecord, Subject};
use crate::model::EventHash;
use crate::network::port::MacAddress;

/// Relative to this crate.
const FILE: &str = "../../docs/schemas/events-v1.json";

macro_rules! as_text {
    ($($name:ident: $pattern:literal),+) => {$(
        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({"type": "string", "pattern": $pattern})
            }
        }
    )+};
}

as_text!(EventHash: "^[0-9a-f]{64}$", MacAddress: "^([0-9a-f]{2}:){5}[0-9a-f]{2}$", Subject: "^[a-z_]+(/.+)?$");

/// Matches a variant that a later version adds, but not a known one with wrong data.
fn later_variant(variants: &[Value]) -> Value {
    let description = "Added by a later version.";
    let mut properties = variants[0]["properties"].as_object().into_iter().flatten();
    if let Some((tag, _)) = properties.find(|(_, it)| it.get("const").is_some()) {
        let known: Vec<_> = variants.iter().map(|it| &it["properties"][tag]["const"]).collect();
        let other = json!({"type": "string", "not": {"enum": known}});
        return json!({
            "description": description,
            "type": "object",
            "properties": {tag: other},
            "required": [tag],
        });
    }
    let names: Vec<_> = variants.iter().filter_map(|it| it.get("const")).collect();
    let keys = variants.iter().filter_map(|it| it.get("required"));
    let mut known: Vec<_> = keys.map(|key| json!({"type": "object", "required": key})).collect();
    let kind = if known.is_empty() { json!("string") } else { json!(["string", "object"]) };
    known.extend((!names.is_empty()).then(|| json!({"enum": names})));
    json!({"description": description, "type": kind, "not": {"anyOf": known}})
}

fn schema() -> Value {
    let mut settings = SchemaSettings::draft2020_12().for_serialize();
    // Later versions add fields.
    settings.transforms.push(Box::new(schemars::transform::RecursiveTransform(
        |schema: &mut Schema| {
            if schema.get("additionalProperties") == Some(&json!(false)) {
                schema.remove("additionalProperties");
            }
            if let Some(Value::Array(variants)) = schema.get_mut("oneOf") {
                variants.push(later_variant(variants));
            }
        },
    )));
    let mut schema = settings.into_generator().into_root_schema_for::<EventRecord>().to_value();
    schema["$id"] = "urn:bessemer:events:1".into();
    schema
}

#[test]
fn the_published_schema_is_current() {
    let (path, text) =
        (Path::new(env!("CARGO_MANIFEST_DIR")).join(FILE), format!("{:#}\n", schema()));
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == text,
        "run `BLESS=1 cargo test -p bessemer-domain --lib schema`"
    );
}

#[test]
fn every_frozen_event_matches_the_schema() {
    let (mut compiler, mut schemas) = (boon::Compiler::new(), boon::Schemas::new());
    compiler.add_resource("urn:bessemer:events:1", schema()).unwrap();
    let index = compiler.compile("urn:bessemer:events:1", &mut schemas).unwrap();
    let mut count = 0;
    for scenario in
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/core/frozen").read_dir().unwrap()
    {
        for line in
            std::fs::read_to_string(scenario.unwrap().path().join("events.jsonl")).unwrap().lines()
        {
            let mut record: Value = serde_json::from_str(line).unwrap();
            if let Err(error) = schemas.validate(&record, index) {
                panic!("{line}: {error:#}");
            }
            if record["event"]["type"] == "node.provision_state_changed" {
                record["event"]["data"]["to"] = "a later state".into();
                assert!(schemas.validate(&record, index).is_ok(), "{line}");
            }
            record["event"]["data"] = "wrong".into();
            assert!(schemas.validate(&record, index).is_err(), "{line}");
            record["event"] = json!({"type": "node.of_a_later_version", "data": {"key": 1}});
            assert!(schemas.validate(&record, index).is_ok(), "{line}");
            count += 1;
        }
    }
    assert!(count > 500, "{count}");
}
