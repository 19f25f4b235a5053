//! Glance's record of an image, and what it means for a deployment.

use serde::Deserialize;

use crate::request::ImageSpec;

/// A Glance image that cannot be deployed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("its status in Glance is `{status}`, not `active`")]
    Inactive { status: String },
    #[error("it is a kernel or ramdisk (disk_format `{format}`), not a disk image")]
    NoDisk { format: String },
    #[error("Glance has no checksum of it; give one in the request")]
    NoChecksum,
}

/// The fields of `GET /v2/images/{id}` that matter here.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    status: String,
    visibility: String,
    owner: Option<String>,
    disk_format: Option<String>,
    /// MD5, the only digest of images that were uploaded before OpenStack Rocky.
    checksum: Option<String>,
    os_hash_algo: Option<String>,
    os_hash_value: Option<String>,
    img_type: Option<String>,
    kernel_id: Option<String>,
    ramdisk_id: Option<String>,
}

/// Whether a project may use an image.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Access {
    Allowed,
    IfMember,
    Denied,
}

impl Record {
    pub(super) fn access(&self, project: &str) -> Access {
        match self.visibility.as_str() {
            "public" | "community" => Access::Allowed,
            _ if self.owner.as_deref() == Some(project) => Access::Allowed,
            "shared" => Access::IfMember,
            _ => Access::Denied,
        }
    }

    /// Fills in the checksum, format and type that `spec` does not give.
    ///
    /// # Errors
    /// The reason why the image cannot be deployed.
    pub(crate) fn complete(&self, spec: &mut ImageSpec) -> Result<(), RecordError> {
        if self.status != "active" {
            return Err(RecordError::Inactive { status: self.status.to_string() });
        }
        let format = match set(&self.disk_format).unwrap_or_default() {
            format @ ("aki" | "ari") => {
                return Err(RecordError::NoDisk { format: format.to_string() });
            }
            format @ ("raw" | "qcow2" | "vmdk" | "vhd" | "vhdx" | "vdi") => format,
            "iso" | "gpt" => "raw",
            _ => "",
        };
        if spec.disk_format.is_empty() {
            format.clone_into(&mut spec.disk_format);
        }
        if spec.image_type.is_empty() {
            self.image_type().clone_into(&mut spec.image_type);
        }
        if spec.checksum.is_empty() && spec.os_hash_value.is_empty() {
            let (algorithm, value) = self.digest().ok_or(RecordError::NoChecksum)?;
            (spec.os_hash_algo, spec.os_hash_value) = (algorithm.to_owned(), value.to_owned());
        }
        Ok(())
    }

    fn image_type(&self) -> &'static str {
        let has_kernel = set(&self.kernel_id).or_else(|| set(&self.ramdisk_id)).is_some();
        match set(&self.img_type) {
            Some("partition") => "partition",
            None if has_kernel => "partition",
            Some(_) | None => "whole-disk",
        }
    }

    fn digest(&self) -> Option<(&str, &str)> {
        let hash = set(&self.os_hash_algo).zip(set(&self.os_hash_value));
        hash.filter(|(algorithm, _)| ["sha256", "sha512"].contains(algorithm))
            .or_else(|| Some(("md5", set(&self.checksum)?)))
    }
}

fn set(field: &Option<String>) -> Option<&str> {
    field.as_deref().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn record(mut fields: Value) -> Record {
        let defaults = json!({"status": "active", "disk_format": "qcow2", "checksum": "aa", "os_hash_algo": "sha512", "os_hash_value": "bb"});
        for (key, value) in defaults.as_object().unwrap() {
            fields.as_object_mut().unwrap().entry(key).or_insert_with(|| value.clone());
        }
        serde_json::from_value(fields).unwrap()
    }

    fn completed(fields: Value) -> Result<ImageSpec, RecordError> {
        let mut spec = ImageSpec::default();
        record(fields).complete(&mut spec).map(|()| spec)
    }

    #[test]
    fn complete_infers_the_image_type() {
        for (fields, expected) in [
            (json!({}), "whole-disk"),
            (json!({"kernel_id": "k", "ramdisk_id": "r"}), "partition"),
            (json!({"ramdisk_id": "r"}), "partition"),
            (json!({"kernel_id": null, "ramdisk_id": ""}), "whole-disk"),
            (json!({"img_type": "partition"}), "partition"),
            (json!({"img_type": "whole-disk", "kernel_id": "k"}), "whole-disk"),
        ] {
            assert_eq!(completed(fields.clone()).unwrap().image_type, expected, "{fields}");
        }
    }

    #[test]
    fn complete_falls_back_to_md5_and_keeps_the_requests_checksum() {
        assert_eq!(completed(json!({})).unwrap().os_hash_value, "bb");
        let old = completed(json!({"os_hash_algo": null, "os_hash_value": null})).unwrap();
        assert_eq!((old.os_hash_algo.as_str(), old.os_hash_value.as_str()), ("md5", "aa"));
        assert!(
            completed(json!({"os_hash_value": null, "checksum": null}))
                .unwrap_err()
                .to_string()
                .contains("no checksum")
        );

        let mut given = ImageSpec { checksum: "cc".into(), ..ImageSpec::default() };
        record(json!({})).complete(&mut given).unwrap();
        assert_eq!((given.checksum.as_str(), given.os_hash_value.as_str()), ("cc", ""));
    }

    #[test]
    fn complete_rejects_inactive_images_and_kernels() {
        assert!(
            completed(json!({"status": "queued"})).unwrap_err().to_string().contains("`queued`")
        );
        assert!(
            completed(json!({"disk_format": "aki"})).unwrap_err().to_string().contains("kernel")
        );
    }

    #[test]
    fn access_follows_visibility_and_owner() {
        for (visibility, project, expected) in [
            ("public", "b", Access::Allowed),
            ("community", "b", Access::Allowed),
            ("private", "a", Access::Allowed),
            ("private", "b", Access::Denied),
            ("shared", "b", Access::IfMember),
        ] {
            assert_eq!(
                record(json!({"visibility": visibility, "owner": "a"})).access(project),
                expected
            );
        }
    }
}
