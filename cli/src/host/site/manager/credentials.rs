//! Applies the phases of a rotation to this host's files. Each step is idempotent.

use std::time::Duration;

use bessemer_domain::model::site::{Credential, Phase, Rotation};
use bessemer_proto::{message, v1};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::task::block_in_place;

use super::{Manager, View, server};
use crate::failure::Failure;
use crate::host::pki::{Authority, Certificate, Kind};
use crate::host::site::certificates::{self, AUTHORITY_VALIDITY, Renew};
use crate::host::site::place::{Membership, Place};
use crate::host::site::record::{Applied, from_json, to_json};
use crate::host::site::secrets::{Secrets, key_lines, no_randomness};

/// Services read their key files again at most once a second.
const RELOAD_DELAY: Duration = Duration::from_millis(1100);

pub(in crate::host::site) const NATS_LOGIN: &str = "nats-login";

/// Refuses a rotation that this host cannot carry out, or that its services would not notice.
pub(super) fn check(place: &Place, credential: Credential) -> Result<(), Failure> {
    if matches!(credential, Credential::Authority | Credential::Certificates) {
        certificates::check_in_use(place)?;
        Secrets::read(&place.etc())?.authority()?;
    }
    if credential == Credential::SealingKey {
        let path = place.file("secret-keys").canonicalize().ok();
        let files = [
            place.member_config()?.0.secret_keys_file,
            place.conductor_config()?.0.secret_keys_file,
        ];
        if files.into_iter().any(|file| file.and_then(|it| it.canonicalize().ok()) != path) {
            return Err(Failure::refused("secret_keys_file is not this host's secret-keys"));
        }
    }
    Ok(())
}

/// The value of a new rotation.
pub(super) fn generate(
    place: &Place,
    credential: Credential,
    id: &str,
    given: String,
) -> Result<String, Failure> {
    Ok(match credential {
        Credential::Authority => {
            let authority = Authority::make(AUTHORITY_VALIDITY)?;
            // By these comments, a restore tells whether a key is older than its backup.
            let old = place.read("ca-key.pem")?.unwrap_or_default();
            let earlier: String =
                old.split_inclusive('\n').filter(|it| it.starts_with('#')).collect();
            let key = format!("{earlier}# Rotation {id}\n{}", authority.key_pem());
            to_json(&(authority.certificate_pem(), key))
        }
        // With the older keys, for a host that has missed several rotations.
        Credential::SealingKey => {
            let line = bessemer_secrets::draw_key().ok_or_else(no_randomness)?;
            let key = line.rsplit(' ').next().unwrap_or_default();
            format!("{id} {key}\n{}", place.read("secret-keys")?.unwrap_or_default())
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
    ) -> Result<(), Failure> {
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
        block_in_place(|| apply(&self.place, &view.own, credential, rotation, &value))?;
        next.rotations.insert(credential, Applied { rotation: rotation.clone(), value });
        next.drafts.retain(|_, (id, _)| *id != rotation.id);
        next.write(&self.place)?;
        *record = next;
        drop(record);
        tracing::info!(credential = credential.as_str(), %rotation, "rotation applied");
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

    async fn fetch(
        &self,
        view: &View,
        credential: Credential,
        id: &str,
    ) -> Result<String, Failure> {
        let transport = self.place.transport("admin")?;
        let request = message!(v1::CredentialValue {
            credential: credential.as_str().to_owned(),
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
        Err(Failure::failed(format!(
            "no other host hands over {id}; open port 6384, or rotate again"
        )))
    }
}

fn apply(
    place: &Place,
    own: &Membership,
    credential: Credential,
    rotation: &Rotation,
    value: &str,
) -> Result<(), Failure> {
    check(place, credential)?;
    let phase = rotation.phase;
    match credential {
        Credential::Authority => apply_authority(place, own, phase, value),
        Credential::Certificates if phase == Phase::Complete => {
            certificates::renew(place, own, Renew::All)
        }
        Credential::Certificates => Ok(()),
        Credential::SealingKey => {
            let present = place.read("secret-keys")?.unwrap_or_default();
            let first = (phase > Phase::Staged).then_some(rotation.id.as_str());
            place.update_for_services("secret-keys", &merged_keys(&present, value, first))
        }
        Credential::NatsLogin => place.update_for_services(NATS_LOGIN, value),
        _ => Err(Failure::failed("this version cannot rotate it; upgrade the host")),
    }
}

fn apply_authority(
    place: &Place,
    own: &Membership,
    phase: Phase,
    value: &str,
) -> Result<(), Failure> {
    let (certificate, key): (String, String) = from_json(value, "the new authority")?;
    let present = place.read("ca.pem")?.unwrap_or_default();
    let others = || Certificate::all(&present).filter(|it| it.pem.trim() != certificate.trim());
    let trust =
        |kept: String| place.update("ca.pem", &format!("{certificate}{kept}"), Kind::Public);
    trust(others().map(|it| it.pem).collect())?;
    if phase == Phase::Staged {
        return Ok(());
    }
    place.update("ca-key.pem", &key, Kind::Secret)?;
    certificates::renew(place, own, Renew::All)?;
    if phase == Phase::Complete {
        // Authorities that the operator has added stay.
        trust(others().filter(|it| !Authority::is_own_kind(it)).map(|it| it.pem).collect())?;
    }
    Ok(())
}

/// All keys of both texts. None is ever dropped, because backups need them.
fn merged_keys(present: &str, fetched: &str, first: Option<&str>) -> String {
    let mut keys: Vec<_> = key_lines(present).collect();
    keys.extend(key_lines(fetched).filter(|(name, _)| key_lines(present).all(|it| it.0 != *name)));
    keys.sort_by_key(|(name, _)| Some(*name) != first);
    let comments = present.lines().filter(|line| line.trim_start().starts_with('#'));
    comments.chain(keys.into_iter().map(|(_, line)| line)).flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_staged_key_seals_only_once_it_is_active_and_no_key_is_dropped() {
        let fetched = "k3 C\nk2 B\nk1 A\n";
        let staged = merged_keys("# note\nk1 A\nown X", fetched, None);
        assert_eq!(staged, "# note\nk1 A\nown X\nk3 C\nk2 B\n");
        assert_eq!(merged_keys(&staged, fetched, Some("k3")), "# note\nk3 C\nk1 A\nown X\nk2 B\n");
    }
}
