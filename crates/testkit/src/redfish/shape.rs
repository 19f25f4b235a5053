//! Vendor variations of the Redfish schemas.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

use super::RedfishBmc;

/// The machine.
pub const SYSTEM: &str = "/redfish/v1/Systems/1";
/// Its virtual drive for CDs, in the usual shape.
pub const CD: &str = "/redfish/v1/Systems/1/VirtualMedia/Cd";

const ALLOWED_SOURCES: &str = "/Boot/BootSourceOverrideTarget@Redfish.AllowableValues";

/// A family of BMCs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// The most common behaviour, and the default.
    Usual,
    /// The CD is on USB, and all settings are required in each request.
    Supermicro,
    /// The drives are the manager's, as before Redfish 2021, and show a medium only after a while.
    MediaOfManager,
    /// A drive without actions, which is patched.
    PatchedDrive,
    /// Changes need the weak `ETag` that was read, in its strong form.
    StrictEtag,
}

impl Shape {
    pub const ALL: [Self; 5] =
        [Self::Usual, Self::Supermicro, Self::MediaOfManager, Self::PatchedDrive, Self::StrictEtag];

    pub(super) fn bend(self, bmc: &RedfishBmc) {
        match self {
            Self::Usual => {}
            Self::Supermicro => {
                bmc.bend(SYSTEM, "/Manufacturer", json!("Super Micro / Supermicro"));
                bmc.bend(SYSTEM, "/Boot/BootSourceOverrideEnabled", json!("Once"));
                bmc.bend(SYSTEM, ALLOWED_SOURCES, json!(["None", "Cd", "UsbCd", "Hdd"]));
            }
            Self::MediaOfManager => {
                let manager = "/redfish/v1/Managers/1";
                let media = format!("{manager}/VirtualMedia");
                let (floppy, cd) = (format!("{media}/1"), format!("{media}/2"));
                bmc.bend(SYSTEM, "/VirtualMedia", Value::Null);
                bmc.bend(manager, "/VirtualMedia", link(&media));
                bmc.bend(&media, "/Members", json!([link(&floppy), link(&cd)]));
                bmc.bend(&floppy, "/MediaTypes", json!(["Floppy", "USBStick"]));
                let mut service = bmc.service();
                service.resources.insert(cd.clone(), drive(&cd).into());
                service.looks_until_shown = 2;
            }
            Self::PatchedDrive => {
                bmc.bend(CD, "/Actions", Value::Null);
                bmc.bend(CD, "/Inserted", Value::Null);
            }
            Self::StrictEtag => {
                bmc.bend(SYSTEM, "/@odata.etag", json!("W/\"7\""));
                bmc.service().if_match = Some("\"7\"");
            }
        }
    }
}

/// A link to a resource.
pub(super) fn link(path: &str) -> Value {
    json!({"@odata.id": path})
}

/// An empty drive for CDs.
#[must_use]
pub fn drive(path: &str) -> Value {
    json!({
        "MediaTypes": ["CD", "DVD"], "Image": "", "Inserted": false,
        "Actions": {
            "#VirtualMedia.InsertMedia": {"target": format!("{path}/Actions/VirtualMedia.InsertMedia")},
            "#VirtualMedia.EjectMedia": {"target": format!("{path}/Actions/VirtualMedia.EjectMedia")},
        },
    })
}

/// The resources of a machine that is off. BMCs share them until they are changed.
pub(super) fn usual() -> BTreeMap<String, Arc<Value>> {
    let resources = [
        (
            "/redfish/v1/",
            json!({
                "Systems": link("/redfish/v1/Systems"),
                "Links": {"Sessions": link("/redfish/v1/SessionService/Sessions")},
            }),
        ),
        ("/redfish/v1/Systems", json!({"Members": [link(SYSTEM)]})),
        (
            SYSTEM,
            json!({
                "PowerState": "Off",
                "Boot": {
                    "BootSourceOverrideEnabled": "Disabled",
                    "BootSourceOverrideTarget": "None",
                    "BootSourceOverrideTarget@Redfish.AllowableValues": ["None", "Pxe", "Cd", "Hdd"],
                    "BootSourceOverrideMode": "UEFI",
                },
                "VirtualMedia": link("/redfish/v1/Systems/1/VirtualMedia"),
                "Links": {"ManagedBy": [link("/redfish/v1/Managers/1")]},
                "Actions": {"#ComputerSystem.Reset": {
                    "target": "/redfish/v1/Systems/1/Actions/ComputerSystem.Reset",
                    "ResetType@Redfish.AllowableValues": ["On", "ForceOff", "ForceRestart"],
                }},
            }),
        ),
        ("/redfish/v1/Systems/1/VirtualMedia", json!({"Members": [link(CD)]})),
        ("/redfish/v1/Managers/1", json!({})),
        (CD, drive(CD)),
    ];
    resources.into_iter().map(|(path, value)| (path.to_owned(), value.into())).collect()
}
