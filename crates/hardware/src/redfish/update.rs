//! Firmware components and their updates (DSP0268, `UpdateService`).

use futures::{StreamExt, stream};
use reqwest::Body;
use serde_json::{Value, json};

use super::action::{Action, protocol_of};
use crate::firmware::SPARE_WORDS;

use super::resource::{Resource, same_path};
use super::service::Service;
use super::{Machine, flash};
use crate::{FenceCheck, FirmwareFile, HardwareError, StagedTask, Update};

const SIMPLE_UPDATE: &str = "#UpdateService.SimpleUpdate";

/// Separates the parts of an upload. It is too long to occur in an image by chance.
const BOUNDARY: &str = "bessemer-7d1f0c5e9a3b48e6b2d4c8f16a90e753";

/// An entry of the firmware inventory.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Component {
    path: String,
    id: String,
    /// The name by which it is listed.
    pub(super) name: String,
    pub(super) version: String,
    is_spare: bool,
}

/// The ways in which a BMC gets a firmware image.
pub(super) struct Methods {
    updates: Resource,
    /// The BMC fetches a URL.
    pub(super) fetch: Option<Action>,
    /// The path for an upload, and whether it takes a multipart form.
    pub(super) upload: Option<(String, bool)>,
}

impl Methods {
    pub(super) async fn read(service: &Service) -> Result<Self, HardwareError> {
        let updates = service.required(&service.root().await?, "/UpdateService").await?;
        let fetch = match Action::of(&updates, SIMPLE_UPDATE) {
            Some(action) => Some(action.with_info(service).await?),
            None => None,
        };
        let multipart = updates.text("/MultipartHttpPushUri")?.map(|path| (path.to_owned(), true));
        let plain = updates.text("/HttpPushUri")?.map(|path| (path.to_owned(), false));
        if fetch.is_none() && multipart.is_none() && plain.is_none() {
            return Err(updates
                .request
                .failed("the BMC has neither SimpleUpdate nor a URI for uploads", false));
        }
        Ok(Self { updates, fetch, upload: multipart.or(plain) })
    }
}

pub(super) async fn components(
    service: &Service,
    updates: &Resource,
) -> Result<Vec<Component>, HardwareError> {
    let entries = service.members(updates, "/FirmwareInventory").await?;
    let component = |entry: &Resource| Component {
        path: entry.path.clone(),
        id: entry.id(),
        name: entry.label("/Name"),
        version: entry.label("/Version"),
        is_spare: false,
    };
    Ok(named(entries.iter().map(component).collect()))
}

/// Marks spare images, and gives every component a name that tells it from the others.
fn named(mut components: Vec<Component>) -> Vec<Component> {
    // iDRAC lists an installed image again as `Current-…`.
    let ids: Vec<_> = components.iter().map(|component| component.id.clone()).collect();
    components.retain(|it| {
        it.id
            .strip_prefix("Current-")
            .is_none_or(|rest| !ids.contains(&format!("Installed-{rest}")))
    });
    for component in &mut components {
        let (id, name) = (component.id.to_ascii_lowercase(), component.name.to_ascii_lowercase());
        let has = |text: &str, word: &str| {
            text.split(|letter: char| !letter.is_ascii_alphabetic()).any(|it| it == word)
        };
        if let Some(word) = SPARE_WORDS.iter().find(|word| has(&id, word) || has(&name, word)) {
            component.is_spare = true;
            if !has(&name, word) {
                component.name = format!("{} ({word})", component.name);
            }
        }
    }
    let names: Vec<_> = components.iter().map(|component| component.name.clone()).collect();
    for component in &mut components {
        if component.name.is_empty()
            || names.iter().filter(|name| **name == component.name).count() > 1
        {
            component.name.clone_from(&component.id);
        }
    }
    components
}

/// The component with this id or listed name. Without one, the BMC decides by the image.
fn find<'a>(components: &'a [Component], name: &str) -> Option<&'a Component> {
    components
        .iter()
        .find(|it| it.id == name)
        .or_else(|| components.iter().find(|it| it.name == name))
}

