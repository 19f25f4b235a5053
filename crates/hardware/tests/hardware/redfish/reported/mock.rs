//! A server in front of the simulator, on which a row replaces some responses.

use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bessemer_hardware::redfish::{Machine, Redfish};
use bessemer_hardware::{
    Bmc, BootDevice, FirmwareChange, HardwareError, NetworkProtocol, Upkeep, WantedVolume,
    unclaimed,
};
use bessemer_testkit::redfish::RedfishBmc;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tokio::net::TcpListener;

use super::super::server::{ISO, SYSTEM, Server};
use super::Outcome;

pub(super) const ROOT: &str = "/redfish/v1/";
pub(super) const MANAGER: &str = "/redfish/v1/Managers/1";
pub(super) const TASK: &str = "/redfish/v1/TaskService/Tasks/1";
pub(super) const IMPORT: &str = "OemManager.ImportSystemConfiguration";

/// A request that the driver has sent.
pub(super) struct Sent {
    method: String,
    path: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Value,
}

/// Answers a request, or leaves it to the simulator.
type Handler = Box<dyn FnMut(&Sent, &RedfishBmc) -> Option<Response> + Send>;

#[derive(Clone)]
pub(super) struct Mock {
    bmc: RedfishBmc,
    client: reqwest::Client,
    driver_info: Arc<Mutex<Map<String, Value>>>,
    handlers: Arc<Mutex<Vec<Handler>>>,
    sent: Arc<Mutex<Vec<Sent>>>,
}

impl Deref for Mock {
    type Target = RedfishBmc;

    fn deref(&self) -> &RedfishBmc {
        &self.bmc
    }
}

