//! The messages of the `anaconda` deploy interface.

use bessemer_domain::deployment::InstallerReport;
use bessemer_proto::v1;

use crate::time;

/// The installer's report as a message.
#[must_use]
pub fn report_to_proto(report: &InstallerReport) -> v1::InstallerReport {
    v1::InstallerReport {
        status: report.status.into_str().to_owned(),
        message: report.message.clone(),
        at: Some(time::to_proto(report.at)),
    }
}

#[cfg(test)]
mod tests {
    use bessemer_domain::deployment::DeployInterface;

    use super::*;
    use crate::deployment::{spec_from_proto, spec_to_proto};

    const SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    fn tree() -> v1::DeploymentSpec {
        let image =
            v1::ImageSpec { source: "http://mirror/BaseOS/os/".into(), ..Default::default() };
        v1::DeploymentSpec { image: Some(image), ..Default::default() }
    }

    fn live() -> v1::DeploymentSpec {
        let image = v1::ImageSpec {
            source: "http://images/os.tar.gz".into(),
            os_hash_algo: "sha256".into(),
            os_hash_value: SHA256.into(),
            ..Default::default()
        };
        v1::DeploymentSpec {
            image: Some(image),
            kernel: "http://images/vmlinuz".into(),
            ramdisk: "http://images/initrd.img".into(),
            kernel_arguments: "console=ttyS0".into(),
            anaconda: Some(v1::AnacondaOptions {
                stage2: "http://images/install.img".into(),
                ks_template: "text\n".into(),
            }),
            ..Default::default()
        }
    }

    #[test]
    fn round_trips_without_install_tree_defaults() {
        let checked = spec_from_proto(&tree(), DeployInterface::Anaconda).unwrap();
        let out = spec_to_proto(&checked);
        assert_eq!((out.kernel.as_str(), out.ramdisk.as_str()), ("", ""));
        let installer = checked.installation.as_ref().unwrap().installer();
        assert_eq!(installer.kernel, "http://mirror/BaseOS/os/images/pxeboot/vmlinuz");
        assert_eq!(out.image, tree().image);
        assert_eq!(spec_from_proto(&out, DeployInterface::Direct).unwrap(), checked);

        let checked = spec_from_proto(&live(), DeployInterface::Anaconda).unwrap();
        let out = spec_to_proto(&checked);
        assert_eq!(
            out,
            v1::DeploymentSpec {
                deploy_interface: "anaconda".into(),
                image_download_source: "local".into(),
                ..live()
            }
        );
    }

    #[test]
    fn rejects_unsupported_installer_fields() {
        let image = |change: fn(&mut v1::ImageSpec)| {
            let mut spec = live();
            spec.image.iter_mut().for_each(change);
            spec
        };
        let options = |stage2: &str, ks_template: &str| v1::DeploymentSpec {
            anaconda: Some(v1::AnacondaOptions {
                stage2: stage2.into(),
                ks_template: ks_template.into(),
            }),
            ..live()
        };
        let cases = [
            (v1::DeploymentSpec::default(), "image.source"),
            (image(|it| it.source = "oci://a/b".into()), "image.source"),
            (image(|it| it.os_hash_value.clear()), "image.os_hash_value"),
            (image(|it| it.os_hash_algo = "sha512".into()), "image.os_hash_value"),
            (image(|it| it.source = "http://a/tree/".into()), "image.checksum"),
            (image(|it| it.disk_format = "raw".into()), "image.disk_format"),
            (v1::DeploymentSpec { kernel: String::new(), ..live() }, "kernel"),
            (v1::DeploymentSpec { kernel: "http://a/${b}".into(), ..live() }, "kernel"),
            (options("", ""), "anaconda.stage2"),
            (options("file:///a", ""), "anaconda.stage2"),
            (options("http://a", "ftp://a/site.ks"), "anaconda.ks_template"),
            (options("http://a", &"#".repeat(70_000)), "anaconda.ks_template"),
            (v1::DeploymentSpec { boot_iso: "http://a/b".into(), ..tree() }, "boot_iso"),
        ];
        for (spec, field) in cases {
            let invalid = spec_from_proto(&spec, DeployInterface::Anaconda).unwrap_err();
            assert_eq!(invalid.field, format!("deployment.{field}"), "{invalid}");
        }
        let invalid = spec_from_proto(&live(), DeployInterface::Direct).unwrap_err();
        assert_eq!(invalid.field, "deployment.anaconda", "{invalid}");
    }
}
