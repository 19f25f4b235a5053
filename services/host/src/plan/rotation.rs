//! The changes of a host's files in each phase of a rotation.

use bessemer_access::token_hash;
use bessemer_domain::site::{Credential, Phase, Rotation, Site};
use bessemer_runtime::site_files;
use ring::hmac;

use super::Action;
use crate::Error;
use crate::files::record::from_json;
use crate::files::secrets::{first_token, key_lines};
use crate::files::{Access, Snapshot};
use crate::pki::{Authority, CA_FILE, CA_KEY_FILE, Certificate};

pub const NATS_LOGIN: &str = "nats-login";
pub(crate) const BACKUP_LOGIN: &str = "backup-s3-credentials";

/// The file that holds a credential from a site setting, and its readers.
pub const fn file_of(credential: Credential) -> Option<(&'static str, Access)> {
    Some(match credential {
        Credential::NatsLogin => (NATS_LOGIN, Access::Services),
        Credential::ProxyLogin => (site_files::PROXY_LOGIN, Access::Services),
        Credential::S3Secret => (site_files::S3_SECRET, Access::Services),
        Credential::BackupLogin => (BACKUP_LOGIN, Access::Secret),
        Credential::OidcSecret => (site_files::OIDC_SECRET, Access::Services),
        Credential::OidcCa => (site_files::OIDC_CA, Access::Public),
        _ => return None,
    })
}

pub(crate) fn plan(
    files: &Snapshot,
    credential: Credential,
    rotation: &Rotation,
    value: &str,
) -> Result<Vec<Action>, Error> {
    let phase = rotation.phase;
    Ok(match credential {
        Credential::Authority => authority(files, phase, value)?,
        Credential::Certificates if phase == Phase::Complete => vec![Action::RenewCertificates],
        Credential::Certificates => Vec::new(),
        Credential::SealingKey => {
            let first = (phase > Phase::Staged).then_some(rotation.id.as_str());
            let keys = merged_keys(files.text("secret-keys")?, value, first);
            vec![Action::write("secret-keys", keys, Access::Services)]
        }
        _ => {
            let unknown = || Error::invalid(credential.into_str(), "is unknown; upgrade the host");
            let (name, access) = file_of(credential).ok_or_else(unknown)?;
            vec![Action::write(name, value, access)]
        }
    })
}

/// Fails if the host is in the middle of a rotation of the authority that the site has forgotten.
pub(crate) fn check_abandoned(site: &Site, applied: Option<&Rotation>) -> Result<(), Error> {
    let is_unfinished = applied.is_some_and(|it| it.phase != Phase::Complete);
    if is_unfinished && !site.rotations.contains_key(&Credential::Authority) {
        return Err(Error::RotationAbandoned);
    }
    Ok(())
}

pub(super) fn authority(files: &Snapshot, phase: Phase, value: &str) -> Result<Vec<Action>, Error> {
    let (certificate, key): (String, String) = from_json(value, "the new authority")?;
    let present = files.text(CA_FILE)?;
    let others = || Certificate::all(present).filter(|it| it.pem.trim() != certificate.trim());
    let trust = |kept: String| Action::write(CA_FILE, certificate.clone() + &kept, Access::Public);
    let mut actions = vec![trust(others().map(|it| it.pem).collect())];
    if phase > Phase::Staged {
        actions.extend(companions(files, &key)?);
        actions.push(Action::write(CA_KEY_FILE, key, Access::Secret));
        actions.push(Action::RenewCertificates);
    }
    if phase == Phase::Complete {
        // Authorities that the operator has added stay.
        let added = others().filter(|it| !Authority::is_own_kind(&it.subject));
        actions.push(trust(added.map(|it| it.pem).collect()));
    }
    Ok(actions)
}

/// Replaces the URL key and the first token, which leak with the authority in `join.json`. Each
/// host derives the same values from the authority's new key.
fn companions(files: &Snapshot, authority_key: &str) -> Result<Vec<Action>, Error> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, authority_key.as_bytes());
    let derive = |purpose: &str| hmac::sign(&key, purpose.as_bytes());
    let url_key = format!("{}\n", hex::encode(derive("url-key")));
    let mut actions = vec![Action::write("url-key", url_key, Access::Services)];
    // The operator may have changed the token's role, or removed its line.
    let old = token_hash(files.text("dashboard-token")?.trim());
    let tokens = files.text("tokens")?;
    let random = derive("first token").as_ref().try_into().expect("SHA-256 has 32 bytes");
    let new = first_token(random).token;
    if tokens.contains(&old) || tokens.contains(&token_hash(&new)) {
        let tokens = tokens.replace(&old, &token_hash(&new));
        actions.push(Action::write("tokens", tokens, Access::Services));
        actions.push(Action::write("dashboard-token", format!("{new}\n"), Access::Secret));
    }
    Ok(actions)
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
