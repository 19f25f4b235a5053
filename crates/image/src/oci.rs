//! Registry manifests and indices (OCI image specification 1.1, and Docker's older format).

use std::borrow::Borrow;

use serde::Deserialize;

use crate::digest::{Algorithm, Digest};

/// The limit that registries have for a manifest or an index (OCI distribution specification 1.1).
pub const MAX_DOCUMENT_BYTES: usize = 4 << 20;

/// The config media types of container images. Artifacts use other types.
const CONTAINER_CONFIGURATIONS: [&str; 2] =
    ["application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"];

/// The deployable values of the `disktype` annotation, smallest download first: `qemu` is a qcow2
/// and `applehv` raw. Names and order are Ironic's.
const DISK_TYPES: [&str; 4] = ["qcow2", "qemu", "raw", "applehv"];

/// The maximum number of images or layers listed in an error.
const LISTED_MAX: usize = 12;

/// The maximum length of document text quoted in an error.
const SHOWN_CHARACTERS_MAX: usize = 200;

/// A manifest or an index. The former has layers and a configuration, the latter manifests; they have none of these in
/// common.
#[derive(Debug, Deserialize)]
pub struct Document {
    #[serde(default)]
    manifests: Vec<Descriptor>,
    #[serde(default)]
    layers: Vec<Descriptor>,
    config: Option<Configuration>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    digest: String,
    #[serde(default)]
    media_type: String,
    platform: Option<Platform>,
    annotations: Option<Annotations>,
}

#[derive(Debug, Deserialize)]
struct Annotations {
    #[serde(default)]
    disktype: String,
    #[serde(default, rename = "io.github.containers.compression.zstd")]
    zstd: String,
}

#[derive(Debug, Deserialize)]
struct Platform {
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    os: String,
    #[serde(default)]
    variant: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Configuration {
    #[serde(default)]
    digest: String,
    #[serde(default)]
    media_type: String,
}

/// An error from parsing or querying a document.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    #[error("its manifest has {found_bytes} bytes, the limit is {MAX_DOCUMENT_BYTES}")]
    TooLarge { found_bytes: usize },
    #[error("its manifest cannot be read: {reason}")]
    Unreadable { reason: String },
    #[error("`{text}` is not a SHA-256 digest")]
    NoDigest { text: String },
    #[error("its manifest has no layer")]
    NoLayer,
    #[error(
        "it has {count} layers ({media_types}), as images of containers have; a disk image has one, and a container needs deploy_interface `bootc`"
    )]
    SeveralLayers { count: usize, media_types: String },
    #[error("it matches {count} images; name one by its digest, as in …@sha256:…: {images}")]
    SeveralImages { count: usize, images: String },
    #[error(
        "it has images for several architectures; select one (a node's properties.cpu_arch, or `architecture` of the \
         request), or name an image by its digest, as in …@sha256:…: {images}"
    )]
    SeveralArchitectures { images: String },
    #[error("it has no image for architecture `{architecture}`, only {images}")]
    OtherArchitecture { architecture: String, images: String },
    #[error(
        "it is not a container image (its configuration is of type `{media_type}`); an image of a disk is for deploy_interface \
         `direct`"
    )]
    NoContainer { media_type: String },
}

impl Document {
    /// Reads a manifest or an index.
    ///
    /// # Errors
    /// When it is too large or neither of them.
    pub fn parse(content: &[u8]) -> Result<Self, Refused> {
        if content.len() > MAX_DOCUMENT_BYTES {
            return Err(Refused::TooLarge { found_bytes: content.len() });
        }
        serde_json::from_slice(content)
            .map_err(|error| Refused::Unreadable { reason: shown(&error.to_string()) })
    }

    /// Selects an index's manifest for `architecture` (Linux's or Go's name). Returns `None` if the
    /// document is itself a manifest. Disk types are ranked as in Ironic, then podman's order
    /// applies. Attestations are skipped.
    ///
    /// # Errors
    /// When no image matches, or the match is ambiguous. Without an architecture, all images are
    /// candidates.
    pub fn image_for(&self, architecture: Option<&str>) -> Result<Option<Digest>, Refused> {
        self.choose(architecture, false)
    }

    /// Like [`Self::image_for`], for a Linux container in an index that may also have disk images.
    ///
    /// # Errors
    /// When the index has no image for the architecture.
    pub fn container_for(&self, architecture: Option<&str>) -> Result<Option<Digest>, Refused> {
        self.choose(architecture, true)
    }

