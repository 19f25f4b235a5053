//! The member's client of the image caches.

mod connection;
mod prepare;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bessemer_access::ClusterChannel as Channel;
use bessemer_domain::process::rendezvous::preference;
use bessemer_domain::site::Site;
use bessemer_domain::{ErrorKind, Invalid, RequestError};
use bessemer_proto::v1;
use bessemer_proto::v1::image_service_client::ImageServiceClient;
use bessemer_proto::v1::image_source_service_client::ImageSourceServiceClient;
use bessemer_runtime::deadline;
use bessemer_runtime::text::legacy;
use bessemer_wire::{from_status, time, to_status};
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use tonic::{Code, Response, Status};
use tonic_types::StatusExt;

pub(crate) use self::connection::{Cache, Pool, is_unreachable};
use super::{Relayed, within};

/// Largest message taken from a cache: a list of thousands of images.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// As in the CLI's tables; enough to name an image.
const SHORT_ID_DIGITS: usize = 12;

/// The timeout of a list for a dashboard page.
const LIST_TIMEOUT: Duration = Duration::from_millis(1500);

/// The timeout of a cache's requests to Keystone and Glance.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(8);

/// After this time, the next cache is asked too. It may have a route that the first one lacks.
const NEXT_CACHE_DELAY: Duration = Duration::from_secs(2);

/// Less than a client waits for a member.
const FIND_TIMEOUT: Duration = Duration::from_secs(3);

/// The image caches, with the site's names and pins at one moment.
#[derive(Clone, Debug)]
pub(crate) struct ImageCaches {
    pub(crate) all: Vec<Arc<Cache>>,
    pub(crate) site: Arc<Site>,
}

/// The images of a cache, or the error.
#[derive(Debug)]
pub(crate) struct CacheContents {
    pub(crate) url: String,
    pub(crate) images: Result<Vec<v1::Image>, RequestError>,
}

/// The result of calling every cache.
pub(crate) struct Responses<T> {
    pub(crate) values: Vec<T>,
    pub(crate) refusals: Vec<Status>,
    /// The URLs of the caches that could not be reached.
    pub(crate) unreachable: BTreeSet<String>,
    no_cache: RequestError,
}

impl<T> Responses<T> {
    /// The values, if at least one cache succeeded.
    pub(crate) fn any(self) -> Result<Vec<T>, Status> {
        if !self.values.is_empty() {
            return Ok(self.values);
        }
        let refusal = self.refusals.into_iter().min_by_key(|it| it.code() == Code::NotFound);
        Err(refusal.unwrap_or_else(|| to_status(self.no_cache)))
    }

    /// As [`Self::any`], but fails if a cache refused for any other reason than a missing image.
    pub(crate) fn all(self) -> Result<Vec<T>, Status> {
        match self.refusals.iter().find(|it| it.code() != Code::NotFound) {
            Some(refusal) => Err(refusal.clone()),
            None => self.any(),
        }
    }
}

