//! The configuration of a host's NATS server.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bessemer_domain::model::site::{Service, Site, ports};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::place::{Membership, Place, cannot};
use super::record::to_json;
use crate::failure::Failure;

pub(super) const FILE: &str = "nats.conf";
pub(super) const PROGRAM: &str = "/usr/sbin/nats-server";

const ROUTE_PORT: u16 = 6222;
const STORE_PREFIX: &str = "store-";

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
fn password(place: &Place, user: &str) -> Result<String, Failure> {
    let key = place.read("ca-key.pem")?.ok_or_else(|| Failure::failed("ca-key.pem is missing"))?;
    Ok(hex::encode(&Sha256::digest(format!("nats/{user}/{}", key.trim()))[..24]))
}

/// Every host needs them, also one that runs no server.
pub(super) fn write_passwords(place: &Place) -> Result<(), Failure> {
    for user in ["publisher", "subscriber", "dashboard"] {
        place.update_for_services(
            &format!("nats-{user}-password"),
            &(password(place, user)? + "\n"),
        )?;
    }
    Ok(())
}

/// This host's server.
pub(super) struct Server {
    pub(super) config: String,
    store: PathBuf,
}

impl Server {
    /// `None` if the host has no slot. JetStream knows its peers by name, so a replacement that is
    /// named after the same slot takes over the lost server's replicas.
    pub(super) fn of(
        place: &Place,
        site: &Site,
        own: &Membership,
        history: &str,
    ) -> Result<Option<Self>, Failure> {
        let servers: Vec<_> = site.servers(Service::Nats).collect();
        let Some(slot) = servers.iter().position(|(id, _)| *id == own.id) else { return Ok(None) };
        let store =
            place.var().join(format!("nats/{STORE_PREFIX}{history}-{slot}-of-{}", servers.len()));
        let tls = json!({
            "cert_file": place.file("member.pem"),
            "key_file": place.file("member-key.pem"),
            "ca_file": place.file("ca.pem"),
        });
        let mut config = json!({
            "server_name": format!("bessemer-{}", slot + 1),
            "listen": SocketAddr::new(own.address, ports::NATS),
            "max_payload": 8 << 20,
            "ping_interval": "5s",
            "jetstream": { "store_dir": store },
            "tls": tls,
            "authorization": { "users": [
                { "user": "publisher", "password": password(place, "publisher")? },
                {
                    "user": "subscriber",
                    "password": password(place, "subscriber")?,
                    "permissions": { "publish": SUBSCRIBER_SUBJECTS },
                },
                {
                    "user": "dashboard",
                    "password": password(place, "dashboard")?,
                    "permissions": {
                        "publish": { "deny": [">"] },
                        "subscribe": ["bessemer.summaries.>"],
                    },
                },
            ] },
        });
        if servers.len() > 1 {
            let password = password(place, "route")?;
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
        let certificates =
            [place.read("member.pem")?, place.read("ca.pem")?].map(Option::unwrap_or_default);
        let digest = hex::encode(&Sha256::digest(certificates.concat())[..8]);
        let config = format!(
            "# Generated for the certificates {digest}; changes are lost.\n{}\n",
            to_json(&config)
        );
        Ok(Some(Self { config, store }))
    }

    /// Moves the stream of another topology, or from before a restore, to `previous`. The
    /// conductors publish it again from the ledger.
    pub(super) fn set_other_store_aside(&self) -> Result<(), Failure> {
        let entries = self.store.parent().and_then(|it| Path::read_dir(it).ok());
        for entry in entries.into_iter().flatten().flatten() {
            let path = entry.path();
            if path != self.store && entry.file_name().to_string_lossy().starts_with(STORE_PREFIX) {
                let previous = path.with_file_name("previous");
                std::fs::remove_dir_all(&previous).ok();
                std::fs::rename(&path, previous).map_err(cannot("move", &path))?;
            }
        }
        Ok(())
    }
}
