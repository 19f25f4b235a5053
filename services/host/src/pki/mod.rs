//! A certificate authority and its files.

mod authority;
mod certificate;

use std::path::{Path, PathBuf};

pub use self::authority::{Authority, Issued};
pub use self::certificate::Certificate;
use crate::Error;
use crate::files::{self, Access, write};

pub const CA_FILE: &str = "ca.pem";
pub const CA_KEY_FILE: &str = "ca-key.pem";

impl Authority {
    /// `None` if the directory holds no authority.
    pub fn open(dir: &Path) -> Result<Option<Self>, Error> {
        let Some(certificates) = files::read(&dir.join(CA_FILE))? else { return Ok(None) };
        let path = dir.join(CA_KEY_FILE);
        Self::read(&certificates, &files::read(&path)?.ok_or(Error::Missing(path))?).map(Some)
    }
}

impl Issued {
    /// Writes `STEM.pem` and `STEM-key.pem`, and returns their paths.
    pub fn write(&self, dir: &Path, stem: &str) -> Result<(PathBuf, PathBuf), Error> {
        let certificate = dir.join(format!("{stem}.pem"));
        let key = dir.join(format!("{stem}-key.pem"));
        write(&key, &self.key_pem, Access::Secret)?;
        write(&certificate, &self.chain_pem, Access::Public)?;
        Ok((certificate, key))
    }
}
