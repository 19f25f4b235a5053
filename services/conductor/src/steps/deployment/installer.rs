//! Deploy interface `anaconda`: the machine boots an installer over the network, which fetches its
//! kickstart from a conductor and reports its status there.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::deployment::{
    Deployment, InstallSource, Installation, InstallerReport, InstallerStatus,
    KS_TEMPLATE_BYTES_MAX, KsTemplate, names_image_file,
};
use bessemer_domain::disk::queries::installer_disk;
use bessemer_domain::model::secret::Private;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::StepResult;
use bessemer_process::{Cut, Process};
use bessemer_proto::v1::Progress;
use bessemer_runtime::chain;
use sha2::{Digest, Sha256};
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use super::{cached_file, installer_watch, live_image};
use crate::http::{kickstart, origin};
use crate::steps::agent::boot_agent::boot;
use crate::steps::boot::boot_wait;
use crate::steps::common::context::{Context, bmc, deployment_of, node_of, observe, read};
use crate::steps::common::job::{AttemptError, Failure, Job};
use crate::steps::common::{deadline, read_back};
use crate::steps::config_drive;

/// Timeout for downloading a template.
const FETCH_LIMIT: Duration = Duration::from_secs(30);

/// How long `ksvalidator` may take.
const VALIDATE_LIMIT: Duration = Duration::from_secs(60);

/// Poll interval while waiting for the installer to power the machine off.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Chooses the disk, and fetches and test-renders the template, before the machine is touched.
pub(crate) async fn prepare(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let Some(base) = &context.settings.http_url else {
        return Err(super::ramdisk::not_served(context, "kickstarts to installers"));
    };
    let node = config_drive::opened(context, &*node_of(context, job)?)?;
    let installation = installation_of(deployment_of(context, job)?)?;
    let mut template = template(context, job, &installation).await?;
    let target = read(context, job, |state, node| installer_disk(state, node, &template))??;
    let disk = target.disk.clone();
    template = kickstart::with_disk(&template, target);
    if let Some(source) = Box::pin(resolve(context, job, &installation.source)).await? {
        template = kickstart::with_source(&template, &source);
    }
    let invalid = |reason: String| Failure::new(Reason::KickstartInvalid, reason);
    kickstart::installer(&installation, node.id, base).map_err(|it| invalid(it.to_string()))?;
    let text = context
        .programs
        .try_kickstart(&node, &template, base)
        .await
        .map_err(|reason| invalid(format!("the kickstart's template: {reason}")))?;
    if let InstallSource::LiveImage { url, .. } = &installation.source {
        Box::pin(live_image::check(context, job, url, &text)).await?;
    }
    if let Some(ksvalidator) = &context.settings.anaconda.ksvalidator {
        validate(ksvalidator, &text).await?;
    }
    if let Some(disk) = disk {
        observe(context, job, Observation::RootDisk(disk)).await?;
    }
    let keys = context.settings.keys.as_ref();
    if let Some(error) = keys.and_then(|it| it.seal_text(Private::Kickstart, &mut template)) {
        return Err(invalid(format!("the kickstart's template cannot be sealed: {error}")));
    }
    Ok(StepResult::Kickstart(template))
}

/// The source in the form that the installer needs, if the request has another.
async fn resolve(
    context: &Context,
    job: &Job,
    source: &InstallSource,
) -> Result<Option<InstallSource>, Failure> {
    let (InstallSource::LiveImage { url, sha256: checksum }, None) = (source, source.sha256())
    else {
        return Ok(None);
    };
    if checksum.is_empty() {
        if !names_image_file(url) && origin::peek(url).await.is_ok_and(|it| it.is_directory) {
            return Ok(Some(InstallSource::Tree { url: format!("{url}/") }));
        }
        read_back::not_verified(context, job, "the live image has no checksum").await?;
        return Ok(None);
    }
    // A cache verifies the given checksum, and the installer the SHA-256 of the same bytes.
    let digest = || async {
        let (_, mut response) = cached_file::open(context, job, url, checksum).await?;
        let mut hasher = Sha256::new();
        while let Some(chunk) =
            response.chunk().await.map_err(|it| AttemptError::Transient(chain(&it)))?
        {
            hasher.update(chunk);
        }
        Ok::<_, AttemptError>(hex::encode(hasher.finalize()))
    };
    Ok(Some(InstallSource::LiveImage { url: url.clone(), sha256: job.retry(digest).await? }))
}

fn installation_of(deployment: Deployment) -> Result<Installation, Failure> {
    let missing = || Failure::new(Reason::InstallationMissing, "the deployment installs nothing");
    deployment.spec.installation.map(|it| *it).ok_or_else(missing)
}

