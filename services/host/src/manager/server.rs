//! The manager's gRPC service: its status, and the handover of keys.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bessemer_access::GuardLayer;
use bessemer_domain::site::{Credential, Host, Phase, ports};
use bessemer_proto::v1::host_service_client::HostServiceClient;
use bessemer_proto::v1::host_service_server::{HostService, HostServiceServer};
use bessemer_proto::{FILE_METADATA, message, v1};
use bessemer_runtime::server::{self, Protocol};
use bessemer_runtime::tls::{Peer, Transport};
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataValue;
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tower::Layer;

use super::{Manager, check_network_boot, credentials, follow, nats};
use crate::files::record::to_json;
use crate::files::secrets::Secrets;
use crate::files::{Service, url};
use crate::plan::View;
use crate::plan::retirement::{self, Notice, Refusal};
use crate::{Error, systemd};

/// Shorter than the member's timeout, after which this host would count as down.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Longer than the manager itself waits for a member.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Requests are small, and anyone can send `Join`.
const REQUEST_BYTES_MAX: usize = 64 << 10;

pub fn client(transport: &Transport, host: IpAddr) -> Result<HostServiceClient<Channel>, Error> {
    let endpoint = transport.endpoint(&url(host, ports::MANAGER))?;
    Ok(HostServiceClient::new(
        transport.channel(&endpoint.connect_timeout(CONNECT_TIMEOUT).timeout(TIMEOUT)),
    ))
}

