//! A host's own certificates.

use std::time::{Duration, SystemTime};

use bessemer_access::{Identity, Role};
use bessemer_domain::model::site::Host;

use super::place::{Membership, Place};
use super::secrets::Secrets;
use crate::failure::Failure;
use crate::host::pki::{Authority, Certificate};
use crate::output::quantity;

pub(super) const AUTHORITY_VALIDITY: Duration = Duration::from_hours(3650 * 24);
const VALIDITY: Duration = Duration::from_hours(365 * 24);

/// A certificate is renewed when it has less time left.
const RENEW_BEFORE: Duration = Duration::from_hours(120 * 24);

const ROLES: [Role; 4] = [Role::Admin, Role::Member, Role::Conductor, Role::ImageCache];

/// The certificates to issue, besides the missing ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Renew {
    /// Those of the site's authority that expire soon.
    Due,
    All,
    /// All, without the names of an earlier host in these files.
    NewHost,
}

pub(super) fn identity(role: Role, name: &str) -> Identity {
    Identity { role, name: name.to_owned(), project: None }
}

/// Issues the `admin` certificate of a host, which names that host so that it can be retired.
pub(super) fn issue_admin(place: &Place, authority: &Authority, id: u64) -> Result<(), Failure> {
    let issued = authority.issue_with(
        &identity(Role::Admin, "admin"),
        &[],
        Some(&Host::uri(id)),
        VALIDITY,
    )?;
    issued.write(&place.etc(), "admin", true).map(drop)
}

pub(super) fn read(place: &Place, stem: &str) -> Result<Option<Certificate>, Failure> {
    let name = format!("{stem}.pem");
    let Some(text) = place.read(&name)? else { return Ok(None) };
    Certificate::all(&text).next().map(Some).ok_or_else(|| {
        Failure::refused(format!("{} holds no certificate", place.file(&name).display()))
    })
}

/// Renews certificates with new keys. They keep the names that an operator has added.
pub(super) fn renew(place: &Place, own: &Membership, which: Renew) -> Result<(), Failure> {
    let authority = || Secrets::read(&place.etc())?.authority();
    for role in ROLES {
        let current = read(place, role.as_str())?.filter(|_| which != Renew::NewHost);
        if let Some(current) = current.as_ref().filter(|_| which == Renew::Due) {
            let is_due = current.expires_at < SystemTime::now() + RENEW_BEFORE
                || (role == Role::Admin && !current.uris.contains(&Host::uri(own.id)))
                // A crash can come between the writes of the key and the certificate.
                || (place.read(&format!("{role}-key.pem")).is_ok() && place.transport(role.as_str()).is_err());
            if !is_due || !authority().is_ok_and(|it| it.has_issued(current)) {
                continue;
            }
        }
        if role == Role::Admin {
            issue_admin(place, &authority()?, own.id)?;
            continue;
        }
        let name = if role == Role::Member { own.id.to_string() } else { Host::name(own.id) };
        let (identity, hosts) = current
            .and_then(|it| Some((Identity::of_uris(&it.uris)?, it.hosts)))
            .unwrap_or_else(|| (identity(role, &name), vec![own.address.to_string()]));
        authority()?.issue(&identity, &hosts, VALIDITY)?.write(
            &place.etc(),
            role.as_str(),
            true,
        )?;
    }
    Ok(())
}

/// Refuses a renewal that the services would not notice.
pub(super) fn check_in_use(place: &Place) -> Result<(), Failure> {
    for (name, tls) in [
        ("member.pem", place.member_config()?.0.tls),
        ("conductor.pem", place.conductor_config()?.0.tls),
        ("image-cache.pem", place.cache_config()?.0.tls),
    ] {
        if tls.certificate_file.and_then(|it| it.canonicalize().ok())
            != place.file(name).canonicalize().ok()
        {
            return Err(Failure::refused(format!(
                "tls.certificate_file is not {name}; renew that certificate by hand"
            )));
        }
    }
    Ok(())
}

/// The earliest expiry among the host's certificates.
pub(super) fn expiry(place: &Place) -> Option<SystemTime> {
    ROLES.iter().filter_map(|role| Some(read(place, role.as_str()).ok()??.expires_at)).min()
}

/// Fails when the authority expires soon. Clients need its certificate, so nothing replaces it
/// unasked.
pub(super) fn check_authority(place: &Place) -> Result<(), Failure> {
    let text = place.read("ca.pem")?.unwrap_or_default();
    let expiry = Certificate::all(&text).map(|it| it.expires_at).max();
    match expiry.filter(|at| *at < SystemTime::now() + RENEW_BEFORE) {
        Some(at) => Err(Failure::failed(format!(
            "the authority expires at {}; run `bessemer host rotate-authority`",
            quantity::instant(Some(&at.into()))
        ))),
        None => Ok(()),
    }
}
