//! The image on the command line: a URL, a file, or the name or id of a prepared image.

use std::path::Path;

use bessemer_proto::v1::ImageSpec;

use crate::failure::Failure;

/// The image's checksum and format.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ImageDigest {
    /// sha256 or sha512 digest (md5 where the image cache allows it), or the URL of a checksum file
    #[arg(long, default_value = "", hide_default_value = true, help_heading = "Image")]
    checksum: String,
    /// md5, sha256 or sha512
    #[arg(long, default_value = "", hide_default_value = true, help_heading = "Image")]
    os_hash_algo: String,
    /// Digest by --os-hash-algo, or the URL of a checksum file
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
    pub(crate) fn of(&self, source: String) -> ImageSpec {
        ImageSpec {
            source,
            checksum: self.checksum.clone(),
            os_hash_algo: self.os_hash_algo.clone(),
            os_hash_value: self.os_hash_value.clone(),
            disk_format: self.disk_format.clone(),
            image_type: String::new(),
        }
    }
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
        .and_then(|path| url::Url::from_file_path(path).ok())
        .ok_or_else(|| Failure::refused(format!("`{image}` cannot be made an absolute path")))?;
    Ok(Some(path.into()))
}

/// The image that an argument means. The cluster resolves names.
pub(crate) fn image_spec(image: &str, digest: &ImageDigest) -> Result<ImageSpec, Failure> {
    Ok(digest.of(source_url(image)?.unwrap_or_else(|| image.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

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
