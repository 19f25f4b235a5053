//! The gRPC service.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bessemer_access::{Role, Who};
use bessemer_image::pack::ManifestDigest;
use bessemer_image::permit::masked;
use bessemer_proto::v1;
use bessemer_proto::v1::image_replica_service_server::ImageReplicaService;
use bessemer_proto::v1::image_service_server::ImageService;
use bessemer_proto::v1::prepare_image_response::Update;
use bessemer_runtime::text::redact;
use bessemer_runtime::trace::{self, Trace};
use futures::{Stream, TryStreamExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::access::Access;
use crate::cache::Shared;
use crate::catalogue::{Entry, NotEvicted};
use crate::error::{ERROR_DOMAIN, PrepareError};
use crate::metrics::Lookup;
use crate::prepare::{Job, JobState, Joined, Outcome};
use crate::registry::PullSecret;
use crate::{digests, heal, request, resolve};

/// The interval between progress messages, suited to a progress bar.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The gRPC service for images.
pub(crate) struct Images(pub(crate) Arc<Shared>);

type PrepareStream = Pin<Box<dyn Stream<Item = Result<v1::PrepareImageResponse, Status>> + Send>>;

type VerifyStream = Pin<Box<dyn Stream<Item = Result<v1::VerifyImageResponse, Status>> + Send>>;

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ImageService for Images {
    type PrepareImageStream = PrepareStream;
    type VerifyImageStream = VerifyStream;

    async fn prepare_image(
        &self,
        request: Request<v1::PrepareImageRequest>,
    ) -> Result<Response<PrepareStream>, Status> {
        let span = tracing::trace_span!(target: trace::TARGET, "image_cache.prepare");
        let header = request.metadata().get(trace::HEADER).and_then(|it| it.to_str().ok());
        if let Some(trace) = header.and_then(Trace::from_header) {
            trace.join(&span);
        }
        // This owns the span, which therefore lasts as long as the caller waits.
        let fail = move |status: &Status| trace::set_error(&span, masked(status.message()));
        let updates = self.prepare(request.into_inner()).await.inspect_err(&fail)?;
        Ok(Response::new(Box::pin(updates.inspect_err(fail))))
    }

    async fn get_image(
        &self,
        request: Request<v1::GetImageRequest>,
    ) -> Result<Response<v1::Image>, Status> {
        let (entry, _) = self.find(&request.get_ref().image)?;
        Ok(Response::new(shown_to(&request, self.0.image(&entry))))
    }

    async fn list_images(
        &self,
        request: Request<v1::ListImagesRequest>,
    ) -> Result<Response<v1::ListImagesResponse>, Status> {
        let entries = self.0.catalogue.list();
        let images = entries.iter().map(|entry| shown_to(&request, self.0.image(entry))).collect();
        Ok(Response::new(v1::ListImagesResponse { images }))
    }

    async fn verify_image(
        &self,
        request: Request<v1::VerifyImageRequest>,
    ) -> Result<Response<VerifyStream>, Status> {
        let (entry, id) = self.find(&request.into_inner().image)?;
        let shared = Arc::clone(&self.0);
        let (sender, answers) = mpsc::channel(1);
        tokio::task::spawn_blocking(move || {
            let answer = verify(&shared, id, &entry, &sender);
            // Fails when the caller has gone.
            let _ = sender.blocking_send(answer.map_err(|error| error.to_status()));
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(answers))))
    }

    async fn pin_image(
        &self,
        request: Request<v1::PinImageRequest>,
    ) -> Result<Response<v1::Image>, Status> {
        let v1::PinImageRequest { image, pinned } = request.into_inner();
        let (_, id) = self.find(&image)?;
        let shared = Arc::clone(&self.0);
        blocking(move || shared.catalogue.pin(id, pinned)).await?.map_err(|source| {
            PrepareError::storage("write", self.0.layout.catalogue_dir(), source).to_status()
        })?;
        let (entry, _) = self.find(&image)?;
        Ok(Response::new(self.0.image(&entry)))
    }

    async fn evict_image(
        &self,
        request: Request<v1::EvictImageRequest>,
    ) -> Result<Response<v1::EvictImageResponse>, Status> {
        let v1::EvictImageRequest { image, force } = request.into_inner();
        let (entry, id) = self.find(&image)?;
        let (shared, dropped) = (Arc::clone(&self.0), entry.clone());
        blocking(move || shared.catalogue.evict(&dropped, id, force))
            .await?
            .map_err(|error| not_evicted(error, &self.0.layout.pack(id)))?;
        tracing::info!(image.id = %id, image.name = entry.name, force, "image evicted");
        let image = Some(self.0.image(&entry));
        Ok(Response::new(v1::EvictImageResponse { image }))
    }
}

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ImageReplicaService for Images {
    async fn find_prepared_image(
        &self,
        request: Request<v1::FindPreparedImageRequest>,
    ) -> Result<Response<v1::FindPreparedImageResponse>, Status> {
        let entry = self.0.catalogue.get(&request.into_inner().key);
        Ok(Response::new(entry.map_or_else(Default::default, |entry| {
            v1::FindPreparedImageResponse {
                image: Some(self.0.image(&entry)),
                compression_level: entry.compression_level,
            }
        })))
    }
}

