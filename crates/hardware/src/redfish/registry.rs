//! The BIOS attribute registry (DSP0268, `AttributeRegistry`).

use serde_json::{Map, Value};

use super::resource::Resource;
use super::service::Service;
use crate::HardwareError;

/// Redfish's properties of an attribute, and Ironic's names for them.
const PROPERTIES: [(&str, &str); 8] = [
    ("Type", "attribute_type"),
    ("LowerBound", "lower_bound"),
    ("UpperBound", "upper_bound"),
    ("MinLength", "min_length"),
    ("MaxLength", "max_length"),
    ("ReadOnly", "read_only"),
    ("ResetRequired", "reset_required"),
    ("IsSystemUniqueProperty", "unique"),
];

pub(super) async fn read(
    service: &Service,
    system: &Resource,
) -> Result<Map<String, Value>, HardwareError> {
    let Some(bios) = super::firmware::bios(service, system).await? else { return Ok(Map::new()) };
    let root = service.root().await?;
    let (Some(name), Some(files)) =
        (bios.text("/AttributeRegistry")?, service.linked(&root, "/Registries").await?)
    else {
        return Ok(Map::new());
    };
    // BMCs disagree on whether a file's id includes the version.
    let stem = |name: &str| name.split('.').next().unwrap_or_default().to_owned();
    let mut paths = service.member_paths(files).await?;
    paths.sort_by_key(|path| !path.contains(&stem(name)));
    for path in paths {
        let Some(file) = service.find(&path).await? else { continue };
        if ![file.text("/Registry")?, file.text("/Id")?]
            .into_iter()
            .flatten()
            .any(|id| stem(id) == stem(name))
        {
            continue;
        }
        let mut locations = file.body["Location"].as_array().into_iter().flatten();
        let Some(uri) = locations.find_map(|location| location["Uri"].as_str()) else { continue };
        if let Some(registry) = service.find(uri).await? {
            return Ok(entries(&registry.body, &bios.body["Attributes"]));
        }
    }
    Ok(Map::new())
}

/// The entries of the settings that the BIOS has.
fn entries(registry: &Value, settings: &Value) -> Map<String, Value> {
    let entry = |attribute: &Value| {
        let name =
            attribute["AttributeName"].as_str().filter(|name| settings.get(name).is_some())?;
        let known = PROPERTIES
            .iter()
            .filter_map(|(from, to)| Some(((*to).to_owned(), attribute.get(from)?.clone())));
        let mut entry: Map<_, _> = known.collect();
        if let Some(values) = attribute["Value"].as_array() {
            entry.insert(
                "allowable_values".to_owned(),
                values.iter().map(|value| value["ValueName"].clone()).collect(),
            );
        }
        Some((name.to_owned(), entry.into()))
    };
    registry["RegistryEntries"]["Attributes"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(entry)
        .collect()
}