    fn choose(
        &self,
        architecture: Option<&str>,
        is_container: bool,
    ) -> Result<Option<Digest>, Refused> {
        if self.manifests.is_empty() {
            return Ok(None);
        }
        let all: Vec<_> =
            self.manifests.iter().filter(|it| it.architecture() != "unknown").collect();
        let mut images = all.clone();
        if let Some(architecture) = architecture {
            images
                .retain(|image| image.runs_on(architecture) && (!is_container || image.is_linux()));
            if images.is_empty() {
                let (architecture, images) = (shown(architecture), listed(&all, Descriptor::name));
                return Err(Refused::OtherArchitecture { architecture, images });
            }
        } else if images.iter().any(|image| image.architecture() != all[0].architecture()) {
            return Err(Refused::SeveralArchitectures { images: listed(&all, Descriptor::name) });
        }
        let best = images.iter().map(|image| image.rank(is_container)).min();
        images.retain(|image| Some(image.rank(is_container)) == best);
        match images.as_slice() {
            [only] => parse_digest(&only.digest).map(Some),
            // podman takes the first. Files that name no platform may be different systems.
            [first, ..]
                if is_container || (first.platform.is_some() && first.disk_type().is_empty()) =>
            {
                parse_digest(&first.digest).map(Some)
            }
            images => Err(Refused::SeveralImages {
                count: images.len(),
                images: listed(images, Descriptor::name),
            }),
        }
    }

    /// The only layer of a manifest: the file of a disk image.
    ///
    /// # Errors
    /// When there are several, as containers have, or none.
    pub fn only_layer(&self) -> Result<Digest, Refused> {
        match self.layers.as_slice() {
            [layer] => parse_digest(&layer.digest),
            [] => Err(Refused::NoLayer),
            layers => Err(Refused::SeveralLayers {
                count: layers.len(),
                media_types: listed(layers, |layer| layer.media_type.clone()),
            }),
        }
    }

    /// The blobs of a container's manifest: its configuration, then its layers from the lowest.
    ///
    /// # Errors
    /// When it is not a container, or has no layer.
    pub fn container_blobs(&self) -> Result<Vec<Digest>, Refused> {
        self.check_container()?;
        if self.layers.is_empty() {
            return Err(Refused::NoLayer);
        }
        let layers = self.layers.iter().map(|layer| &layer.digest);
        self.config
            .iter()
            .map(|config| &config.digest)
            .chain(layers)
            .map(|it| parse_digest(it))
            .collect()
    }

    /// Checks that this is a container image. An index passes, because its manifests are not
    /// available here.
    ///
    /// # Errors
    /// When it is the manifest of another kind of artifact.
    pub fn check_container(&self) -> Result<(), Refused> {
        let media_type = self.config.as_ref().map_or("", |config| &config.media_type);
        if !self.manifests.is_empty() || CONTAINER_CONFIGURATIONS.contains(&media_type) {
            return Ok(());
        }
        Err(Refused::NoContainer { media_type: shown(media_type) })
    }
}

impl Descriptor {
    /// Empty if unspecified.
    fn architecture(&self) -> &str {
        self.platform.as_ref().map_or("", |platform| go_name(&platform.architecture))
    }

    fn runs_on(&self, architecture: &str) -> bool {
        self.architecture().is_empty() || self.architecture() == go_name(architecture)
    }

    fn os(&self) -> &str {
        self.platform.as_ref().map_or("", |platform| &platform.os)
    }

    fn is_linux(&self) -> bool {
        ["", "linux"].contains(&self.os())
    }

    fn variant(&self) -> &str {
        self.platform.as_ref().map_or("", |platform| &platform.variant)
    }

    fn disk_type(&self) -> &str {
        self.annotations.as_ref().map_or("", |annotations| &annotations.disktype)
    }

    fn is_zstd(&self) -> bool {
        self.annotations.as_ref().is_some_and(|annotations| annotations.zstd == "true")
    }

