//! Renders each node's kickstart from a template, and receives installers' status reports.
//!
//! Any user who may deploy can supply a template, so it is rendered in a separate process
//! ([`sandbox`]). The parts that a deployment relies on are appended to it: the final power-off,
//! the callbacks, the disk and the config drive. Of two equal commands, the last one wins.

mod disk;
mod reports;
mod sandbox;
mod serve;
mod source;

use std::collections::HashMap;
use std::fmt::Write as _;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_domain::deployment::{InstallSource, Installation, KernelAndRamdisk};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_secrets::KeyRing;
use serde_json::{Value, json};

use self::reports::Reports;
use super::drive_error::DriveError;
use crate::http::config_drives::config_drive_files;

pub(crate) use disk::with_disk;
pub use sandbox::{is_renderer, render_kickstart};
pub(crate) use serve::KickstartServer;
pub(crate) use source::with_source;

/// Used if neither the deployment nor the configuration has a template.
pub(crate) const DEFAULT_TEMPLATE: &str = include_str!("default.ks.j2");

/// Where cloud-init looks for a config drive that is a directory.
const SEED: &str = "/var/lib/cloud/seed/config_drive";

const OWN_COMMANDS: &str = "\n# Bessemer's own. The machine is switched off when all is written, \
                            and on again for its own system.\npoweroff\n";

/// What a kickstart has beside its template and its node.
pub(crate) struct Additions<'a> {
    /// The base URLs of the conductors. The first one serves the kickstart.
    pub(crate) conductors: &'a [String],
    /// The URLs at which the system reports its boot.
    pub(crate) report_urls: &'a [String],
    /// The installer's token.
    pub(crate) token: &'a str,
    pub(crate) keys: Option<&'a KeyRing>,
    /// The time after which the conductor gives an agent up.
    pub(crate) silence: Duration,
}

