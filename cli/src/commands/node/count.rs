//! `node list --count-by`.

use bessemer_domain::selector::NodeKey;
use bessemer_proto::message;
use bessemer_proto::v1::{CountNodesRequest, NodeFilter};

use crate::failure::Failure;
use crate::output::{Table, json, print};
use crate::session::Session;

pub(super) async fn run(
    session: &Session,
    filter: NodeFilter,
    keys: &[NodeKey],
) -> Result<(), Failure> {
    let keys = Vec::from_iter(keys.iter().map(ToString::to_string));
    let request = message!(CountNodesRequest { filter: Some(filter), keys: keys.clone() });
    let counts = session.client.count_nodes(request).await?.counts;
    if session.format.is_data() {
        return session.format.data(&Vec::from_iter(counts.iter().map(json)));
    }
    let kinds = ["free", "leased", "unfit", "other", "total"];
    let mut table = Table::new(keys.iter().map(String::as_str).chain(kinds).map(str::to_uppercase));
    for row in counts {
        let numbers = [row.free, row.leased, row.unfit, row.other];
        let numbers =
            numbers.into_iter().chain([numbers.iter().sum()]).map(|count| count.to_string());
        table.row(row.values.into_iter().chain(numbers).collect());
    }
    print(&table.render())
}
