//! The member's client of the image caches.

use std::future::Future;
use std::time::Duration;

use bessemer_domain::Invalid;
use bessemer_domain::rendezvous::preference;
use bessemer_proto::v1;
use bessemer_proto::v1::image_service_client::ImageServiceClient;
use bessemer_proto::v1::image_source_service_client::ImageSourceServiceClient;
use bessemer_proto::v1::image_upload_service_client::ImageUploadServiceClient;
use bessemer_proto::v1::prepare_image_response::Update;
use bessemer_runtime::tls::Transport;
use bessemer_wire::Failure;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt, TryStreamExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};
use tonic_types::StatusExt;

use super::{RelayError, Relayed};
use crate::StartError;

/// A cache that does not accept a connection in this time is passed over.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a cache that is silent while it works is asked whether it is there, and how long it has to answer: all its
/// cores may be busy.
const PING_EVERY: Duration = Duration::from_secs(2);
const PING_ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// Largest message taken from a cache: a list of thousands of images.
const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How long a cache may take to list its images for somebody who looks at a page.
const LIST_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long a cache may take to ask Keystone and Glance about an image.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(8);

/// Less than a client waits for a member.
const FIND_TIMEOUT: Duration = Duration::from_secs(3);

/// Connections to the image caches.
#[derive(Clone, Debug)]
pub(crate) struct ImageCaches {
    urls: Vec<String>,
    channels: Vec<Channel>,
}

/// Who follows a preparation.
type Caller = mpsc::Sender<Result<v1::PrepareImageResponse, Status>>;

/// What a cache holds, or why it does not say.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) url: String,
    pub(crate) images: Result<Vec<v1::Image>, String>,
}

impl ImageCaches {
    pub(crate) fn new(urls: &[String], transport: &Transport) -> Result<Self, StartError> {
        let connect = |url: &String| -> Result<Channel, StartError> {
            let endpoint = transport.endpoint(url).map_err(StartError::ImageCache)?;
            let endpoint = endpoint
                .connect_timeout(CONNECT_TIMEOUT)
                .tcp_nodelay(true)
                .http2_keep_alive_interval(PING_EVERY)
                .keep_alive_timeout(PING_ANSWER_LIMIT);
            Ok(transport.channel(&endpoint))
        };
        let channels = urls.iter().map(connect).collect::<Result<_, _>>()?;
        Ok(Self { urls: urls.to_vec(), channels })
    }

    /// What each cache holds, asked all at once.
    pub(crate) async fn held(&self) -> Vec<Held> {
        let asked = self.urls.iter().zip(&self.channels).map(async |(url, channel)| {
            let mut service = service(channel);
            let list = service.list_images(v1::ListImagesRequest {});
            let images = match tokio::time::timeout(LIST_TIMEOUT, list).await {
                Ok(Ok(answer)) => Ok(answer.into_inner().images),
                Ok(Err(status)) => Err(status.message().to_owned()),
                Err(_elapsed) => Err(format!("no answer within {LIST_TIMEOUT:?}")),
            };
            Held { url: url.clone(), images }
        });
        join_all(asked).await
    }

    /// Has the first cache that answers describe a source. A refusal is [`Failure::Invalid`].
    pub(crate) async fn describe(
        &self,
        request: &v1::DescribeSourceRequest,
    ) -> Result<v1::DescribeSourceResponse, Failure> {
        let image = request.image.clone().unwrap_or_default();
        let mut last = "none is configured".to_owned();
        for place in preference(&image.source, &self.urls) {
            let mut cache = ImageSourceServiceClient::new(self.channels[place].clone());
            let status = match tokio::time::timeout(
                DESCRIBE_TIMEOUT,
                cache.describe_source(request.clone()),
            )
            .await
            {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => status,
                Err(_) => Status::unavailable(format!(
                    "no answer about the source within {DESCRIBE_TIMEOUT:?}"
                )),
            };
            status.message().clone_into(&mut last);
            match status.code() {
                Code::InvalidArgument | Code::FailedPrecondition => {
                    return Err(refusal(&status, &image).into());
                }
                Code::Unavailable | Code::Unimplemented => {}
                _ => break,
            }
        }
        Err(Failure::NoImageCache { configured: self.channels.len(), last })
    }

