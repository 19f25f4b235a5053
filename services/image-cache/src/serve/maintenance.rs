//! The gRPC service by which the leader maintains this cache.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bessemer_access::{Guard, SiteRules};
use bessemer_proto::v1::image_maintenance_service_server::ImageMaintenanceService;
use bessemer_proto::{message, v1};
use bessemer_runtime::disk::Space;
use bessemer_runtime::telemetry;
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};

use super::grpc::blocking;
use crate::cache::Shared;
use crate::catalogue::{Entry, Key};
use crate::error::PrepareError;
use crate::prepare::{Preparation, Progress};
use crate::replicas::Found;
use crate::{request, uploads};

#[derive(Clone)]
pub(crate) struct Maintenance {
    pub(crate) shared: Arc<Shared>,
    pub(crate) guard: Guard,
    /// Clusters can share a cache without a `cluster_id`, but only the first one maintains it.
    pub(crate) maintainer: Arc<OnceLock<String>>,
    /// Held during a copy, so that maintenance takes one stream of the link at most.
    pub(crate) copying: Arc<Mutex<()>>,
}

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ImageMaintenanceService for Maintenance {
    async fn sync_cache(
        &self,
        request: Request<v1::SyncCacheRequest>,
    ) -> Result<Response<v1::CacheInventory>, Status> {
        let directive = request.into_inner().directive;
        if let Some(v1::CacheDirective { cluster_id, .. }) = &directive
            && let own = self.maintainer.get_or_init(|| cluster_id.clone())
            && own != cluster_id
        {
            return Err(Status::failed_precondition(format!("site {own} maintains it")));
        }
        let this = self.clone();
        let inventory = blocking(move || {
            directive.map_or(Ok(()), |directive| this.apply(directive))?;
            this.inventory()
        });
        let failed = |error| PrepareError::storage("update", &self.shared.config.data_dir, error);
        Ok(Response::new(inventory.await?.map_err(|error| failed(error).to_status())?))
    }

    async fn get_original(
        &self,
        request: Request<v1::CopyImageRequest>,
    ) -> Result<Response<v1::OriginalImage>, Status> {
        let v1::CopyImageRequest { key, id, .. } = request.into_inner();
        let mut entries = self.shared.catalogue.entries();
        entries.retain(|(_, entry, _)| entry.id == id);
        let idle = entries.iter().map(|(.., idle)| *idle).min().unwrap_or_default();
        let found = entries.iter().find(|(other, ..)| other.to_string() == key);
        let (_, entry, _) = found.ok_or_else(|| Status::not_found("no such entry"))?;
        Ok(Response::new(message!(v1::OriginalImage {
            entry: serde_json::to_vec(entry).map_err(|it| Status::internal(it.to_string()))?,
            base_url: self.shared.base_url.clone(),
            idle_seconds: idle.as_secs(),
        })))
    }

    async fn copy_image(
        &self,
        request: Request<v1::CopyImageRequest>,
    ) -> Result<Response<v1::CopyImageResponse>, Status> {
        // In a task, so that the copy survives a change of leader.
        let copied = tokio::spawn(self.clone().copy(request.into_inner())).await;
        copied.unwrap_or(Err(PrepareError::Lost)).map_err(|error| error.to_status())?;
        Ok(Response::new(v1::CopyImageResponse::default()))
    }
}

impl Maintenance {
    fn apply(&self, directive: v1::CacheDirective) -> std::io::Result<()> {
        let Shared { config, catalogue, replicas, .. } = &*self.shared;
        let mut rules = SiteRules::clone(&self.guard.site());
        rules.refused_certificates = directive.refused_certificates.into_iter().collect();
        self.guard.follow(rules);

        if let Some(Err(error)) = directive.sources.map(|it| self.shared.sources.apply(config, it))
        {
            tracing::warn!(%error, "cannot use the site's settings for sources");
        }
        self.shared.origins().set_timeout(directive.source_timeout_seconds);
        telemetry::follow_site(Some(directive.otlp_endpoint.as_str()).filter(|it| !it.is_empty()));

        let configured = config.peers.iter().filter(|url| !directive.former_peers.contains(url));
        let peers: BTreeSet<_> = configured.cloned().chain(directive.peers).collect();
        let copies = if directive.copies == 0 { config.copies } else { directive.copies as usize };
        replicas.configure(&Vec::from_iter(peers), copies)?;

        catalogue.set_deployed(&directive.deployed.iter().map(String::as_str).collect())?;
        for entry in catalogue.list() {
            if directive.pins.get(&entry.id) == Some(&!entry.pinned)
                && let Ok(id) = entry.id.parse()
            {
                catalogue.pin(id, !entry.pinned)?;
            }
        }
        Ok(())
    }