impl ImageCaches {
    /// Sends a request to every cache concurrently.
    pub(crate) async fn call_all<Q: Clone, T, F>(
        &self,
        request: Q,
        call: impl Fn(Channel, Q) -> F,
    ) -> Responses<T>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let mut calls = Vec::new();
        for cache in &self.all {
            calls.push(self.call(cache, |channel| call(channel, request.clone())));
        }
        let results = join_all(calls).await;
        let mut responses = Responses {
            values: Vec::new(),
            refusals: Vec::new(),
            unreachable: BTreeSet::new(),
            no_cache: self.no_cache(None),
        };
        for (cache, result) in self.all.iter().zip(results) {
            match result {
                Ok(value) => responses.values.push(value),
                Err(status) if is_unreachable(&status) => {
                    responses.unreachable.insert(cache.url.clone());
                    responses.no_cache = self.silent(cache, &status);
                }
                Err(status) => responses.refusals.push(status),
            }
        }
        responses
    }

    /// The images of each cache.
    pub(crate) async fn held(&self) -> Vec<CacheContents> {
        join_all(self.all.iter().map(async |cache| {
            let list = self.call(cache, |channel| async move {
                service(channel).list_images(v1::ListImagesRequest {}).await
            });
            let images = within(LIST_TIMEOUT, list).await.map(|list| self.labeled(list.images));
            CacheContents { url: cache.url.clone(), images: images.map_err(from_status) }
        }))
        .await
    }

    /// Has the first cache that can read a source describe it. A refusal is an invalid field.
    pub(crate) async fn describe(
        &self,
        request: &v1::DescribeSourceRequest,
    ) -> Result<v1::DescribeSourceResponse, RequestError> {
        let image = request.image.clone().unwrap_or_default();
        // A local file is slow only because it is large, and another host may have another file.
        let delay =
            if image.source.starts_with("file://") { Duration::MAX } else { NEXT_CACHE_DELAY };
        let mut caches = self.in_order(&image.source).into_iter();
        let mut pending = FuturesUnordered::new();
        let mut of_source = None;
        let mut of_cache = self.no_cache(None);
        loop {
            if let Some(cache) = caches.next() {
                pending.push(async move { (cache, self.describe_in(cache, request).await) });
            }
            let Ok(ended) = tokio::time::timeout(delay, pending.next()).await else { continue };
            match ended {
                None => return Err(of_source.unwrap_or(of_cache)),
                Some((_, Ok(response))) => return Ok(response),
                Some((_, Err(it))) if is_invalid(&it) => return Err(refusal(&it, &image).into()),
                Some((_, Err(it))) if it.code() == Code::Unavailable && !is_unreachable(&it) => {
                    of_source.get_or_insert_with(|| from_status(it));
                }
                Some((cache, Err(it))) => of_cache = self.silent(cache, &it),
            }
        }
    }

    async fn describe_in(
        &self,
        cache: &Arc<Cache>,
        request: &v1::DescribeSourceRequest,
    ) -> Result<v1::DescribeSourceResponse, Status> {
        let describe = self.call(cache, |channel| async move {
            let request = deadline::request(request.clone(), DESCRIBE_TIMEOUT);
            ImageSourceServiceClient::new(channel).describe_source(request).await
        });
        within(DESCRIBE_TIMEOUT, describe).await
    }

    /// The image with this name or id. The ledger decides a name, unless a cache has a newer one.
    pub(crate) async fn get(&self, reference: &str) -> Result<v1::Image, Status> {
        let named = self.site.image_names.get(reference);
        let is_current = |image: &v1::Image| {
            named.is_none_or(|named| {
                [named.image.as_str(), reference].contains(&image.manifest_digest.as_str())
                    || image.named_at.as_ref().map(time::from_proto) > Some(named.at)
            })
        };
        let mut found = self.get_all(reference).await;
        found.values.retain(is_current);
        if let Some(named) = named.filter(|_| found.values.is_empty()) {
            let by_id = self.get_all(&named.image).await;
            found.values = by_id.values;
            found.refusals.extend(by_id.refusals);
            found.values.iter_mut().for_each(|image| reference.clone_into(&mut image.name));
        }
        // The image may exist in a cache that is down.
        let down = Vec::from_iter(found.unreachable.iter().map(String::as_str)).join(", ");
        let may_exist = named.is_some() || self.site.hosts.is_empty();
        if found.values.is_empty() && !down.is_empty() && may_exist {
            let last =
                Status::unavailable(format!("only {down} can have `{reference}`, and it is down"));
            return Err(to_status(self.no_cache(Some(&last))));
        }
        let mut image = last_named(found.any()?).unwrap_or_default();
        self.apply_pin(&mut image);
        Ok(image)
    }

    async fn get_all(&self, reference: &str) -> Responses<v1::Image> {
        let request = v1::GetImageRequest { image: reference.to_owned() };
        self.call_all(request, |channel, request| async move {
            within(FIND_TIMEOUT, service(channel).get_image(request)).await
        })
        .await
    }

    /// [`Self::get`] for a deployment.
    pub(crate) async fn find(&self, name: &str) -> Result<Option<v1::Image>, RequestError> {
        match self.get(name).await {
            Ok(image) => Ok(Some(image)),
            Err(status) if status.code() == Code::NotFound || self.all.is_empty() => Ok(None),
            Err(status) if is_invalid(&status) => {
                let reason = format!("is refused by the image cache: {}", status.message());
                Err(Invalid::new("deployment.image.source", name, reason).into())
            }
            Err(status) if status.code() == Code::Unavailable => Err(from_status(status)),
            Err(_) => Err(self
                .no_cache(Some(&Status::unavailable(format!("no cache that is up has `{name}`"))))),
        }
    }

    pub(crate) async fn list(&self) -> Result<Vec<v1::Image>, RequestError> {
        let lists = self.call_all(v1::ListImagesRequest {}, |channel, request| async move {
            service(channel).list_images(request).await
        });
        let mut images = self.labeled(merged(lists.await.all().map_err(from_status)?));
        images.iter_mut().for_each(|image| self.drop_former_name(image));
        Ok(images)
    }

    pub(crate) async fn verify(
        &self,
        reference: &str,
    ) -> Result<Relayed<v1::VerifyImageResponse>, RequestError> {
        let request = v1::VerifyImageRequest {
            image: self.get(reference).await.map_err(from_status)?.manifest_digest,
        };
        let streams = self.call_all(request, |channel, request| async move {
            service(channel).verify_image(request).await
        });
        Ok(futures::stream::iter(streams.await.all().map_err(from_status)?)
            .flatten_unordered(None)
            .map_err(from_status)
            .boxed())
    }

    pub(crate) async fn pin(&self, id: &str, pinned: bool) -> Responses<v1::Image> {
        let request = v1::PinImageRequest { image: id.to_owned(), pinned };
        self.call_all(request, |channel, request| async move {
            service(channel).pin_image(request).await
        })
        .await
    }

    pub(crate) async fn evict(&self, id: &str, force: bool) -> Responses<v1::EvictImageResponse> {
        let request = v1::EvictImageRequest { image: id.to_owned(), force };
        self.call_all(request, |channel, request| async move {
            service(channel).evict_image(request).await
        })
        .await
    }

    /// The caches in the order in which all processes ask them for a source.
    fn in_order(&self, source: &str) -> Vec<&Arc<Cache>> {
        let urls: Vec<_> = self.all.iter().map(|cache| cache.url.clone()).collect();
        preference(source, &urls).into_iter().map(|index| &self.all[index]).collect()
    }

    fn no_cache(&self, last: Option<&Status>) -> RequestError {
        let last = last.map_or("none is configured", Status::message).to_owned();
        ErrorKind::NoImageCache { configured: self.all.len(), last }.into()
    }

    fn silent(&self, cache: &Cache, status: &Status) -> RequestError {
        self.no_cache(Some(&Status::unavailable(format!("{}: {}", cache.url, status.message()))))
    }

    fn apply_pin(&self, image: &mut v1::Image) {
        image.pinned =
            self.site.image_pins.get(&image.manifest_digest).copied().unwrap_or(image.pinned);
    }

    /// Lists an image under its id once its name refers to another image.
    fn drop_former_name(&self, image: &mut v1::Image) {
        let has_moved = self.site.image_names.get(&image.name).is_some_and(|named| {
            named.image != image.manifest_digest
                && image.named_at.as_ref().map(time::from_proto) <= Some(named.at)
        });
        if has_moved {
            image.name = image.manifest_digest.chars().take(SHORT_ID_DIGITS).collect();
        }
    }

    /// Gives images the site's pins, and the newest name that a user chose. A copy can be older.
    fn labeled(&self, mut images: Vec<v1::Image>) -> Vec<v1::Image> {
        for index in 0..images.len() {
            let id = images[index].manifest_digest.clone();
            let same = || images.iter().filter(|image| image.manifest_digest == id);
            let is_file_name = |name: &str| {
                same().flat_map(|it| &it.spec).any(|it| {
                    it.source
                        .split('?')
                        .next()
                        .is_some_and(|url| url.ends_with(&format!("/{name}")))
                })
            };
            let chosen = self.site.names_of(&id).into_iter().find(|name| !is_file_name(name));
            if let Some(name) = chosen.filter(|name| same().all(|image| image.name != *name)) {
                name.clone_into(&mut images[index].name);
            }
            self.apply_pin(&mut images[index]);
        }
        images
    }
}

fn is_invalid(status: &Status) -> bool {
    matches!(status.code(), Code::InvalidArgument | Code::FailedPrecondition)
}

fn service(channel: Channel) -> ImageServiceClient<Channel> {
    ImageServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Whether two caches report the same image, by request and result. Their names for it may differ.
pub(crate) fn is_same(one: &v1::Image, other: &v1::Image) -> bool {
    one.manifest_digest == other.manifest_digest && one.spec == other.spec
}

/// Deduplicates the images, newest first, each with all its locations.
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
    let reason = legacy::without_subject(status.message());
    Invalid::new(
        &format!("deployment.{field}"),
        value,
        format!("is refused by the image cache: {reason}"),
    )
}

/// Picks the most recently named image among those that share a name across the caches.
fn last_named(images: Vec<v1::Image>) -> Option<v1::Image> {
    let times = |image: &v1::Image| {
        [image.named_at, image.prepared_at].map(|at| at.map(|at| (at.seconds, at.nanos)))
    };
    images.into_iter().rev().max_by_key(times)
}