    pub(crate) async fn prepare(
        &self,
        request: v1::PrepareImageRequest,
    ) -> Result<Relayed<v1::PrepareImageResponse>, RelayError> {
        if request.in_every_cache {
            return Ok(self.prefetch(request).map_err(RelayError).boxed());
        }
        let source = request.image.as_ref().map_or("", |image| &image.source);
        let progress = self.ask_first(source, |mut cache| {
            let request = request.clone();
            async move { cache.prepare_image(request).await }
        });
        Ok(progress.await?.map_err(RelayError).boxed())
    }

    pub(crate) async fn get(&self, request: v1::GetImageRequest) -> Result<v1::Image, RelayError> {
        let answers = self.ask_each(|mut cache| {
            let request = request.clone();
            async move { cache.get_image(request).await }
        });
        let mut error = None;
        let mut found = Vec::new();
        for answer in answers.await {
            match answer {
                Ok(image) => found.push(image),
                // An unreachable cache explains more than one that lacks the image.
                Err(status) if error.is_none() || status.code() != Code::NotFound => {
                    error = Some(status)
                }
                Err(_) => {}
            }
        }
        last_named(found).ok_or_else(|| {
            error.unwrap_or_else(|| self.nobody("none is configured".to_owned())).into()
        })
    }

    /// The image with this name or id, from the first cache that has it.
    pub(crate) async fn find(&self, name: &str) -> Result<Option<v1::Image>, Failure> {
        let mut responses = FuturesUnordered::new();
        for mut cache in self.channels.iter().map(service) {
            let request = v1::GetImageRequest { image: name.to_owned() };
            responses.push(tokio::time::timeout(FIND_TIMEOUT, async move {
                cache.get_image(request).await
            }));
        }
        let mut missing = Ok(None);
        let mut found = Vec::new();
        while let Some(response) = responses.next().await {
            let last = match response {
                Ok(Ok(image)) if image.get_ref().name != name => {
                    return Ok(Some(image.into_inner()));
                }
                Ok(Ok(image)) => {
                    found.push(image.into_inner());
                    continue;
                }
                Ok(Err(status)) if status.code() == Code::NotFound => continue,
                Ok(Err(status))
                    if matches!(
                        status.code(),
                        Code::InvalidArgument | Code::FailedPrecondition
                    ) =>
                {
                    let reason = format!("is refused by the image cache: {}", status.message());
                    return Err(Invalid::new("deployment.image.source", name, reason).into());
                }
                Ok(Err(status)) => status.message().to_owned(),
                Err(_) => format!("no response within {FIND_TIMEOUT:?}"),
            };
            missing = Err(Failure::NoImageCache { configured: self.channels.len(), last });
        }
        if found.is_empty() { missing } else { Ok(last_named(found)) }
    }

    pub(crate) async fn list(&self) -> Result<Vec<v1::Image>, RelayError> {
        let lists = self.ask_reachable(|mut cache| async move {
            cache.list_images(v1::ListImagesRequest {}).await
        });
        Ok(merged(lists.await?))
    }

    pub(crate) async fn verify(
        &self,
        request: v1::VerifyImageRequest,
    ) -> Result<Relayed<v1::VerifyImageResponse>, RelayError> {
        let streams = self.ask_holders(|mut cache| {
            let request = request.clone();
            async move { cache.verify_image(request).await }
        });
        Ok(futures::stream::iter(streams.await?)
            .flatten_unordered(None)
            .map_err(RelayError)
            .boxed())
    }

    pub(crate) async fn pin(
        &self,
        mut request: v1::PinImageRequest,
    ) -> Result<v1::Image, RelayError> {
        self.name_to_id(&mut request.image).await;
        let images = self.ask_holders(|mut cache| {
            let request = request.clone();
            async move { cache.pin_image(request).await }
        });
        Ok(images.await?.into_iter().next().unwrap_or_default())
    }

