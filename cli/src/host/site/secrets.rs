//! What all hosts of a site share. As `join.json`, it is what a further host needs.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use bessemer_access::{Identity, NewToken, Role};
use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use crate::files::input;
use crate::host::pki::{Authority, Kind, write};
use crate::host::token::random;

pub(super) const FILE: &str = "join.json";

const VERSION: u32 = 1;

/// Nothing renews these certificates, so they last as long as the authority.
const VALID_FOR: Duration = Duration::from_secs(3650 * 24 * 3600);

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Secrets {
    version: u32,
    /// Members to ask for the others.
    pub(super) hosts: Vec<IpAddr>,
    pub(super) ca_certificate: String,
    ca_key: String,
    secret_keys: String,
    url_key: String,
    tokens: String,
    dashboard_token: String,
}

fn identity(role: Role, name: &str) -> Result<Identity, Failure> {
    Identity::try_new(role, name, None).map_err(|error| Failure::failed(error.to_string()))
}

impl Secrets {
    pub(super) fn generate(host: IpAddr) -> Result<Self, Failure> {
        let authority = Authority::make(VALID_FOR)?;
        let keys = NewToken::issue(&identity(Role::Admin, "admin")?, None, random())
            .zip(bessemer_secrets::draw_key());
        let (token, key) =
            keys.ok_or_else(|| Failure::failed("the system's random number generator failed"))?;
        Ok(Self {
            version: VERSION,
            hosts: vec![host],
            ca_certificate: authority.certificate_pem().to_owned(),
            ca_key: authority.key_pem(),
            secret_keys: format!("{key}\n"),
            url_key: format!("{}\n", hex::encode(random())),
            tokens: format!("{}\n", token.line),
            dashboard_token: format!("{}\n", token.token),
        })
    }

    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let refuse = |reason: String| {
            Failure::refused(format!(
                "{} is not a join file of this version: {reason}",
                path.display()
            ))
        };
        let text = input::value(path).map_err(|error| {
            Failure::refused(format!("cannot read {}: {error}", path.display()))
        })?;
        let secrets: Self =
            serde_json::from_str(&text).map_err(|error| refuse(input::without_value(&error)))?;
        if secrets.version == VERSION {
            Ok(secrets)
        } else {
            Err(refuse(format!("it has version {}", secrets.version)))
        }
    }

    /// Writes the files that are missing. Of those that exist, the join file takes the content, since keys are rotated there.
    pub(super) fn write(&mut self, etc: &Path) -> Result<(), Failure> {
        for (name, content, kind) in [
            ("ca.pem", &mut self.ca_certificate, Kind::Public),
            ("ca-key.pem", &mut self.ca_key, Kind::Secret),
            ("secret-keys", &mut self.secret_keys, Kind::Secret),
            ("url-key", &mut self.url_key, Kind::Secret),
            ("tokens", &mut self.tokens, Kind::Secret),
            ("dashboard-token", &mut self.dashboard_token, Kind::Secret),
        ] {
            let path = etc.join(name);
            match input::value(&path) {
                Ok(text) => *content = text,
                Err(_) => write(&path, content, kind, false)?,
            }
        }
        let text = serde_json::to_string_pretty(self)
            .map_err(|error| Failure::failed(error.to_string()))?;
        update(&etc.join(FILE), &text, Kind::Secret).map(drop)
    }

    /// Issues `STEM.pem` and `STEM-key.pem`, unless they exist.
    pub(super) fn issue(
        &self,
        etc: &Path,
        stem: &str,
        role: Role,
        name: &str,
        host: Option<IpAddr>,
    ) -> Result<(), Failure> {
        if etc.join(format!("{stem}.pem")).exists() {
            return Ok(());
        }
        let hosts: Vec<_> = host.iter().map(IpAddr::to_string).collect();
        let issued = Authority::read(self.ca_certificate.clone(), &self.ca_key)?.issue(
            &identity(role, name)?,
            &hosts,
            VALID_FOR,
        )?;
        issued.write(etc, stem, true).map(drop)
    }
}

/// Writes the file if its content differs, and says whether it did.
pub(super) fn update(path: &Path, content: &str, kind: Kind) -> Result<bool, Failure> {
    let differs = input::value(path).ok().as_deref() != Some(content);
    if differs {
        write(path, content, kind, true)?;
    }
    Ok(differs)
}
