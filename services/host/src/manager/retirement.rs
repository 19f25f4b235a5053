//! Asks whether this host is retired, in case no notice reaches it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_access::Role;
use bessemer_domain::site::Host;
use bessemer_proto::v1;
use futures::future::join_all;
use tokio::time::sleep;

use super::Manager;
use crate::Error;
use crate::plan::certificates;

const ASK_INTERVAL: Duration = Duration::from_secs(3);

/// A host's certificates pass TLS, so members refuse them only when it is retired.
pub fn is_retired(error: &bessemer_client::Error) -> bool {
    error.reason() == Some("UNAUTHENTICATED")
}

/// Asks every member, and not just one: after a recovery, two lost hosts that return would still
/// form a quorum of their own.
pub(super) async fn ask_members(manager: Arc<Manager>) -> Result<(), Error> {
    let mut clients = BTreeMap::new();
    let mut own = manager.own();
    loop {
        clients.retain(|address, _| own.addresses().any(|it| it == *address));
        for address in own.addresses() {
            if !clients.contains_key(&address)
                && let Ok(client) = manager.dirs.client([address], own.cluster_id)
            {
                clients.insert(address, client.with_deadline(Duration::ZERO));
            }
        }
        let requests = clients.values().map(|it| it.list_members(v1::ListMembersRequest {}));
        let responses = join_all(requests).await;
        if responses.iter().any(|it| it.as_ref().is_err_and(is_retired))
            && let Ok(Some(admin)) = certificates::current(&manager.dirs.snapshot(), Role::Admin)
            && admin.uris.contains(&Host::uri(own.id))
        {
            manager.retired.set("the site refuses its certificates".to_owned()).ok();
        }
        // The file may be older than the last join.
        let lists = responses.iter().flatten().filter(|it| !it.members.is_empty());
        if let Some(list) = lists.max_by_key(|it| it.members.len()) {
            own = own.among(&list.members);
        }
        sleep(ASK_INTERVAL).await;
    }
}
