//! Actions, and what a BMC advertises about their parameters (DSP0266 9.9.5, `ActionInfo`).

use reqwest::StatusCode;
use serde_json::Value;

use super::resource::Resource;
use super::service::{Service, resource};
use crate::HardwareError;

/// An action of a resource.
pub(super) struct Action {
    pub(super) target: String,
    entry: Value,
    /// The parameters in its `ActionInfo`, if that was read.
    parameters: Option<Vec<Value>>,
}

impl Action {
    /// The standard or OEM action whose name ends with `name`, without its `ActionInfo`.
    pub(super) fn of(resource: &Resource, name: &str) -> Option<Self> {
        let vendors = resource.body["Oem"].as_object().into_iter().flat_map(|oem| oem.values());
        let places = [&resource.body["Actions"], &resource.body["Actions"]["Oem"]];
        let places = places.into_iter().chain(vendors.map(|vendor| &vendor["Actions"]));
        let (_, entry) =
            places.filter_map(Value::as_object).flatten().find(|(key, _)| key.ends_with(name))?;
        Some(Self {
            target: entry["target"].as_str()?.to_owned(),
            entry: entry.clone(),
            parameters: None,
        })
    }

    /// Like [`Self::of`], but a missing action is an error.
    pub(super) fn required(resource: &Resource, name: &str) -> Result<Self, HardwareError> {
        resource.required(&format!("/Actions/#{name}/target"), Self::of(resource, name), false)
    }

    /// Loads the action's `ActionInfo`, if it has one. That is only advice, so the action is tried
    /// without one that is broken.
    pub(super) async fn with_info(mut self, service: &Service) -> Result<Self, HardwareError> {
        if let Some(path) = self.entry["@Redfish.ActionInfo"].as_str() {
            let info = match service.remembered(path) {
                Some(info) => Some(info),
                None => read_info(service, path).await?.inspect(|info| service.remember(info)),
            };
            self.parameters = info.and_then(|info| info.body["Parameters"].as_array().cloned());
        }
        Ok(self)
    }

    fn parameter(&self, name: &str) -> Option<&Value> {
        self.parameters.as_ref()?.iter().find(|parameter| parameter["Name"] == name)
    }

    /// The allowed values of a parameter; empty if the BMC does not list them.
    pub(super) fn allowed(&self, name: &str) -> Vec<&str> {
        let inline = self.entry.get(format!("{name}@Redfish.AllowableValues"));
        let values = inline
            .or_else(|| self.parameter(name)?.get("AllowableValues"))
            .and_then(Value::as_array);
        values.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// True unless the BMC lists the allowed values without this one.
    pub(super) fn allows(&self, name: &str, value: &str) -> bool {
        let allowed = self.allowed(name);
        allowed.is_empty() || allowed.contains(&value)
    }

    /// True unless the BMC lists the parameters without this one.
    pub(super) fn accepts(&self, name: &str) -> bool {
        self.parameters.is_none() || self.parameter(name).is_some()
    }

    /// Whether the BMC lists this value for `@Redfish.OperationApplyTime`.
    pub(super) fn has_apply_time(&self, time: &str) -> bool {
        let listed = &self.entry["@Redfish.OperationApplyTimeSupport"]["SupportedValues"];
        listed.as_array().is_some_and(|all| all.iter().any(|it| it == time))
    }

    pub(super) fn requires(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|parameter| parameter["Required"] == true)
    }
}

/// Fails only if the BMC is busy or absent.
async fn read_info(service: &Service, path: &str) -> Result<Option<Resource>, HardwareError> {
    let answer = service.look_at(path).await?;
    let is_broken = answer.status == StatusCode::INTERNAL_SERVER_ERROR;
    match answer.accepted() {
        Ok(answer) => Ok(resource(path, answer).ok()),
        Err(error) if error.is_retryable() && !is_broken => Err(error),
        Err(_) => Ok(None),
    }
}

/// Redfish's name for the transfer protocol of a URL.
pub(super) fn protocol_of(url: &str) -> String {
    match url.split_once("://").map(|(scheme, _)| scheme.to_ascii_uppercase()).unwrap_or_default() {
        scheme if scheme == "SMB" => "CIFS".to_owned(),
        scheme => scheme,
    }
}