impl Images {
    async fn prepare(&self, asked: v1::PrepareImageRequest) -> Result<PrepareStream, Status> {
        let spec = asked.image.unwrap_or_default().into();
        let request = resolve::request(&self.0, spec, asked.name, Access(asked.access))
            .await
            .map_err(|error| error.to_status())?;
        let is_older_member = request.is_named && !asked.is_copy;
        let named_at = asked
            .named_at
            .and_then(|at| at.try_into().ok())
            .or_else(|| is_older_member.then(SystemTime::now));
        let request = request::Request {
            named_at: named_at
                .and_then(|at| at.duration_since(UNIX_EPOCH).ok()?.as_micros().try_into().ok()),
            architecture: Some(asked.architecture).filter(|name| !name.is_empty()),
            pull_secret: PullSecret(asked.pull_secret),
            is_copy: asked.is_copy,
            is_awaited: !asked.in_every_cache,
            digest_optional: asked.digest_optional,
            ..request
        };
        let config = &self.0.config;
        let level = if asked.in_every_cache {
            config.prefetch_compression_level
        } else {
            config.compression_level
        };
        // Clamp the caller's level to the range that the configuration accepts.
        let level = asked.compression_level.map_or(level, |level| level.clamp(-50, 19));
        let joined = if asked.raw_hash_value.is_empty() && asked.image_id.is_empty() {
            self.0.prepare(request.clone(), level).await.map_err(|error| error.to_status())?
        } else {
            self.by_content(asked.raw_hash_value, asked.image_id, &request).await?
        };
        let (sender, responses) = mpsc::channel(1);
        let shared = Arc::clone(&self.0);
        tokio::spawn(async move {
            tokio::select! {
                last = follow(shared, joined, request, &sender) => drop(sender.send(last).await),
                () = sender.closed() => {}
            }
        });
        Ok(Box::pin(ReceiverStream::new(responses)))
    }

    fn find(&self, reference: &str) -> Result<(Entry, ManifestDigest), Status> {
        let entry = self
            .0
            .catalogue
            .find(reference)
            .map_err(|error| PrepareError::not_found(error.to_string(), reference))?;
        // Catalogue entries always have valid ids.
        let id = entry.id.parse().map_err(|_| PrepareError::Lost.to_status())?;
        Ok((entry, id))
    }

    async fn by_content(
        &self,
        digest: String,
        id: String,
        request: &request::Request,
    ) -> Result<Joined, Status> {
        let shared = Arc::clone(&self.0);
        let wanted = request.clone();
        let found = blocking(move || shared.catalogue.use_content(&digest, &id, &wanted)).await?;
        let found = found.map_err(|error| not_written(&self.0, error))?;
        let entry = found.ok_or_else(|| Status::not_found("no prepared image has this digest"))?;
        self.0.metrics.looked_up(Lookup::Hit);
        self.0.spread(&entry, request);
        Ok(Joined::Prepared(Box::new(entry)))
    }
}

/// Verifies an image and reports progress periodically.
fn verify(
    shared: &Arc<Shared>,
    id: ManifestDigest,
    entry: &Entry,
    caller: &mpsc::Sender<Result<v1::VerifyImageResponse, Status>>,
) -> Result<v1::VerifyImageResponse, PrepareError> {
    let total_bytes = entry.pack_bytes;
    let mut told = Instant::now();
    let damaged_chunk_count = heal::verify(shared, id, entry, |checked_bytes, damaged| {
        if told.elapsed() >= PROGRESS_INTERVAL {
            told = Instant::now();
            let progress = v1::VerifyImageResponse {
                image: None,
                checked_bytes,
                total_bytes,
                damaged_chunk_count: damaged,
            };
            // Drop updates for a slow caller.
            let _ = caller.try_send(Ok(progress));
        }
        !caller.is_closed() && !shared.stopping().is_cancelled()
    })
    .map_err(|source| PrepareError::storage("read", shared.layout.pack(id), source))?;
    Ok(v1::VerifyImageResponse {
        image: Some(shared.image(entry)),
        checked_bytes: total_bytes,
        total_bytes,
        damaged_chunk_count,
    })
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    tokio::task::spawn_blocking(work).await.map_err(|_| PrepareError::Lost.to_status())
}