pub(super) async fn serve(manager: Arc<Manager>) -> Result<(), Error> {
    let address = SocketAddr::new(manager.own().address, ports::MANAGER);
    let listener = tokio::net::TcpListener::bind(address)
        .await
        .map_err(|error| Error::Listen { address, error })?;
    let listener = manager.dirs.transport("member")?.grpc(listener);
    let guard = GuardLayer(manager.guard.clone());
    let routes = Routes::new(
        HostServiceServer::from_arc(manager).max_decoding_message_size(REQUEST_BYTES_MAX),
    );
    let service = guard.layer(routes.prepare());
    server::serve(listener, Protocol::GRPC, service, CancellationToken::new()).await;
    Ok(())
}

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl HostService for Manager {
    async fn get_host_status(
        &self,
        _request: Request<v1::GetHostStatusRequest>,
    ) -> Result<Response<v1::HostStatus>, Status> {
        Ok(Response::new(self.status.borrow().clone()))
    }

    async fn get_host_clock(
        &self,
        _request: Request<v1::GetClockRequest>,
    ) -> Result<Response<v1::Clock>, Status> {
        Ok(Response::new(message!(v1::Clock { time: Some(SystemTime::now().into()) })))
    }

    async fn deliver_retirement(
        &self,
        request: Request<v1::DeliverRetirementRequest>,
    ) -> Result<Response<v1::DeliverRetirementResponse>, Status> {
        let v1::DeliverRetirementRequest { notice, proofs, .. } = request.into_inner();
        let known = self.record.lock().await.retirements.clone();
        let ca_key = Secrets::read(&self.dirs.etc()).map(|it| it.ca_key).unwrap_or_default();
        let mut response = v1::DeliverRetirementResponse::default();
        match retirement::judge(&self.own(), &known, &ca_key, &notice, &proofs) {
            Ok(Notice { sender_id, sender_address, .. }) => {
                self.retired
                    .set(format!("its site continues on host {sender_id} at {sender_address}"))
                    .ok();
            }
            Err(refusal @ Refusal::OtherHost) => {
                return Err(Status::not_found(refusal.to_string()));
            }
            Err(refusal) => response.refusal = refusal.to_string(),
        }
        Ok(Response::new(response))
    }

    async fn check_change(
        &self,
        request: Request<v1::CheckChangeRequest>,
    ) -> Result<Response<v1::CheckChangeResponse>, Status> {
        let v1::CheckChangeRequest { credential, boot_range, restart, nats_handover, .. } =
            request.into_inner();
        if nats_handover {
            let lacks = || Status::failed_precondition("its NATS server has no current replica");
            let checked = tokio::time::timeout(REPLICA_TIMEOUT, nats::check_replicas(self)).await;
            checked.ok().flatten().ok_or_else(lacks)?;
            return Ok(Response::new(v1::CheckChangeResponse::default()));
        }
        if restart {
            self.check_restart().await?;
            return Ok(Response::new(v1::CheckChangeResponse::default()));
        }
        let checked = if credential.is_empty() {
            check_network_boot(self.own().address, &boot_range)
        } else {
            credentials::check(&self.dirs, parse(&credential)?)
        };
        checked.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(Response::new(v1::CheckChangeResponse::default()))
    }

    async fn restart_services(
        &self,
        request: Request<v1::RestartServicesRequest>,
    ) -> Result<Response<v1::RestartServicesResponse>, Status> {
        let v1::RestartServicesRequest { version, check_only, .. } = request.into_inner();
        // The package restarts the manager, which therefore has the installed version.
        let installed = env!("CARGO_PKG_VERSION");
        if version != installed {
            return Err(Status::failed_precondition(format!(
                "it has version {installed}; install the package of {version} there"
            )));
        }
        if !self.uses_systemd {
            return Err(Status::failed_precondition(
                "its services do not run as systemd units; use --manual",
            ));
        }
        self.check_restart().await?;
        if !check_only {
            tracing::info!(version, "restarting the services for an upgrade");
            let arguments = [["restart", "--no-block"].as_slice(), &systemd::SERVICES].concat();
            block_in_place(|| systemd::systemctl(&arguments)).map_err(unavailable)?;
        }
        Ok(Response::new(v1::RestartServicesResponse::default()))
    }

    async fn draft_credential(
        &self,
        request: Request<v1::CredentialValue>,
    ) -> Result<Response<v1::CredentialValue>, Status> {
        let v1::CredentialValue { credential, rotation_id, value, .. } = request.into_inner();
        let credential = parse(&credential)?;
        // Another host may already have fetched the value of a request that is retried.
        if self.value(credential, &rotation_id).await.is_none() {
            let value = credentials::generate(&self.dirs, credential, &rotation_id, value)
                .map_err(unavailable)?;
            let mut record = self.record.lock().await;
            record.drafts.insert(credential, (rotation_id, value));
            record.write(&self.dirs).map_err(unavailable)?;
        }
        Ok(Response::new(v1::CredentialValue::default()))
    }

    async fn fetch_credential(
        &self,
        request: Request<v1::CredentialValue>,
    ) -> Result<Response<v1::CredentialValue>, Status> {
        let view = self.registered()?;
        if !view.site.running_hosts().any(|(id, _)| is_from_host(&request, id)) {
            return Err(Status::permission_denied("this needs the certificate of a running host"));
        }
        let mut message = request.into_inner();
        let value = self.value(parse(&message.credential)?, &message.rotation_id).await;
        message.value = value.ok_or_else(|| Status::not_found("this host does not have it"))?;
        Ok(Response::new(message))
    }

    async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::JoinResponse>, Status> {
        let peer = request.extensions().get::<Peer>().map(|peer| peer.address);
        self.guard.attempt("Join", peer).map_err(|it| Status::unavailable(it.to_string()))?;
        // Only the authority's key, which a join file holds, can make a certificate for host 0.
        if request.get_ref().token.is_empty() && !is_from_host(&request, 0) {
            return Err(Status::permission_denied("joining needs a token"));
        }
        let View { own, .. } = self.registered()?;
        let site =
            self.client().add_host(request.into_inner()).await.map_err(|error| match error {
                bessemer_client::Error::Refused(refusal) => {
                    Status::new(refusal.code, refusal.message.clone())
                }
                error => Status::unavailable(error.to_string()),
            })?;
        let latest = follow::parse_view(&own, &site).map_err(unavailable)?.site;
        let record = self.record.lock().await;
        if !latest.rotations.iter().all(|(credential, it)| {
            it.phase == Phase::Staged || record.has_applied(*credential, it)
        }) {
            return Err(Status::unavailable("this host does not have the current keys yet"));
        }
        let mut secrets = Secrets::read(&self.dirs.etc()).map_err(unavailable)?;
        secrets.authority().map_err(unavailable)?;
        // The ledger has the tokens.
        secrets.tokens.clear();
        tracing::info!(host.id = site.host_id, "handed the site's keys to a joining host");
        Ok(Response::new(message!(v1::JoinResponse {
            site: Some(site),
            keys: to_json(&secrets),
            rotations: to_json(&record.rotations)
        })))
    }
}

impl Manager {
    /// Fails if a service would not start with its current file.
    async fn check_restart(&self) -> Result<(), Status> {
        // Only the first obstacle is reported, and a retirement asks about the member's.
        let mut services = Service::ALL;
        services.sort_by_key(|it| *it != Service::Member);
        for service in services {
            let refused = |it| {
                let mut status = Status::failed_precondition(format!("{}: {it}", service.file()));
                status
                    .metadata_mut()
                    .insert(FILE_METADATA, MetadataValue::from_static(service.file()));
                status
            };
            self.check_config(service).await.map_err(refused)?;
        }
        Ok(())
    }

    fn registered(&self) -> Result<View, Status> {
        self.view().ok_or_else(|| Status::unavailable("this host is not registered yet"))
    }
}

fn is_from_host<T>(request: &Request<T>, id: u64) -> bool {
    request.extensions().get::<Peer>().is_some_and(|peer| peer.uris.last() == Some(&Host::uri(id)))
}

fn parse(name: &str) -> Result<Credential, Status> {
    Credential::named(name)
        .ok_or_else(|| Status::invalid_argument(format!("no credential `{name}`")))
}

fn unavailable(error: Error) -> Status {
    Status::unavailable(error.to_string())
}
