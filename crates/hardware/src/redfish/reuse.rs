//! Reads that an earlier one can answer: from the scope's readings, or from the BMC's layout.

use reqwest::Method;

use super::answer::Answer;
use super::resource::Resource;
use super::service::Service;
use crate::HardwareError;

/// Requests to these paths can change the firmware, and with it the layout.
const FIRMWARE_PATHS: [&str; 3] = ["UpdateService", "Manager.Reset", "/Oem/"];

impl Service {
    /// The scope's reading of a resource, if it has a valid one.
    pub(super) fn reading(&self, path: &str) -> Option<Resource> {
        self.scope.as_ref()?.readings.get(self.address(), path)
    }

    pub(super) fn keep(&self, resource: &Resource) {
        self.scope.iter().for_each(|scope| scope.readings.keep(resource));
    }

    /// [`Self::get`], whose result later calls of the scope may use.
    pub(super) async fn reread(&self, path: &str) -> Result<Resource, HardwareError> {
        self.get(path).await.inspect(|resource| self.keep(resource))
    }

    /// [`Self::optional`], unless the scope has just read the resource.
    pub(super) async fn recent(&self, path: &str) -> Result<Option<Resource>, HardwareError> {
        match self.reading(path) {
            Some(resource) => Ok(Some(resource)),
            None => Ok(self.optional(path).await?.inspect(|resource| self.keep(resource))),
        }
    }

    /// A resource of the layout. Calls without a scope, such as a probe, always read it.
    pub(super) fn remembered(&self, path: &str) -> Option<Resource> {
        self.scope.as_ref()?;
        self.memory.lock().layout.current().resources.get(path).cloned()
    }

    pub(super) fn remember(&self, resource: &Resource) {
        let mut memory = self.memory.lock();
        memory.layout.current().resources.insert(resource.path.clone(), resource.clone());
    }

    /// Drops whatever a request may have outdated. `answer` is absent if there was no response.
    pub(super) fn invalidate(&self, method: &Method, path: &str, answer: Option<&Answer>) {
        let is_change = method != Method::GET;
        if let Some(scope) = &self.scope {
            scope.readings.note_response();
            if is_change {
                scope.forget();
            }
        }
        let is_refused = is_change && answer.is_some_and(|it| it.status.as_u16() >= 400);
        let changes_firmware = is_change && FIRMWARE_PATHS.iter().any(|part| path.contains(part));
        if answer.is_none() || is_refused || changes_firmware {
            self.memory.lock().layout = Default::default();
        }
    }
}
