//! Config drives over HTTP, for BMCs that show them to machines as a virtual USB stick.
//!
//! The drive is built from the state for each request, with the same bytes each time, so any
//! conductor serves any node's. Only a `ramdisk` deployment has this URL, while it is in use.

use std::io::Write;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_configdrive::{ConfigDrive as Documents, Files, META_DATA, build_volume};
use bessemer_domain::boot::url_secrets::{Purpose, UrlSecrets};
use bessemer_domain::deployment::ConfigDrive;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{CommandId, NodeId};
use bessemer_domain::node::Node;
use bessemer_secrets::{KeyRing, opened_drive};
use flate2::Compression;
use flate2::write::GzEncoder;
use http::{HeaderMap, StatusCode};
use serde_json::Value;

use super::drive_error::DriveError;
use crate::cluster::{Directory, Found};
use crate::http::{boot_report, ranges};

/// The path of the config drive of a node's deployment. Older iDRACs accept only `.img` for a USB
/// stick.
pub(crate) fn path(node: NodeId, deployment: CommandId, secrets: &UrlSecrets) -> String {
    format!("/v1/config-drives/{node}/{}.img", secrets.token(deployment, Purpose::ConfigDrive))
}

/// What this conductor needs to build a config drive.
#[derive(Debug, Clone)]
pub(crate) struct DriveSettings {
    /// The base URL at which systems report their boot.
    pub(crate) http_url: Option<String>,
    pub(crate) keys: Option<KeyRing>,
}

pub(crate) fn router(directory: Directory, settings: DriveSettings) -> Router {
    Router::new()
        .route("/v1/config-drives/{node}/{name}", get(serve))
        .with_state(Arc::new((directory, settings)))
}