    /// The lower, the better. A variant that podman would not take comes last, the oldest first.
    fn rank(&self, is_container: bool) -> impl Ord + Copy {
        let kind = if is_container {
            usize::from(!self.disk_type().is_empty())
        } else {
            DISK_TYPES.iter().position(|it| *it == self.disk_type()).unwrap_or(DISK_TYPES.len())
        };
        let platform = match (self.architecture(), self.variant()) {
            ("arm64", "v8") => 0,
            ("", _) => 2,
            (_, "") => 1,
            _ => 3,
        };
        (kind, !self.is_linux(), platform, self.variant(), !self.is_zstd())
    }

    fn name(&self) -> String {
        let os = if self.is_linux() { "" } else { self.os() };
        let compression = if self.is_zstd() { "zstd" } else { "" };
        let mut words =
            vec![os, self.architecture(), self.variant(), self.disk_type(), compression];
        words.retain(|word| !word.is_empty());
        format!("{} ({})", self.digest, words.join(" "))
    }
}

/// Whether a container's configuration has one of the labels without which bootc refuses it.
#[must_use]
pub fn is_bootable(configuration: &serde_json::Value) -> bool {
    let labels = &configuration["config"]["Labels"];
    ["containers.bootc", "ostree.bootable"].iter().any(|label| labels[label].is_string())
}

/// The cause of the refusal of a container that [`is_bootable`] rejects.
pub const NOT_BOOTABLE: &str = "it has no label containers.bootc";

/// Converts an architecture to its OCI name. Nodes and some indices use Linux's names.
#[must_use]
pub fn go_name(architecture: &str) -> &str {
    match architecture.trim().to_ascii_lowercase().as_str() {
        "x86_64" | "amd64" => "amd64",
        "aarch64" | "arm64" => "arm64",
        _ => architecture,
    }
}

fn listed(all: &[impl Borrow<Descriptor>], name: impl Fn(&Descriptor) -> String) -> String {
    let names = all.iter().take(LISTED_MAX).map(|it| shown(&name(it.borrow())));
    names.collect::<Vec<_>>().join(", ")
}

/// Truncates untrusted text for an error message.
fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARACTERS_MAX).collect()
}

