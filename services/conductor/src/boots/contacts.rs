//! Exchanges the contacts of booting machines with the members. An agent may call any member, and
//! any conductor may serve the files of a boot.

use std::net::IpAddr;
use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use bessemer_proto::message;
use bessemer_proto::v1::conductor_service_client::ConductorServiceClient;
use bessemer_proto::v1::{BootContact, ListBootContactsRequest};
use bessemer_runtime::contacts::{self, Contact};
use futures::future::join_all;
use tokio::time::{Instant, timeout};

use super::Boots;
use super::evidence::RemoteDownload;

const TIMEOUT: Duration = Duration::from_secs(2);

/// The shortest interval between two reports of a download.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// A machine or BMC that fetches files here for a boot that another conductor waits for.
#[derive(Debug, Default)]
pub(super) struct RemoteBoot {
    /// The address that has fetched the boot script.
    pub(super) client: Option<IpAddr>,
    /// The latest report of a download.
    reported: Option<(Instant, String)>,
}

impl Boots {
    /// The contacts since the node's boot began. A member that is old or silent contributes none.
    pub(crate) async fn contacts(&self, node: NodeId) -> Vec<Contact> {
        let within = self.with(node, |boot| boot.started_at.elapsed());
        let request = message!(ListBootContactsRequest {
            node_id: node.to_string(),
            within_milliseconds: u64::try_from(within.as_millis()).unwrap_or(u64::MAX),
        });
        let channels = self.members.as_ref().map(|it| it.voters()).unwrap_or_default();
        let asked = channels.into_iter().map(|channel| {
            let request = request.clone();
            async move {
                let mut client = ConductorServiceClient::new(channel);
                timeout(TIMEOUT, client.list_boot_contacts(request)).await.ok()?.ok()
            }
        });
        let answers = join_all(asked).await.into_iter().flatten();
        let of_members = answers.flat_map(|it| it.into_inner().contacts);
        let of_members =
            of_members.map(|it| {
                Contact::new(&it.kind, it.address.parse().ok(), &it.node_id, &it.text)
                    .with_download(&it.file, it.end_byte, it.size_bytes)
            });
        contacts::recent(&node.to_string(), within).into_iter().chain(of_members).collect()
    }

    /// Reports a download's progress to a member. Reports are rate-limited.
    pub(super) fn report_download(&self, node: NodeId, name: &str, (end, size): (u64, u64)) {
        let text = RemoteDownload { name: name.to_owned(), end, size }.to_string();
        let mut remote = self.remote();
        let reported = &mut remote.entry(node).or_default().reported;
        let is_due = |(at, before): &(Instant, String)| {
            at.elapsed() >= REPORT_INTERVAL || (end == size && *before != text)
        };
        if reported.as_ref().is_none_or(is_due) {
            let contact = Contact::new(contacts::DOWNLOAD, None, &node.to_string(), &text);
            self.report(contact.with_download(name, end, size));
            *reported = Some((Instant::now(), text));
        }
    }

    /// Tells a member of a contact for a node whose boot another conductor waits for.
    pub(super) fn report(&self, contact: Contact) {
        let Some(members) = &self.members else { return };
        let mut client = ConductorServiceClient::new(members.current().channel);
        let address = contact.address.map(|it| it.to_string()).unwrap_or_default();
        let Contact { kind, node, text, download, .. } = contact;
        let (file, end_byte, size_bytes) = download.unwrap_or_default();
        let contact = message!(BootContact {
            kind,
            address,
            node_id: node,
            text,
            file,
            end_byte,
            size_bytes
        });
        tokio::spawn(async move { timeout(TIMEOUT, client.report_boot_contact(contact)).await });
    }
}