async fn serve(
    State(shared): State<Arc<(Directory, DriveSettings)>>,
    Path((node, name)): Path<(NodeId, String)>,
    headers: HeaderMap,
) -> Response {
    let node = match shared.0.node(node).await {
        Ok(node) => node,
        Err(unavailable) => return unavailable.into_response(),
    };
    let Some(iso) = node.and_then(|node| find(&node, &shared.1, &name)) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    match iso {
        Ok(iso) => ranges::answer(iso.len() as u64, &headers, |range| {
            let (start, end) = (range.start as usize, range.end as usize);
            Bytes::from(iso).slice(start..end).into()
        }),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

fn find(
    Found { node, secrets, .. }: &Found,
    DriveSettings { http_url, keys }: &DriveSettings,
    name: &str,
) -> Option<Result<Vec<u8>, DriveError>> {
    let token = name.strip_suffix(".img").or_else(|| name.strip_suffix(".iso"))?;
    if token != secrets.token(node.served_deployment()?.id, Purpose::ConfigDrive) {
        return None;
    }
    // The system reads this drive from here as it boots, and its bytes must not change meanwhile.
    let url = http_url.as_ref().and_then(|base| boot_report::url(base, node, secrets));
    config_drive_iso(keys.as_ref(), node, url.as_slice())
}

/// The config drive of the node's deployment, if it has one: the same bytes each time.
pub(crate) fn config_drive_iso(
    keys: Option<&KeyRing>,
    node: &Node,
    report_urls: &[String],
) -> Option<Result<Vec<u8>, DriveError>> {
    let files = config_drive_files(keys, node, report_urls)?;
    Some(files.and_then(|files| build_volume(&files).map_err(DriveError::Volume)))
}

/// The config drive in Ironic's format: gzip-compressed and base64-encoded.
pub(crate) fn encoded_config_drive(
    keys: Option<&KeyRing>,
    node: &Node,
    report_urls: &[String],
) -> Result<Option<String>, DriveError> {
    let Some(iso) = config_drive_iso(keys, node, report_urls).transpose()? else { return Ok(None) };
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    let zipped = encoder.write_all(&iso).and_then(|()| encoder.finish());
    Ok(Some(BASE64.encode(zipped?)))
}

/// The files of that drive.
pub(crate) fn config_drive_files(
    keys: Option<&KeyRing>,
    node: &Node,
    report_urls: &[String],
) -> Option<Result<Files, DriveError>> {
    let deployment = node.deployment.as_ref()?;
    let drive =
        opened_drive(keys, deployment.spec.config_drive.as_ref()?).map_err(DriveError::from);
    let files = drive.and_then(|mut drive| {
        if let Some(member) = &deployment.member
            && drive.network_data.as_ref().is_none_or(JsonMap::is_empty)
        {
            drive.network_data.clone_from(&member.network_data);
        }
        files_of(&node.host_name(), deployment.id, &drive)
    });
    Some(files.and_then(|mut files| {
        if !report_urls.is_empty() && node.asks_for_boot_report() {
            boot_report::add_to(&mut files, report_urls)?;
        }
        Ok(files)
    }))
}

/// A complete volume keeps its files as they are, unless its metadata lacks the `uuid` that
/// cloud-init requires. Without network data, it gets that of its allocation.
fn files_of(label: &str, deployment: CommandId, drive: &ConfigDrive) -> Result<Files, DriveError> {
    let mut given = Files::new();
    for file in &drive.files {
        let content: Arc<[u8]> = decode(&file.file_content)?.into();
        given.extend(file.paths.iter().map(|path| (path.clone(), Arc::clone(&content))));
    }
    let Some(meta_data) = given.get(META_DATA) else {
        let documents = Documents {
            meta_data: with_identity(drive.meta_data.clone(), label, deployment),
            network_data: drive.network_data.clone(),
            user_data: decode(drive.user_data.as_deref().unwrap_or_default())?,
            vendor_data: drive.vendor_data.clone(),
        };
        // cloud-init prefers the dated version, so that needs every file of `latest`.
        let dated = given.iter().filter_map(|(path, content)| {
            let name = path.strip_prefix("openstack/latest/")?;
            Some((format!("openstack/2012-08-10/{name}"), Arc::clone(content)))
        });
        return Ok(documents.files().into_iter().chain(dated).chain(given.clone()).collect());
    };
    let meta_data: JsonMap =
        serde_json::from_slice(meta_data).map_err(|error| DriveError::MetaData { error })?;
    if !meta_data.contains_key("uuid") {
        let completed = Value::Object(with_identity(meta_data, label, deployment));
        given.insert(META_DATA.to_owned(), completed.to_string().into_bytes().into());
    }
    if let Some(network_data) = drive.network_data.as_ref().filter(|data| !data.is_empty()) {
        // cloud-init reads the newest dated version that the volume has.
        let folders = given.keys().filter_map(|path| path.strip_suffix("meta_data.json"));
        let paths: Vec<_> = folders.map(|folder| format!("{folder}network_data.json")).collect();
        if paths.iter().all(|path| !given.contains_key(path)) {
            let content: Arc<[u8]> =
                Value::from(network_data.clone()).to_string().into_bytes().into();
            given.extend(paths.into_iter().map(|path| (path, Arc::clone(&content))));
        }
    }
    Ok(given)
}

/// Adds the identity that cloud-init needs, where the request gives none.
fn with_identity(mut meta_data: JsonMap, label: &str, deployment: CommandId) -> JsonMap {
    // cloud-init takes `hostname` before `local-hostname`, which Metal3 gives.
    let hostname =
        meta_data.get("local-hostname").and_then(Value::as_str).unwrap_or(label).to_owned();
    for (key, value) in
        [("uuid", deployment.to_string()), ("name", label.to_owned()), ("hostname", hostname)]
    {
        meta_data.entry(key).or_insert_with(|| value.into());
    }
    meta_data
}

fn decode(text: &str) -> Result<Vec<u8>, DriveError> {
    BASE64.decode(text).map_err(|error| DriveError::Content { error })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_given_file_is_in_every_metadata_version() {
        let file = bessemer_domain::deployment::ConfigDriveFile {
            paths: vec!["openstack/latest/vendor_data2.json".to_owned()],
            file_content: BASE64.encode("{}"),
        };
        let drive = ConfigDrive { files: vec![file], ..ConfigDrive::default() };
        let files = files_of("n", CommandId::new(uuid::Uuid::nil()), &drive).unwrap();
        assert_eq!(&*files["openstack/2012-08-10/vendor_data2.json"], b"{}");
    }

    #[test]
    fn whole_volume_gets_network_data_only_if_it_has_none() {
        let network_data = "openstack/latest/network_data.json";
        for (paths, expected) in
            [(&[META_DATA][..], r#"{"links":[]}"#), (&[META_DATA, network_data], "{}")]
        {
            let file = bessemer_domain::deployment::ConfigDriveFile {
                paths: paths.iter().map(ToString::to_string).collect(),
                file_content: BASE64.encode("{}"),
            };
            let drive = ConfigDrive {
                files: vec![file],
                network_data: serde_json::from_str(r#"{"links": []}"#).unwrap(),
                ..ConfigDrive::default()
            };
            let files = files_of("n", CommandId::new(uuid::Uuid::nil()), &drive).unwrap();
            assert_eq!(&*files[network_data], expected.as_bytes());
        }
    }
}