/// The machine's system, if its BMC may take that as the target for an update of `component`.
async fn system_target(
    machine: &Machine,
    action: &Action,
    component: &str,
) -> Result<Option<String>, HardwareError> {
    if component.eq_ignore_ascii_case("bmc") || !action.accepts("Targets") {
        return Ok(None);
    }
    let own = machine.system().await?.path;
    Ok(action.allows("Targets", &own).then_some(own))
}

/// Has the BMC fetch and install an image.
pub(super) async fn fetch(
    machine: &Machine,
    component: &str,
    url: &str,
    entitled: FenceCheck<'_>,
) -> Result<Update, HardwareError> {
    let service = &machine.service;
    let Methods { updates, fetch, upload } = Methods::read(service).await?;
    let protocol = protocol_of(url);
    let action = match fetch {
        Some(action) if action.allows("TransferProtocol", &protocol) => action,
        Some(action) if upload.is_none() => {
            let allowed = action.allowed("TransferProtocol").join(", ");
            return Err(updates.request.failed(
                format!("the BMC cannot fetch firmware by {protocol}, only by: {allowed}"),
                false,
            ));
        }
        Some(_) | None => return Ok(Update::NeedsUpload),
    };
    let mut body = json!({"ImageURI": image_uri(&action, url)});
    if action.requires("TransferProtocol") || !action.allowed("TransferProtocol").is_empty() {
        body["TransferProtocol"] = protocol.into();
    }
    let components = components(service, &updates).await?;
    if let Some(target) = find(&components, component) {
        // Cisco lists a sentence in place of paths.
        let mut allowed = action.allowed("Targets");
        allowed.retain(|path| path.starts_with('/') && !path.contains(' '));
        if action.accepts("Targets")
            && (allowed.is_empty() || allowed.iter().any(|path| same_path(path, &target.path)))
        {
            body["Targets"] = json!([target.path]);
        } else if target.is_spare {
            // Without a target, the running image would be replaced.
            return Err(updates.request.failed(
                format!("the BMC does not allow `{component}` as the target of an update"),
                false,
            ));
        }
    }
    // AMI's parameter.
    if let Some(kind) =
        action.allowed("UpdateComponent").iter().find(|kind| kind.eq_ignore_ascii_case(component))
    {
        body["UpdateComponent"] = (*kind).into();
    }
    let mut other = None;
    if body.get("Targets").is_none()
        && let Some(system) = system_target(machine, &action, component).await?
    {
        let targeted = other.insert(body.clone());
        targeted["Targets"] = json!([system]);
        // Without a target, the image could go to another system of the BMC.
        if machine.system_paths().await.is_ok_and(|all| all.len() > 1) {
            std::mem::swap(targeted, &mut body);
        }
    }
    let mut answer = service.post(&action.target, &body, entitled).await?;
    // Some take only components as targets, and some need a target. Neither says so.
    if let Some(other) = other.filter(|_| answer.is_bad_request()) {
        let second = service.post(&action.target, &other, entitled).await?;
        if other.get("Targets").is_none() || !second.is_bad_request() {
            answer = second;
        }
    }
    Ok(flash::follow(service, &updates, &components, answer)
        .await?
        .map_or(Update::Done, Update::Staged))
}

/// Sends an image (DSP0266 12.6.2).
pub(super) async fn upload(
    service: &Service,
    component: &str,
    file: FirmwareFile,
    entitled: FenceCheck<'_>,
) -> Result<Option<StagedTask>, HardwareError> {
    let Methods { updates, upload, .. } = Methods::read(service).await?;
    let (path, is_multipart) = updates.required("/MultipartHttpPushUri", upload, false)?;
    let components = components(service, &updates).await?;
    let (content_type, head, tail) = if is_multipart {
        let parameters = json!({"Targets": upload_targets(service, &components, component).await?});
        (
            format!("multipart/form-data; boundary={BOUNDARY}"),
            form_head(&parameters, &file.name),
            format!("\r\n--{BOUNDARY}--\r\n"),
        )
    } else {
        ("application/octet-stream".to_owned(), String::new(), String::new())
    };
    let size_bytes = (head.len() + tail.len()) as u64 + file.size_bytes;
    let content = stream::iter([Ok(head.into_bytes())])
        .chain(file.content)
        .chain(stream::iter([Ok(tail.into_bytes())]));
    flash::follow(
        service,
        &updates,
        &components,
        service
            .upload(&path, &content_type, (size_bytes, Body::wrap_stream(content)), entitled)
            .await?,
    )
    .await
}

