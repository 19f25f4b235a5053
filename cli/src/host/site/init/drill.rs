//! `init --restore --drill`: the same restore, into a temporary directory and cut off from the site.
//!
//! Only a member runs. The kernel refuses this process every outgoing connection, and the member has
//! an authority of its own, so that a live host which calls it trusts none of its responses.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use bessemer_host::files::secrets::Secrets;
use bessemer_runtime::chain;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use tokio::signal::unix::{SignalKind, signal};

use super::Init;
use crate::commands::cluster::backup::at;
use crate::failure::Failure;
use crate::files::context::{FILE_VARIABLE, write_only};
use crate::host::addresses;
use crate::host::site::{configs, context};
use crate::output::print;

fn failed<E: std::error::Error + 'static>(what: &'static str) -> impl Fn(E) -> Failure {
    move |error| Failure::failed(format!("{what}: {}", chain(&error)))
}

/// Makes `connect` fail in all threads of this process, for good.
fn forbid_connections() -> Result<(), seccompiler::Error> {
    let calls = BTreeMap::from([(libc::SYS_connect, Vec::new())]);
    let refuse = SeccompAction::Errno(libc::ENETUNREACH.unsigned_abs());
    let architecture = std::env::consts::ARCH.try_into()?;
    let filter = SeccompFilter::new(calls, SeccompAction::Allow, refuse, architecture)?;
    seccompiler::apply_filter_all_threads(&BpfProgram::try_from(filter)?)
}

impl Init {
    pub(super) async fn drill(mut self, backup: &Path) -> Result<(), Failure> {
        addresses::check(Some(self.address), None)?;
        forbid_connections().map_err(failed("the kernel cannot isolate the drill"))?;
        // From here on, a signal does not keep the directory from being deleted.
        let stop = bessemer_runtime::on_signal().map_err(failed("cannot handle signals"))?;
        let mut hangup = signal(SignalKind::hangup()).map_err(failed("cannot handle signals"))?;
        let on_hangup = stop.clone();
        tokio::spawn(async move { hangup.recv().await.inspect(|()| on_hangup.cancel()) });
        let directory = tempfile::Builder::new()
            .prefix("bessemer-drill-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .map_err(failed("cannot create a temporary directory (see TMPDIR)"))?;
        self.keys.get_or_insert_with(|| self.dirs.etc());
        self.dirs.dir = Some(directory.path().to_owned());
        let dirs = &self.dirs;
        std::fs::create_dir(dirs.etc()).map_err(failed("cannot write the drill's files"))?;

        let (mut setup, restoration) = self.plan_restore(backup, None)?;
        let given = std::mem::replace(&mut setup.secrets, Secrets::generate(self.address)?);
        setup.secrets.secret_keys = given.secret_keys;
        let own = setup.own.clone();
        self.write(setup, None)?;
        let restored = restoration.write_data(dirs, &own)?.backup;
        print(&format!(
            "The backup restores site {} at revision {} of {}.\n",
            restored.cluster_id,
            restored.revision,
            at(&restored)
        ))?;
        if self.no_start {
            return Ok(());
        }

        let mut config = configs::member(dirs)?;
        config.image_caches.clear();
        let member = bessemer_api::start(config, stop).await.map_err(|error| {
            failed("the drill's API service did not start")(error)
                .hint("on a host of a site, give another address, such as --address 127.0.0.2")
        })?;
        let contexts = directory.path().join("contexts.toml");
        write_only(&contexts, "drill", context::of(dirs, &own))?;
        print(&format!(
            "The copy contacts no host and no BMC. Ctrl-C deletes it. In another terminal:\n  \
             {FILE_VARIABLE}={} bessemer node list\n\
             Dashboard: https://{}, token: {}\nready\n",
            contexts.display(),
            SocketAddr::new(self.address, 6389),
            dirs.file("dashboard-token").display(),
        ))?;
        member.stopped().await.map_err(failed("the drill's API service has failed"))
    }
}
