//! Tells from a deployment's config drive that its system will not report its boot.

use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::plan::Step;
use bessemer_proto::v1;
use serde_json::Value;

use crate::deployment::spec_to_proto;
use crate::user_data::unzipped;

/// Whether the image is known to have no cloud-init.
#[must_use]
pub fn lacks_cloud_init(image: Option<&v1::ImageBoot>) -> bool {
    image.is_some_and(|it| it.cloud_init == Some(false))
}

/// The warning for a config drive that the image has no program for. Its own scripts may read it.
#[must_use]
pub fn unread_drive(spec: &DeploymentSpec, image: Option<&v1::ImageBoot>) -> Option<&'static str> {
    spec.config_drive.as_ref().filter(|it| it.may_give_login()).and_then(|_| of_image(image))
}

fn of_image(image: Option<&v1::ImageBoot>) -> Option<&'static str> {
    if image.is_some_and(|it| it.iso && it.cloud_init != Some(true)) {
        return Some(
            "the image is an ISO, so the machine will start its installer or live system, which may \
             ignore the SSH keys and the user data; for an installed system, use the distribution's \
             cloud image, such as a .qcow2 file",
        );
    }
    lacks_cloud_init(image).then_some(
        "the image has no cloud-init, so the SSH keys and the user data have no effect unless it \
         has its own program for the config drive; use an image with cloud-init",
    )
}

/// Why the system will not make its call. Its BMC may still report the boot. `image` describes the
/// prepared image, if that is known.
#[must_use]
pub fn obstacle(spec: &DeploymentSpec, image: Option<&v1::ImageBoot>) -> Option<&'static str> {
    if lacks_cloud_init(image) {
        return Some("its image has no cloud-init");
    }
    let is_disabled = spec
        .deploy_steps
        .iter()
        .any(|it| it.priority == 0 && it.step.ends_with(Step::WriteConfigdrive.name()));
    let Some(drive) = spec_to_proto(spec).config_drive.filter(|_| !is_disabled) else {
        return Some("it gets no config drive");
    };
    user_data(&drive).find_map(|bytes| of_user_data(&unzipped(bytes)))
}

/// The reason why a system may not call after a kexec. A doubt is enough: it costs only a boot.
#[must_use]
pub fn kexec_obstacle(spec: &DeploymentSpec) -> Option<&'static str> {
    user_data(&spec_to_proto(spec).config_drive?).any(may_prevent_call).then_some(
        "the user data is for Ignition or configures the vendor data, so the system might not call",
    )
}

fn user_data(drive: &v1::ConfigDrive) -> impl Iterator<Item = &[u8]> {
    let files =
        drive.files.iter().filter(|it| it.paths.iter().any(|path| path.ends_with("/user_data")));
    files.map(|file| &file.content[..]).chain([&drive.user_data[..]])
}

fn may_prevent_call(bytes: &[u8]) -> bool {
    let bytes = unzipped(bytes);
    of_user_data(&bytes).is_some() || String::from_utf8_lossy(&bytes).contains("vendor_data")
}

fn of_user_data(bytes: &[u8]) -> Option<&'static str> {
    if serde_json::from_slice::<Value>(bytes).is_ok_and(|it| it.get("ignition").is_some()) {
        return Some("its user data is for Ignition, and the call is made by cloud-init");
    }
    let text = String::from_utf8_lossy(bytes).to_ascii_lowercase();
    let (_, rest) = text.strip_prefix("#cloud-config")?.split_once("\nvendor_data:")?;
    let block = rest.lines().take_while(|line| line.is_empty() || line.starts_with([' ', '#']));
    let block: String =
        block.filter_map(|line| line.split('#').next()).flat_map(str::split_whitespace).collect();
    let is_off = ["enabled:false", "enabled:no", "enabled:off"].iter().any(|it| block.contains(it));
    is_off.then_some("its user data disables the vendor data, which makes the call")
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn warning_names_an_iso_or_the_lack_of_cloud_init() {
        let warning = |iso, cloud_init| {
            of_image(Some(&v1::ImageBoot { iso, cloud_init, ..v1::ImageBoot::default() }))
        };
        assert!(warning(true, None).unwrap().contains("is an ISO"));
        assert!(warning(false, Some(false)).unwrap().contains("has no cloud-init"));
        assert_eq!([warning(false, None), warning(true, Some(true))], [None, None]);
    }

    #[test]
    fn any_mention_of_the_vendor_data_prevents_a_kexec() {
        for (text, prevents) in [
            ("## template: jinja\n#cloud-config\nvendor_data:\n  enabled: false", true),
            (r#"{"ignition": {"version": "3.4.0"}}"#, true),
            ("#cloud-config\nruncmd: [date]", false),
        ] {
            let mut zipped = Vec::new();
            let mut encoder = flate2::read::GzEncoder::new(text.as_bytes(), Default::default());
            encoder.read_to_end(&mut zipped).unwrap();
            assert_eq!([text.as_bytes(), &zipped].map(may_prevent_call), [prevents; 2], "{text}");
        }
    }

    #[test]
    fn only_ignition_and_disabled_vendor_data_prevent_the_call() {
        for (text, prevents) in [
            (r#"{"ignition": {"version": "3.4.0"}}"#, true),
            ("#cloud-config\nvendor_data:\n  enabled: False\n", true),
            ("#cloud-config\nvendor_data: {enabled: no}\n", true),
            ("#cloud-config\nvendor_data:\n  enabled: true\nntp:\n  enabled: false\n", false),
            ("#cloud-config\nphone_home: {url: 'http://foreman/built'}\n", false),
        ] {
            assert_eq!(of_user_data(text.as_bytes()).is_some(), prevents, "{text}");
        }
    }
}
