//! The image on the command line: a URL, a file, or the name or id of a prepared image.

use std::path::Path;

use bessemer_image::checksum_file::{MAX_CHECKSUM_FILE_BYTES, find_in_named};
use bessemer_proto::v1::ImageSpec;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::failure::Failure;
use crate::files::input;

/// The image's checksum and format.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ImageDigest {
    /// sha256 or sha512 digest (md5 where the image cache allows it), or the path or URL of a list
    /// such as SHA512SUMS
    #[arg(long, default_value = "", hide_default_value = true, help_heading = "Image")]
    checksum: String,
    /// md5, sha256 or sha512
    #[arg(long, default_value = "", hide_default_value = true, help_heading = "Image")]
    os_hash_algo: String,
    /// Digest by --os-hash-algo, or the path or URL of a list
    #[arg(long, default_value = "", hide_default_value = true, help_heading = "Image")]
    os_hash_value: String,
    /// raw, qcow2, vmdk, vhd, vhdx or vdi. Default: detected, except for a fixed VHD.
    #[arg(long, default_value = "", hide_default_value = true, help_heading = "Image")]
    disk_format: String,
}

impl ImageDigest {
    /// Whether nothing was given.
    pub(crate) fn is_empty(&self) -> bool {
        [&self.checksum, &self.os_hash_algo, &self.os_hash_value, &self.disk_format]
            .into_iter()
            .all(String::is_empty)
    }

    /// The image at a URL.
    pub(crate) fn of(&self, source: String) -> Result<ImageSpec, Failure> {
        Ok(ImageSpec {
            checksum: digest_or_url("--checksum", &self.checksum, &source)?,
            os_hash_algo: self.os_hash_algo.clone(),
            os_hash_value: digest_or_url("--os-hash-value", &self.os_hash_value, &source)?,
            disk_format: self.disk_format.clone(),
            image_type: String::new(),
            source,
        })
    }
}

/// The option's value as the API takes it. The site cannot read a list on this computer, so the
/// digest of the image at `source` is looked up here.
fn digest_or_url(option: &str, value: &str, source: &str) -> Result<String, Failure> {
    let path = match Url::parse(value).map(|url| url.to_file_path()) {
        Ok(Ok(path)) if value.starts_with("file://") => path,
        _ if value.contains("://") || value.bytes().all(|it| it.is_ascii_hexdigit()) => {
            return Ok(value.to_owned());
        }
        _ => value.into(),
    };
    let list = input::bytes(&path, MAX_CHECKSUM_FILE_BYTES as u64).map_err(|error| {
        Failure::refused(format!(
            "{option} `{value}` is no digest, and cannot be read as a list: {error}"
        ))
        .hint("give the hexadecimal digits alone, a file such as ./SHA512SUMS, or its URL")
    })?;
    let list = bessemer_runtime::text::decode_lossy(&list);
    let own_name = path.file_name().unwrap_or_default().to_string_lossy();
    let image_name = percent_decode_str(file_name(source)).decode_utf8_lossy();
    let digest = find_in_named(list.as_bytes(), &own_name, &image_name).map_err(|error| {
        Failure::refused(format!("{option} {value}: {error}"))
            .hint(format!("if the image has another name in the list, give its digest as {option}"))
    })?;
    Ok(digest.to_string())
}

/// The last part of a source's path, without the query, which may contain slashes.
pub(crate) fn file_name(source: &str) -> &str {
    source.split('?').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default()
}

/// Converts a URL or a path to a URL. Returns `None` if `image` can only name a prepared image.
pub(crate) fn source_url(image: &str) -> Result<Option<String>, Failure> {
    if image.contains("://") {
        return Ok(Some(image.to_owned()));
    }
    let looks_like_path = ["/", "./", "../"].iter().any(|start| image.starts_with(start))
        || Path::new(image).is_file();
    if !looks_like_path {
        return Ok(None);
    }
    let path = std::path::absolute(image)
        .ok()
        .and_then(|path| Url::from_file_path(path).ok())
        .ok_or_else(|| Failure::refused(format!("`{image}` cannot be made an absolute path")))?;
    Ok(Some(path.into()))
}

/// The image that an argument means. The cluster resolves names.
pub(crate) fn image_spec(image: &str, digest: &ImageDigest) -> Result<ImageSpec, Failure> {
    digest.of(source_url(image)?.unwrap_or_else(|| image.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_excludes_query() {
        assert_eq!(file_name("https://s3/os/debian.qcow2?sig=ab/cd"), "debian.qcow2");
        assert_eq!(file_name("oci://registry/os@sha256:ab"), "os@sha256:ab");
    }

    #[test]
    fn local_list_gives_the_digest_of_the_image() {
        let directory = tempfile::tempdir().unwrap();
        let (list, digest) = (directory.path().join("SHA256SUMS"), "ab".repeat(32));
        let text = format!("\u{feff}{}  other.raw\r\n{digest} *my os.raw\r\n", "0".repeat(64));
        let utf16: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let path = list.to_str().unwrap();
        let found = |value: &str, source| digest_or_url("--checksum", value, source);
        for content in [text.as_bytes(), &utf16] {
            std::fs::write(&list, content).unwrap();
            assert_eq!(found(path, "file:///srv/my%20os.raw").unwrap(), digest);
            assert_eq!(
                found(&format!("file://{path}"), "https://a/my%20os.raw?b=/").unwrap(),
                digest
            );
        }
        for unchanged in ["", &digest, "https://a/SHA256SUMS", "s3://a/SHA256SUMS"] {
            assert_eq!(found(unchanged, "https://a/os.raw").unwrap(), unchanged);
        }
        let error = |value| format!("{:?}", found(value, "https://a/os.raw").unwrap_err());
        assert!(error(path).contains("of `os.raw`"), "{}", error(path));
        assert!(error("sha256:ab").contains("./SHA512SUMS"));
    }

    #[test]
    fn urls_stay_paths_become_urls_and_names_are_looked_up() {
        let url = "https://images.test/a.qcow2";
        assert_eq!(source_url(url).unwrap().as_deref(), Some(url));
        assert_eq!(
            source_url("/srv/my images/a.qcow2").unwrap().as_deref(),
            Some("file:///srv/my%20images/a.qcow2")
        );
        let here = std::env::current_dir().unwrap();
        let relative = source_url("./a.qcow2").unwrap().unwrap();
        assert_eq!(relative, format!("file://{}/a.qcow2", here.display()));
        assert_eq!(source_url("debian-12.qcow2").unwrap(), None);
    }

    #[test]
    fn accepts_existing_file_without_dot_prefix() {
        assert!(source_url("Cargo.toml").unwrap().unwrap().ends_with("/Cargo.toml"));
    }
}
