//! Normalizes user data, and rejects mistakes that cloud-init would silently ignore.

use serde_json::Value;

use crate::yaml;

/// User data that cloud-init would ignore. The message continues "the user data".
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UserDataError {
    /// The header has a space in it.
    #[error("begins with `# cloud-config`, which cloud-init ignores; remove the space")]
    Header,
    /// The YAML parser's message.
    #[error("is not a valid cloud-config: {0}")]
    Syntax(String),
}

/// The bytes for the config drive. Text for cloud-init or Ignition becomes UTF-8 with Unix line
/// ends; anything else is unchanged.
///
/// # Errors
/// [`UserDataError`] for a broken cloud-config.
pub fn checked(bytes: Vec<u8>) -> Result<Vec<u8>, UserDataError> {
    let Ok(text) = crate::decode(&bytes) else { return Ok(bytes) };
    let first =
        text.trim_start().lines().next().unwrap_or_default().trim_end().to_ascii_lowercase();
    if first == "# cloud-config" {
        return Err(UserDataError::Header);
    }
    if first == "#cloud-config" {
        yaml::parse_map(&text).map_err(|it| UserDataError::Syntax(it.to_string()))?;
    }
    let is_known = ["#cloud-", "#!", "#include", "## template", "#boothook"]
        .iter()
        .any(|start| first.starts_with(start))
        || serde_json::from_str::<Value>(&text).is_ok();
    Ok(if is_known { text.into_bytes() } else { bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_saved_on_windows_is_cleaned_unless_it_is_for_windows() {
        assert_eq!(checked("\u{feff}#!/bin/sh\r\nid\r\n".into()).unwrap(), b"#!/bin/sh\nid\n");
        for same in [
            &b"#ps1\r\ndir\r\n"[..],
            b"\x1f\x8b\r\n",
            b"#cloud-config\n",
            b"#cloud-config\na: !!binary aGk=\n",
        ] {
            assert_eq!(checked(same.into()).unwrap(), same);
        }
    }

    #[test]
    fn a_broken_cloud_config_is_refused() {
        for (text, reason) in [
            ("#cloud-config\nusers:\n\t- a", "line 3"),
            ("#cloud-config\n- a", "map"),
            ("# cloud-config\n", "space"),
            ("#cloud-config\na: 1\na: 2", "duplicate"),
        ] {
            let error = checked(text.into()).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
