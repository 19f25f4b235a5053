//! Applies the phases of a rotation to this host's files. Each step is idempotent.

use std::path::PathBuf;
use std::time::Duration;

use bessemer_domain::site::{Credential, Rotation};
use bessemer_proto::{message, v1};
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::{Manager, server};
use crate::Error;
use crate::files::record::{Applied, to_json};
use crate::files::secrets::Secrets;
use crate::files::{HostDirs, Service};
use crate::pki::Authority;
use crate::plan::{self, View};

/// Services read their key files again at most once a second.
const RELOAD_DELAY: Duration = Duration::from_millis(1100);

/// Refuses a rotation that this host cannot carry out, or that its services would not notice.
pub(super) fn check(dirs: &HostDirs, credential: Credential) -> Result<(), Error> {
    let check_path = |service: Service, key: &str, path: Option<PathBuf>, name: &str| {
        if path.and_then(|it| it.canonicalize().ok()) == dirs.file(name).canonicalize().ok() {
            return Ok(());
        }
        let reason = format!("is not {name} in {}; replace that file by hand", service.file());
        Err(Error::invalid(key, reason))
    };
    if matches!(credential, Credential::Authority | Credential::Certificates) {
        for service in Service::ALL {
            let path = dirs.config(service)?.tls.certificate_file;
            check_path(service, "tls.certificate_file", path, &format!("{}.pem", service.role()))?;
        }
        Secrets::read(&dirs.etc())?.authority()?;
    }
    if credential == Credential::SealingKey {
        for service in [Service::Member, Service::Conductor] {
            let path = dirs.config(service)?.secret_keys_file;
            check_path(service, "secret_keys_file", path, "secret-keys")?;
        }
    }
    Ok(())
}

/// The value of a new rotation.
pub(super) fn generate(
    dirs: &HostDirs,
    credential: Credential,
    id: &str,
    given: String,
) -> Result<String, Error> {
    Ok(match credential {
        Credential::Authority => {
            let authority = Authority::for_site()?;
            // A restore uses these comments to determine whether a key is older than its backup.
            let earlier = plan::retirement::inherited_comments(&Secrets::read(&dirs.etc())?.ca_key);
            let key = format!("{earlier}# Rotation {id}\n{}", authority.key_pem());
            to_json(&(authority.certificate_pem(), key))
        }
        // With the older keys, for a host that has missed several rotations.
        Credential::SealingKey => {
            let line = bessemer_secrets::generate_key();
            let key = line.rsplit(' ').next().unwrap_or_default();
            format!("{id} {key}\n{}", Secrets::read(&dirs.etc())?.secret_keys)
        }
        _ => given,
    })
}

impl Manager {
    pub(super) async fn rotate(
        &self,
        view: &View,
        credential: Credential,
        rotation: &Rotation,
    ) -> Result<(), Error> {
        if self.record.lock().await.has_applied(credential, rotation) {
            return Ok(());
        }
        let value = match self.value(credential, &rotation.id).await {
            Some(value) => value,
            None if credential == Credential::Certificates => String::new(),
            None => self.fetch(view, credential, &rotation.id).await?,
        };
        let mut record = self.record.lock().await;
        let mut next = record.clone();
        check(&self.dirs, credential)?;
        for action in plan::rotation::plan(&self.dirs.snapshot(), credential, rotation, &value)? {
            self.execute(action).await?;
        }
        next.rotations.insert(credential, Applied { rotation: rotation.clone(), value });
        next.drafts.retain(|_, (id, _)| *id != rotation.id);
        next.write(&self.dirs)?;
        *record = next;
        drop(record);
        tracing::info!(credential = credential.into_str(), %rotation, "rotation applied");
        tokio::time::sleep(RELOAD_DELAY).await;
        Ok(())
    }

    /// The value of a rotation, if this host has it.
    pub(super) async fn value(&self, credential: Credential, id: &str) -> Option<String> {
        let record = self.record.lock().await;
        let draft = record.drafts.get(&credential).cloned();
        let applied = record.rotations.get(&credential).cloned();
        let mut known = draft.into_iter().chain(applied.map(|it| (it.rotation.id, it.value)));
        known.find(|(other, _)| other == id).map(|(_, value)| value)
    }

    async fn fetch(&self, view: &View, credential: Credential, id: &str) -> Result<String, Error> {
        let transport = self.dirs.transport("admin")?;
        let request = message!(v1::CredentialValue {
            credential: credential.into_str().to_owned(),
            rotation_id: id.to_owned()
        });
        let mut responses = FuturesUnordered::new();
        for address in view.own.others.values() {
            let mut client = server::client(&transport, *address)?;
            let request = request.clone();
            responses.push(async move { client.fetch_credential(request).await });
        }
        while let Some(response) = responses.next().await {
            if let Ok(response) = response {
                return Ok(response.into_inner().value);
            }
        }
        Err(Error::CredentialUnavailable(id.to_owned()))
    }
}
