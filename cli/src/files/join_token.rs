//! The text with which a host joins a site: where the site is, how to recognize it, and a secret.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use bessemer_runtime::tls::Fingerprint;

use crate::failure::Failure;

pub(crate) const PREFIX: &str = "bsmjoin1_";

pub(crate) struct JoinToken {
    pub(crate) hosts: Vec<IpAddr>,
    pub(crate) secret: String,
    pub(crate) authority: Fingerprint,
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts: Vec<_> = self.hosts.iter().map(IpAddr::to_string).collect();
        write!(f, "{PREFIX}{}_{}_{}", hosts.join(","), self.secret, self.authority)
    }
}

impl FromStr for JoinToken {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        let parse = || {
            let (hosts, rest) = text.strip_prefix(PREFIX)?.split_once('_')?;
            let (secret, authority) = rest.split_once('_')?;
            let hosts = hosts.split(',').map(|host| host.parse().ok()).collect::<Option<_>>()?;
            Some(Self { hosts, secret: secret.to_owned(), authority: authority.parse().ok()? })
        };
        parse().ok_or_else(|| Failure::refused("the join token is incomplete; copy all of it"))
    }
}
