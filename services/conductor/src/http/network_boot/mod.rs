//! Serves iPXE scripts, the files of the deploy ramdisk, and per-node deploy ISOs.
//!
//! Each response is derived from the node's state, so any conductor can serve any node, and a state
//! change writes no files. Firmware cannot authenticate, so anybody who knows a MAC address gets
//! its machine's script and the files that it names.

pub(crate) mod dhcp;
mod http_client;
mod iso;
mod ramdisk;
mod script;

pub(crate) use iso::{digest as iso_digest, path as iso_path};
pub(crate) use ramdisk::DeployRamdisk;

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Extension, Router};
use bessemer_domain::Invalid;
use bessemer_domain::boot::BootInterface;
use bessemer_domain::boot::url_secrets::UrlSecrets;
use bessemer_domain::deployment::KernelAndRamdisk;
use bessemer_domain::identity::Architecture;
use bessemer_domain::identity::queries::awaits_ramdisk;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use http::header;
use script::Script;
use tower_http::services::ServeDir;

use self::ramdisk::RamdiskError;
use crate::boots::Served;
use crate::cluster::{Directory, Found};
use crate::http::boot_part::Part;
use crate::http::kickstart;

/// The URL path of the boot script.
const SCRIPT: &str = "/v1/boot.ipxe";

/// The URL path of the deploy ramdisk's files.
const FILES: &str = "/v1/ramdisk";

struct BootServer {
    directory: Directory,
    /// The URL at which installers reach this conductor.
    url: String,
    ramdisk: Option<DeployRamdisk>,
}

pub(crate) fn router(directory: Directory, url: String, ramdisk: Option<DeployRamdisk>) -> Router {
    let files = ramdisk.as_ref().map(|it| {
        let isos = Arc::new(iso::Isos::new(directory.clone(), it.clone()));
        let isos = Router::new().route("/v1/deploy-isos/{name}", get(iso::serve)).with_state(isos);
        (isos, ServeDir::new(&it.directory))
    });
    let scripts = Router::new().route(SCRIPT, get(serve)).with_state(Arc::new(BootServer {
        directory,
        url,
        ramdisk,
    }));
    match files {
        Some((isos, files)) => scripts.merge(isos).nest_service(FILES, files),
        None => scripts,
    }
}

async fn serve(
    State(face): State<Arc<BootServer>>,
    Query(pairs): Query<Vec<(String, String)>>,
) -> impl IntoResponse {
    let addresses = pairs.iter().filter(|(key, _)| key == "mac").map(|(_, value)| value.clone());
    let architecture =
        pairs.iter().find(|(key, _)| key == "arch").and_then(|(_, name)| Architecture::named(name));
    let (node, script) = face.script(addresses.collect(), architecture).await;
    let served = node.map(|node| match &script {
        Script::Wait { reason, .. } => Served::Script(node, Some(reason.clone())),
        _ => Served::Script(node, None),
    });
    let content_type = [(header::CONTENT_TYPE, "text/plain; charset=us-ascii")];
    (content_type, served.map(Extension), script.to_string())
}

impl BootServer {
    /// The script for the machine with these MAC addresses. Invalid ones stand for absent
    /// interfaces. Also returns the node if it waits for an agent or installer.
    async fn script(
        &self,
        addresses: Vec<String>,
        architecture: Option<Architecture>,
    ) -> (Option<NodeId>, Script) {
        if addresses.is_empty() {
            return (None, Script::Introduce);
        }
        match self.directory.node_by_address(addresses).await {
            Ok(Some(found)) => {
                let is_awaited = found.node.expects_installer() || awaits_ramdisk(&found.node);
                (is_awaited.then_some(found.node.id), self.script_for(&found, architecture).await)
            }
            Ok(None) => (None, Script::Disk { of: None }),
            Err(error) => {
                (None, Script::Wait { of: "(unknown)".to_owned(), reason: error.to_string() })
            }
        }
    }

