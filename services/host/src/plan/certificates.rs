//! The certificates that a host has to issue for itself.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use bessemer_access::{Identity, Role};
use bessemer_domain::site::Host;
use bessemer_wire::quantity;

use crate::Error;
use crate::files::secrets::Secrets;
use crate::files::{Membership, Snapshot};
use crate::pki::{Authority, CA_FILE, Certificate};

const VALIDITY: Duration = Duration::from_hours(365 * 24);
const BACKDATING: Duration = Duration::from_secs(300);

/// A certificate is renewed when it has less time left.
const RENEW_BEFORE: Duration = Duration::from_hours(120 * 24);

pub(crate) const ROLES: [Role; 4] = [Role::Admin, Role::Member, Role::Conductor, Role::ImageCache];

/// The certificates to issue, besides the missing ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renew {
    /// Certificates from the site's CA that are unusable or expire soon.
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
///
/// `clocks` are the host's own and the majority's. Either may be wrong, so the certificate is valid
/// by both, and since the authority's start.
pub(crate) fn request(
    files: &Snapshot,
    own: &Membership,
    role: Role,
    which: Renew,
    mut clocks: [SystemTime; 2],
) -> Result<Option<Request>, Error> {
    clocks.sort_unstable();
    let [earliest, latest] = clocks;
    let authority = Secrets::of(files).and_then(|it| it.authority());
    let current = current(files, role)?.filter(|_| which != Renew::NewHost);
    let uri = (role == Role::Admin).then(|| Host::uri(own.id));
    if let Some(current) = current.as_ref().filter(|_| which == Renew::Due) {
        let is_due = current.starts_at > earliest || current.expires_at < latest + RENEW_BEFORE
            || uri.as_ref().is_some_and(|uri| !current.uris.contains(uri))
            || (role != Role::Admin && !current.hosts.contains(&own.address.to_string()))
            // A crash can come between the writes of the key and the certificate.
            || files.text(&format!("{role}-key.pem")).is_ok_and(|key| !current.has_key(key));
        let is_ours = authority.as_ref().is_ok_and(|it| it.has_issued(current));
        // An old copy of the file can be of an authority that has been replaced.
        let is_orphan = authority.is_ok()
            && Authority::is_own_kind(&current.issuer)
            && Certificate::all(files.text(CA_FILE)?).all(|it| it.subject != current.issuer);
        if !(is_orphan || (is_due && is_ours)) {
            return Ok(None);
        }
    }
    let start = authority?.validity().start;
    let mut validity = start.min(earliest - BACKDATING)..start.max(latest) + VALIDITY;
    if let Some(current) = current.as_ref().filter(|it| it.starts_at > earliest) {
        // The clock may be the one that is wrong, and the other hosts still accept this one.
        validity.end = validity.end.max(current.expires_at);
    }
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

/// The validity of the authority that signs, or without its key of the one that lasts longest.
pub(crate) fn authority_validity(files: &Snapshot) -> Option<Range<SystemTime>> {
    let signing = Secrets::of(files).and_then(|it| it.authority()).map(|it| it.validity());
    let all = Certificate::all(files.text(CA_FILE).ok()?).map(|it| it.starts_at..it.expires_at);
    signing.ok().or_else(|| all.max_by_key(|it| it.end))
}

/// Fails when the authority is not valid yet, or expires soon. Clients need its certificate, so
/// nothing replaces it unasked.
pub(crate) fn check_authority(files: &Snapshot, now: SystemTime) -> Result<(), Error> {
    let text = |time: SystemTime| quantity::instant(Some(&time.into()));
    match authority_validity(files) {
        Some(it) if it.start > now => Err(Error::AuthorityStarts(text(it.start))),
        Some(it) if it.end < now + RENEW_BEFORE => Err(Error::AuthorityExpires(text(it.end))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{view, with_authority};

    fn day(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_hours(24 * (20_000 + number))
    }

    fn authority() -> Authority {
        Authority::make_for(&(day(100)..day(3750))).unwrap()
    }

    fn issue(files: &mut Snapshot, authority: &Authority, validity: &Range<SystemTime>) {
        let identity = "bessemer://member/1".parse().unwrap();
        let hosts = ["10.0.0.1".to_owned()];
        let issued = authority.issue_with(&identity, &hosts, None, validity).unwrap();
        files.set("member.pem", &issued.chain_pem);
        files.set("member-key.pem", &issued.key_pem);
    }

    fn due(files: &Snapshot, days: [u64; 2]) -> Option<Request> {
        request(files, &view(1, &[], &[]).own, Role::Member, Renew::Due, days.map(day)).unwrap()
    }

    #[test]
    fn renewal_is_valid_at_the_true_time_whatever_the_clocks_say() {
        let authority = authority();
        for (case, days, clocks, is_due) in [
            ("valid", 900..1265, [1000, 1000], false),
            ("expires soon", 700..1065, [1000, 1000], true),
            ("from the future", 1400..1765, [1000, 1000], true),
            ("own clock ahead", 900..1265, [1400, 1000], true),
            ("all clocks ahead", 900..1265, [1400, 1400], true),
            ("own clock behind", 900..1265, [1, 1000], true),
            ("all clocks behind", 900..1265, [1, 1], true),
        ] {
            let mut files = with_authority(&authority);
            issue(&mut files, &authority, &(day(days.start)..day(days.end)));
            let request = due(&files, clocks);
            assert_eq!(request.is_some(), is_due, "{case}");
            if let Some(Request { validity, .. }) = request {
                assert!(validity.contains(&day(1000)), "{case}");
                issue(&mut files, &authority, &validity);
                assert!(due(&files, clocks).is_none(), "{case}");
            }
        }
    }

    #[test]
    fn renewal_replaces_an_unusable_file_but_not_a_certificate_of_another_trusted_authority() {
        let own = authority();
        let other = authority();
        let mut files = with_authority(&own);
        for (name, text) in
            [("member.pem", ""), ("member.pem", "junk"), ("member-key.pem", &other.key_pem())]
        {
            issue(&mut files, &own, &(day(900)..day(1265)));
            files.set(name, text);
            assert!(due(&files, [1000; 2]).is_some(), "{name}");
        }
        issue(&mut files, &other, &(day(900)..day(1265)));
        assert!(due(&files, [1000; 2]).is_some());
        files.set(CA_FILE, &[own.certificate_pem(), other.certificate_pem()].concat());
        assert!(due(&files, [1200; 2]).is_none());
    }

    #[test]
    fn authority_is_reported_before_its_start_and_near_its_end() {
        let files = with_authority(&authority());
        assert!(matches!(check_authority(&files, day(1)), Err(Error::AuthorityStarts(_))));
        assert!(matches!(check_authority(&files, day(3700)), Err(Error::AuthorityExpires(_))));
        check_authority(&files, day(1000)).unwrap();
    }
}
