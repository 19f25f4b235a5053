//! BIOS settings and firmware updates.

use serde_json::{Value, json};

use super::tree::key;
use super::{Behaviour, Handled, Job, Recorded, Reply, merge, not_allowed, target};

impl Recorded {
    /// The current BIOS settings.
    #[must_use]
    pub fn bios(&self) -> &Value {
        &self.tree.follow(&self.system()["Bios"])["Attributes"]
    }

    /// The resource that takes changes of them.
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
        merge(
            self.tree.edit(path),
            &json!({"Attributes": body["Attributes"], "Changed": body["Attributes"]}),
        );
        Ok(Reply::done())
    }

    pub(super) fn apply_bios_settings(&mut self) {
        if std::mem::take(&mut self.has_settings_job) || !self.has(Behaviour::NeedsSettingsJob) {
            let changed = self.tree.get(&self.bios_settings())["Changed"].clone();
            if changed.is_object() {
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
        Ok(self.start(
            Job::Install(image.to_owned(), body["Targets"].clone()),
            self.has(Behaviour::StagesUpdates),
        ))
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
        Ok(self.start(Job::Install(image.to_owned(), targets), self.has(Behaviour::StagesUpdates)))
    }
}
