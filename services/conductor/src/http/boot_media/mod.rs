//! The files that a `ramdisk` deployment boots, where the machine cannot fetch them itself:
//! `file://` URLs, and the ISO that virtual media needs around a kernel and a ramdisk.
//!
//! The image caches hold the contents. A conductor stores nothing, so any conductor serves any
//! node's files.

mod iso;
mod serve;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bessemer_domain::Reason;
use bessemer_domain::deployment::{Deployment, KernelAndRamdisk};
use bessemer_domain::identity::Architecture;
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::node::Node;
use bessemer_image::format::VERBATIM;
use bessemer_proto::v1::{Image, ImageSpec, PrepareImageRequest, SourceAccess};
use bessemer_runtime::trace::Trace;
use iso::Layout;
use parking_lot::Mutex;

pub(crate) use serve::router;

use crate::http::boot_part::Part;
use crate::http::network_boot::DeployRamdisk;
use crate::images::{Images, PrepareError};

/// The directory of the boot loaders, within `ramdisk_dir`.
const LOADERS: &str = "loaders";

/// A medium keeps its contents while it is read at least this often, even if its sources change.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);

/// A file to serve, and what it is made of.
#[derive(Debug)]
pub(crate) struct Boot {
    /// The deployment or plan that boots it.
    id: CommandId,
    /// `None` for an ISO that is built around `kernel`.
    source: Option<String>,
    kernel: Option<KernelAndRamdisk>,
    architecture: Option<Architecture>,
    access: Option<SourceAccess>,
}

impl Boot {
    pub(crate) fn of_instance(
        node: &Node,
        deployment: &Deployment,
        part: Part,
        access: Option<SourceAccess>,
    ) -> Self {
        Self {
            access,
            id: deployment.id,
            source: part.source(&deployment.spec).map(str::to_owned),
            kernel: deployment.spec.network_boot.as_deref().cloned(),
            architecture: node.architecture(),
        }
    }

    pub(crate) fn of_agent(plan: CommandId, source: &str) -> Self {
        Self {
            id: plan,
            source: Some(source.to_owned()),
            kernel: None,
            architecture: None,
            access: None,
        }
    }

    fn key(&self) -> MediumKey {
        (self.id, self.source.clone())
    }
}

type MediumKey = (CommandId, Option<String>);

/// A file as it is served: prepared files at their offsets, and between them the rest of an ISO.
#[derive(Debug)]
pub(crate) struct Medium {
    size_bytes: u64,
    layout: Option<Arc<Layout>>,
    files: Vec<(u64, Image)>,
}

impl Medium {
    pub(crate) fn files(&self) -> impl Iterator<Item = &Image> {
        self.files.iter().map(|(_, file)| file)
    }
}

/// A medium, and when it was last read.
type LastRead = (Instant, Arc<Medium>);

/// The sizes of kernel and ramdisk, the kernel's arguments, and the architecture.
type LayoutKey = ([u64; 2], String, Option<Architecture>);

/// The media that were read recently.
pub(crate) struct BootMedia {
    images: Arc<dyn Images>,
    ramdisk: Option<DeployRamdisk>,
    media: Mutex<HashMap<MediumKey, LastRead>>,
    /// The nodes of a rollout share one.
    layouts: tokio::sync::Mutex<HashMap<LayoutKey, Weak<Layout>>>,
}

impl BootMedia {
    pub(crate) fn new(images: Arc<dyn Images>, ramdisk: Option<DeployRamdisk>) -> Self {
        Self { images, ramdisk, media: Mutex::default(), layouts: tokio::sync::Mutex::default() }
    }

    fn loaders(&self, architecture: Option<Architecture>) -> Option<PathBuf> {
        let directory = self.ramdisk.as_ref()?.directory_of(architecture)?.join(LOADERS);
        directory.join(iso::EFI_IMAGE).is_file().then_some(directory)
    }

