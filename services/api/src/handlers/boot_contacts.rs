//! Passes the contacts of booting machines to the conductors that wait for them.

use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{Invalid, RequestError};
use bessemer_proto::{message, v1};
use bessemer_runtime::contacts::{self, Contact};

use crate::handlers::api::Api;
use crate::handlers::caller::Requester;

/// A conductor shows only the latest of each kind that it can attribute.
const CONTACTS_MAX: usize = 100;

#[expect(clippy::unused_async, reason = "every RPC is dispatched as a future")]
impl Api {
    pub(crate) async fn list_boot_contacts(
        &self,
        _requester: &Requester,
        request: v1::ListBootContactsRequest,
    ) -> Result<v1::ListBootContactsResponse, RequestError> {
        let within = Duration::from_millis(request.within_milliseconds);
        let mut recent = contacts::recent(&request.node_id, within);
        recent.sort_by_key(|it| it.node.is_empty());
        let contacts = recent.into_iter().take(CONTACTS_MAX).map(|it| {
            let address = it.address.map(|it| it.to_string()).unwrap_or_default();
            let (file, end_byte, size_bytes) = it.download.unwrap_or_default();
            message!(v1::BootContact {
                kind: it.kind,
                address,
                node_id: it.node,
                text: it.text,
                file,
                end_byte,
                size_bytes
            })
        });
        Ok(message!(v1::ListBootContactsResponse { contacts: contacts.collect() }))
    }

    pub(crate) async fn report_boot_contact(
        &self,
        _requester: &Requester,
        contact: v1::BootContact,
    ) -> Result<v1::ReportBootContactResponse, RequestError> {
        let node: NodeId = contact.node_id.parse()?;
        if ![contacts::SCRIPT, contacts::DOWNLOAD].contains(&contact.kind.as_str()) {
            return Err(Invalid::new("kind", &contact.kind, "is not `script` or `download`").into());
        }
        let address = contact.address.parse().ok();
        Contact::new(&contact.kind, address, &node.to_string(), &contact.text)
            .with_download(&contact.file, contact.end_byte, contact.size_bytes)
            .record();
        Ok(v1::ReportBootContactResponse::default())
    }
}
