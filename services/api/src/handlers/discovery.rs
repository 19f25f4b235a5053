//! Discovery: if enabled, enrolls unknown machines whose agent calls in.

use bessemer_domain::identity::queries::Evidence;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{NodeId, PortId};
use bessemer_domain::network::port::identifies;
use bessemer_domain::node::NodeSpec;
use bessemer_domain::site::settings;
use bessemer_domain::{CommandBody, ErrorCode, Invalid, RequestError};
use bessemer_proto::v1::LookupRequest;
use uuid::Uuid;

use crate::handlers::api::Api;
use crate::handlers::caller::Caller;

/// Marks discovered nodes, in their history and on the node.
const ACTOR: &str = "discovery";

/// The longest system UUID that is stored, in bytes. The call is unauthenticated, and some machines
/// use nonstandard formats.
const SYSTEM_UUID_BYTES_MAX: usize = 64;

impl Api {
    /// Creates a node in state `enroll` for a machine whose lookup failed. Returns whether a node
    /// may now exist for it.
    pub(crate) async fn discover(
        &self,
        request: &LookupRequest,
        evidence: &Evidence,
    ) -> Result<bool, RequestError> {
        let Some(driver) = self.setting(settings::DISCOVERY_DRIVER) else { return Ok(false) };
        if request.system_uuid.len() > SYSTEM_UUID_BYTES_MAX {
            let reason = format!("is longer than {SYSTEM_UUID_BYTES_MAX} bytes");
            return Err(Invalid::new("system_uuid", &request.system_uuid, reason).into());
        }
        let addresses: Vec<_> = evidence.addresses.iter().copied().filter(identifies).collect();
        // No later lookup would find such a node, so each would enrol another.
        if addresses.is_empty() && evidence.identity.uuid.is_none() {
            return Ok(false);
        }
        self.confirm_site().await?;
        let mut properties = JsonMap::new();
        if evidence.identity.uuid.is_some() {
            properties.insert("system_uuid".to_owned(), request.system_uuid.clone().into());
        }
        let spec = NodeSpec {
            driver,
            properties,
            erase_devices: self.setting(settings::ERASE_DEVICES) == Some(true),
            description: "discovered: its agent called, and no node was known for it".to_owned(),
            ..NodeSpec::default()
        };
        let node = NodeId::new(Uuid::now_v7());
        let body = CommandBody::CreateNode {
            node,
            name: None,
            spec: Box::new(spec),
            ports: addresses.iter().map(|it| (PortId::new(Uuid::now_v7()), *it)).collect(),
            has_system: false,
            has_automatic_lessee: false,
        };
        let caller = Caller::once(ACTOR.to_owned());
        match self.submit(caller, body).await {
            Ok(_) => {
                tracing::info!(node.id = %node, ?addresses, "enrolled a discovered machine");
                Ok(true)
            }
            // Another member enrolled the machine concurrently.
            Err(error) if error.is(ErrorCode::AlreadyExists) => Ok(true),
            Err(failure) => Err(failure),
        }
    }
}