    async fn script_for(&self, found: &Found, architecture: Option<Architecture>) -> Script {
        let Found { node, secrets, .. } = found;
        if node.expects_installer() {
            return installer_script(node, &self.url);
        }
        let own = match &self.ramdisk {
            Some(ramdisk) => {
                async { with_time(ramdisk.files(&ramdisk.prefix_for(node, architecture)?).await?) }
                    .await
                    .map(Some)
            }
            None => Ok(None),
        };
        let has_own_ramdisk =
            node.spec.driver_info.get("deploy_ramdisk").is_some_and(|it| it.is_string());
        let mut defaults = String::new();
        if has_own_ramdisk && node.expects_agent() {
            match self.directory.agent_parameters(node.id).await {
                Ok(parameters) => defaults = parameters,
                Err(error) => return Script::Wait { of: node.label(), reason: error.to_string() },
            }
        }
        script_of(node, secrets, &self.url, own, &defaults)
    }
}

/// The time for a machine whose clock is wrong, in seconds since 1970. It is rounded, so that
/// conductors usually agree.
fn unix_minute() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 60 * 60
}

fn with_time(mut boot: KernelAndRamdisk) -> Result<KernelAndRamdisk, RamdiskError> {
    boot.arguments =
        format!("{} bessemer.time={} bessemer.served_for_boot=yes", boot.arguments, unix_minute())
            .parse()?;
    Ok(boot)
}

/// The script for a node whose installation has not finished.
fn installer_script(node: &Node, url: &str) -> Script {
    let of = node.label();
    let installation = node.deployment.as_ref().and_then(|it| it.spec.installation.as_deref());
    let boot = installation.ok_or(kickstart::KickstartError::NoInstallation);
    match boot.and_then(|installation| kickstart::installer(installation, node.id, url)) {
        Ok(boot) => Script::Boot { of, boot },
        Err(reason) => Script::Wait { of, reason: reason.to_string() },
    }
}

/// The node's boot script. `own` is this conductor's deploy ramdisk, if it has one. `defaults`
/// precede the node's kernel parameters, because the agent takes the last of a repeated one.
fn script_of(
    node: &Node,
    secrets: &UrlSecrets,
    url: &str,
    own: Result<Option<KernelAndRamdisk>, RamdiskError>,
    defaults: &str,
) -> Script {
    let label = node.label();
    if awaits_ramdisk(node) {
        let mut info = with_served_files(node, secrets, url);
        let given = info.entry("kernel_append_params").or_insert(serde_json::Value::Null);
        *given = format!("{defaults} {}", given.as_str().unwrap_or_default()).into();
        return match own.and_then(|own| deploy_ramdisk(&info, own)) {
            Ok(boot) => Script::Boot { of: label, boot },
            Err(reason) => Script::Wait { of: label, reason: reason.to_string() },
        };
    }
    // Anybody can ask for a script, so it must not have the URLs that a BMC uses.
    let deployment =
        node.deployment.as_deref().filter(|_| node.spec.boot_interface() == BootInterface::Ipxe);
    let Some(deployment) = deployment else { return Script::Disk { of: Some(label) } };
    let url_of = |part: Part| part.url(url, node.id, deployment, secrets);
    match (&deployment.spec.network_boot, &deployment.spec.boot_iso) {
        (Some(boot), _) => {
            let (kernel, ramdisk) = (url_of(Part::Kernel), url_of(Part::Ramdisk));
            Script::Boot {
                of: label,
                boot: KernelAndRamdisk { kernel, ramdisk, arguments: boot.arguments.clone() },
            }
        }
        (None, Some(_)) => Script::Iso { of: label, url: url_of(Part::Iso) },
        (None, None) => Script::Disk { of: Some(label) },
    }
}

