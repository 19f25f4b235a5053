//! RAID volumes.

use serde_json::{Value, json};

use super::tree::{check_values, key};
use super::{Handled, Job, Recorded, Reply, target};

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
        let smallest =
            drives.iter().filter_map(|drive| self.tree.get(drive)["CapacityBytes"].as_u64()).min();
        let mut volume = json!({"CapacityBytes": smallest, "Name": "Volume"});
        super::merge(&mut volume, body);
        Ok(self.start(
            Job::CreateVolume(collection.to_owned(), volume),
            self.stages_volumes(collection),
        ))
    }

    pub(super) fn delete_volume(&mut self, path: &str) -> Reply {
        let collection = key(path).rsplit_once('/').unwrap_or_default().0.to_owned();
        self.start(Job::DeleteVolume(path.to_owned()), self.stages_volumes(&collection))
    }
}
