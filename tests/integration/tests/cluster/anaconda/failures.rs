//! Installations that never report their end. `installer.py` fails as Anaconda does.

use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

use super::*;

const INSTALLER: &str = include_str!("installer.py");

/// The installer, with all that its scripts have started.
struct Installer(Child);

impl Installer {
    async fn start(site: &Site) -> Self {
        let kickstart = site.kickstart().await;
        let mut command = Command::new(&site.python);
        command.args(["-c", INSTALLER]).arg(kickstart).arg(&site.machine);
        Self(command.stdin(Stdio::null()).process_group(0).spawn().unwrap())
    }
}

impl Drop for Installer {
    fn drop(&mut self) {
        kill_process_group(Pid::from_child(&self.0), Signal::KILL).ok();
        self.0.wait().ok();
    }
}

/// A site without `ksvalidator`, which would find a mistyped option first.
async fn site() -> Site {
    Site::start_with(BOOT_SECONDS, false).await
}

async fn failure(site: &Site) -> String {
    let failed = site.cluster.until_state(NAME, "deploy failed").await.unwrap().status.unwrap();
    assert_eq!(failed.failure_reason, "INSTALLER_FAILED", "{}", failed.last_error);
    let is_off = async || match site.cluster.node(NAME).await.unwrap().status.unwrap() {
        status if status.target_power_state == 0 => Ok(()),
        status => Err(format!("{:?}", status.target_power_state())),
    };
    wait_for("the power-off", LIMIT, is_off).await.unwrap();
    fs::remove_file(site.machine.join("kickstart")).ok();
    failed.last_error
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_without_onerror_fail_the_deployment_with_their_cause() {
    let site = site().await;
    let root_device = [("serial".to_owned(), "ABSENT".to_owned())].into();
    let script =
        |section| format!("cmdline\n{section} --erroronfail\necho no mirror; exit 3\n%end\n");
    let cases = [
        (by_template("cmdline\nautopart --tpye=lvm\n"), ["has exited", "--tpye=lvm"]),
        (
            DeploymentSpec { root_device, ..from_tree() },
            ["has exited", "ABSENT given in ignoredisk"],
        ),
        (by_template(&script("%post")), ["stopped at an error", "no mirror"]),
        (by_template(&script("%pre")), ["stopped at an error", "no mirror"]),
    ];
    for (spec, words) in cases {
        site.deploy(spec).await;
        let _installer = Installer::start(&site).await;
        let error = failure(&site).await;
        assert!(words.iter().all(|it| error.contains(it)), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_machine_fails_the_deployment_and_a_slow_script_does_not() {
    let site = site().await;
    let slow = by_template("cmdline\n%pre\nfalse\n%end\n%post --erroronfail\nsleep 600\n%end\n");
    for (power, cause) in [("0", "has lost power"), ("1", "has been silent")] {
        site.deploy(slow.clone()).await;
        let installer = Installer::start(&site).await;
        let shows_log = async || {
            let progress = site.cluster.node(NAME).await.unwrap().status.unwrap().progress;
            let message = progress.unwrap_or_default().message;
            if message.contains("Running post") { Ok(()) } else { Err(message) }
        };
        wait_for("the end of the log", LIMIT, shows_log).await.unwrap();
        // Longer than the limit for silence, which is twice the test cluster's 8 seconds.
        tokio::time::sleep(Duration::from_secs(20)).await;
        let status = site.cluster.node(NAME).await.unwrap().status.unwrap();
        assert_eq!(status.provision_state, "wait call-back", "{}", status.last_error);
        fs::write(site.machine.join("power"), power).unwrap();
        drop(installer);
        let error = failure(&site).await;
        assert!(error.contains(cause) && error.contains("Running post"), "{error}");
    }
}
