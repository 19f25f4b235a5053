//! The client for source servers, as the cache's file and the site's settings describe it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bessemer_proto::v1::SourceSettings;
use bessemer_runtime::private_file;
use bessemer_runtime::site_files::{self, SiteFiles};
use parking_lot::Mutex;
use prost::Message;

use crate::config::Config;
use crate::fetch::{Origins, S3Config};

/// The last settings, because requests can arrive before the first directive after a start.
const FILE: &str = "source-settings";

/// The settings, with the proxy's full URL and the path of the store's secret.
type Inputs = (SourceSettings, Option<String>, Option<PathBuf>);

pub(crate) struct SiteSources {
    current: Mutex<(Inputs, Arc<Origins>)>,
}

impl SiteSources {
    /// `of_file` applies until the site has settings.
    pub(crate) fn open(config: &Config, of_file: Origins) -> Self {
        let sources = Self { current: Mutex::new((Inputs::default(), Arc::new(of_file))) };
        let saved = std::fs::read(config.data_dir.join(FILE)).unwrap_or_default();
        if let Err(error) =
            sources.apply(config, SourceSettings::decode(&*saved).unwrap_or_default())
        {
            tracing::warn!(%error, "cannot use the site's settings for sources");
        }
        sources
    }

    /// A preparation keeps the client with which it has started.
    pub(crate) fn origins(&self) -> Arc<Origins> {
        Arc::clone(&self.current.lock().1)
    }

    pub(crate) fn apply(&self, config: &Config, mut settings: SourceSettings) -> io::Result<()> {
        if settings.proxy.is_empty() && settings.s3_endpoint.is_empty() {
            settings = SourceSettings::default();
        }
        let files = SiteFiles::beside(config.tls.ca_file.as_deref());
        let mut http = config.http.clone();
        if !settings.proxy.is_empty() {
            (http.proxy, http.no_proxy) = files.proxy((&settings.proxy, &settings.no_proxy));
        }
        let key_id = Some(settings.s3_access_key_id.clone()).filter(|it| !it.is_empty());
        let secret_file = key_id.as_ref().and_then(|_| Some(files.read(site_files::S3_SECRET)?.0));
        let proxy = http.proxy.clone().filter(|_| !settings.proxy.is_empty());
        let inputs = (settings.clone(), proxy, secret_file.clone());
        if self.current.lock().0 == inputs {
            return Ok(());
        }
        let s3 = match settings.s3_endpoint.as_str() {
            "" => config.s3.clone(),
            "off" => None,
            // The host's manager has yet to fetch the secret.
            _ if key_id.is_some() && secret_file.is_none() => None,
            endpoint => Some(S3Config {
                endpoint: endpoint.to_owned(),
                region: settings.s3_region.clone(),
                bucket_in_host: settings.s3_bucket_in_host,
                access_key_id: key_id,
                secret_access_key_file: secret_file,
                session_token_file: None,
                access_key_id_file: None,
            }),
        };
        let origins =
            Origins::new(&http, s3.as_ref(), None)?.with_glance(&http, config.glance.as_ref())?;
        *self.current.lock() = (inputs, Arc::new(origins));
        private_file::replace(&config.data_dir.join(FILE), &settings.encode_to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_of_the_site_outlives_a_restart_until_it_is_unset() {
        bessemer_runtime::install_tls_provider();
        let directory = tempfile::tempdir().unwrap();
        let config = Config { data_dir: directory.path().to_owned(), ..Config::default() };
        let open = || SiteSources::open(&config, Origins::new(&config.http, None, None).unwrap());
        let mut settings = SourceSettings::default();
        settings.s3_endpoint = "http://127.0.0.1:9".to_owned();

        assert!(!open().origins().has_s3());
        open().apply(&config, settings).unwrap();
        assert!(open().origins().has_s3());
        open().apply(&config, SourceSettings::default()).unwrap();
        assert!(!open().origins().has_s3());
    }
}
