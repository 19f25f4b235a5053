//! HTTP and TLS.

use std::io::{Read, Write};
use std::net::TcpListener;

use axum::body::Body;
use axum::response::IntoResponse;
use flate2::Compression;
use flate2::read::GzEncoder;
use serde_json::json;

use super::super::server::SYSTEM;
use super::mock::{Call, refuse, refuse_first};
use super::{Row, fails_with, shows, succeeds};

const REGISTRY: &str = "/redfish/v1/Systems/1/Bios/Registry";

/// The fatal alert `protocol_version` (RFC 8446, 6.2).
const OLD_TLS_ALERT: [u8; 7] = [21, 3, 1, 0, 2, 2, 70];

pub(super) const ROWS: &[Row] = &[
    Row {
        source: "sushy be29045",
        behaviour: "an iLO 5 serves its BIOS registry only to a client that accepts gzip",
        arrange: |bmc| {
            bmc.has_firmware();
            bmc.on("GET", REGISTRY, |sent, bmc| {
                if !sent.headers.contains_key("accept-encoding") {
                    return refuse(406, "NotAcceptable");
                }
                let plain = bmc.shows(REGISTRY, "").to_string();
                let mut body = Vec::new();
                GzEncoder::new(plain.as_bytes(), Compression::fast())
                    .read_to_end(&mut body)
                    .ok()?;
                Some(([("content-encoding", "gzip")], body).into_response())
            });
        },
        calls: &[Call::Registry],
        is_right: |_, outcome| shows(outcome, "Enumeration"),
    },
    Row {
        source: "sushy 7f41d5c",
        behaviour: "the ETag is empty, and an empty `If-Match` is refused",
        arrange: |bmc| {
            bmc.bend(SYSTEM, "/@odata.etag", json!(""));
            bmc.on("PATCH", SYSTEM, |sent, _| {
                sent.headers.get("if-match").and_then(|_| refuse(412, "PreconditionFailed"))
            });
        },
        calls: &[Call::BootInstalled],
        is_right: succeeds,
    },
    Row {
        source: "sushy 2115061, Ironic 71d16efa1",
        behaviour: "a connection breaks within a body, and a slow BIOS change is applied anyway",
        arrange: |bmc| {
            bmc.has_firmware();
            let mut attempts = 0..1;
            bmc.on("PATCH", "/Bios/Settings", move |sent, bmc| {
                if attempts.next().is_none() {
                    return refuse(400, "IDRAC.2.9.SYS011");
                }
                let settings = format!("{SYSTEM}/Bios/Settings");
                bmc.bend(&settings, "/Attributes", sent.body["Attributes"].clone());
                let pieces = [Ok("{"), Err(std::io::Error::other("reset"))];
                Some(Body::from_stream(futures::stream::iter(pieces)).into_response())
            });
        },
        calls: &[Call::SetBios],
        is_right: succeeds,
    },
    Row {
        source: "Ironic 2092398, 2139122",
        behaviour: "after an update, the system alternates between errors and answers",
        arrange: |bmc| {
            let mut statuses = [None, Some(500), Some(400)].into_iter();
            bmc.on("GET", SYSTEM, move |_, _| refuse(statuses.next()??, "ServiceStarting"));
            bmc.on("GET", "/Systems", refuse_first(1, 503, "ServiceStarting"));
        },
        calls: &[Call::SystemInfo, Call::PowerOn],
        is_right: succeeds,
    },
    Row {
        source: "sushy 5.11.0, Ironic 9ee9f88ac",
        behaviour: "old firmware has only TLS 1.1, which is refused with the way out",
        arrange: |bmc| {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            bmc.configure("redfish_address", listener.local_addr().unwrap().to_string());
            bmc.configure("redfish_verify_ca", false);
            std::thread::spawn(move || {
                let (mut stream, _) = listener.accept()?;
                stream.write_all(&OLD_TLS_ALERT)?;
                stream.read_to_end(&mut Vec::new())
            });
        },
        calls: &[Call::SystemInfo],
        is_right: |_, outcome| fails_with(outcome, "enable TLS 1.2"),
    },
];
