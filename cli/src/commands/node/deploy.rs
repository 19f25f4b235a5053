//! `node deploy`, `node rebuild` and `node adopt`.

use std::path::Path;

use bessemer_client::Goal;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{
    AnacondaOptions, BootcOptions, DeployNodeRequest, DeploymentSpec, ImageSpec,
};

use super::fan_out::{NodeRequest, Verb};
use super::order::{Order, OrderOptions};
use crate::arguments::DigestWait;
use crate::commands::disk_argument::{Disk, root_hints};
use crate::commands::image_argument::{ImageDigest, image_spec};
use crate::commands::partition_arguments::PartitionArguments;
use crate::commands::step_argument::RequestedSteps;
use crate::failure::Failure;
use crate::files::config_drive::ConfigDriveArguments;
use crate::session::Session;

/// `node deploy`.
#[derive(Debug, clap::Args)]
pub(crate) struct Deploy {
    /// URL, file, UUID of a Glance image, or name or id of a prepared image. A file that the image
    /// cache cannot read is uploaded
    #[arg(long, value_name = "URL|PATH|NAME|ID", help_heading = "Image")]
    image: Option<String>,
    /// Clean a `manageable` node first, which erases its disks once the deployment is checked.
    /// Waits for the cleaning, also without --wait
    #[arg(long, group = "waits")]
    provide: bool,
    /// With --provide, return once the request is recorded
    #[arg(long, requires = "provide", conflicts_with_all = ["wait", "wait_for_boot", "timeout"], help_heading = "Waiting")]
    no_wait: bool,
    #[command(flatten)]
    details: DeploymentArguments,
    #[command(flatten)]
    options: OrderOptions,
    #[command(flatten)]
    digest: DigestWait,
    #[command(flatten)]
    order: Order,
}

/// `node rebuild`.
#[derive(Debug, clap::Args)]
pub(crate) struct Rebuild {
    /// URL, file, or name or id of a prepared image. Default: the same bytes as before.
    #[arg(long, value_name = "URL|PATH|NAME|ID", help_heading = "Image")]
    image: Option<String>,
    #[command(flatten)]
    details: DeploymentArguments,
    #[command(flatten)]
    options: OrderOptions,
    #[command(flatten)]
    digest: DigestWait,
    #[command(flatten)]
    order: Order,
    #[command(flatten)]
    reset: Reset,
}

/// Parts of the previous deployment that a rebuild drops.
#[derive(Debug, clap::Args)]
pub(crate) struct Reset {
    /// Do not keep this part of the previous deployment: `root-disk`, `config-drive`,
    /// `deploy-steps`, `partitions`, `boot-wait`, `options` or `content`; repeatable
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    pub(crate) reset: Vec<String>,
}

/// `node adopt`.
#[derive(Debug, clap::Args)]
pub(crate) struct Adopt {
    /// The image that the machine runs, used by a later rebuild: URL, path, or name or id of a
    /// prepared image.
    #[arg(long, value_name = "URL|PATH|NAME|ID", help_heading = "Image")]
    image: Option<String>,
    #[command(flatten)]
    details: DeploymentArguments,
    #[command(flatten)]
    verb: Verb,
}