/// A kickstart that cannot be made.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KickstartError {
    #[error("the node holds no deployment")]
    NoDeployment,
    #[error("the deployment installs nothing")]
    NoInstallation,
    #[error("line {line}: %ksappend is not supported; use %include")]
    Append { line: usize },
    #[error("line {line}: the section has no %end")]
    Unclosed { line: usize },
    #[error(transparent)]
    Invalid(#[from] bessemer_domain::Invalid),
    #[error(transparent)]
    Drive(#[from] DriveError),
    #[error(transparent)]
    Path(#[from] minijinja::Error),
    #[error(transparent)]
    Template(#[from] sandbox::TemplateError),
}

/// The node's kickstart URL on the conductor at `base`.
fn url(base: &str, node: NodeId) -> String {
    format!("{base}/v1/kickstart/{node}")
}

/// The installer's kernel, ramdisk and arguments.
///
/// # Errors
/// If the kernel command line is too long.
pub(crate) fn installer(
    installation: &Installation,
    node: NodeId,
    base: &str,
) -> Result<KernelAndRamdisk, KickstartError> {
    let KernelAndRamdisk { kernel, ramdisk, arguments } = installation.installer();
    let mut own = match &installation.stage2 {
        // Anaconda takes only a directory.
        Some(stage2) if !stage2.ends_with('/') => format!("inst.stage2={base}/v1/stage2/{node}/"),
        Some(_) | None => installation.installer_arguments(),
    };
    if let (Some(_), InstallSource::Tree { url }) = (&installation.stage2, &installation.source) {
        own = format!("{own} inst.repo={url}");
    }
    let arguments = format!("{own} inst.ks={} {arguments}", url(base, node));
    let arguments = arguments.parse()?;
    Ok(KernelAndRamdisk { kernel, ramdisk, arguments })
}

/// Renders the kickstart of the node's deployment.
///
/// # Errors
/// A message with the template's error and its line.
pub(crate) async fn render(
    node: &Node,
    template: &str,
    additions: &Additions<'_>,
) -> Result<String, KickstartError> {
    let Additions { conductors, token, silence, .. } = *additions;
    let deployment = node.deployment.as_ref().ok_or(KickstartError::NoDeployment)?;
    let installation =
        deployment.spec.installation.as_deref().ok_or(KickstartError::NoInstallation)?;
    let urls: Vec<_> =
        conductors.iter().map(|it| format!("{it}/v1/heartbeat/{}", node.id)).collect();
    let heartbeat_url = urls.first().map_or("", String::as_str);
    let source = source::recorded(template).unwrap_or_else(|| installation.source.clone());
    let variables = variables(node, &source, template, heartbeat_url, token);
    let mut text = source::add_checksum(&sandbox::render(template, variables).await?, &source);
    // pykickstart would read the file or fetch the URL from this host. It recognizes more line
    // breaks than we do, so the directive is rejected anywhere.
    if let Some(at) = text.find("%ksappend") {
        let line = text[..at].matches('\n').count() + 1;
        return Err(KickstartError::Append { line });
    }
    let reports = Reports::new(node.id, &urls, token, silence);
    if let Some(line) = unclosed_section(&text) {
        return Err(KickstartError::Unclosed { line });
    }
    let disk = disk::commands(deployment, template)?;
    if !disk.is_empty() {
        text = disk::without_own_choice(&text);
    }
    let commands = format!("{OWN_COMMANDS}{disk}\n");
    Ok(reports.add_to(text, &commands, &seed(node, additions)?))
}

/// The first line of a section without an end. Anaconda stops on one before any script can report.
fn unclosed_section(text: &str) -> Option<usize> {
    const SECTIONS: [&str; 7] =
        ["%addon", "%onerror", "%packages", "%post", "%pre", "%pre-install", "%traceback"];
    let mut open = None;
    for (number, line) in (1..).zip(text.lines()) {
        match line.split_whitespace().next() {
            Some("%end") => open = None,
            Some(word) if SECTIONS.contains(&word) && open.is_some() => return open,
            Some(word) if SECTIONS.contains(&word) => open = Some(number),
            Some(_) | None => {}
        }
    }
    open
}

/// The template's variables, under Ironic's names where they apply.
fn variables(
    node: &Node,
    source: &InstallSource,
    template: &str,
    heartbeat_url: &str,
    token: &str,
) -> Value {
    // The config drive is added after the template.
    let mut options =
        json!({"heartbeat_url": heartbeat_url, "agent_token": token, "config_drive": ""});
    match source {
        InstallSource::Tree { url } => {
            options["repo_url"] = json!(url);
            // Ironic gives a tree's URL as `liveimg_url`. Other templates tell a tree by the
            // absence of that variable.
            if template.contains("is_source_a_path") {
                options["is_source_a_path"] = json!("true");
                options["liveimg_url"] = json!(url);
            }
        }
        InstallSource::LiveImage { url, sha256 } => {
            options["liveimg_url"] = json!(url);
            options["liveimg_checksum"] = json!(sha256);
        }
    }
    json!({
        "ks_options": options,
        "node": {
            "uuid": node.id,
            "name": node.label(),
            // A node's name may have characters that Anaconda refuses in a host name.
            "hostname": node.host_name().replace(['_', '~'], "-").trim_matches(['-', '.']),
            "properties": node.spec.properties,
            "extra": node.spec.extra,
            "resource_class": node.spec.resource_class,
        },
    })
}

/// Puts the config drive where cloud-init finds it; there is no agent to write it.
fn seed(node: &Node, additions: &Additions<'_>) -> Result<String, KickstartError> {
    let Some(drive) = config_drive_files(additions.keys, node, additions.report_urls) else {
        return Ok(String::new());
    };
    let mut script = "\n%post\numask 077\n".to_owned();
    let files = drive?;
    let mut written: HashMap<&[u8], String> = HashMap::new();
    // In reverse, so that `latest` comes before the dated versions, which are copies of it.
    for (path, content) in files.iter().rev() {
        let target = sandbox::quote(&format!("{SEED}/{path}"))?;
        let write = match written.get(&**content) {
            Some(first) => format!("cp {first} {target}"),
            None => format!("base64 --decode > {target} <<END\n{}\nEND", BASE64.encode(content)),
        };
        writeln!(script, "mkdir -p \"$(dirname {target})\"\n{write}")
            .expect("writing to a String cannot fail");
        written.entry(content).or_insert(target);
    }
    script.push_str("%end\n");
    Ok(script)
}
