//! The image of a deployment: its source, format and checksum as requested, and as prepared.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};
use uuid::Uuid;

use crate::model::Invalid;
use crate::model::choice;

/// Where the agent downloads the image from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, IntoStaticStr)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum ImageDownloadSource {
    /// From the image cache, prepared and verified chunk by chunk.
    #[default]
    Local,
    /// From the source itself; raw images only, verified as a whole.
    Http,
    /// From a Swift temporary URL of a Glance image, verified as a whole.
    Swift,
}

impl ImageDownloadSource {
    /// The download source that applies to `image`: the agent can download only HTTP URLs, and
    /// Glance images from Swift.
    #[must_use]
    pub fn effective_for(self, image: Option<&ImageSpec>) -> Self {
        match (self, image) {
            (Self::Swift, Some(image)) if image.is_in_glance() => Self::Swift,
            (Self::Http | Self::Swift, Some(image)) if image.source.starts_with("http") => {
                Self::Http
            }
            (Self::Http, None) => Self::Http,
            (Self::Local | Self::Http | Self::Swift, _) => Self::Local,
        }
    }
}

impl FromStr for ImageDownloadSource {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match text {
            "local" => Ok(Self::Local),
            "http" => Ok(Self::Http),
            "swift" => Ok(Self::Swift),
            _ => Err(Invalid::new(
                "image_download_source",
                text,
                "is not one of: local, http, swift",
            )),
        }
    }
}

/// Format of an image's content.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum DiskFormat {
    /// An unencoded copy of the disk.
    Raw,
    /// QEMU's copy-on-write format, version 2 or 3.
    Qcow2,
    /// VMware's format, as one file.
    Vmdk,
    /// Microsoft's VHD format, which QEMU calls `vpc`.
    Vhd,
    /// Microsoft's successor to VHD.
    Vhdx,
    /// VirtualBox's format.
    Vdi,
}

impl DiskFormat {
    /// Parses a format's name, or an alias that Ironic or QEMU uses.
    fn parse(text: &str) -> Option<Self> {
        let lower = text.to_ascii_lowercase();
        match lower.as_str() {
            "gpt" | "mbr" | "iso" => Some(Self::Raw),
            "vpc" => Some(Self::Vhd),
            name => choice::named("", name).ok(),
        }
    }
}

/// Digest algorithms of image checksums.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum HashAlgorithm {
    /// MD5, for old checksum files. It detects transfer errors but does not prove origin.
    Md5,
    /// SHA-256, the most common choice.
    Sha256,
    /// SHA-512, the strongest of the three.
    Sha512,
}

impl HashAlgorithm {
    /// Length of a digest in hexadecimal digits.
    #[must_use]
    pub const fn hex_digits(self) -> usize {
        match self {
            Self::Md5 => 32,
            Self::Sha256 => 64,
            Self::Sha512 => 128,
        }
    }
}

impl FromStr for HashAlgorithm {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("os_hash_algo", &text.to_ascii_lowercase())
    }
}

/// The checksum that an image is verified against.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ImageChecksum {
    /// A literal digest.
    Digest {
        /// The hash algorithm.
        algorithm: HashAlgorithm,
        /// The digest, in lower-case hexadecimal.
        value: String,
    },
    /// A checksum file that lists the image.
    File {
        /// URL of the checksum file.
        url: String,
    },
}

/// An image reference, validated as far as possible without reading the image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ImageSpec {
    /// `http://`, `https://`, `s3://`, `file://`, `oci://` or `glance://` URL.
    pub source: String,
    /// Required unless the source is a local file, or in a registry or Glance.
    pub checksum: Option<ImageChecksum>,
    /// The required format; if `None`, the image cache detects it.
    pub disk_format: Option<DiskFormat>,
}

/// The kind of content in an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum ImageType {
    /// A disk, with its own partition table.
    #[default]
    WholeDisk,
    /// A single file system.
    Partition,
}

impl FromStr for ImageType {
    type Err = Invalid;

    /// The empty string means `whole-disk`.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        if text.is_empty() { Ok(Self::WholeDisk) } else { choice::named("image_type", text) }
    }
}