/// The request's template, or else the configured one, or else the built-in one.
async fn template(
    context: &Context,
    job: &Job,
    installation: &Installation,
) -> Result<String, Failure> {
    match (&installation.ks_template, &context.settings.anaconda.ks_template) {
        (Some(KsTemplate::Text(text)), _) => Ok(text.clone()),
        (Some(KsTemplate::Url(url)), _) => job.retry(async || fetch(context, job, url).await).await,
        (None, Some(path)) => tokio::fs::read(path)
            .await
            .and_then(|bytes| bessemer_runtime::text::decode(&bytes))
            .map_err(|error| {
                let message = format!("anaconda.ks_template {}: {error}", path.display());
                Failure::new(Reason::KickstartNotFound, message)
            }),
        (None, None) => Ok(kickstart::DEFAULT_TEMPLATE.to_owned()),
    }
}

async fn fetch(context: &Context, job: &Job, url: &str) -> Result<String, AttemptError> {
    let refused = |message: String| {
        AttemptError::Permanent(Failure::new(
            Reason::KickstartNotFound,
            format!("{url}: {message}"),
        ))
    };
    let passing = |error: reqwest::Error| AttemptError::Transient(chain(&error));
    let proxy = context.settings.proxy.choose(context.cluster.replica.state().site().proxy());
    let client = proxy.apply(bessemer_runtime::http_client());
    let client = client.timeout(FETCH_LIMIT).build().map_err(passing)?;
    let mut response = if url.starts_with("file://") {
        cached_file::open(context, job, url, "").await?.1
    } else {
        client.get(url).send().await.map_err(passing)?
    };
    let status = response.status();
    if status.is_client_error() {
        return Err(refused(format!("the server answers {status}")));
    }
    if !status.is_success() {
        return Err(AttemptError::Transient(format!("{url}: the server answers {status}")));
    }
    let mut text = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(passing)? {
        text.extend_from_slice(&piece);
        if text.len() > KS_TEMPLATE_BYTES_MAX {
            return Err(refused(format!("is longer than {KS_TEMPLATE_BYTES_MAX} bytes")));
        }
    }
    bessemer_runtime::text::decode(&text).map_err(|_| refused("is not text in UTF-8".to_owned()))
}

/// Validates the kickstart with pykickstart's `ksvalidator`.
async fn validate(ksvalidator: &Path, text: &str) -> Result<(), Failure> {
    let program = ksvalidator.display();
    let failed = |error: std::io::Error| {
        Failure::new(
            Reason::KsvalidatorFailed,
            format!("cannot run anaconda.ksvalidator {program}: {error}"),
        )
    };
    let file = tempfile::NamedTempFile::new().map_err(failed)?;
    tokio::fs::write(file.path(), text).await.map_err(failed)?;
    let mut command = Command::new(ksvalidator);
    command.arg(file.path());
    let process = Process::spawn(command).map_err(failed)?;
    let ended = process.finish(Vec::new(), VALIDATE_LIMIT, &CancellationToken::new(), |_| {}).await;
    let (status, last_words) = ended.map_err(|cut| match cut {
        Cut::Io(error) => failed(error),
        Cut::Stopped | Cut::TimedOut => failed(std::io::ErrorKind::TimedOut.into()),
    })?;
    if status.success() {
        return Ok(());
    }
    let message = format!("{program} rejected the kickstart{}", last_words.as_reason());
    Err(Failure::new(Reason::KickstartInvalid, message))
}

/// Boots the installer and waits for it to finish. After a takeover, an installer that has its
/// kickstart is not restarted.
pub(crate) async fn run(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let heard = async |least| {
        let said = |state: &bessemer_domain::State| {
            let report = *state.node(job.node)?.deployment.as_ref()?.installer.clone()?;
            (report.status >= least).then_some(report)
        };
        context.cluster.replica.until(said).await
    };
    let is_running = AtomicBool::new(deployment_of(context, job)?.installer.is_some());
    let start = || async {
        if !is_running.swap(false, Ordering::Relaxed) {
            boot(context, job).await?;
        }
        Ok(())
    };
    // Another client may have fetched the kickstart, and would never report a start.
    let begun = || async {
        heard(InstallerStatus::Fetched).await;
        context.boots.with(job.node, |boot| boot.note_sign("kickstart"));
        heard(InstallerStatus::Start).await
    };
    let begun = boot_wait::with_retries(context, job, "no installer began", start, begun);
    let InstallerReport { message, .. } = Box::pin(begun).await?;
    deadline::allow(context, job, job.step.limit() / 2).await;
    let step = job.step.to_string();
    context.progress.note(job.node, Progress { step, message, ..Progress::default() });
    let InstallerReport { status, message, .. } = tokio::select! {
        biased;
        report = heard(InstallerStatus::End) => report,
        failure = Box::pin(installer_watch::until_lost(context, job)) => return Err(failure),
    };
    match status {
        InstallerStatus::Error => Err(Failure::new(Reason::InstallerFailed, message)),
        InstallerStatus::Fetched | InstallerStatus::Start | InstallerStatus::End => {
            Ok(StepResult::Done)
        }
    }
}

/// Waits until the machine is off, because the installer flushes its disks after reporting
/// completion.
pub(crate) async fn tear_down(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    while job.retry(async || bmc.is_on().await).await? {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(StepResult::Power(PowerState::Off))
}
