//! Reduces the entries of a BMC's logs for the archive. Any other property, of the standard or of a
//! vendor, may name an account or its address.

use serde_json::{Map, Value};

const KEPT: [&str; 6] = ["@odata.id", "@odata.type", "Id", "Created", "EntryType", "Severity"];

/// Reduces an entry, or the members of a collection of them. Other objects stay as they are.
pub(super) fn reduce(object: &mut Map<String, Value>) {
    let text = |name| object.get(name).and_then(Value::as_str).unwrap_or_default().to_lowercase();
    let path = text("@odata.id");
    let kind = text("@odata.type");
    let keep = |entry: &mut Map<String, Value>| entry.retain(|name, _| KEPT.contains(&&**name));
    if path.trim_end_matches('/').ends_with("/entries") || kind.contains("logentrycollection") {
        let lists = object.values_mut().filter_map(Value::as_array_mut);
        lists.flatten().filter_map(Value::as_object_mut).for_each(keep);
    } else if path.contains("/entries/")
        || kind.contains("logentry")
        || ["Created", "EntryType"].iter().any(|it| object.contains_key(*it))
    {
        keep(object);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn reduced(mut value: Value) -> Value {
        reduce(value.as_object_mut().unwrap());
        value
    }

    #[test]
    fn entry_keeps_only_the_listed_properties() {
        let entry =
            json!({"Id": "1", "EntryType": "Oem", "Message": "ada", "Oem": {"User": "ada"}});
        assert_eq!(reduced(entry), json!({"Id": "1", "EntryType": "Oem"}));
        let path = "/redfish/v1/Managers/1/LogServices/1/Entries";
        let log = json!({"@odata.id": path, "Members": [{"Id": "1", "Username": "ada"}]});
        assert_eq!(reduced(log), json!({"@odata.id": path, "Members": [{"Id": "1"}]}));
        let system = json!({"Id": "1", "Oem": {"Model": "a"}});
        assert_eq!(reduced(system.clone()), system);
    }
}
