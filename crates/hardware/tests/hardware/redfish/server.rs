//! Connects the `redfish` driver to testkit's simulator.

use std::ops::Deref;

use bessemer_hardware::HardwareError;
use bessemer_hardware::redfish::{Machine, Redfish};
use bessemer_testkit::redfish::{RedfishBmc, RedfishSimulator};
use serde_json::{Value, json};

pub(crate) use bessemer_testkit::redfish::{CD, SYSTEM, refusal};

pub(crate) const ISO: &str = "http://images.example/deploy.iso?token=s3same";

pub(crate) struct Server(RedfishBmc);

impl Deref for Server {
    type Target = RedfishBmc;

    fn deref(&self) -> &RedfishBmc {
        &self.0
    }
}

impl Server {
    /// A typical service with one machine, which is off.
    pub(crate) fn start() -> Self {
        bessemer_runtime::install_tls_provider();
        Self(RedfishSimulator::start(1).unwrap().bmcs()[0].clone())
    }

    pub(crate) fn machine(&self) -> Machine {
        self.machine_with(&Redfish::new(Some(ISO.to_owned())), json!({}))
    }

    pub(crate) fn machine_with(&self, redfish: &Redfish, change: Value) -> Machine {
        let mut info = json!({"redfish_address": self.address});
        info.as_object_mut().unwrap().extend(change.as_object().cloned().unwrap());
        redfish.machine(info.as_object().unwrap()).unwrap()
    }
}

/// Retries an operation as a conductor does. Returns its result and the transient errors before it.
pub(crate) async fn retry<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, HardwareError>,
) -> (Result<T, String>, Vec<String>) {
    let mut passing = Vec::new();
    loop {
        match attempt().await {
            Ok(done) => return (Ok(done), passing),
            Err(error) if error.is_retryable() && passing.len() < 5 => {
                passing.push(error.to_string());
            }
            Err(error) => return (Err(error.to_string()), passing),
        }
    }
}
