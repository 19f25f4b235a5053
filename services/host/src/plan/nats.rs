//! The configuration of a host's NATS server.

use std::net::SocketAddr;
use std::path::PathBuf;

use bessemer_domain::site::{Service, ports, settings};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{Action, DaemonPlan, View};
use crate::Error;
use crate::files::record::to_json;
use crate::files::secrets::Secrets;
use crate::files::{Access, HostDirs, Snapshot};

pub const FILE: &str = "nats.conf";
pub const PROGRAM: &str = "/usr/sbin/nats-server";

const ROUTE_PORT: u16 = 6222;
pub(crate) const STORE_PREFIX: &str = "store-";

/// A subscriber can read the stream and manage consumers, but not change either stream or events.
const SUBSCRIBER_SUBJECTS: [&str; 8] = [
    "$JS.API.INFO",
    "$JS.API.STREAM.NAMES",
    "$JS.API.STREAM.LIST",
    "$JS.API.STREAM.INFO.>",
    "$JS.API.STREAM.MSG.GET.>",
    "$JS.API.CONSUMER.>",
    "$JS.ACK.>",
    "$JS.FC.>",
];

/// Derived from the authority's key, so all hosts agree, and it is replaced with the authority.
pub(crate) fn password(files: &Snapshot, user: &str) -> Result<String, Error> {
    let key = Some(Secrets::of(files)?.ca_key).filter(|it| !it.is_empty());
    let key = key.ok_or_else(|| Error::Missing(files.path("ca-key.pem")))?;
    Ok(hex::encode(&Sha256::digest(format!("nats/{user}/{}", key.trim()))[..24]))
}

/// Whether a host with the program offers to run it. `by_default` is false for a host of version
/// 0.1.0, and for one with a `[nats]` of its own.
pub(crate) fn is_offered(view: &View, by_default: bool) -> bool {
    // Its slot and its stream stay while events go elsewhere.
    let has_slot = view.site.servers(Service::Nats).any(|(id, _)| id == view.own.id);
    view.site.stated(settings::NATS_URL.name).map_or(by_default, |it| it == "hosts" || has_slot)
}

pub(crate) fn plan(dirs: &HostDirs, view: &View, files: &Snapshot) -> Result<DaemonPlan, Error> {
    let mut plan = DaemonPlan::OFF;
    if !view.site.has_own_nats() || !view.site.slots.contains_key(&Service::Nats) {
        return Ok(plan);
    }
    // Every host needs them, also one that runs no server.
    for user in ["publisher", "subscriber", "dashboard"] {
        let name = format!("nats-{user}-password");
        plan.actions.push(Action::write(&name, password(files, user)? + "\n", Access::Services));
    }
    if let Some(Server { config, store }) = Server::of(dirs, view, files)? {
        plan.runs = true;
        plan.stops = files.text(FILE)? != config;
        // A stream of another topology, or from before a restore, is published again.
        plan.actions.extend(plan.stops.then_some(Action::SetOtherStoresAside(store)));
        plan.actions.push(Action::write(FILE, config, Access::Services));
    }
    Ok(plan)
}

/// This host's server.
struct Server {
    config: String,
    store: PathBuf,
}

impl Server {
    /// `None` if the host has no slot. JetStream knows its peers by name, so a replacement that is
    /// named after the same slot takes over the lost server's replicas.
    fn of(dirs: &HostDirs, view: &View, files: &Snapshot) -> Result<Option<Self>, Error> {
        let View { site, own, history, .. } = view;
        let servers: Vec<_> = site.servers(Service::Nats).collect();
        let Some(slot) = servers.iter().position(|(id, _)| *id == own.id) else { return Ok(None) };
        let store =
            dirs.var().join(format!("nats/{STORE_PREFIX}{history}-{slot}-of-{}", servers.len()));
        let tls = json!({
            "cert_file": dirs.file("member.pem"),
            "key_file": dirs.file("member-key.pem"),
            "ca_file": dirs.file("ca.pem"),
        });
        let mut config = json!({
            "server_name": format!("bessemer-{}", slot + 1),
            "listen": SocketAddr::new(own.address, ports::NATS),
            "max_payload": 8 << 20,
            "ping_interval": "5s",
            "jetstream": { "store_dir": store },
            "tls": tls,
            "authorization": { "users": [
                { "user": "publisher", "password": password(files, "publisher")? },
                {
                    "user": "subscriber",
                    "password": password(files, "subscriber")?,
                    "permissions": { "publish": SUBSCRIBER_SUBJECTS },
                },
                {
                    "user": "dashboard",
                    "password": password(files, "dashboard")?,
                    "permissions": {
                        "publish": { "deny": [">"] },
                        "subscribe": ["bessemer.summaries.>"],
                    },
                },
            ] },
        });
        let was_limited = files.text(FILE)?.contains("max_file_store");
        if was_limited || site.stated(settings::NATS_LIMIT.name).is_some() {
            // By default this follows the free space at each start, and a stream with a higher
            // `max_bytes` would not load.
            config["jetstream"]["max_file_store"] = (1_u64 << 50).into();
        }
        if servers.len() > 1 {
            let password = password(files, "route")?;
            let route = |address| {
                format!("nats://route:{password}@{}", SocketAddr::new(address, ROUTE_PORT))
            };
            config["cluster"] = json!({
                "name": format!("bessemer-{history}"),
                "listen": SocketAddr::new(own.address, ROUTE_PORT),
                "tls": tls,
                "authorization": { "user": "route", "password": password },
                "routes": servers.iter().map(|(_, host)| route(host.address)).collect::<Vec<_>>(),
            });
        }
        // The server restarts when this text changes, and so also for new certificates.
        let certificates = [files.text("member.pem")?, files.text("ca.pem")?];
        let digest = hex::encode(&Sha256::digest(certificates.concat())[..8]);
        let config = format!(
            "# Generated for the certificates {digest}; changes are lost.\n{}\n",
            to_json(&config)
        );
        Ok(Some(Self { config, store }))
    }
}
