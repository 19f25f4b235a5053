//! The administrator's context on a host.

use bessemer_domain::site::ports;
use bessemer_host::files::{HostDirs, Membership, url};
use bessemer_runtime::tls;

use crate::failure::{Exit, Failure};
use crate::files::context::Context;

pub(super) fn of(dirs: &HostDirs, own: &Membership) -> Context {
    let tls::Config { ca_file, certificate_file, key_file, .. } = dirs.tls("admin");
    let api = own.addresses().map(|host| url(host, ports::MEMBER)).collect();
    Context { api, ca_file, certificate_file, key_file, ..Context::default() }
}

/// Gives a context that `init` saved the members and cluster id that its host knows now.
pub(crate) fn refresh_context(mut context: Context) -> Context {
    let admin = context.certificate_file.as_ref().filter(|path| path.ends_with("admin.pem"));
    if let Some(Ok(own)) = admin.map(|path| Membership::read(&path.with_file_name("api.toml")))
        && context.api.contains(&url(own.address, ports::MEMBER))
    {
        context.api = own.addresses().map(|it| url(it, ports::MEMBER)).collect();
        context.cluster_id = context.cluster_id.or(own.cluster_id);
    }
    context
}

/// The failure of a user who has no context, if this host has a site.
pub(crate) fn without_context(dirs: &HostDirs) -> Option<Failure> {
    let message = "this host runs a site, but this user has no context for it";
    dirs.file("api.toml").exists().then(|| {
        Failure::new(Exit::Unreachable, message)
            .hint("repeat the command with sudo, because `init` gave the context to root")
            .hint(
                "or get a token from `sudo bessemer token issue`, and use `bessemer context save`",
            )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_without_a_context_is_sent_to_sudo_only_on_a_host() {
        let directory = tempfile::tempdir().unwrap();
        let dirs = bessemer_proto::message!(HostDirs { dir: Some(directory.path().to_owned()) });
        assert!(without_context(&dirs).is_none());
        std::fs::create_dir(dirs.etc()).unwrap();
        std::fs::write(dirs.file("api.toml"), "").unwrap();
        assert!(without_context(&dirs).unwrap().to_string().contains("with sudo"));
    }
}