/// The deployment options other than the node and the image.
#[derive(Debug, clap::Args)]
pub(crate) struct DeploymentArguments {
    #[command(flatten)]
    digest: ImageDigest,
    /// `local`: through the image cache; `http`: the agent downloads an HTTP source itself;
    /// `swift`: also a Glance image, by a temporary URL. Default: the node's, or the site's
    #[arg(long, default_value = "", hide_default_value = true, help_heading = "Image")]
    image_download_source: String,
    /// `direct`, `custom-agent`, `ramdisk`, `ansible`, `bootc`, `anaconda`, `noop` or `autodetect`;
    /// defaults to the node's
    #[arg(long, default_value = "", hide_default_value = true)]
    deploy_interface: String,
    /// URL of the ISO to boot, with `ramdisk`.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "URL")]
    boot_iso: String,
    /// SSH keys for root, in `authorized_keys` format; with `bootc`.
    #[arg(long, value_name = "FILE", help_heading = "Container")]
    bootc_authorized_keys: Option<std::path::PathBuf>,
    /// Encrypt the root file system with a key that the machine's TPM holds; with `bootc`
    #[arg(long, help_heading = "Container")]
    bootc_tpm2_luks: bool,
    /// `ext4`, `xfs` or `btrfs`; with `bootc`. Default: the container's, or else `ext4`
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        value_name = "TYPE",
        help_heading = "Container"
    )]
    bootc_filesystem: String,
    /// URL of the installer's second stage, with `anaconda`; an install tree has its own
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        value_name = "URL",
        help_heading = "Installer"
    )]
    stage2: String,
    /// Kickstart template (Jinja), with `anaconda`. Default: the conductor's.
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        value_name = "URL|FILE",
        help_heading = "Installer"
    )]
    ks_template: String,
    /// URL of the kernel that the machine boots, with `ramdisk` and `anaconda`
    #[arg(long, default_value = "", hide_default_value = true, value_name = "URL")]
    kernel: String,
    /// URL of that kernel's ramdisk
    #[arg(long, default_value = "", hide_default_value = true, value_name = "URL")]
    ramdisk: String,
    /// Arguments for that kernel's command line.
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        value_name = "WORDS",
        allow_hyphen_values = true
    )]
    kernel_arguments: String,
    /// Additional deploy steps: a list of {step, args, priority, limit_seconds} as JSON, YAML or a
    /// file. Priority 0 disables a step of the deploy interface.
    #[arg(long, value_name = "FILE|JSON")]
    deploy_steps: Option<RequestedSteps>,
    /// Trait that selects a deploy template; repeatable. Default: the traits of the node's
    /// allocation.
    #[arg(long = "instance-trait", value_name = "TRAIT")]
    traits: Vec<String>,
    /// The root disk, by serial number, path or hint. Examples: S4XANX0T1, /dev/sda,
    /// 'size=>= 100'. Repeat it for different hints, which must all match
    #[arg(long, value_name = "DISK")]
    root_device: Vec<Disk>,
    /// End the deployment only when the system has reported in, and show its address. Implies
    /// --wait
    #[arg(long, group = "waits", help_heading = "Waiting")]
    pub(crate) wait_for_boot: bool,
    /// Timeout for the system to report in. Default: 30m, or more if `boot_seconds` is longer.
    #[arg(long, value_name = "DURATION", value_parser = crate::arguments::duration, requires = "wait_for_boot", help_heading = "Waiting")]
    pub(crate) boot_timeout: Option<std::time::Duration>,
    #[command(flatten)]
    partitions: PartitionArguments,
    #[command(flatten)]
    config_drive: ConfigDriveArguments,
}

impl Deploy {
    pub(super) async fn run(mut self, session: &Session) -> Result<(), Failure> {
        self.order.options = self.options;
        self.order.verb.wait.awaits_digest = self.digest.wait_for_digest;
        let spec =
            Some(self.details.uploaded(session, self.image.as_deref(), &mut self.order).await?);
        let action = if self.provide { Action::ProvideAndDeploy } else { Action::Deploy };
        let waits_for_cleaning = self.provide && !self.no_wait && !self.order.verb.wait.wait;
        let goal = |_: &_| if waits_for_cleaning { Goal::Cleaned } else { Goal::State("active") };
        self.order.run(session, |asked| action(request(asked, spec.clone())), goal).await
    }
}

impl Adopt {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        if self.details.wait_for_boot {
            return Err(Failure::refused("--wait-for-boot does not apply: adoption boots nothing"));
        }
        let spec = Some(self.details.spec(self.image.as_deref())?);
        let ask = async |asked: NodeRequest| {
            let node = session.client.adopt_node(request(asked, spec.clone())).await?;
            Ok((node, Goal::State("active")))
        };
        self.verb.each(session, ask).await
    }
}

impl Rebuild {
    pub(super) async fn run(mut self, session: &Session) -> Result<(), Failure> {
        self.order.options = self.options;
        self.order.verb.wait.awaits_digest = self.digest.wait_for_digest;
        let is_repeat = self.image.is_none() && self.details.is_bare();
        let spec = match is_repeat {
            true => None,
            false => {
                Some(self.details.uploaded(session, self.image.as_deref(), &mut self.order).await?)
            }
        };
        self.order.reset = self.reset.reset;
        let action = |asked| Action::Rebuild(request(asked, spec.clone()));
        self.order.run(session, action, |_| Goal::State("active")).await
    }
}