/// An operation of the driver.
#[derive(Clone, Copy)]
pub(super) enum Call {
    PowerOn,
    PowerOff,
    BootIso,
    BootUrl(&'static str),
    BootIsoByHttp,
    BootNetwork(NetworkProtocol),
    BootInstalled,
    Eject,
    SystemInfo,
    BootStatus,
    Inventory,
    Health,
    Firmware,
    Registry,
    SetBios,
    Update(&'static str),
    ClearJobs,
    CreateMirror,
}

impl Mock {
    pub(super) async fn start() -> Self {
        let bmc = RedfishBmc::clone(&Server::start());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Self {
            bmc,
            client: reqwest::Client::builder().no_proxy().build().unwrap(),
            driver_info: Arc::default(),
            handlers: Arc::default(),
            sent: Arc::default(),
        };
        mock.configure("redfish_address", format!("http://{}", listener.local_addr().unwrap()));
        let router = Router::new().fallback(answer).with_state(mock.clone());
        tokio::spawn(axum::serve(listener, router).into_future());
        mock
    }

    /// Sets a key of the node's `driver_info`.
    pub(super) fn configure(&self, key: &str, value: impl Into<Value>) {
        self.driver_info.lock().insert(key.to_owned(), value.into());
    }

    /// Handles the requests with this method whose path ends with `suffix`.
    pub(super) fn on(
        &self,
        method: &'static str,
        suffix: &'static str,
        mut handler: impl FnMut(&Sent, &RedfishBmc) -> Option<Response> + Send + 'static,
    ) {
        self.handlers.lock().push(Box::new(move |sent, bmc| {
            (sent.method == method && sent.path.ends_with(suffix)).then(|| handler(sent, bmc))?
        }));
    }

    pub(super) fn put(&self, path: &str, resource: Value) {
        self.service().resources.insert(path.to_owned(), resource.into());
    }

    /// Adds a collection below `owner`, and links it by its name. `members` has resources by id.
    pub(super) fn collect(&self, owner: &str, name: &str, members: &[(&str, Value)]) {
        let path = format!("{}/{name}", owner.trim_end_matches('/'));
        let links: Vec<_> = members.iter().map(|(id, _)| link(&format!("{path}/{id}"))).collect();
        for (id, resource) in members.iter().filter(|(_, it)| !it.is_null()) {
            self.put(&format!("{path}/{id}"), resource.clone());
        }
        self.put(&path, json!({"Members": links}));
        self.bend(owner, &format!("/{name}"), link(&path));
    }

    /// Makes it an iDRAC with this firmware, whose imports succeed.
    pub(super) fn be_idrac(&self, version: &str) {
        self.bend(SYSTEM, "/Manufacturer", json!("Dell Inc."));
        let import = json!({"target": format!("{MANAGER}/Actions/{IMPORT}")});
        let actions = json!({"Oem": {format!("#{IMPORT}"): import}});
        self.put(MANAGER, json!({"FirmwareVersion": version, "Actions": actions}));
        self.put(TASK, json!({"TaskState": "Completed"}));
        self.on("POST", IMPORT, |_, _| started(TASK));
    }

    /// The bodies of the requests with this method whose path ends with `suffix`.
    pub(super) fn bodies(&self, method: &str, suffix: &str) -> Vec<Value> {
        let sent = self.sent.lock();
        let matching = sent.iter().filter(|it| it.method == method && it.path.ends_with(suffix));
        matching.map(|it| it.body.clone()).collect()
    }

    pub(super) fn orders(&self) -> Vec<String> {
        let sent = self.sent.lock();
        let orders = sent.iter().filter(|it| it.method != "GET");
        orders.map(|it| format!("{} {} {}", it.method, it.path, it.body)).collect()
    }

    /// Makes the calls in order, and retries each as a conductor does.
    pub(super) async fn run(&self, calls: &[Call]) -> Outcome {
        let info = self.driver_info.lock().clone();
        let by_http = calls.iter().any(|it| matches!(it, Call::BootIsoByHttp));
        let machine = Redfish::default().machine(&info).unwrap().with_http_boot(by_http);
        let mut shown = String::new();
        for call in calls {
            let mut attempts = 1..5;
            shown = loop {
                match call.make(&machine).await {
                    Err(error) if error.is_retryable() && attempts.next().is_some() => {}
                    result => break result.map_err(|it| it.to_string())?,
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            };
        }
        Ok(shown)
    }
}

impl Call {
    async fn make(self, machine: &Machine) -> Result<String, HardwareError> {
        fn shown(result: Result<impl Debug, HardwareError>) -> Result<String, HardwareError> {
            result.map(|it| format!("{it:?}"))
        }
        match self {
            Self::PowerOn => shown(machine.power_on(&unclaimed).await),
            Self::PowerOff => shown(machine.power_off(&unclaimed).await),
            Self::BootIso | Self::BootIsoByHttp => {
                shown(machine.set_boot_iso(ISO, None, false, &unclaimed).await)
            }
            Self::BootUrl(url) => shown(machine.set_boot_iso(url, None, false, &unclaimed).await),
            Self::BootNetwork(protocol) => {
                let device = BootDevice::Network { protocol, lasting: false };
                shown(machine.set_boot_device(device, &unclaimed).await)
            }
            Self::BootInstalled => shown(machine.boot_installed_system(&unclaimed).await),
            Self::Eject => shown(machine.eject_media(None, &unclaimed).await),
            Self::SystemInfo => shown(machine.system_info().await),
            Self::BootStatus => shown(machine.boot_status().await),
            Self::Inventory => shown(machine.inventory().await),
            Self::Health => shown(machine.health().await),
            Self::Firmware => shown(machine.firmware().await),
            Self::Registry => shown(machine.bios_registry().await),
            Self::SetBios => {
                let settings = Map::from_iter([("NumCores".to_owned(), json!(4))]);
                shown(machine.change_firmware(FirmwareChange::Bios(&settings), &unclaimed).await)
            }
            Self::Update(name) => shown(
                crate::redfish::firmware::flash(machine, name, "http://images.example/2.0").await,
            ),
            Self::ClearJobs => shown(machine.maintain(Upkeep::ClearJobs, &unclaimed).await),
            Self::CreateMirror => {
                let wanted = [WantedVolume { level: "1".to_owned(), ..WantedVolume::default() }];
                shown(machine.create_volumes(&wanted, &unclaimed).await)
            }
        }
    }
}

async fn answer(State(mock): State<Mock>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.unwrap();
    let sent = Sent {
        method: parts.method.to_string(),
        path: parts.uri.to_string(),
        headers: parts.headers.clone(),
        body: serde_json::from_slice(&bytes).unwrap_or_default(),
    };
    // A later handler overrides an earlier one.
    let own = mock.handlers.lock().iter_mut().rev().find_map(|it| it(&sent, &mock.bmc));
    mock.sent.lock().push(sent);
    if let Some(response) = own {
        return response;
    }
    let url = format!("{}{}", mock.address, parts.uri);
    let request = mock.client.request(parts.method, url).headers(parts.headers).body(bytes);
    let response = request.send().await.unwrap();
    let status = response.status();
    let headers = response.headers().clone();
    (status, headers, Body::from(response.bytes().await.unwrap())).into_response()
}

pub(super) fn link(path: &str) -> Value {
    json!({"@odata.id": path})
}

pub(super) fn reply(status: u16, body: &Value) -> Option<Response> {
    Some((StatusCode::from_u16(status).unwrap(), body.to_string()).into_response())
}

/// An error response with one message of a registry.
pub(super) fn refuse(status: u16, message_id: &str) -> Option<Response> {
    reply(status, &json!({"error": {"@Message.ExtendedInfo": [{"MessageId": message_id}]}}))
}

/// The response to a request that has started a task.
pub(super) fn started(location: &str) -> Option<Response> {
    Some((StatusCode::ACCEPTED, [("location", location.to_owned())]).into_response())
}

/// A handler that refuses the first `count` requests.
pub(super) fn refuse_first(
    count: usize,
    status: u16,
    message_id: &'static str,
) -> impl FnMut(&Sent, &RedfishBmc) -> Option<Response> {
    let mut left = 0..count;
    move |_, _| left.next().and_then(|_| refuse(status, message_id))
}