/// A multipart form up to the content of its file.
fn form_head(parameters: &Value, file_name: &str) -> String {
    let name = file_name
        .replace(|letter: char| !letter.is_ascii_alphanumeric() && !".-_".contains(letter), "_");
    format!(
        "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"UpdateParameters\"\r\nContent-Type: application/json\r\n\r\n{parameters}\r\n\
         --{BOUNDARY}\r\nContent-Disposition: form-data; name=\"UpdateFile\"; filename=\"{name}\"\r\n\
         Content-Type: application/octet-stream\r\n\r\n"
    )
}

/// The version of the component with this id or listed name.
pub(super) async fn version(
    service: &Service,
    name: &str,
) -> Result<Option<String>, HardwareError> {
    let Some(updates) = service.linked(&service.root().await?, "/UpdateService").await? else {
        return Ok(None);
    };
    let components = components(service, &updates).await?;
    Ok(find(&components, name).map(|it| it.version.clone()).filter(|it| !it.is_empty()))
}

/// Cisco describes the form `IP:/PATH` in place of allowable values. It has no room for a port.
fn image_uri(action: &Action, url: &str) -> String {
    let omits_scheme = action.allowed("ImageURI").iter().any(|text| text.contains(":/PATH"));
    match url.split_once("://").and_then(|(_, rest)| rest.split_once('/')) {
        Some((host, path)) if omits_scheme => format!("{host}:/{path}"),
        Some(_) | None => url.to_owned(),
    }
}

/// Packages name the running images that they replace, and BMCs refuse most of those as targets.
async fn upload_targets(
    service: &Service,
    components: &[Component],
    name: &str,
) -> Result<Vec<String>, HardwareError> {
    let target = find(components, name);
    if let Some(spare) = target.filter(|it| it.is_spare) {
        return Ok(vec![spare.path.clone()]);
    }
    // On NVIDIA's Grace Blackwell trays, a second controller holds the UEFI and the GPU firmware.
    let id = target.map_or(name, |it| &it.id);
    let is_on_tray = components.iter().any(|it| it.id == "HGX_FW_CPU_0")
        && (id.starts_with("HGX_") || ["UEFI", "bios"].contains(&id));
    let tray = if is_on_tray {
        service.optional("/redfish/v1/Chassis/HGX_Chassis_0").await?
    } else {
        None
    };
    Ok(tray.map(|it| it.path).into_iter().collect())
}

/// Whether a running component has another version. BMCs also list images that they have only
/// received, and hide a component while they write it.
pub(super) fn has_new_version(before: &[Component], now: &[Component]) -> bool {
    now.iter()
        .filter(|it| !it.is_spare && !it.version.is_empty())
        .any(|new| before.iter().any(|old| old.path == new.path && old.version != new.version))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inventory(entries: &[(&str, &str)]) -> Vec<Component> {
        named(
            entries
                .iter()
                .map(|(id, name)| Component {
                    id: (*id).to_owned(),
                    name: (*name).to_owned(),
                    ..Component::default()
                })
                .collect(),
        )
    }

    #[test]
    fn spare_images_and_generic_names_are_told_apart() {
        let components = inventory(&[
            ("Current-1-2.0", "BIOS"),
            ("Installed-1-2.0", "BIOS"),
            ("Previous-1-1.0", "BIOS"),
            ("8", "Redundant System ROM"),
            ("FW_BMC_0", "Software Inventory"),
            ("FW_CPLD_0", "Software Inventory"),
        ]);
        let names: Vec<_> = components.iter().map(|component| component.name.as_str()).collect();
        assert_eq!(
            names,
            ["BIOS", "BIOS (previous)", "Redundant System ROM", "FW_BMC_0", "FW_CPLD_0"]
        );
        assert_eq!(find(&components, "BIOS").unwrap().id, "Installed-1-2.0");
        assert!(find(&components, "Software Inventory").is_none());
    }
}
