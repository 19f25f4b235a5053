//! `node list` and `node show`.

use bessemer_domain::node::HardwareType;
use bessemer_domain::selector::{NodeKey, Selector};
use bessemer_proto::v1::{GetNodeHealthRequest, GetNodeRequest, NodeFilter};

use super::columns::NODES;
use crate::failure::Failure;
use crate::session::Session;

/// `node list`.
#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Filter by provision state; repeatable.
    #[arg(long = "state", value_name = "STATE")]
    states: Vec<String>,
    /// Filter by hardware type.
    #[arg(long, default_value = "", hide_default_value = true)]
    driver: String,
    /// Filter by resource class.
    #[arg(long, default_value = "", hide_default_value = true)]
    resource_class: String,
    /// Filter by conductor group.
    #[arg(long, default_value = "", hide_default_value = true)]
    conductor_group: String,
    /// Filter by owner.
    #[arg(long, default_value = "", hide_default_value = true)]
    owner: String,
    /// Filter by maintenance mode.
    #[arg(long, value_name = "true|false")]
    maintenance: Option<bool>,
    /// Filter by conductor.
    #[arg(long, default_value = "", hide_default_value = true)]
    conductor: String,
    /// Filter by lessee.
    #[arg(long, default_value = "", hide_default_value = true)]
    lessee: String,
    /// Filter by shard.
    #[arg(long, default_value = "", hide_default_value = true)]
    shard: String,
    /// Filter by the id of the parent node.
    #[arg(long, value_name = "UUID", default_value = "", hide_default_value = true)]
    parent_node: String,
    /// Filter by chassis id.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "UUID")]
    chassis: String,
    /// Filter by protection.
    #[arg(long, value_name = "true|false")]
    protected: Option<bool>,
    /// Filter by retirement.
    #[arg(long, value_name = "true|false")]
    retired: Option<bool>,
    /// Filter by whether the node has an allocation.
    #[arg(long, value_name = "true|false")]
    allocated: Option<bool>,
    /// Only nodes that have failed, in whatever state, or with false only the others.
    #[arg(long, value_name = "true|false", num_args = 0..=1, default_missing_value = "true")]
    failed: Option<bool>,
    /// Filter by fault, such as `clean failure`.
    #[arg(long, default_value = "", hide_default_value = true)]
    fault: String,
    /// Filter by trait; repeatable.
    #[arg(long = "trait", value_name = "TRAIT")]
    traits: Vec<String>,
    /// Filter by a selector, such as `extra.rack in (r1,r2),trait!=CUSTOM_GPU`.
    #[arg(long, value_name = "SELECTOR")]
    select: Option<Selector>,
    /// After the list, print each node again when it changes, until Ctrl-C.
    #[arg(short, long)]
    watch: bool,
    /// Count the free, leased and unfit nodes by these keys, such as `resource_class,extra.rack,tenant`
    #[arg(long, value_name = "KEY,KEY", value_delimiter = ',', conflicts_with = "watch")]
    count_by: Vec<NodeKey>,
}

impl List {
    /// Reads all pages and prints them as one list.
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let filter = NodeFilter {
            provision_states: self.states,
            driver: self.driver,
            resource_class: self.resource_class,
            conductor_group: self.conductor_group,
            owner: self.owner,
            maintenance: self.maintenance,
            conductor: self.conductor,
            lessee: self.lessee,
            shard: self.shard,
            parent_node: self.parent_node,
            chassis_id: self.chassis,
            protected: self.protected,
            retired: self.retired,
            allocated: self.allocated,
            failed: self.failed,
            fault: self.fault,
            traits: self.traits,
            selector: String::new(),
        };
        let selector = self.select.unwrap_or_default();
        super::selection::warn_of(session, &selector).await;
        let filter = NodeFilter { selector: selector.to_string(), ..filter };
        if !self.count_by.is_empty() {
            return super::count::run(session, filter, &self.count_by).await;
        }
        if self.watch {
            return Box::pin(super::watch::run(session, filter)).await;
        }
        let nodes = match session.format.is_data() {
            true => session.client.all_nodes(&filter).await?,
            false => session.client.all_nodes_without_config_drives(&filter).await?,
        };
        session.format.list(&nodes, &NODES)
    }
}

/// `node show`.
#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// Name or id
    node: String,
    /// Show the node as of this revision. A deleted node must be given by id.
    #[arg(long = "at", value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    at_revision: Option<u64>,
}

/// Timeout for reading sensors in `node show`.
const HEALTH_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

impl Show {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let at_revision = self.at_revision.unwrap_or_default();
        let request =
            GetNodeRequest { node: self.node.clone(), at_revision, ..GetNodeRequest::default() };
        let node = session.client.get_node(request).await?;
        let has_bmc = node.spec.as_ref().is_some_and(|spec| {
            HardwareType::named(&spec.driver).is_some_and(HardwareType::has_bmc)
        });
        let has_conductor = node.status.as_ref().is_some_and(|status| !status.conductor.is_empty());
        if !session.format.is_prose() || !has_bmc || !has_conductor || self.at_revision.is_some() {
            return session.format.show(&node, &NODES);
        }
        // Health data is optional, so errors and timeouts are ignored.
        let health = session
            .client
            .get_node_health(GetNodeHealthRequest { node: self.node, refresh: false });
        let health = tokio::time::timeout(HEALTH_TIMEOUT, health).await.ok().and_then(Result::ok);
        let mut shown = (NODES.fields)(&node, std::time::SystemTime::now());
        shown.extend(health.iter().flat_map(super::health::summary));
        shown.retain(|(_, value)| !value.is_empty());
        crate::output::print(&crate::output::fields(&shown))
    }
}