    /// Whether an ISO can be built.
    pub(crate) fn has_loaders(&self) -> bool {
        self.loaders(None).is_some()
    }

    /// The medium as it was last read, or else from the present sources.
    pub(crate) async fn open(&self, wanted: &Boot) -> Result<Arc<Medium>, PrepareError> {
        let known = {
            let mut media = self.media.lock();
            media.retain(|_, (read_at, _)| read_at.elapsed() < IDLE_TIMEOUT);
            media.get_mut(&wanted.key()).map(|(read_at, medium)| {
                *read_at = Instant::now();
                Arc::clone(medium)
            })
        };
        match known {
            Some(medium) => Ok(medium),
            None => self.reopen(wanted).await,
        }
    }

    /// The medium from the present sources.
    async fn reopen(&self, wanted: &Boot) -> Result<Arc<Medium>, PrepareError> {
        let trace = Trace::of(wanted.id.as_uuid().as_u128());
        let fetch = |source| prepare(&*self.images, trace, source, "", wanted.access.clone());
        let medium = match (&wanted.source, &wanted.kernel) {
            (Some(source), _) => {
                let file = fetch(source).await?;
                Medium { size_bytes: size_of(&file), layout: None, files: vec![(0, file)] }
            }
            (None, Some(boot)) => {
                let files = [fetch(&boot.kernel).await?, fetch(&boot.ramdisk).await?];
                let layout = self
                    .layout(
                        files.each_ref().map(size_of),
                        boot.arguments.to_string(),
                        wanted.architecture,
                    )
                    .await?;
                let files = layout.offsets.into_iter().zip(files).collect();
                Medium { size_bytes: layout.size_bytes, layout: Some(layout), files }
            }
            (None, None) => {
                return Err(not_built("the deployment has neither boot_iso nor kernel"));
            }
        };
        let medium = Arc::new(medium);
        let mut media = self.media.lock();
        media.insert(wanted.key(), (Instant::now(), Arc::clone(&medium)));
        Ok(medium)
    }

    async fn layout(
        &self,
        sizes: [u64; 2],
        arguments: String,
        architecture: Option<Architecture>,
    ) -> Result<Arc<Layout>, PrepareError> {
        let mut layouts = self.layouts.lock().await;
        layouts.retain(|_, layout| layout.strong_count() > 0);
        let key = (sizes, arguments.clone(), architecture);
        if let Some(layout) = layouts.get(&key).and_then(Weak::upgrade) {
            return Ok(layout);
        }
        let loaders = self.loaders(architecture).ok_or_else(|| {
            not_built("http.ramdisk_dir has no boot loaders for the machine's architecture")
        })?;
        let built =
            tokio::task::spawn_blocking(move || Layout::new(&loaders, sizes, &arguments)).await;
        let layout = Arc::new(built.map_err(not_built)?.map_err(not_built)?);
        layouts.insert(key, Arc::downgrade(&layout));
        Ok(layout)
    }
}

/// Has a cache fetch a file unchanged.
pub(crate) async fn prepare(
    caches: &dyn Images,
    trace: Trace,
    source: &str,
    checksum: &str,
    access: Option<SourceAccess>,
) -> Result<Image, PrepareError> {
    let image = ImageSpec {
        source: source.to_owned(),
        checksum: checksum.to_owned(),
        disk_format: VERBATIM.to_owned(),
        ..ImageSpec::default()
    };
    let request =
        PrepareImageRequest { image: Some(image), access, ..PrepareImageRequest::default() };
    caches.prepare(trace, &request, &|_| {}).await
}

pub(crate) fn size_of(file: &Image) -> u64 {
    file.resolved.as_ref().map_or(0, |resolved| resolved.raw_size_bytes)
}

fn not_built(reason: impl std::fmt::Display) -> PrepareError {
    PrepareError::Refused {
        reason: Reason::IsoNotBuilt.as_str().to_owned(),
        message: format!("cannot build the boot ISO: {reason}"),
    }
}
