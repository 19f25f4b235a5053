//! Virtual media.

use serde_json::{Value, json};

use super::tree::key;
use super::{Behaviour, Handled, Quirk, Recorded, Reply, merge, not_allowed, target};
use crate::redfish::drive;

const INSERT: &str = "#VirtualMedia.InsertMedia";
const EJECT: &str = "#VirtualMedia.EjectMedia";

impl Recorded {
    /// The paths of the virtual drives.
    #[must_use]
    pub fn drives(&self) -> Vec<String> {
        let own = self.tree.members(&self.system()["VirtualMedia"]);
        if own.is_empty() {
            self.tree.members(&self.tree.get(&self.manager())["VirtualMedia"])
        } else {
            own
        }
    }

    /// The URLs of the inserted media.
    #[must_use]
    pub fn media(&self) -> Vec<String> {
        self.inserted().filter_map(|drive| Some(drive["Image"].as_str()?.to_owned())).collect()
    }

    fn inserted(&self) -> impl Iterator<Item = &Value> {
        self.drives()
            .into_iter()
            .map(|path| self.tree.get(&path))
            .filter(|drive| drive["Inserted"] == true)
    }

    /// The ISO that the machine would boot.
    pub(super) fn cd(&self) -> Option<String> {
        let takes_cd = |drive: &&Value| {
            drive["MediaTypes"].as_array().is_none_or(|types| types.iter().any(|it| it == "CD"))
        };
        self.inserted()
            .filter(takes_cd)
            .filter_map(|drive| drive["Image"].as_str())
            .find(|image| image.ends_with(".iso"))
            .map(str::to_owned)
    }

    pub(super) fn patch_drive(&mut self, path: &str, body: &Value) -> Handled {
        let drive = self.tree.get(path);
        if drive["Actions"].get(INSERT).is_some()
            || drive["Actions"].get(EJECT).is_some()
            || drive["Oem"]["Huawei"].is_object()
        {
            return Ok(not_allowed());
        }
        if self.has_quirk(Quirk::PatchesImageOnly) && body.get("Inserted").is_some() {
            return Err("The property Inserted is unknown.".to_owned());
        }
        if body["Image"].is_null() {
            Ok(self.eject(path))
        } else {
            self.insert(path, &body["Image"])
        }
    }

    pub(super) fn insert_by_action(&mut self, path: &str, body: &Value) -> Handled {
        if self.has(Behaviour::NeedsMediaCredentials)
            && (body.get("UserName").is_none() || body.get("Password").is_none())
        {
            return Err("The action VirtualMedia.InsertMedia requires the parameter UserName to be present in the request body.".to_owned());
        }
        if !self.has(Behaviour::InsertsByTask) {
            return self.insert(path, &body["Image"]);
        }
        if body["Image"].as_str().is_some_and(|image| image.contains("missing")) {
            return Ok(self.task("Exception", "The image was not found.").1);
        }
        self.insert(path, &body["Image"])?;
        Ok(self.task("Completed", "The image is attached.").1)
    }

    pub(super) fn insert(&mut self, path: &str, image: &Value) -> Handled {
        let (drive, url) =
            (self.tree.get(path), image.as_str().ok_or("The parameter Image is missing.")?);
        let id = drive["Id"].as_str().unwrap_or_default();
        let is_first = self.drives().first().is_some_and(|first| key(first) == key(path));
        let refusals = [
            (drive["Inserted"] == true, "The drive is in use."),
            (
                self.has(Behaviour::OnlyExternalDrives) && !id.starts_with("EXT"),
                "This drive takes no remote image.",
            ),
            (
                self.has(Behaviour::FirstDriveRefuses) && is_first,
                "This drive is reserved for the KVM console.",
            ),
            (
                self.has(Behaviour::NeedsHttpsMedia) && !url.starts_with("https://"),
                "The resource is in a format that is not recognized.",
            ),
            (
                self.has(Behaviour::NeedsImgSuffix)
                    && id == "RemovableDisk"
                    && !url.ends_with(".img"),
                "The image must be an IMG file.",
            ),
        ];
        if let Some((_, message)) = refusals.iter().find(|(applies, _)| *applies) {
            return Err((*message).to_owned());
        }
        merge(self.tree.edit(path), &json!({"Image": url, "Inserted": true}));
        self.swap_action(path, INSERT, EJECT);
        Ok(Reply::done())
    }

    pub(super) fn eject(&mut self, path: &str) -> Reply {
        merge(self.tree.edit(path), &json!({"Image": null, "Inserted": false}));
        self.swap_action(path, EJECT, INSERT);
        Reply::done()
    }

    fn swap_action(&mut self, path: &str, from: &str, to: &str) {
        if self.has(Behaviour::ListsOneAction) && self.tree.get(path)["Actions"].get(from).is_some()
        {
            self.tree.edit(path)["Actions"] = json!({to: drive(path)["Actions"][to]});
        }
    }

    /// AMI then has as many CD drives as `CDInstances` says.
    pub(super) fn enable_remote_media(&mut self, body: &Value) -> Handled {
        if body["RMediaState"] != "Enable" {
            return Err("RMediaState must be Enable.".to_owned());
        }
        let manager = self.tree.get(&self.manager());
        let (collection, count) = (
            target(&manager["VirtualMedia"]),
            manager["Oem"]["Ami"]["VirtualMedia"]["CDInstances"].as_u64(),
        );
        for number in 1..=count.unwrap_or(1) {
            let id = format!("CD{number}");
            self.tree.add_member(&collection, &id, drive(&format!("{collection}/{id}")));
        }
        Ok(Reply::done())
    }
}