/// Checks the keys with which the node names its own deploy ramdisk, if it does.
pub(crate) fn check_own_ramdisk(node: &Node, url: &str) -> Result<(), RamdiskError> {
    let has_own = ["deploy_kernel", "deploy_ramdisk"]
        .iter()
        .any(|key| node.spec.driver_info.get(*key).is_some_and(|it| it.is_string()));
    if has_own && node.spec.boot_interface() == BootInterface::Ipxe {
        deploy_ramdisk(&with_served_files(node, &UrlSecrets::default(), url), None)?;
    }
    Ok(())
}

/// The node's `driver_info`, with this conductor's URLs in place of `file://` ones.
fn with_served_files(node: &Node, secrets: &UrlSecrets, url: &str) -> JsonMap {
    let mut info = node.spec.driver_info.clone();
    for (part, _) in Part::of_agent(node) {
        info.insert(
            format!("deploy_{}", part.into_str()),
            part.agent_url(url, node.id, secrets).into(),
        );
    }
    info
}

/// The agent's kernel and ramdisk: those under Ironic's keys in `driver_info`, or else `own`.
///
/// # Errors
/// If one is missing, or a value is unsafe in a boot script.
fn deploy_ramdisk(
    driver_info: &JsonMap,
    own: Option<KernelAndRamdisk>,
) -> Result<KernelAndRamdisk, RamdiskError> {
    let text = |key: &str| driver_info.get(key).and_then(serde_json::Value::as_str);
    let mut boot = match (text("deploy_kernel"), text("deploy_ramdisk")) {
        (Some(kernel), Some(ramdisk)) => {
            let boot = KernelAndRamdisk {
                kernel: kernel.to_owned(),
                ramdisk: ramdisk.to_owned(),
                arguments: own.map(|own| own.arguments).unwrap_or_default(),
            };
            boot.check_urls().map_err(|invalid| RamdiskError::Url { invalid })?;
            boot
        }
        (None, None) => own.ok_or(RamdiskError::Missing)?,
        (Some(_), None) | (None, Some(_)) => {
            return Err(RamdiskError::Incomplete);
        }
    };
    // Ironic's `%default%` stands for the default parameters, which are always kept here.
    let more = text("kernel_append_params").unwrap_or_default().replace("%default%", "");
    boot.arguments = format!("{} {more}", boot.arguments)
        .parse()
        .map_err(|invalid: Invalid| RamdiskError::AppendedArguments { invalid })?;
    Ok(boot)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn of(driver_info: &serde_json::Value) -> Result<KernelAndRamdisk, RamdiskError> {
        let own = KernelAndRamdisk {
            kernel: "ramdisk/vmlinuz".to_owned(),
            ramdisk: "ramdisk/initramfs.zst".to_owned(),
            arguments: "quiet".parse().unwrap(),
        };
        deploy_ramdisk(driver_info.as_object().unwrap(), Some(own))
    }

    #[test]
    fn prefers_ramdisk_of_node() {
        let boot = of(&json!({"kernel_append_params": "console=ttyS1"})).unwrap();
        assert_eq!(boot.kernel, "ramdisk/vmlinuz");
        assert_eq!(boot.arguments.as_str(), "quiet console=ttyS1");
        let own = json!({"deploy_kernel": "http://a/k", "deploy_ramdisk": "http://a/r"});
        let boot = of(&own).unwrap();
        assert_eq!((boot.kernel.as_str(), boot.ramdisk.as_str()), ("http://a/k", "http://a/r"));
    }

    #[test]
    fn rejects_unsafe_script_values_by_key() {
        let wrong = [
            (json!({"kernel_append_params": "a ; shell"}), "kernel_append_params"),
            (json!({"deploy_kernel": "http://a/k"}), "deploy_ramdisk"),
            (
                json!({"deploy_kernel": "http://a/ k", "deploy_ramdisk": "http://a/r"}),
                "deploy_kernel",
            ),
            (json!({"deploy_kernel": "http://a/k", "deploy_ramdisk": "r"}), "deploy_ramdisk"),
        ];
        for (driver_info, key) in wrong {
            let reason = of(&driver_info).unwrap_err();
            assert!(reason.to_string().contains(key), "{reason}");
        }
    }
}