/// An unvalidated image, as given by Ironic's `instance_info` keys. Empty text is an absent key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageInput<T = String> {
    /// `image_source`.
    pub source: T,
    /// `image_checksum`: a digest or the URL of a checksum file.
    pub checksum: T,
    /// `image_os_hash_algo`.
    pub os_hash_algo: T,
    /// `image_os_hash_value`: a digest or the URL of a checksum file.
    pub os_hash_value: T,
    /// `image_disk_format`.
    pub disk_format: T,
    /// `image_type`.
    pub image_type: T,
}

impl ImageInput {
    /// The same keys, borrowed.
    #[must_use]
    pub fn as_deref(&self) -> ImageInput<&str> {
        ImageInput {
            source: &self.source,
            checksum: &self.checksum,
            os_hash_algo: &self.os_hash_algo,
            os_hash_value: &self.os_hash_value,
            disk_format: &self.disk_format,
            image_type: &self.image_type,
        }
    }

    /// Whether the source can be the name or id of an image, and is no URL or path.
    #[must_use]
    pub fn is_name(&self) -> bool {
        !self.source.is_empty() && !self.source.contains("://") && !self.source.starts_with('/')
    }

    /// Whether the source can only be the name or id of a prepared image.
    #[must_use]
    pub fn is_prepared(&self) -> bool {
        self.is_name() && glance_image(&self.source).is_none()
    }
}

impl ImageSpec {
    /// Validates the input by Ironic's rules, as far as possible without reading the image.
    ///
    /// # Errors
    /// [`Invalid`] naming the field, relative to the image.
    pub fn try_new(input: &ImageInput<&str>) -> Result<Self, Invalid> {
        let source = check_source(input.source)?;
        input.image_type.parse::<ImageType>()?;
        let disk_format = match input.disk_format {
            "" => None,
            text => Some(DiskFormat::parse(text).ok_or_else(|| {
                let formats = choice::names(DiskFormat::VARIANTS);
                Invalid::new("disk_format", text, format!("is not one of {formats}"))
            })?),
        };
        let checksum = image_checksum(input)?;
        // A registry and Glance know the digests of their images.
        let is_known =
            ["file://", "oci://", GLANCE_SCHEME].iter().any(|scheme| source.starts_with(scheme));
        if checksum.is_none() && !is_known {
            return Err(Invalid::new(
                "checksum",
                "",
                format!(
                    "is required for {source}: give checksum, or os_hash_algo and os_hash_value"
                ),
            ));
        }
        Ok(Self { source, checksum, disk_format })
    }

    /// Whether the source is a Glance image.
    #[must_use]
    pub fn is_in_glance(&self) -> bool {
        self.source.starts_with(GLANCE_SCHEME)
    }
}

const GLANCE_SCHEME: &str = "glance://";

/// The id of the Glance image that a source names, as a UUID or as `glance://UUID`.
#[must_use]
pub fn glance_image(source: &str) -> Option<Uuid> {
    source.strip_prefix(GLANCE_SCHEME).unwrap_or(source).parse().ok()
}

fn check_source(source: &str) -> Result<String, Invalid> {
    if source.is_empty() {
        return Err(Invalid::new("source", "", "is required: the URL of the image"));
    }
    if let Some(id) = glance_image(source) {
        return Ok(format!("{GLANCE_SCHEME}{id}"));
    }
    let known = ["http://", "https://", "s3://", "file://", "oci://"];
    let rest = known.iter().find_map(|scheme| source.strip_prefix(scheme));
    refuse_password("source", source)?;
    match rest {
        Some(rest) if !rest.is_empty() => Ok(source.to_owned()),
        Some(_) => Err(Invalid::new("source", source, "names no image after the scheme")),
        None => Err(Invalid::new(
            "source",
            source,
            "is not a URL that begins with http://, https://, s3://, file:// or oci://, nor the UUID of a Glance image",
        )),
    }
}

/// Rejects a URL that contains a password, because a machine or a cache would keep it in the clear.
pub(crate) fn refuse_password(field: &'static str, url: &str) -> Result<(), Invalid> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    match authority.rsplit_once('@') {
        Some((user, host)) if user.contains(':') => Err(Invalid::new(
            field,
            host,
            "holds a password, which is not allowed in this URL; [[http.credentials]] of the image cache are for images' passwords",
        )),
        Some(_) | None => Ok(()),
    }
}