fn not_evicted(error: NotEvicted, pack: &Path) -> Status {
    let reason = match error {
        NotEvicted::Storage(source) => {
            return PrepareError::storage("remove", pack, source).to_status();
        }
        NotEvicted::Pinned { .. } => "IMAGE_PINNED",
        NotEvicted::InUse { .. } => "IMAGE_IN_USE",
    };
    let details = ErrorDetails::with_error_info(reason, ERROR_DOMAIN, []);
    Status::with_error_details(Code::FailedPrecondition, error.to_string(), details)
}

type Responses = mpsc::Sender<Result<v1::PrepareImageResponse, Status>>;

/// Sends progress until the image is as complete as the caller needs it. Returns the last response.
async fn follow(
    shared: Arc<Shared>,
    joined: Joined,
    request: request::Request,
    responses: &Responses,
) -> Result<v1::PrepareImageResponse, Status> {
    let mut entry = match joined {
        Joined::Prepared(entry) => *entry,
        Joined::Job(job) => match until_ended(job, responses).await.as_deref() {
            Some(Ok(entry)) => entry.clone(),
            Some(Err(error)) => return Err(error.to_status()),
            None => return Err(PrepareError::Lost.to_status()),
        },
    };
    if !request.digest_optional
        && let Some(job) = digests::join(&shared, &entry)
    {
        until_ended(job, responses).await;
        entry = digests::completed(&shared, entry).map_err(|error| error.to_status())?;
    }
    named(shared, entry, request).await
}

/// Sends a job's progress at intervals. Returns its outcome, unless it was dropped without one.
async fn until_ended(mut job: Job, responses: &Responses) -> Option<Outcome> {
    let mut interval = Duration::ZERO;
    loop {
        let ended = async { job.wait_for(|it| it.outcome.is_some()).await.ok()?.outcome.clone() };
        if let Ok(outcome) = tokio::time::timeout(interval, ended).await {
            return outcome;
        }
        let progress = progress(&job.borrow());
        responses.send(Ok(response(Update::Progress(progress)))).await.ok();
        interval = PROGRESS_INTERVAL;
    }
}

fn response(update: Update) -> v1::PrepareImageResponse {
    v1::PrepareImageResponse { update: Some(update) }
}

fn progress(state: &JobState) -> v1::PrepareProgress {
    let milliseconds = state.phase_since.elapsed().as_millis().max(1);
    let rate = u128::from(state.done_bytes) * 1000 / milliseconds;
    v1::PrepareProgress {
        phase: state.phase.into_str().to_owned(),
        done_bytes: state.done_bytes,
        total_bytes: state.total_bytes,
        bytes_per_second: u64::try_from(rate).unwrap_or(u64::MAX),
    }
}

/// The last response to a request, after its name is recorded.
async fn named(
    shared: Arc<Shared>,
    entry: Entry,
    request: request::Request,
) -> Result<v1::PrepareImageResponse, Status> {
    blocking(move || {
        let entry =
            shared.catalogue.name(entry, &request).map_err(|error| not_written(&shared, error))?;
        Ok(response(Update::Image(shared.image(&entry))))
    })
    .await?
}

fn not_written(shared: &Shared, error: std::io::Error) -> Status {
    PrepareError::storage("write", shared.layout.catalogue_dir(), error).to_status()
}

/// A reader with a certificate can call a cache directly, past the members' redaction.
fn shown_to<T>(request: &Request<T>, mut image: v1::Image) -> v1::Image {
    let is_reader = matches!(request.extensions().get(), Some(Who::Known(it)) if it.role.calls_as() == Role::Reader);
    if let Some(spec) = image.spec.as_mut().filter(|_| is_reader) {
        spec.source = redact::text(&spec.source);
        spec.checksum = redact::text(&spec.checksum);
    }
    image
}
