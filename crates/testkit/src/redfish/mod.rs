//! BMCs that serve Redfish, one or ten thousand, in the test's own process.
//!
//! One listener serves them all. Each has a loopback address of its own, and with it connections and sessions of its own, as
//! BMCs have in a rack.

mod accounts;
mod fault;
mod firmware;
mod recorded;
mod service;
mod shape;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::response::Response;
use axum::serve::IncomingStream;
use http::StatusCode;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

pub use accounts::{ACCOUNT, Account};
pub use fault::{Mishap, Mishaps, Trap, refusal};
pub use firmware::BIOS;
pub use recorded::{Archive, Behaviour, Quirk, Recorded, Tree, target};
pub use service::{Boot, Service, Switched};
pub use shape::{CD, SYSTEM, Shape, drive};

/// Address of the first BMC; the others follow.
const FIRST: Ipv4Addr = Ipv4Addr::new(127, 64, 0, 1);

/// The listen backlog. All BMCs may be polled at once.
const WAITING_MAX: i32 = 4096;

/// Largest request that is read.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// BMCs. They serve until the runtime ends.
#[derive(Debug, Clone)]
pub struct RedfishSimulator {
    bmcs: Arc<[RedfishBmc]>,
}

/// One machine's BMC, which tests can modify and inspect.
#[derive(Debug, Clone)]
pub struct RedfishBmc {
    service: Arc<Mutex<Service>>,
    /// Its URL.
    pub address: String,
}

impl RedfishSimulator {
    /// Starts the BMCs of `machines` powered-off machines, with the default shape and without
    /// faults.
    ///
    /// # Errors
    /// When the system refuses the socket.
    pub fn start(machines: usize) -> anyhow::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        // Accept on all loopback addresses, and on no other interface.
        socket.bind_device(Some(b"lo"))?;
        socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)).into())?;
        socket.listen(WAITING_MAX)?;
        socket.set_nonblocking(true)?;
        let listener = TcpListener::from_std(socket.into())?;
        let port = listener.local_addr()?.port();
        let resources = shape::usual();
        let bmcs = (0..machines).map(|number| {
            let address = Ipv4Addr::from_bits(FIRST.to_bits() + u32::try_from(number)?);
            let service = Arc::new(Mutex::new(Service::new(number, resources.clone())));
            Ok(RedfishBmc { service, address: format!("http://{address}:{port}") })
        });
        let simulator = Self { bmcs: bmcs.collect::<anyhow::Result<_>>()? };
        let router = Router::new().fallback(answer).with_state(simulator.clone());
        let service = router.into_make_service_with_connect_info::<LocalAddress>();
        tokio::spawn(async move { axum::serve(listener, service).await });
        Ok(simulator)
    }

    /// Also serves the BMCs to other hosts: the first one at `address`, the others at the ports
    /// after it.
    ///
    /// # Errors
    /// When an address is taken.
    pub async fn serve_at(&self, address: SocketAddr) -> anyhow::Result<()> {
        for (bmc, port) in self.bmcs.iter().zip(address.port()..) {
            let listener = TcpListener::bind((address.ip(), port)).await?;
            let answer =
                async |State(bmc): State<RedfishBmc>, request: Request| bmc.answer(request).await;
            let router = Router::new().fallback(answer).with_state(bmc.clone());
            tokio::spawn(async move { axum::serve(listener, router).await });
        }
        Ok(())
    }

    #[must_use]
    pub fn bmcs(&self) -> &[RedfishBmc] {
        &self.bmcs
    }

    /// Subscribes to power changes.
    #[must_use]
    pub fn switched(&self) -> mpsc::UnboundedReceiver<Switched> {
        let (told, switched) = mpsc::unbounded_channel();
        for bmc in &*self.bmcs {
            bmc.service().tells = Some(told.clone());
        }
        switched
    }
}