fn checksum_file(field: &'static str, url: &str) -> Result<ImageChecksum, Invalid> {
    refuse_password(field, url)?;
    Ok(ImageChecksum::File { url: url.to_owned() })
}

/// The checksum of an image. The image cache reads its checksum file, and can do so from S3.
fn image_checksum(input: &ImageInput<&str>) -> Result<Option<ImageChecksum>, Invalid> {
    let (field, value) = match (input.os_hash_algo, input.os_hash_value) {
        ("", "") => ("checksum", input.checksum),
        (algorithm, value) if algorithm.parse::<HashAlgorithm>().is_ok() => {
            ("os_hash_value", value)
        }
        _ => return parse_checksum(input),
    };
    if value.starts_with("s3://") {
        return checksum_file(field, value).map(Some);
    }
    if value.contains("://") && !is_url(value) {
        refuse_password(field, value)?;
        let reason = "must be a digest, or the http://, https:// or s3:// URL of a checksum file";
        return Err(Invalid::new(field, value, reason));
    }
    parse_checksum(input)
}

/// `os_hash_*` takes precedence over `checksum`, as in Ironic. Setting only one of the pair is an
/// error.
pub(crate) fn parse_checksum(input: &ImageInput<&str>) -> Result<Option<ImageChecksum>, Invalid> {
    match (input.os_hash_algo, input.os_hash_value) {
        ("", "") => {}
        (algo, "") => {
            return Err(Invalid::new(
                "os_hash_value",
                "",
                format!("is required because os_hash_algo `{algo}` is set"),
            ));
        }
        ("", value) => {
            return Err(Invalid::new(
                "os_hash_algo",
                "",
                format!("is required because os_hash_value `{value}` is set"),
            ));
        }
        (algo, value) => {
            let algorithm: HashAlgorithm = algo.parse()?;
            if is_url(value) {
                return checksum_file("os_hash_value", value).map(Some);
            }
            return digest("os_hash_value", algorithm, value).map(Some);
        }
    }
    if input.checksum.is_empty() {
        return Ok(None);
    }
    if is_url(input.checksum) {
        return checksum_file("checksum", input.checksum).map(Some);
    }
    let algorithm = [HashAlgorithm::Md5, HashAlgorithm::Sha256, HashAlgorithm::Sha512]
        .into_iter()
        .find(|algorithm| algorithm.hex_digits() == input.checksum.len())
        .ok_or_else(|| {
            Invalid::new(
                "checksum",
                input.checksum,
                format!(
                    "has {} characters; md5 has 32, sha256 64 and sha512 128 hexadecimal digits",
                    input.checksum.len()
                ),
            )
        })?;
    digest("checksum", algorithm, input.checksum).map(Some)
}

fn is_url(text: &str) -> bool {
    ["http://", "https://", "file://"].iter().any(|scheme| text.starts_with(scheme))
}

fn digest(field: &str, algorithm: HashAlgorithm, value: &str) -> Result<ImageChecksum, Invalid> {
    if value.len() != algorithm.hex_digits() || !value.bytes().all(|b| b.is_ascii_hexdigit()) {
        return Err(Invalid::new(
            field,
            value,
            format!("is not a {algorithm} digest: {} hexadecimal digits", algorithm.hex_digits()),
        ));
    }
    Ok(ImageChecksum::Digest { algorithm, value: value.to_ascii_lowercase() })
}

/// An image that the image cache has prepared from its source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ResolvedImage {
    /// BLAKE3 of its manifest, hexadecimal.
    pub id: String,
    /// The format of the source.
    pub source_format: String,
    /// Size of the disk it describes.
    pub raw_size_bytes: u64,
    /// Algorithm of `raw_hash_value`.
    pub raw_hash_algo: String,
    /// Digest of the whole raw image, hexadecimal. Empty while it is being computed.
    pub raw_hash_value: String,
    /// Size of the pack.
    pub pack_size_bytes: u64,
}
