//! Bessemer's protocol buffers and the code generated from them. Holds no logic.

#![allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated from the .proto files, which carry the documentation"
)]

/// The public API, and the services of conductors, agents and image caches.
pub mod v1 {
    tonic::include_proto!("bessemer.v1");
}

/// The protocol between Raft members.
pub mod raft {
    /// Version 1.
    pub mod v1 {
        tonic::include_proto!("bessemer.raft.v1");
    }
}

/// The metadata key in which a retry carries the time since the first attempt.
pub const REPEAT_METADATA: &str = "x-bessemer-repeat-after-milliseconds";

/// The metadata in which a host manager names the file that keeps a service from starting.
pub const FILE_METADATA: &str = "x-bessemer-file";

/// The key of the metadata in which the response to a health check has the server's version.
pub const VERSION_METADATA: &str = "x-bessemer-version";

/// The key of the metadata that names the cluster for which a request is meant.
pub const CLUSTER_METADATA: &str = "x-bessemer-cluster";

/// Builds a `#[non_exhaustive]` message from some of its fields; the others have their defaults.
#[macro_export]
macro_rules! message {
    ($($type:ident)::+ { $($field:ident $(: $value:expr)?),+ $(,)? }) => {{
        let mut message = $($type)::+::default();
        $(message.$field = $crate::message!(@ $field $($value)?);)+
        message
    }};
    (@ $field:ident) => { $field };
    (@ $field:ident $value:expr) => { $value };
}

/// The encoded descriptors of all files, for server reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// A request that changes something. Retries with the same command id take effect once.
pub trait Mutation: prost::Message + Clone + 'static {
    /// Its `command_id` field.
    fn command_id(&mut self) -> &mut String;
}

include!(concat!(env!("OUT_DIR"), "/rpcs.rs"));

/// Calls a macro with each action of a [`v1::NodeOrder`], and the client's method that sends the
/// action by itself.
#[doc(hidden)]
#[macro_export]
macro_rules! with_orders {
    ($callback:ident) => {
        $callback! {
            Adopt adopt_node,
            Manage manage_node,
            Deploy deploy_node,
            ProvideAndDeploy provide_and_deploy_node,
            Rebuild rebuild_node,
            Stage stage_image,
            Undeploy undeploy_node,
            Provide provide_node,
            Inspect inspect_node,
            Clean clean_node,
            Service service_node,
            Rescue rescue_node,
            Power set_node_power
        }
    };
}

macro_rules! common_fields {
    ($($action:ident $method:ident),+) => {
        impl v1::node_order::Action {
            /// The fields that all actions have.
            #[must_use]
            pub fn header(&self) -> v1::NodeVerbRequest {
                let (command_id, node, version) = match self {
                    $(Self::$action(it) => (it.command_id.clone(), it.node.clone(), it.version),)+
                };
                v1::NodeVerbRequest { command_id, node, version }
            }

            const fn command_id(&mut self) -> &mut String {
                match self {
                    $(Self::$action(it) => &mut it.command_id,)+
                }
            }
        }
    };
}

with_orders!(common_fields);

impl v1::NodeOrder {
    /// An order for the action, which gives it its command id.
    #[must_use]
    pub fn new(mut action: v1::node_order::Action, reset: &[String]) -> Self {
        let command_id = std::mem::take(action.command_id());
        Self { command_id, reset: reset.to_vec(), action: Some(action), ..Self::default() }
    }
}
