//! Streams that resume at another member after a failure.

use bessemer_proto::v1;
use bessemer_proto::v1::cluster_service_client::ClusterServiceClient;
use bessemer_proto::v1::event_service_client::EventServiceClient;
use bessemer_proto::v1::image_service_client::ImageServiceClient;
use bessemer_proto::v1::node_watch_service_client::NodeWatchServiceClient;
use bessemer_proto::v1::operation_service_client::OperationServiceClient;
use futures::Stream;
use futures::future::BoxFuture;
use futures::stream::try_unfold;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::paging::selector_ignored;
use crate::retry::Attempts;
use crate::rpc::service;
use crate::{Client, Error};

type Opened<A> = BoxFuture<'static, Result<Response<Streaming<A>>, Status>>;

/// A stream, and the state that is needed to reopen it.
struct Resuming<Q, A> {
    client: Client,
    attempts: Attempts,
    /// The request for the rest of the stream.
    request: Q,
    open: fn(Channel, Request<Q>) -> Opened<A>,
    /// Moves the request past a message.
    advance: fn(&mut Q, &A),
    /// If set, the end of the stream counts as a transient failure.
    endless: bool,
    stream: Option<(usize, Streaming<A>)>,
}

impl<Q: Clone, A> Resuming<Q, A> {
    /// The next message; none at the end.
    async fn next(&mut self) -> Result<Option<A>, Error> {
        loop {
            let index = self.client.endpoints.current();
            // An open stream has delivered a message, and may have been idle for a long time since.
            let was_good = self.stream.is_some();
            let (index, mut stream) = match self.stream.take() {
                Some(open) => open,
                None => match self.open_at(index).await {
                    Ok(stream) => (index, stream),
                    Err(status) => {
                        self.attempts.failed(&self.client, index, status).await?;
                        continue;
                    }
                },
            };
            let status = match stream.message().await {
                Ok(Some(message)) => {
                    (self.advance)(&mut self.request, &message);
                    self.attempts.succeeded();
                    self.stream = Some((index, stream));
                    return Ok(Some(message));
                }
                Ok(None) if !self.endless => return Ok(None),
                Ok(None) => Status::unavailable("the API service ended the stream"),
                Err(status) => status,
            };
            if was_good {
                self.attempts.succeeded();
            }
            self.attempts.failed(&self.client, index, status).await?;
        }
    }

    async fn open_at(&self, index: usize) -> Result<Streaming<A>, Status> {
        let channel = self.client.endpoints.member(index).channel.clone();
        let request = self.client.request(self.request.clone());
        Ok((self.open)(channel, request).await?.into_inner())
    }
}

fn resuming<Q, A>(resuming: Resuming<Q, A>) -> impl Stream<Item = Result<A, Error>> + Send + Unpin
where
    Q: Clone + Send + Sync + 'static,
    A: Send + 'static,
{
    Box::pin(try_unfold(resuming, |mut resuming| async move {
        Ok(resuming.next().await?.map(|message| (message, resuming)))
    }))
}

