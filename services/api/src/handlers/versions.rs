//! The progress of an upgrade: the feature level, and the version of each process.

use bessemer_domain::{FeatureLevel, RequestError};
use bessemer_proto::v1;
use futures::future::join_all;

use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::upstream::version;

impl Api {
    pub(crate) async fn get_versions(
        &self,
        _requester: &Requester,
        _request: v1::GetVersionsRequest,
    ) -> Result<v1::Versions, RequestError> {
        Ok(self.versions().await)
    }

    /// Queries all processes concurrently. One that does not respond is listed with the error.
    pub(crate) async fn versions(&self) -> v1::Versions {
        let scheme = if self.transport.is_secure() { "https" } else { "http" };
        let mut queries = Vec::new();
        for member in self.ledger.status().members {
            let url = format!("{scheme}://{}", member.address);
            queries.push(self.process_version("member", member.id.to_string(), url));
        }
        for url in &self.site().image_caches(&self.config.image_caches) {
            queries.push(self.process_version("image-cache", url.clone(), url.clone()));
        }
        for conductor in self.conductors().into_iter().filter(|conductor| conductor.online) {
            queries.push(self.process_version("conductor", conductor.id, conductor.address));
        }
        let mut versions = v1::Versions::default();
        versions.processes = join_all(queries).await;
        versions.feature_level = super::cluster::feature_level(&self.ledger.status()).0;
        versions.supported_feature_level = FeatureLevel::CURRENT.0;
        versions
    }

    async fn process_version(&self, kind: &str, name: String, url: String) -> v1::ProcessVersion {
        let mut process = v1::ProcessVersion::default();
        process.kind = kind.to_owned();
        process.name = name;
        match version::read(&self.transport, &url).await {
            Ok(version) => process.version = version,
            Err(error) => process.error = format!("cannot reach {url}: {error}"),
        }
        process
    }
}
