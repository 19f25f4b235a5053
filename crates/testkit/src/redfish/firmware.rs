//! Simulated firmware: pending BIOS settings, secure boot and asynchronous updates.

use std::sync::Arc;

use http::StatusCode;
use serde_json::{Value, json};

use super::service::{Reply, Service};
use super::shape::{SYSTEM, link};
use super::{RedfishBmc, refusal};

/// The BIOS with its settings.
pub const BIOS: &str = "/redfish/v1/Systems/1/Bios";
/// The settings that apply at the next boot.
const NEXT: &str = "/redfish/v1/Systems/1/Bios/Settings";
const SECURE_BOOT: &str = "/redfish/v1/Systems/1/SecureBoot";
const REGISTRIES: &str = "/redfish/v1/Registries";
const UPDATES: &str = "/redfish/v1/UpdateService";
const INVENTORY: &str = "/redfish/v1/UpdateService/FirmwareInventory";
const TASK: &str = "/redfish/v1/TaskService/Tasks/1";

/// The factory defaults.
fn usual() -> Value {
    json!({"ProcTurboMode": "Enabled", "NumCores": 10, "QuietBoot": true, "SysPassword": null})
}

impl RedfishBmc {
    /// Adds the firmware resources. They are optional, so that large fleets can omit them.
    pub fn has_firmware(&self) {
        let bios = json!({
            "Attributes": usual(),
            "AttributeRegistry": "BiosAttributeRegistry.v1_0_3",
            "@Redfish.Settings": {"SettingsObject": link(NEXT), "SupportedApplyTimes": ["OnReset"]},
            "Actions": {"#Bios.ResetBios": {"target": format!("{BIOS}/Actions/Bios.ResetBios")}},
        });
        let update = format!("{UPDATES}/Actions/UpdateService.SimpleUpdate");
        let updates = json!({
            "FirmwareInventory": link(INVENTORY),
            "Actions": {"#UpdateService.SimpleUpdate": {
                "target": update, "TransferProtocol@Redfish.AllowableValues": ["HTTP", "HTTPS"],
            }},
        });
        let part = |id: &str| format!("{INVENTORY}/{id}");
        let file = format!("{REGISTRIES}/BiosAttributeRegistry");
        let resources = [
            (BIOS.to_owned(), bios),
            (REGISTRIES.to_owned(), json!({"Members": [link(&file)]})),
            (
                file,
                json!({"Registry": "BiosAttributeRegistry.1.0", "Location": [{"Uri": format!("{BIOS}/Registry")}]}),
            ),
            (
                format!("{BIOS}/Registry"),
                json!({"RegistryEntries": {"Attributes": [
                    {"AttributeName": "NumCores", "Type": "Integer", "LowerBound": 1, "UpperBound": 20},
                    {"AttributeName": "ProcTurboMode", "Type": "Enumeration", "Value": [{"ValueName": "Enabled"}, {"ValueName": "Disabled"}]},
                ]}}),
            ),
            (NEXT.to_owned(), json!({"Attributes": {}})),
            (SECURE_BOOT.to_owned(), json!({"SecureBootEnable": false})),
            (UPDATES.to_owned(), updates),
            (INVENTORY.to_owned(), json!({"Members": [link(&part("BIOS")), link(&part("NIC.2"))]})),
            (part("BIOS"), json!({"Id": "BIOS", "Name": "System BIOS", "Version": "1.0"})),
            (part("NIC.2"), json!({"Id": "NIC.2", "Name": "Empty slot"})),
        ];
        let resources = resources.into_iter().map(|(path, value)| (path, value.into()));
        self.service().resources.extend(resources);
        self.bend("/redfish/v1/", "/Registries", link(REGISTRIES));
        self.bend(SYSTEM, "/Bios", link(BIOS));
        self.bend(SYSTEM, "/SecureBoot", link(SECURE_BOOT));
        self.bend("/redfish/v1/", "/UpdateService", link(UPDATES));
    }
}

impl Service {
    fn set(&mut self, path: &str, key: &str, value: Value) {
        if let Some(resource) = self.resources.get_mut(path) {
            Arc::make_mut(resource)[key] = value;
        }
    }

    /// Applies the pending BIOS settings at boot.
    pub(super) fn start_firmware(&mut self) {
        let next = self.resources.get(NEXT).and_then(|it| it["Attributes"].as_object().cloned());
        let Some(bios) = self.resources.get_mut(BIOS) else { return };
        for (name, value) in next.unwrap_or_default() {
            Arc::make_mut(bios)["Attributes"][name] = value;
        }
        self.set(NEXT, "Attributes", json!({}));
    }

    pub(super) fn reset_bios(&mut self) -> Reply {
        self.set(NEXT, "Attributes", usual());
        Reply::done()
    }

    /// An image whose name begins with `bad` fails the update.
    pub(super) fn update_firmware(&mut self, body: &Value) -> Reply {
        let image = body["ImageURI"].as_str().unwrap_or_default();
        let Some(version) = image.rsplit('/').next().filter(|name| !name.is_empty()) else {
            let words = refusal("ImageURI is required");
            return Reply::new(StatusCode::BAD_REQUEST, words);
        };
        let is_bad = version.starts_with("bad");
        let (state, version) = (if is_bad { "Exception" } else { "Completed" }, version.to_owned());
        if let Some(part) = body["Targets"][0].as_str().filter(|_| !is_bad).map(str::to_owned) {
            self.set(&part, "Version", version.into());
        }
        let task = json!({
            "@odata.id": TASK, "TaskState": "Running", "Next": state,
            "Messages": [{"Message": "the image was looked at"}],
        });
        self.resources.insert(TASK.to_owned(), task.clone().into());
        Reply::new(StatusCode::ACCEPTED, task.to_string())
    }

    /// A task completes after its first poll.
    pub(super) fn end_task(&mut self, path: &str) {
        if path == TASK
            && let Some(task) = self.resources.get(TASK)
        {
            let next = task["Next"].clone();
            self.set(TASK, "TaskState", next);
        }
    }
}
