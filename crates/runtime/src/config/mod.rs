//! Configuration from a TOML file and the environment. Unknown fields are rejected, and the types
//! define the defaults.

mod document;
mod effective;
mod problems;
mod reloaded;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

pub use self::reloaded::Reloaded;

/// Permissions of users who are neither the file's owner nor in its group.
const OTHERS: u32 = 0o007;

/// A configuration that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A file cannot be read.
    #[error("cannot read {path}")]
    Read {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The configuration is invalid.
    #[error("{name} cannot be used:{}", problems.iter().map(|it| format!("\n  {it}")).collect::<String>())]
    Wrong {
        /// The configuration's name in messages.
        name: String,
        /// All problems, each with its location.
        problems: Vec<String>,
    },
}

/// A service's unparsed configuration: its file, and the environment variables `BESSEMER__FIELD`
/// and `BESSEMER__TABLE__FIELD`, which take precedence.
#[derive(Debug)]
pub struct Settings {
    name: String,
    text: String,
    variables: Vec<(String, String)>,
}

impl Settings {
    /// Reads the environment and the optional file.
    ///
    /// # Errors
    /// [`ConfigError::Read`] naming the file.
    pub fn read(path: Option<&Path>) -> Result<Self, ConfigError> {
        let (name, text) = match path {
            Some(path) => {
                let text = crate::text::read(path)
                    .map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
                (format!("configuration file {}", path.display()), text)
            }
            None => ("the configuration".to_owned(), String::new()),
        };
        let mut variables: Vec<_> = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value)))
            .filter(|(name, _)| name.starts_with(document::PREFIX))
            .map(|(name, value)| (name, value.to_string_lossy().into_owned()))
            .collect();
        variables.sort_unstable();
        Ok(Self { name, text, variables })
    }
}

/// Reads a password or token from a text file, and trims white space.
///
/// # Errors
/// [`ConfigError::Read`] naming the file.
pub fn secret(path: &Path) -> Result<String, ConfigError> {
    Ok(read_private(path, |path| crate::text::read(path))?.trim_ascii().to_owned())
}

/// Reads a signing key, which may be any bytes, and trims white space.
///
/// # Errors
/// [`ConfigError::Read`] naming the file.
pub fn signing_key(path: &Path) -> Result<Vec<u8>, ConfigError> {
    Ok(read_private(path, |path| crate::text::read_bytes(path))?.trim_ascii().to_vec())
}

/// Warns if other users can access the file.
fn read_private<T>(path: &Path, read: fn(&Path) -> std::io::Result<T>) -> Result<T, ConfigError> {
    let content =
        read(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
    if std::fs::metadata(path).is_ok_and(|file| file.permissions().mode() & OTHERS != 0) {
        let file = path.display();
        tracing::warn!(%file, "every user of this host may read the secret; restrict it with `chmod o= FILE`");
    }
    Ok(content)
}

#[cfg(test)]
impl Settings {
    fn of(text: &str, variables: &[(&str, &str)]) -> Self {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Self {
            name: "x.toml".to_owned(),
            text: text.to_owned(),
            variables: variables.iter().map(owned).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_text_and_signing_keys_are_bytes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let utf16 = "\u{feff}Łódź\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        std::fs::write(&file, utf16.collect::<Vec<_>>()).unwrap();
        assert_eq!(secret(file.path()).unwrap(), "Łódź");
        std::fs::write(&file, b"\xa3\xf3d\x9f\n").unwrap();
        let error = crate::chain(&secret(file.path()).unwrap_err());
        assert!(
            error.contains(file.path().to_str().unwrap()) && error.contains("save it as UTF-8")
        );
        assert_eq!(signing_key(file.path()).unwrap(), b"\xa3\xf3d\x9f");
    }

    #[test]
    fn reports_missing_file() {
        let error = Settings::read(Some(Path::new("/nonexistent/api.toml"))).unwrap_err();
        assert_eq!(error.to_string(), "cannot read /nonexistent/api.toml");
    }
}