impl DeploymentArguments {
    /// The request, with its image uploaded if the caches cannot read it.
    async fn uploaded(
        &self,
        session: &Session,
        image: Option<&str>,
        order: &mut Order,
    ) -> Result<DeploymentSpec, Failure> {
        order.verb.wait.wait |= self.wait_for_boot;
        order.exact_boot_timeout = self.boot_timeout.is_some();
        let mut spec = self.spec(image)?;
        if let Some((argument, image)) = image.zip(spec.image.as_mut()) {
            order.supply(session, argument, image).await?;
        }
        Ok(spec)
    }

    pub(crate) fn spec(&self, image: Option<&str>) -> Result<DeploymentSpec, Failure> {
        let image = match image {
            Some(image) => Some(ImageSpec {
                image_type: self.partitions.image_type.clone(),
                ..image_spec(image, &self.digest)?
            }),
            None if self.digest.is_empty() && self.partitions.image_type.is_empty() => None,
            None => {
                return Err(Failure::refused(
                    "a checksum, a format or an image type requires --image",
                ));
            }
        };
        Ok(DeploymentSpec {
            image,
            deploy_interface: self.deploy_interface.clone(),
            image_download_source: self.image_download_source.clone(),
            config_drive: self.config_drive.read()?,
            root_device: root_hints(&self.root_device)?,
            partitions: self.partitions.layout(),
            deploy_steps: self.deploy_steps.clone().unwrap_or_default().0,
            boot_iso: self.boot_iso.clone(),
            bootc: self.bootc()?,
            anaconda: self.anaconda()?,
            kernel: self.kernel.clone(),
            ramdisk: self.ramdisk.clone(),
            kernel_arguments: self.kernel_arguments.clone(),
            traits: self.traits.clone(),
            boot_timeout_seconds: match self.boot_timeout {
                Some(chosen) => u32::try_from(chosen.as_secs()).unwrap_or(u32::MAX).max(1),
                None if self.wait_for_boot => {
                    bessemer_domain::deployment::DeploymentSpec::DEFAULT_BOOT_TIMEOUT_SECONDS
                }
                None => 0,
            },
        })
    }

    fn anaconda(&self) -> Result<Option<AnacondaOptions>, Failure> {
        let ks_template = match self.ks_template.as_str() {
            url if url.is_empty() || url.contains("://") => url.to_owned(),
            path => read("--ks-template", Path::new(path))?,
        };
        let options = AnacondaOptions { stage2: self.stage2.clone(), ks_template };
        Ok(Some(options).filter(|options| *options != AnacondaOptions::default()))
    }

    fn bootc(&self) -> Result<Option<BootcOptions>, Failure> {
        let authorized_keys = match &self.bootc_authorized_keys {
            None => String::new(),
            Some(path) => read("--bootc-authorized-keys", path)?,
        };
        let options = BootcOptions {
            authorized_keys,
            tpm2_luks: self.bootc_tpm2_luks,
            filesystem: self.bootc_filesystem.clone(),
        };
        Ok(Some(options).filter(|options| *options != BootcOptions::default()))
    }

    /// Whether nothing was given.
    pub(crate) fn is_bare(&self) -> bool {
        self.digest.is_empty()
            && self.image_download_source.is_empty()
            && self.deploy_interface.is_empty()
            && self.root_device.is_empty()
            && self.config_drive.is_empty()
            && self.partitions.is_empty()
            && self.deploy_steps.is_none()
            && self.boot_iso.is_empty()
            && self.bootc_authorized_keys.is_none()
            && !self.bootc_tpm2_luks
            && self.bootc_filesystem.is_empty()
            && self.stage2.is_empty()
            && self.ks_template.is_empty()
            && self.kernel.is_empty()
            && self.ramdisk.is_empty()
            && self.kernel_arguments.is_empty()
            && self.traits.is_empty()
            && !self.wait_for_boot
    }
}

/// The text of the file that an argument names.
fn read(argument: &str, path: &Path) -> Result<String, Failure> {
    crate::files::input::value(path)
        .map_err(|error| Failure::refused(format!("{argument} {}: {error}", path.display())))
}

fn request(
    NodeRequest { node, command_id, version }: NodeRequest,
    deployment: Option<DeploymentSpec>,
) -> DeployNodeRequest {
    DeployNodeRequest { command_id, node, version, deployment }
}