impl Client {
    /// Streams the events after a revision, without gaps or duplicates across member failures. Ends
    /// with an error only if the request is refused or no member responds within the deadline.
    ///
    /// Filter nodes by UUID: a name is resolved again on every reconnect.
    pub fn watch(
        &self,
        request: v1::WatchRequest,
    ) -> impl Stream<Item = Result<v1::WatchResponse, Error>> + Send + Unpin + 'static {
        resuming(Resuming {
            client: self.clone(),
            attempts: Attempts::new("watch"),
            request,
            open: |channel, request| {
                Box::pin(
                    async move { service!(EventServiceClient on channel).watch(request).await },
                )
            },
            advance: |request, response| request.after_revision = Some(response.revision),
            endless: true,
            stream: None,
        })
    }

    /// Updates for a cache of nodes, resumed at another member when the stream breaks. Ends with an
    /// error only if the request is refused or no member responds within the deadline.
    pub fn watch_nodes(
        &self,
        request: v1::WatchNodesRequest,
    ) -> impl Stream<Item = Result<v1::WatchNodesResponse, Error>> + Send + Unpin + 'static {
        let has_selector = request.filter.as_ref().is_some_and(|it| !it.selector.is_empty());
        let updates = resuming::<_, v1::WatchNodesResponse>(Resuming {
            client: self.clone(),
            attempts: Attempts::new("watch_nodes"),
            request,
            open: |channel, request| {
                Box::pin(async move {
                    service!(NodeWatchServiceClient on channel).watch_nodes(request).await
                })
            },
            advance: |request, response| {
                request.after_revision = response.revision;
                request.history_id.clone_from(&response.history_id);
                // The name may mean another node by the time the stream is resumed.
                let metadata = response.nodes.first().and_then(|node| node.metadata.as_ref());
                if let Some(metadata) = metadata.filter(|_| !request.node.is_empty()) {
                    request.node.clone_from(&metadata.id);
                }
            },
            endless: true,
            stream: None,
        });
        // An older member ignores the selector.
        Box::pin(futures::stream::try_unfold(updates, move |mut updates| async move {
            match futures::TryStreamExt::try_next(&mut updates).await? {
                Some(it) if has_selector && !it.selector_applied => Err(selector_ignored()),
                update => Ok(update.map(|it| (it, updates))),
            }
        }))
    }

    /// Operations as they start and end, across the failure of a member.
    pub fn watch_operations(
        &self,
        request: v1::WatchOperationsRequest,
    ) -> impl Stream<Item = Result<v1::WatchOperationsResponse, Error>> + Send + Unpin + 'static
    {
        let wants_removed = request.report_removed;
        let updates = resuming::<_, v1::WatchOperationsResponse>(Resuming {
            client: self.clone(),
            attempts: Attempts::new("watch_operations"),
            request,
            open: |channel, request| {
                Box::pin(async move {
                    service!(OperationServiceClient on channel).watch_operations(request).await
                })
            },
            advance: |request, response| {
                request.after_revision = response.revision;
                request.history_id.clone_from(&response.history_id);
                // The name may mean another node by the time the stream is resumed.
                let filter = request.filter.as_mut().filter(|it| !it.node.is_empty());
                if let Some((filter, operation)) = filter.zip(response.operations.first()) {
                    filter.node.clone_from(&operation.node_id);
                }
            },
            endless: true,
            stream: None,
        });
        Box::pin(futures::stream::try_unfold(updates, move |mut updates| async move {
            match futures::TryStreamExt::try_next(&mut updates).await? {
                Some(it) if wants_removed && !it.reports_removed => {
                    let message =
                        "the API service ignored `report_removed`; upgrade all API services";
                    Err(tonic::Status::failed_precondition(message).into())
                }
                update => Ok(update.map(|it| (it, updates))),
            }
        }))
    }

    /// Prepares an image, and streams progress followed by the image. A retry joins the running
    /// preparation.
    pub fn prepare_image(
        &self,
        request: v1::PrepareImageRequest,
    ) -> impl Stream<Item = Result<v1::PrepareImageResponse, Error>> + Send + Unpin + 'static {
        resuming(Resuming {
            client: self.clone(),
            attempts: Attempts::new("prepare_image"),
            request,
            open: |channel, request| {
                Box::pin(async move {
                    service!(ImageServiceClient on channel).prepare_image(request).await
                })
            },
            advance: |_, _| (),
            endless: false,
            stream: None,
        })
    }

    /// Verifies an image. Streams progress, and a final message with the image for each cache that
    /// holds it. A retry starts over.
    pub fn verify_image(
        &self,
        request: v1::VerifyImageRequest,
    ) -> impl Stream<Item = Result<v1::VerifyImageResponse, Error>> + Send + Unpin + 'static {
        resuming(Resuming {
            client: self.clone(),
            attempts: Attempts::new("verify_image"),
            request,
            open: |channel, request| {
                Box::pin(async move {
                    service!(ImageServiceClient on channel).verify_image(request).await
                })
            },
            advance: |_, _| (),
            endless: false,
            stream: None,
        })
    }

    /// Streams a backup from one member. If the stream breaks, the caller must start over.
    ///
    /// # Errors
    /// [`Error`] if the request is refused, or no member responds in time.
    pub async fn backup(
        &self,
        request: v1::BackupRequest,
    ) -> Result<Streaming<v1::BackupResponse>, Error> {
        self.call("backup", request, |channel, request| async move {
            service!(ClusterServiceClient on channel).backup(request).await
        })
        .await
    }
}