    pub(crate) async fn evict(
        &self,
        mut request: v1::EvictImageRequest,
    ) -> Result<v1::EvictImageResponse, RelayError> {
        self.name_to_id(&mut request.image).await;
        let evicted = self.ask_holders(|mut cache| {
            let request = request.clone();
            async move { cache.evict_image(request).await }
        });
        Ok(evicted.await?.into_iter().next().unwrap_or_default())
    }

    /// Sends an upload's request to every cache, and returns the answers of those that are up.
    pub(crate) async fn ask_uploads<T, Fut>(
        &self,
        call: impl Fn(ImageUploadServiceClient<Channel>) -> Fut,
    ) -> Result<Vec<T>, RelayError>
    where
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let answers = join_all(
            self.channels
                .iter()
                .map(|channel| call(ImageUploadServiceClient::new(channel.clone()))),
        )
        .await;
        Ok(self.reachable(
            answers.into_iter().map(|answer| answer.map(Response::into_inner)).collect(),
        )?)
    }

    /// The answer of the first cache that can be reached, of those that are to be asked for an image of `source`.
    async fn ask_first<T, F, Fut>(&self, source: &str, call: F) -> Result<T, Status>
    where
        F: Fn(ImageServiceClient<Channel>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let mut last = "none is configured".to_owned();
        let mut told = None;
        for place in preference(source, &self.urls) {
            match call(service(&self.channels[place])).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) if status.code() == Code::Unavailable => {
                    // A cache that gives a reason is there: what it cannot reach is the source.
                    if status.get_details_error_info().is_some() {
                        told = Some(status);
                    } else {
                        status.message().clone_into(&mut last);
                    }
                }
                Err(status) => return Err(status),
            }
        }
        Err(told.unwrap_or_else(|| self.nobody(last)))
    }

    /// What each cache answers.
    async fn ask_each<T, F, Fut>(&self, call: F) -> Vec<Result<T, Status>>
    where
        F: Fn(ImageServiceClient<Channel>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let answers = join_all(self.channels.iter().map(|channel| call(service(channel)))).await;
        answers.into_iter().map(|answer| answer.map(Response::into_inner)).collect()
    }

    /// The answers of the caches that can be reached, one at least.
    async fn ask_reachable<T, F, Fut>(&self, call: F) -> Result<Vec<T>, Status>
    where
        F: Fn(ImageServiceClient<Channel>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        self.reachable(self.ask_each(call).await)
    }

    fn reachable<T>(&self, all: Vec<Result<T, Status>>) -> Result<Vec<T>, Status> {
        let mut last = "none is configured".to_owned();
        let mut answers = Vec::new();
        for answer in all {
            match answer {
                Ok(answer) => answers.push(answer),
                Err(status) if status.code() == Code::Unavailable => {
                    status.message().clone_into(&mut last);
                }
                Err(status) => return Err(status),
            }
        }
        if answers.is_empty() { Err(self.nobody(last)) } else { Ok(answers) }
    }

    /// The answers of all caches that hold an image, one at least.
    async fn ask_holders<T, F, Fut>(&self, call: F) -> Result<Vec<T>, Status>
    where
        F: Fn(ImageServiceClient<Channel>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let mut nobody = self.nobody("none is configured".to_owned());
        let mut answers = Vec::new();
        for answer in self.ask_each(call).await {
            match answer {
                Ok(answer) => answers.push(answer),
                Err(status) if status.code() == Code::NotFound => nobody = status,
                Err(status) => return Err(status),
            }
        }
        if answers.is_empty() { Err(nobody) } else { Ok(answers) }
    }

    /// Has every cache prepare an image. Progress of whichever tells some, and at the end the image with all places
    /// where it is.
    fn prefetch(
        &self,
        request: v1::PrepareImageRequest,
    ) -> impl Stream<Item = Result<v1::PrepareImageResponse, Status>> + use<> {
        let (sender, answers) = mpsc::channel(1);
        let caches = self.clone();
        tokio::spawn(async move {
            let answer = tokio::select! {
                prepared = caches.prepare_in_every(request, &sender) => prepared,
                () = sender.closed() => return,
            };
            let image =
                answer.map(|image| v1::PrepareImageResponse { update: Some(Update::Image(image)) });
            // Fails when the caller has gone.
            sender.send(image).await.ok();
        });
        ReceiverStream::new(answers)
    }

    async fn prepare_in_every(
        &self,
        request: v1::PrepareImageRequest,
        progress: &Caller,
    ) -> Result<v1::Image, Status> {
        let source = request.image.as_ref().map_or("", |image| &image.source);
        let mut places = preference(source, &self.urls).into_iter();
        let prepare = |place: usize| self.prepare_in(place, request.clone(), progress);
        let Some(first) = places.next() else {
            return Err(self.nobody("none is configured".to_owned()));
        };
        // The first one makes it of the source, so that those that know it copy it.
        let mut image = prepare(first).await?;
        for copy in join_all(places.map(prepare)).await {
            let new = copy?.urls.into_iter().filter(|url| !image.urls.contains(url));
            let new: Vec<_> = new.collect();
            image.urls.extend(new);
        }
        Ok(image)
    }

    /// Has one cache prepare an image.
    async fn prepare_in(
        &self,
        place: usize,
        request: v1::PrepareImageRequest,
        caller: &Caller,
    ) -> Result<v1::Image, Status> {
        let named = |status: Status| {
            let message = format!("image cache {}: {}", self.urls[place], status.message());
            Status::with_details(status.code(), message, status.details().to_vec().into())
        };
        let answers = service(&self.channels[place]).prepare_image(request).await;
        let mut updates = answers.map_err(named)?.into_inner();
        while let Some(response) = updates.message().await.map_err(named)? {
            match response.update {
                Some(Update::Image(image)) => return Ok(image),
                Some(Update::Progress(_)) => {
                    // A slow caller hears less often.
                    caller.try_send(Ok(response)).ok();
                }
                None => {}
            }
        }
        Err(named(Status::unavailable("it ended its answer without an image")))
    }

    fn nobody(&self, last: String) -> Status {
        Failure::NoImageCache { configured: self.channels.len(), last }.into()
    }

    /// In another cache, the name may still be that of an older image.
    async fn name_to_id(&self, reference: &mut String) {
        if self.channels.len() > 1
            && let Ok(Some(image)) = self.find(reference).await
        {
            *reference = image.manifest_digest;
        }
    }
}

