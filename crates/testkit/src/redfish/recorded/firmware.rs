//! BIOS settings and firmware updates.

use serde_json::{Value, json};

use super::tree::key;
use super::{Behaviour, Handled, Job, Quirk, Recorded, Reply, merge, not_allowed, target};

const JOB: &str = "/redfish/v1/JobService/Jobs/1";

impl Recorded {
    /// The current BIOS settings.
    #[must_use]
    pub fn bios(&self) -> &Value {
        &self.tree.follow(&self.system()["Bios"])["Attributes"]
    }

    /// The resource that accepts changes to the BIOS settings.
    fn bios_settings(&self) -> String {
        let bios = target(&self.system()["Bios"]);
        let settings = target(&self.tree.get(&bios)["@Redfish.Settings"]["SettingsObject"]);
        if self.tree.get(&settings).is_null() { bios } else { settings }
    }

    pub(super) fn patch_bios(&mut self, path: &str, body: &Value) -> Handled {
        if key(path) != key(&self.bios_settings()) {
            return Ok(not_allowed());
        }
        if self.has_settings_job {
            return Err("SYS011: Pending configuration values are already committed.".to_owned());
        }
        for (name, value) in body["Attributes"].as_object().into_iter().flatten() {
            if std::mem::discriminant(&self.bios()[name]) != std::mem::discriminant(value) {
                return Err(format!("The attribute {name} is unknown or has another type."));
            }
        }
        self.has_settings_job = self.has(Behaviour::NeedsSettingsJob)
            && body["@Redfish.SettingsApplyTime"]["ApplyTime"] == "OnReset";
        if self.has_quirk(Quirk::IgnoresChanges) {
            return Ok(Reply::done());
        }
        merge(
            self.tree.edit(path),
            &json!({"Attributes": body["Attributes"], "Changed": body["Attributes"]}),
        );
        Ok(Reply::done())
    }

    pub(super) fn apply_bios_settings(&mut self) {
        if std::mem::take(&mut self.has_settings_job) || !self.has(Behaviour::NeedsSettingsJob) {
            let changed = self.tree.get(&self.bios_settings())["Changed"].clone();
            if changed.is_object() && !self.has_quirk(Quirk::IgnoresChanges) {
                merge(&mut self.tree.edit(&target(&self.system()["Bios"]))["Attributes"], &changed);
            }
        }
    }

    pub(super) fn clear_jobs(&mut self) -> Reply {
        self.staged.clear();
        self.has_settings_job = false;
        Reply::done()
    }

    /// The update service.
    #[must_use]
    pub fn updates(&self) -> &Value {
        self.tree.follow(&self.tree.get("/redfish/v1")["UpdateService"])
    }

    pub(super) fn simple_update(&mut self, body: &Value) -> Handled {
        let image = body["ImageURI"].as_str().ok_or("The parameter ImageURI is missing.")?;
        let protocol = json!({"TransferProtocol": image.split(':').next().unwrap_or_default().to_ascii_uppercase()});
        super::tree::check_values(
            &self.updates()["Actions"]["#UpdateService.SimpleUpdate"],
            &protocol,
        )?;
        Ok(self.flash(image, body["Targets"].clone()))
    }

    fn flash(&mut self, image: &str, targets: Value) -> Reply {
        if self.has_quirk(Quirk::FlashesWithoutTask) {
            self.set_flash_state("Running", "Writing");
            return Reply::done();
        }
        if !self.has_quirk(Quirk::FlashesInJob) {
            return self.start(
                Job::Install(image.to_owned(), targets),
                self.has(Behaviour::StagesUpdates),
            );
        }
        self.set_flash_state("Running", "Idle");
        let (task, reply) = self.task("Completed", "");
        self.tree.edit(&task)["Messages"] =
            json!([{"MessageId": "Update.1.0.OperationTransitionedToJob", "MessageArgs": [JOB]}]);
        reply
    }

    fn set_flash_state(&mut self, job: &str, service: &str) {
        self.tree.edit(JOB)["JobState"] = job.into();
        self.tree.edit("/redfish/v1/UpdateService")["Oem"]["Hpe"]["State"] = service.into();
    }

    /// Whether an update waits for [`Self::finish_flash`].
    #[must_use]
    pub fn is_flashing(&self) -> bool {
        self.tree.get(JOB)["JobState"] == "Running"
    }

    /// Ends the running update.
    pub fn finish_flash(&mut self, succeeds: bool) {
        if succeeds {
            self.raise_bios_version();
            self.set_flash_state("Completed", "Complete");
        } else {
            self.set_flash_state("Exception", "Error");
        }
    }

    /// Every image is a BIOS, and adds `.1` to its version.
    pub(super) fn raise_bios_version(&mut self) {
        let raise = |version: &mut Value| {
            // A BMC that knew no version learns it from the update.
            *version = format!("{}.1", version.as_str().unwrap_or("1")).into();
        };
        raise(&mut self.tree.edit(&self.system)["BiosVersion"]);
        for path in self.tree.members(&self.updates()["FirmwareInventory"]) {
            let names = format!("{path} {}", self.tree.get(&path)["Name"]).to_uppercase();
            if ["BIOS", "UEFI"].iter().any(|it| names.contains(it)) {
                raise(&mut self.tree.edit(&path)["Version"]);
            }
        }
    }

    pub(super) fn takes_uploads(&self, path: &str) -> bool {
        self.updates()["MultipartHttpPushUri"] == path || self.updates()["HttpPushUri"] == path
    }

    /// `body` is the request's content as text.
    pub(super) fn upload(&mut self, path: &str, body: &Value) -> Handled {
        let content = body.as_str().ok_or("The request has no image.")?;
        let (image, targets) = if self.updates()["MultipartHttpPushUri"] == path {
            let boundary = format!("\r\n{}", content.lines().next().unwrap_or_default());
            let part = |name: &str| {
                let part = content
                    .split(&boundary)
                    .find(|part| part.contains(&format!("name=\"{name}\"")));
                part.and_then(|part| part.split_once("\r\n\r\n"))
                    .map(|(_, value)| value)
                    .ok_or_else(|| format!("The part {name} is missing."))
            };
            let parameters: Value = serde_json::from_str(part("UpdateParameters")?)
                .map_err(|error| error.to_string())?;
            (part("UpdateFile")?, parameters["Targets"].clone())
        } else {
            (content, Value::Null)
        };
        Ok(self.flash(image, targets))
    }
}