/// Parses `sha256:<hex>`. SHA-256 is the only algorithm that all registries support.
///
/// # Errors
/// When the digest is malformed or uses another algorithm.
pub fn parse_digest(text: &str) -> Result<Digest, Refused> {
    text.strip_prefix("sha256:")
        .and_then(|digits| Digest::parse_as(Algorithm::Sha256, digits).ok())
        .ok_or_else(|| Refused::NoDigest { text: shown(text) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    const TWO: &str = "sha256:cb8379ac2098aa165029e3938a51da0bcecfc008fd6795f401178647f96c5b34";

    fn parse(document: &str) -> Document {
        Document::parse(document.as_bytes()).unwrap()
    }

    #[test]
    fn selects_only_layer_of_only_image() {
        let digest = |text| parse_digest(text).unwrap();
        let layer = format!(r#"{{"layers":[{{"digest":"{ONE}","mediaType":"x/y","size":1}}]}}"#);
        let manifest = parse(&layer);
        assert_eq!(manifest.image_for(None).unwrap(), None);
        assert_eq!(manifest.only_layer().unwrap(), digest(ONE));
        let index = format!(
            r#"{{"manifests":[{{"digest":"{TWO}","platform":{{"architecture":"unknown","os":"unknown"}}}},
                {{"digest":"{ONE}","platform":{{"architecture":"arm64"}}}}]}}"#
        );
        assert_eq!(parse(&index).image_for(None).unwrap(), Some(digest(ONE)));
    }

    /// The digest of an image is its position in the index.
    fn index(images: &[(&str, &str)]) -> Document {
        let manifests = images.iter().enumerate().map(|(place, (architecture, disk_type))| {
            serde_json::json!({
                "digest": format!("sha256:{place:064}"),
                "platform": {"architecture": architecture},
                "annotations": {"disktype": disk_type, "other": "ignored"},
            })
        });
        parse(&serde_json::json!({"manifests": manifests.collect::<Vec<_>>()}).to_string())
    }

    #[test]
    fn selects_image_by_architecture_then_disk_type() {
        let two = [("amd64", ""), ("aarch64", "raw")];
        let kinds = [("amd64", ""), ("amd64", "applehv"), ("x86_64", "qemu"), ("amd64", "hyperv")];
        for (images, architecture, expected) in [
            (&two[..], Some("x86_64"), Ok(0)),
            (&two, Some("amd64"), Ok(0)),
            (&two, Some("arm64"), Ok(1)),
            (&two, Some("aarch64"), Ok(1)),
            (&two, None, Err("properties.cpu_arch")),
            (&two[..1], Some("ppc64le"), Err("no image for architecture `ppc64le`")),
            (&kinds, Some("x86_64"), Ok(2)),
            (&kinds, None, Ok(2)),
            (&kinds[..2], None, Ok(1)),
            (&[("", "")], Some("x86_64"), Ok(0)),
            (&[("amd64", "raw"), ("amd64", "raw")], Some("x86_64"), Err("2 images")),
        ] {
            match (index(images).image_for(architecture), expected) {
                (Ok(Some(found)), Ok(place)) => {
                    assert_eq!(found.to_string(), format!("{place:064}"))
                }
                (Err(refused), Err(said)) => {
                    assert!(refused.to_string().contains(said), "{refused}")
                }
                (found, _) => panic!("{found:?} for {architecture:?} of {images:?}"),
            }
        }
    }

    #[test]
    fn container_is_chosen_in_podmans_order() {
        // Each entry is OS/ARCHITECTURE/VARIANT/ZSTD/DISKTYPE.
        for (entries, architecture, expected) in [
            ("linux/amd64/v2 linux/amd64 linux/arm64", "x86_64", Some(1)),
            ("linux/amd64/v3 linux/amd64/v2", "x86_64", Some(1)),
            ("linux/arm64 linux/arm64/v8", "aarch64", Some(1)),
            ("linux/amd64 linux/amd64//true linux/amd64/v2/true", "x86_64", Some(1)),
            ("linux/amd64 linux/amd64", "x86_64", Some(0)),
            ("/ windows/amd64 linux/amd64", "x86_64", Some(2)),
            ("linux/amd64///qemu linux/amd64", "x86_64", Some(1)),
            ("windows/amd64 linux/arm64", "x86_64", None),
        ] {
            let manifests = entries.split(' ').enumerate().map(|(place, entry)| {
                let part = |index| entry.split('/').nth(index).unwrap_or_default();
                serde_json::json!({
                    "digest": format!("sha256:{place:064}"),
                    "platform": {"os": part(0), "architecture": part(1), "variant": part(2)},
                    "annotations": {
                        "io.github.containers.compression.zstd": part(3), "disktype": part(4),
                    },
                })
            });
            let index = serde_json::json!({"manifests": manifests.collect::<Vec<_>>()});
            let found = parse(&index.to_string()).container_for(Some(architecture)).ok().flatten();
            assert_eq!(found.map(|it| it.to_string().parse().unwrap()), expected, "{entries}");
        }
    }

    #[test]
    fn selection_error_lists_candidates() {
        let two = format!(r#"[{{"digest":"{ONE}","mediaType":"a/b"}},{{"digest":"{TWO}"}}]"#);
        for (document, said) in [
            ("{}", "no layer"),
            (r#"{"layers":[{"digest":"sha512:12"}]}"#, "`sha512:12` is not a SHA-256 digest"),
            (&format!(r#"{{"layers":{two}}}"#), "2 layers (a/b, )"),
            (&format!(r#"{{"manifests":{two}}}"#), TWO),
        ] {
            let document = parse(document);
            let found = document.image_for(None).and_then(|_| document.only_layer());
            let error = found.unwrap_err().to_string();
            assert!(error.contains(said), "{error}");
        }
        assert!(matches!(Document::parse(b"<html>"), Err(Refused::Unreadable { .. })));
        let large = vec![b' '; MAX_DOCUMENT_BYTES + 1];
        assert!(matches!(Document::parse(&large), Err(Refused::TooLarge { .. })));
    }

    #[test]
    fn detects_container_by_config_type() {
        let check = |document: &str| parse(document).check_container();
        for media_type in CONTAINER_CONFIGURATIONS {
            check(&format!(r#"{{"config":{{"mediaType":"{media_type}"}}}}"#)).unwrap();
        }
        check(&format!(r#"{{"manifests":[{{"digest":"{ONE}"}}]}}"#)).unwrap();
        for other in ["{}", r#"{"config":{"mediaType":"application/vnd.oci.empty.v1+json"}}"#] {
            assert!(matches!(check(other), Err(Refused::NoContainer { .. })), "{other}");
        }
    }
}
