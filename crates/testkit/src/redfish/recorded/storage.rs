//! RAID volumes.

use serde_json::{Value, json};

use super::tree::{check_values, key};
use super::{Handled, Job, Quirk, Recorded, Reply, target};

impl Recorded {
    /// The RAID volumes of all controllers.
    #[must_use]
    pub fn volumes(&self) -> Vec<&Value> {
        let storages = self.tree.members(&self.system()["Storage"]);
        let paths = storages
            .iter()
            .flat_map(|storage| self.tree.members(&self.tree.get(storage)["Volumes"]));
        paths
            .map(|path| self.tree.get(&path))
            .filter(|volume| volume["RAIDType"].as_str().is_some_and(|it| it != "None"))
            .collect()
    }

    /// Whether the controller changes its volumes only at a boot.
    fn stages_volumes(&self, collection: &str) -> bool {
        self.tree.get(collection)["@Redfish.OperationApplyTimeSupport"]["SupportedValues"]
            == json!(["OnReset"])
    }

    pub(super) fn create_volume(&mut self, collection: &str, body: &Value) -> Handled {
        if self.system()["PowerState"] != "On" {
            return Err("The controller is not available while the system is off.".to_owned());
        }
        self.check_changeable(collection)?;
        if self.has_quirk(Quirk::NeedsVolumeName) && !body["Name"].is_string() {
            return Err("The property Name is required.".to_owned());
        }
        let capabilities = &self.tree.get(collection)["@Redfish.CollectionCapabilities"]["Capabilities"]
            [0]["CapabilitiesObject"];
        check_values(self.tree.follow(capabilities), body)?;
        if self.stages_volumes(collection) && body["@Redfish.OperationApplyTime"] != "OnReset" {
            return Err("The controller supports only the apply time OnReset.".to_owned());
        }
        let links = |value: &Value| {
            value
                .as_array()
                .into_iter()
                .flatten()
                .map(|link| key(&target(link)))
                .collect::<Vec<_>>()
        };
        let own = links(&self.tree.get(key(collection).trim_end_matches("/volumes"))["Drives"]);
        let used: Vec<_> =
            self.volumes().iter().flat_map(|volume| links(&volume["Links"]["Drives"])).collect();
        let drives = links(&body["Links"]["Drives"]);
        if drives.is_empty()
            || !body["RAIDType"].is_string()
            || drives.iter().any(|drive| !own.contains(drive) || used.contains(drive))
        {
            return Err(
                "The request needs a RAIDType, and free drives of this controller.".to_owned()
            );
        }
        if drives.iter().any(|it| {
            self.tree.get(it)["Oem"]["Dell"]["DellPhysicalDisk"]["RaidStatus"] == "NonRAID"
        }) {
            return Err("A drive is passed through.".to_owned());
        }
        let smallest =
            drives.iter().filter_map(|drive| self.tree.get(drive)["CapacityBytes"].as_u64()).min();
        let mut volume = json!({"CapacityBytes": smallest, "Name": "Volume"});
        super::merge(&mut volume, body);
        Ok(self.start(
            Job::CreateVolume(collection.to_owned(), volume),
            self.stages_volumes(collection),
        ))
    }

    pub(super) fn delete_volume(&mut self, path: &str) -> Handled {
        let collection = key(path).rsplit_once('/').unwrap_or_default().0.to_owned();
        self.check_changeable(&collection)?;
        Ok(self.start(Job::DeleteVolume(path.to_owned()), self.stages_volumes(&collection)))
    }

    fn check_changeable(&self, collection: &str) -> Result<(), String> {
        if self.tree.get(key(collection).trim_end_matches("/volumes"))["Name"]
            .to_string()
            .contains("NS204i")
        {
            return Err("The mirror of this controller is fixed.".to_owned());
        }
        if self.staged.is_empty() {
            Ok(())
        } else {
            Err("STOR023: A job is already committed.".to_owned())
        }
    }

    pub(super) fn convert_drives(&mut self, body: &Value) -> Reply {
        let ids = body["PDArray"].as_array().cloned().unwrap_or_default();
        let is_named = |path: &&String| {
            path.split_once("/drives/").is_some_and(|it| ids.contains(&it.1.into()))
        };
        for path in self.tree.paths().filter(is_named).cloned().collect::<Vec<_>>() {
            self.tree.edit(&path)["Oem"] = Value::Null;
        }
        Reply::done()
    }
}
