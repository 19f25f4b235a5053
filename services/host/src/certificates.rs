//! Issues a host's own certificates.

use std::time::SystemTime;

use bessemer_access::{Identity, Role};
use bessemer_domain::site::Host;

use crate::Error;
use crate::files::secrets::Secrets;
use crate::files::{HostDirs, Membership};
use crate::pki::Authority;

pub use crate::plan::certificates::Renew;
use crate::plan::certificates::{ROLES, Request, request};

/// Renews certificates with new keys. A failure with one does not hold up the others.
pub fn renew(dirs: &HostDirs, own: &Membership, which: Renew) -> Result<(), Error> {
    let files = dirs.snapshot();
    let clocks = [SystemTime::now(), bessemer_runtime::clock::now()];
    let renew = |role| {
        let Some(request) = request(&files, own, role, which, clocks)? else { return Ok(()) };
        let Request { identity, hosts, uri, validity } = request;
        let authority = Secrets::of(&files)?.authority()?;
        let issued = authority.issue_with(&identity, &hosts, uri.as_deref(), &validity)?;
        issued.write(&dirs.etc(), role.into_str())?;
        tracing::info!(%role, "certificate issued");
        Ok(())
    };
    ROLES.map(renew).into_iter().collect()
}

/// Issues the `admin` certificate of host 0, by which a joining host proves that it has the
/// authority's key.
pub fn issue_for_join(dirs: &HostDirs, authority: &Authority) -> Result<(), Error> {
    let admin = Identity { role: Role::Admin, name: "admin".to_owned(), project: None };
    let issued = authority.issue_with(&admin, &[], Some(&Host::uri(0)), &authority.validity())?;
    issued.write(&dirs.etc(), "admin").map(drop)
}
