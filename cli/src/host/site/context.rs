//! The administrator's context on a host.

use bessemer_domain::model::site::ports;
use bessemer_host::files::{HostDirs, Membership, url};
use bessemer_runtime::tls;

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