    fn inventory(&self) -> std::io::Result<v1::CacheInventory> {
        let Shared { config, catalogue, replicas, uploads, .. } = &*self.shared;
        let space = Space::of(&config.data_dir)?;
        let taken_bytes = catalogue.used().stored_bytes + uploads.reserved_bytes(None);
        let intact = catalogue.entries().into_iter().filter(|it| !catalogue.is_lost(&it.1));
        let images = intact.map(|(key, entry, _)| {
            message!(v1::CachedImage {
                key: key.to_string(),
                stored_bytes: entry.stored_bytes(),
                is_upload: uploads::id_of(&entry.spec.source).is_some(),
                names: entry.user_names().collect(),
                pinned: entry.pinned,
                id: entry.id,
                name: entry.name,
                raw_hash_algo: entry.raw_hash_algo,
                raw_hash_value: entry.raw_hash_value,
            })
        });
        Ok(message!(v1::CacheInventory {
            images: images.collect(),
            copies: u32::try_from(replicas.copies()).unwrap_or(u32::MAX),
            room_bytes: config
                .cache_limit_bytes
                .saturating_sub(taken_bytes)
                .min(space.spare_bytes()),
            disk: Some(message!(v1::DiskSpace {
                free_bytes: space.free_bytes,
                size_bytes: space.size_bytes
            })),
        }))
    }

    async fn copy(self, request: v1::CopyImageRequest) -> Result<(), PrepareError> {
        let shared = self.shared;
        let _copying = self.copying.lock().await;
        let failed = |message: &str| PrepareError::InvalidField {
            field: "key",
            value: request.key.clone(),
            message: message.to_owned(),
        };
        let key = Key::parse(&request.key).ok_or_else(|| failed("it is malformed"))?;
        if let Some(entry) = shared.catalogue.list().iter().find(|entry| entry.id == request.id) {
            let lost = entry.id.parse().ok().filter(|_| shared.catalogue.is_lost(entry));
            let Some(id) = lost else { return Ok(()) };
            shared.catalogue.drop_image(id).map_err(|error| failed(&error.to_string()))?;
        }
        // The same source may have given another pack here, with another compression level.
        let spare_key = Key::of(&[&request.key, &request.id]);
        let key =
            if shared.catalogue.get(&request.key).is_some() { spare_key.clone() } else { key };
        let (peer, original) =
            shared.replicas.original(&request).await.ok_or_else(|| failed("no peer has it"))?;
        let entry = serde_json::from_slice(&original.entry)
            .ok()
            .filter(|it: &Entry| it.entry_version == Entry::VERSION);
        let entry = entry.ok_or_else(|| failed("the peer's entry is of a newer version"))?;
        shared
            .catalogue
            .make_room(entry.stored_bytes(), entry.project.as_deref())
            .map_err(|error| error.of_source(&entry.name, &shared.config.data_dir))?;
        let space = Space::of(&shared.config.data_dir).map_or(0, Space::spare_bytes);
        if entry.stored_bytes() > space {
            return Err(PrepareError::OutOfSpace { path: shared.config.data_dir.clone() });
        }
        let preparation = Preparation {
            shared: Arc::clone(&shared),
            request: request::Request::try_new(entry.spec.clone(), String::new(), true)?,
            origins: Arc::clone(&shared.replicas.origins),
            // Its staged files must differ from those of a concurrent preparation.
            key: spare_key,
            expected: None,
            level: entry.compression_level,
            progress: Progress::new(false),
            head_start: Default::default(),
        };
        let image = entry.to_proto(&original.base_url);
        let found = Found { peer, image, compression_level: entry.compression_level };
        preparation.copy(key.clone(), entry, found).await?;
        shared
            .catalogue
            .set_idle(&key, Duration::from_secs(original.idle_seconds))
            .map_err(|error| PrepareError::storage("write", shared.layout.entry(&key), error))
    }
}
