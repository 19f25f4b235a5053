//! Loads and checks a host's files with the services that this program contains.

use std::path::Path;

use bessemer_host::checks::{CheckError, Checks};
use bessemer_host::files::{HostDirs, Service};
use bessemer_runtime::chain;
use bessemer_runtime::config::{ConfigError, Settings};
use tokio::task::block_in_place;

use crate::failure::Failure;

pub(super) fn member(dirs: &HostDirs) -> Result<bessemer_api::Config, Failure> {
    load(&dirs.file(Service::Member.file()), bessemer_api::Config::read)
}

pub(super) fn conductor(dirs: &HostDirs) -> Result<bessemer_conductor::Config, Failure> {
    let mut config: bessemer_conductor::Config =
        load(&dirs.file(Service::Conductor.file()), Settings::config)?;
    config.logs.dir.get_or_insert_with(|| dirs.var().join("operation-logs"));
    Ok(config)
}

pub(super) fn cache(dirs: &HostDirs) -> Result<bessemer_image_cache::Config, Failure> {
    load(&dirs.file(Service::ImageCache.file()), Settings::config)
}

fn load<T>(
    path: &Path,
    parse: impl FnOnce(&Settings) -> Result<T, ConfigError>,
) -> Result<T, Failure> {
    Settings::read(Some(path)).and_then(|settings| parse(&settings)).map_err(|error| {
        let failure = Failure::refused(chain(&error));
        if path.exists() { failure } else { failure.hint("`bessemer init` writes it") }
    })
}

/// Needs no other program.
pub(super) struct InProcess;

#[tonic::async_trait]
impl Checks for InProcess {
    async fn config(&self, service: Service, path: &Path) -> Result<(), CheckError> {
        check(service, path).await.map_err(CheckError::Refused)
    }

    async fn backup(&self, path: &Path) -> Result<(), CheckError> {
        block_in_place(|| bessemer_api::backup::verify(path))
            .map(drop)
            .map_err(|it| CheckError::Refused(it.into()))
    }
}

async fn check(
    service: Service,
    path: &Path,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let settings = Settings::read(Some(path))?;
    if service == Service::Member {
        let config = bessemer_api::Config::read(&settings)?;
        block_in_place(|| bessemer_api::check(&config))?;
    } else if service == Service::Conductor {
        bessemer_conductor::check(&settings.config()?).await?;
    } else {
        let config = settings.config()?;
        block_in_place(|| bessemer_image_cache::check(&config))?;
    }
    Ok(())
}
