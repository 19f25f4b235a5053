//! The certificates that a host has to issue for itself.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use bessemer_access::{Identity, Role};
use bessemer_domain::model::site::Host;
use bessemer_wire::quantity;

use crate::Error;
use crate::files::secrets::Secrets;
use crate::files::{Membership, Snapshot};
use crate::pki::{CA_FILE, Certificate};

const VALIDITY: Duration = Duration::from_hours(365 * 24);
const BACKDATING: Duration = Duration::from_secs(300);

/// A certificate is renewed when it has less time left.
const RENEW_BEFORE: Duration = Duration::from_hours(120 * 24);

pub(crate) const ROLES: [Role; 4] = [Role::Admin, Role::Member, Role::Conductor, Role::ImageCache];

/// The certificates to issue, besides the missing ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Renew {
    /// Those of the site's authority that expire soon.
    Due,
    All,
    /// All, without the names of an earlier host in these files.
    NewHost,
}

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) identity: Identity,
    pub(crate) hosts: Vec<String>,
    /// The `admin` certificate names its host, so that it can be refused after a retirement.
    pub(crate) uri: Option<String>,
    pub(crate) validity: Range<SystemTime>,
}

pub(crate) fn current(files: &Snapshot, role: Role) -> Result<Option<Certificate>, Error> {
    Ok(Certificate::all(files.text(&format!("{role}.pem"))?).next())
}

/// The next certificate of a role, if one is due. It keeps the names that an operator has added.
pub(crate) fn request(
    files: &Snapshot,
    own: &Membership,
    role: Role,
    which: Renew,
    now: SystemTime,
) -> Result<Option<Request>, Error> {
    let authority = Secrets::of(files).and_then(|it| it.authority());
    let current = current(files, role)?.filter(|_| which != Renew::NewHost);
    let uri = (role == Role::Admin).then(|| Host::uri(own.id));
    if let Some(current) = current.as_ref().filter(|_| which == Renew::Due) {
        let is_due = current.expires_at < now + RENEW_BEFORE
            || uri.as_ref().is_some_and(|uri| !current.uris.contains(uri))
            // A crash can come between the writes of the key and the certificate.
            || files.text(&format!("{role}-key.pem")).is_ok_and(|key| !current.has_key(key));
        if !is_due || !authority.is_ok_and(|it| it.has_issued(current)) {
            return Ok(None);
        }
    }
    let validity = now - BACKDATING..now + VALIDITY;
    let name = match role {
        Role::Admin => "admin".to_owned(),
        Role::Member => own.id.to_string(),
        _ => Host::name(own.id),
    };
    let identity = Identity { role, name, project: None };
    let mut request = Request { identity, hosts: Vec::new(), uri, validity };
    if role != Role::Admin {
        if let Some(current) = current {
            request.identity = Identity::of_uris(&current.uris).unwrap_or(request.identity);
            request.hosts = current.hosts;
        }
        let address = own.address.to_string();
        request.hosts.extend((!request.hosts.contains(&address)).then_some(address));
    }
    Ok(Some(request))
}

/// The earliest expiry among the host's certificates.
pub(crate) fn expiry(files: &Snapshot) -> Option<SystemTime> {
    ROLES.into_iter().filter_map(|role| Some(current(files, role).ok()??.expires_at)).min()
}

/// Fails when the authority expires soon. Clients need its certificate, so nothing replaces it
/// unasked.
pub(crate) fn check_authority(files: &Snapshot, now: SystemTime) -> Result<(), Error> {
    let expiry = Certificate::all(files.text(CA_FILE)?).map(|it| it.expires_at).max();
    match expiry.filter(|at| *at < now + RENEW_BEFORE) {
        Some(at) => Err(Error::AuthorityExpires(quantity::instant(Some(&at.into())))),
        None => Ok(()),
    }
}