fn service(channel: &Channel) -> ImageServiceClient<Channel> {
    ImageServiceClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Whether two caches tell of the same image: what was asked for, and what came of it. Each may know it by another name.
pub(crate) fn is_same(one: &v1::Image, other: &v1::Image) -> bool {
    one.manifest_digest == other.manifest_digest && one.spec == other.spec
}

/// Each image once, the newest first, with all places where it can be had.
fn merged(lists: Vec<v1::ListImagesResponse>) -> Vec<v1::Image> {
    let mut images: Vec<v1::Image> = Vec::new();
    for image in lists.into_iter().flat_map(|list| list.images) {
        match images.iter_mut().find(|known| is_same(known, &image)) {
            Some(known) => {
                let new = image.urls.into_iter().filter(|url| !known.urls.contains(url));
                let new: Vec<_> = new.collect();
                known.urls.extend(new);
            }
            None => images.push(image),
        }
    }
    images
        .sort_by_key(|image| std::cmp::Reverse(image.prepared_at.map(|at| (at.seconds, at.nanos))));
    images
}

/// A cache's refusal, as an error of the request's field.
fn refusal(status: &Status, image: &v1::ImageSpec) -> Invalid {
    let metadata = status.get_details_error_info().map(|info| info.metadata).unwrap_or_default();
    let field = metadata.get("field").map_or("image.source", String::as_str);
    let value = metadata.get("value").unwrap_or(&image.source);
    // The message begins by repeating the value.
    let reason =
        status.message().split_once(": ").map_or_else(|| status.message(), |(_, reason)| reason);
    Invalid::new(
        &format!("deployment.{field}"),
        value,
        format!("is refused by the image cache: {reason}"),
    )
}

/// Of the images that the caches have under one name, the one that was given it last.
fn last_named(images: Vec<v1::Image>) -> Option<v1::Image> {
    let times = |image: &v1::Image| {
        [image.named_at, image.prepared_at].map(|at| at.map(|at| (at.seconds, at.nanos)))
    };
    images.into_iter().rev().max_by_key(times)
}