impl RedfishBmc {
    /// Locks the BMC's state.
    pub fn service(&self) -> MutexGuard<'_, Service> {
        self.service.lock()
    }

    /// Replaces or adds a property, by JSON pointer; `null` removes it.
    ///
    /// # Panics
    /// When the parent does not exist.
    pub fn bend(&self, path: &str, pointer: &str, value: Value) {
        let mut service = self.service();
        let (parent, key) = pointer.rsplit_once('/').expect("a pointer begins with a slash");
        let resource = service.resources.entry(path.to_owned()).or_insert_with(|| json!({}).into());
        let parent = Arc::make_mut(resource).pointer_mut(parent).and_then(Value::as_object_mut);
        let parent = parent.expect("a property is in an object");
        if value.is_null() {
            parent.remove(key);
        } else {
            parent.insert(key.to_owned(), value);
        }
    }

    /// Applies a vendor's quirks.
    pub fn take(&self, shape: Shape) {
        shape.bend(self);
    }

    /// Switches to serving a recorded tree.
    pub fn serve(&self, recorded: Recorded) {
        self.service().recorded = Some(Box::new(recorded));
    }

    /// Inspects or changes the BMC of a recorded tree.
    ///
    /// # Panics
    /// When it serves none.
    pub fn recorded<T>(&self, look: impl FnOnce(&mut Recorded) -> T) -> T {
        look(self.service().recorded.as_mut().expect("it serves a recorded tree"))
    }

    /// Scripts the response to the next request whose `METHOD path` begins with `line`.
    ///
    /// # Panics
    /// When `status` is invalid.
    pub fn fail(&self, line: &'static str, status: u16, body: &str) {
        let status = StatusCode::from_u16(status).expect("a status of HTTP");
        self.service().faults.push_back(fault::Fault { line, status, body: body.to_owned() });
    }

    /// A property of a resource, by JSON pointer; `null` where there is none.
    #[must_use]
    pub fn shows(&self, path: &str, pointer: &str) -> Value {
        let service = self.service();
        service.resources.get(path).and_then(|it| it.pointer(pointer)).cloned().unwrap_or_default()
    }

    /// The URLs of the inserted media, by the paths of their drives.
    #[must_use]
    pub fn media(&self) -> Vec<String> {
        let service = self.service();
        let mut drives: Vec<_> =
            service.resources.iter().filter(|(_, it)| it["Inserted"] == true).collect();
        drives.sort_by_key(|(path, _)| *path);
        drives
            .into_iter()
            .filter_map(|(_, drive)| drive["Image"].as_str().map(str::to_owned))
            .collect()
    }

    /// Adds a second drive, for USB sticks, to the system's CD drive.
    pub fn add_usb_drive(&self) {
        let media = format!("{SYSTEM}/VirtualMedia");
        let (path, mut members) = (format!("{media}/Usb"), self.shows(&media, "/Members"));
        members
            .as_array_mut()
            .expect("a collection has members")
            .push(serde_json::json!({"@odata.id": path}));
        self.bend(&media, "/Members", members);
        self.service().resources.insert(path.clone(), shape::drive(&path).into());
        self.bend(&path, "/MediaTypes", serde_json::json!(["USBStick"]));
    }

    /// The requests other than `GET`, as `METHOD path body`.
    #[must_use]
    pub fn orders(&self) -> Vec<String> {
        let service = self.service();
        service.requests.iter().filter(|line| !line.starts_with("GET")).cloned().collect()
    }

    async fn answer(&self, request: Request) -> Response {
        let (parts, body) = request.into_parts();
        let body = to_bytes(body, REQUEST_BYTES_MAX).await.unwrap_or_default();
        // An upload is passed on as text.
        let text = |_| Some(String::from_utf8_lossy(&body)).filter(|text| !text.is_empty()).into();
        let body: Value = serde_json::from_slice(&body).unwrap_or_else(text);
        let path = parts.uri.path_and_query().map_or("", |path| path.as_str());
        let trap = self.service().trap.as_mut().and_then(Trap::pass);
        if trap.as_ref().is_some_and(|trap| !trap.is_carried_out) {
            return lost(trap).await;
        }
        let (late, reply) = self.service().receive(&parts.method, path, &parts.headers, &body);
        if trap.is_some() {
            return lost(trap).await;
        }
        tokio::time::sleep(late).await;
        let mut response = response(reply.status, reply.body);
        for (name, value) in reply.headers {
            response.headers_mut().insert(name, value);
        }
        response
    }
}

/// The local address of a connection, which selects the BMC.
#[derive(Debug, Clone, Copy)]
struct LocalAddress(Option<Ipv4Addr>);

impl Connected<IncomingStream<'_, TcpListener>> for LocalAddress {
    fn connect_info(stream: IncomingStream<'_, TcpListener>) -> Self {
        Self(match stream.io().local_addr() {
            Ok(SocketAddr::V4(address)) => Some(*address.ip()),
            Ok(SocketAddr::V6(_)) | Err(_) => None,
        })
    }
}

impl RedfishSimulator {
    fn called(&self, LocalAddress(address): LocalAddress) -> Option<&RedfishBmc> {
        let number = address?.to_bits().checked_sub(FIRST.to_bits())?;
        self.bmcs.get(usize::try_from(number).ok()?)
    }
}

async fn answer(
    State(simulator): State<RedfishSimulator>,
    ConnectInfo(called): ConnectInfo<LocalAddress>,
    request: Request,
) -> Response {
    let Some(bmc) = simulator.called(called) else {
        return response(StatusCode::NOT_FOUND, "there is no BMC at this address".to_owned());
    };
    bmc.answer(request).await
}

/// Waits until the trap is opened, and breaks the connection.
async fn lost(trap: Option<Trap>) -> Response {
    if let Some(mut trap) = trap {
        trap.opened.wait_for(|is_open| *is_open).await.ok();
    }
    let broken = futures::stream::once(async { Err::<Vec<u8>, _>(std::io::Error::other("lost")) });
    Response::new(Body::from_stream(broken))
}

fn response(status: StatusCode, body: String) -> Response {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response
}
