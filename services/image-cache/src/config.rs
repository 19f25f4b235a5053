//! The image cache's configuration.

use std::net::SocketAddr;
use std::path::PathBuf;

use bessemer_image::pack::MAX_RAW_BYTES;
use serde::{Deserialize, Serialize};
use url::Url;

use crate::fetch::{HttpConfig, S3Config};
use crate::glance::GlanceConfig;

/// Configuration of an image cache, one TOML file.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Directory of prepared images and unfinished downloads.
    pub data_dir: PathBuf,
    /// gRPC listen address.
    pub grpc_listen: SocketAddr,
    /// HTTP listen address for manifests, packs and raw images.
    pub http_listen: SocketAddr,
    /// The base URL under which agents reach `http_listen`. Default: its address, which suits a single
    /// machine only.
    pub advertised_url: Option<String>,
    /// Directories whose files `file://` sources may name. None by default: a user who may name
    /// any file can deploy the cache's own secrets.
    pub file_roots: Vec<PathBuf>,
    /// Largest raw image that is prepared, and largest source that is downloaded, in bytes.
    pub max_image_bytes: u64,
    /// zstd level of packs that a deployment waits for.
    pub compression_level: i32,
    /// zstd level of packs that are made ahead of their deployments.
    pub prefetch_compression_level: i32,
    /// Size limit of all prepared images. The least recently used are evicted for a new one; it is refused if only pinned
    /// images and those used within `keep_used_seconds` remain.
    pub cache_limit_bytes: u64,
    /// How long an image is kept after its last use, unless it is pinned or a node is deployed with it; 0 is no limit.
    /// A week by default, as Ironic's `image_cache_ttl`.
    pub cache_ttl_seconds: u64,
    /// The time for which an image is not evicted after it was prepared, requested or read. A
    /// project that has more than its share of the cache loses that protection if there is no
    /// other room.
    pub keep_used_seconds: u64,
    /// gRPC URLs of the site's other image caches. Peers copy prepared images from each other instead of preparing them
    /// again.
    pub peers: Vec<String>,
    /// Number of caches that hold each image, including this one. With two, deployments survive the loss of a cache.
    pub copies: usize,
    /// Total send rate limit, shared equally among clients; 0 is no limit.
    pub send_limit_bytes_per_second: u64,
    /// Send rate limit for each machine; 0 is no limit. A machine is identified by its signed URL's deployment, or else by
    /// its address.
    pub client_limit_bytes_per_second: u64,
    /// Files with signing keys of at least 32 bytes. Images are served only at URLs signed with one of them. Required with TLS.
    /// The cache signs its own requests to peers with the first.
    pub url_key_files: Vec<PathBuf>,
    /// Whether MD5 checksums are accepted, as in Ironic. Their use logs a warning, because MD5 collisions can be
    /// constructed.
    pub allow_md5: bool,
    /// How sources are fetched over HTTP.
    pub http: HttpConfig,
    /// Access to an object store; `s3://` sources are refused if unset.
    pub s3: Option<S3Config>,
    /// Access to Glance; unset, `glance://` sources are refused.
    pub glance: Option<GlanceConfig>,
    /// Certificates for all listeners and for connections to peers.
    pub tls: bessemer_runtime::tls::Config,
    /// Listen address of metrics and health checks; off if unset.
    pub metrics_listen: Option<SocketAddr>,
    /// The decoder executable, which must check [`crate::is_decoder`] at startup. Defaults to the
    /// current program; set it when the cache is embedded in a program without that check.
    #[serde(skip)]
    pub decoder_program: PathBuf,
    /// Logs and traces.
    pub telemetry: bessemer_runtime::telemetry::Config,
    /// The id from `bessemer cluster status`. Processes of any other site are refused. If unset, the
    /// cache serves any.
    pub cluster_id: Option<uuid::Uuid>,
}

/// The level of packs unless configured. Compression is the largest part of a preparation. On
/// operating-system files one core does 390 MB/s at level 1 (ratio 2.70) and 250 MB/s at level 3
/// (ratio 3.04): 1.6 times as fast for a pack an eighth larger, which agents do not notice on any
/// link faster than they can decompress.
pub const DEFAULT_COMPRESSION_LEVEL: i32 = 1;

/// The default level of prefetched packs. No deployment waits and every machine downloads the
/// result, so a tenth less data is worth a fifth of level 1's speed. Higher levels gain little with
/// 1 MiB chunks.
const DEFAULT_PREFETCH_COMPRESSION_LEVEL: i32 = 6;

impl Default for Config {
    fn default() -> Self {
        Self {
            cluster_id: None,
            data_dir: PathBuf::from("/var/lib/bessemer/image-cache"),
            grpc_listen: SocketAddr::from(([127, 0, 0, 1], 6390)),
            http_listen: SocketAddr::from(([127, 0, 0, 1], 6391)),
            advertised_url: None,
            file_roots: Vec::new(),
            max_image_bytes: 1 << 40,
            compression_level: DEFAULT_COMPRESSION_LEVEL,
            prefetch_compression_level: DEFAULT_PREFETCH_COMPRESSION_LEVEL,
            cache_limit_bytes: 100 << 30,
            cache_ttl_seconds: 7 * 24 * 3600,
            keep_used_seconds: 3600,
            peers: Vec::new(),
            copies: 2,
            send_limit_bytes_per_second: 0,
            client_limit_bytes_per_second: 0,
            url_key_files: Vec::new(),
            allow_md5: true,
            http: HttpConfig::default(),
            s3: None,
            glance: None,
            tls: bessemer_runtime::tls::Config::default(),
            metrics_listen: None,
            // The running executable, even if its file has been replaced.
            decoder_program: PathBuf::from("/proc/self/exe"),
            telemetry: bessemer_runtime::telemetry::Config::default(),
        }
    }
}

/// All validation errors of a configuration.
#[derive(Debug, thiserror::Error)]
#[error("invalid configuration: {}", reasons.join("; "))]
pub struct InvalidConfig {
    /// One message per invalid field.
    pub reasons: Vec<String>,
}

impl Config {
    /// Validates the values and reports all errors at once.
    pub fn validate(&self) -> Result<(), InvalidConfig> {
        let mut reasons = Vec::new();
        if self.max_image_bytes == 0 || self.max_image_bytes > MAX_RAW_BYTES {
            let given = self.max_image_bytes;
            reasons.push(format!("max_image_bytes {given} is not within 1..={MAX_RAW_BYTES}"));
        }
        // zstd's own range; beyond 19 a level needs more memory than a worker should have.
        for (field, given) in [
            ("compression_level", self.compression_level),
            ("prefetch_compression_level", self.prefetch_compression_level),
        ] {
            if !(-50..=19).contains(&given) {
                reasons.push(format!("{field} {given} is not within -50..=19"));
            }
        }
        for root in self.file_roots.iter().filter(|root| !root.is_absolute()) {
            reasons.push(format!("file_roots entry `{}` is not absolute", root.display()));
        }
        for peer in self.peers.iter().filter(|peer| !is_http(peer)) {
            reasons.push(format!("peers entry `{peer}` is not an http or https URL"));
        }
        if self.copies == 0 {
            reasons
                .push("copies 0 is invalid; the minimum is 1, which counts this cache".to_owned());
        }
        if let Some(text) = &self.advertised_url
            && !is_http(text)
        {
            reasons.push(format!("advertised_url `{text}` is not an http or https URL"));
        }
        if reasons.is_empty() { Ok(()) } else { Err(InvalidConfig { reasons }) }
    }
}

fn is_http(text: &str) -> bool {
    Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
}
