//! Normalizes user data, and rejects mistakes that cloud-init would silently ignore.

use serde_json::Value;

use crate::{NotText, unicode, with_unix_lines, yaml};

/// User data that cloud-init would ignore. The message continues "the user data".
#[derive(Debug, thiserror::Error)]
pub enum UserDataError {
    /// The header has a space in it.
    #[error("begins with `# cloud-config`, which cloud-init ignores; remove the space")]
    Header,
    /// It is in a code page.
    #[error("cannot be read: {0}")]
    Encoding(NotText),
    /// The YAML parser's message.
    #[error("is not a valid cloud-config: {0}")]
    Syntax(String),
}

/// The bytes for the config drive. Text for cloud-init or Ignition becomes UTF-8, and gets Unix
/// line ends if it was saved with Windows ones. Anything else is unchanged.
///
/// # Errors
/// [`UserDataError`] for a broken cloud-config, or text in a code page.
pub fn checked(bytes: Vec<u8>) -> Result<Vec<u8>, UserDataError> {
    let (text, validity) = unicode(&bytes);
    let text = with_header_first(&text).map_or(text, Into::into);
    let first_line = text.trim_start().split_inclusive('\n').next().unwrap_or_default();
    let first = first_line.trim_end().to_ascii_lowercase();
    if first == "# cloud-config" {
        return Err(UserDataError::Header);
    }
    let is_known = ["#cloud-", "#!", "#include", "## template", "#boothook"]
        .iter()
        .any(|start| first.starts_with(start))
        || serde_json::from_str::<Value>(&text).is_ok();
    // A script may have an archive appended.
    if !is_known || (first.starts_with("#!") && text.contains('\0')) {
        return Ok(bytes);
    }
    validity.map_err(UserDataError::Encoding)?;
    // In a file with Unix line ends, a carriage return is content.
    let text = if first_line.ends_with("\r\n") { with_unix_lines(&text) } else { text.into() };
    if first == "#cloud-config" {
        yaml::parse_map(&text).map_err(|it| UserDataError::Syntax(it.to_string()))?;
    }
    Ok(text.into_bytes())
}

/// YAML linters ask for `---` at the top, and people put a comment there. cloud-init reads only the
/// first line, so the header is moved up. `None` if it is there already, or the text has none.
fn with_header_first(text: &str) -> Option<String> {
    let mut lines: Vec<_> = text.trim_start().split_inclusive('\n').collect();
    let is_preamble = |line: &&&str| {
        let line = line.trim_end();
        ["", "---", "#"].contains(&line) || line.starts_with("# ") || line.starts_with("%YAML")
    };
    let at = lines.iter().take_while(is_preamble).count();
    let header = lines.get(at).filter(|it| at > 0 && it.ends_with('\n'))?;
    header.trim_end().eq_ignore_ascii_case("#cloud-config").then(|| {
        lines[..=at].rotate_right(1);
        lines.concat()
    })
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
            b"#!/bin/sh\ncat <<END >dos.txt\na\r\nEND\n",
            b"#!/bin/sh\nexit\n\x1f\x8b\0\r\n",
            b"#cloud-config\na: !!binary aGk=\n",
            b"#cloud-config\na: !!python/unicode b\n",
            b"#cloud-config\nruncmd:\n- [wget, -O, -, example.com]\n",
            b"#cloud-config\nhostname: \"a\"# as ordered\n",
        ] {
            assert_eq!(checked(same.into()).unwrap(), same);
        }
    }

    #[test]
    fn header_after_a_document_marker_or_a_comment_is_moved_up() {
        for preamble in ["---\n", "# Owned by ops.\n\n---\n"] {
            let repaired = checked(format!("{preamble}#cloud-config\na: 1\n").into()).unwrap();
            assert_eq!(repaired, format!("#cloud-config\n{preamble}a: 1\n").as_bytes());
        }
        let script = b"#!/bin/sh\ncat <<END\n#cloud-config\nEND\n";
        assert_eq!(checked(script.into()).unwrap(), script);
    }

    #[test]
    fn text_in_a_code_page_is_refused() {
        for text in [&b"#cloud-config\na: \xa3\n"[..], b"#!/bin/sh\r\n# J\xf6rg\r\n"] {
            let error = checked(text.into()).unwrap_err().to_string();
            assert!(error.ends_with("(line 2); save it as UTF-8"), "{error}");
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
