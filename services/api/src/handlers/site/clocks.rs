//! Finds the hosts whose clock is wrong.

use std::time::Duration;

use bessemer_domain::Timestamp;
use bessemer_domain::process::clocks::majority;
use bessemer_wire::quantity;
use futures::future::join_all;

use crate::handlers::api::{Api, now};
use crate::upstream::hosts;

/// From this offset, a clock can be wrong about a new certificate or a signed URL.
const OFFSET_MAX: Duration = Duration::from_secs(60);

/// Such as `6h ahead of the majority's`; `None` if the clock is about right.
pub(crate) fn describe_offset(time: Timestamp, agreed: Timestamp) -> Option<String> {
    let offset = time.since(agreed).max(agreed.since(time));
    let side = if time > agreed { "ahead of" } else { "behind" };
    (offset > OFFSET_MAX).then(|| format!("{} {side} the majority's", quantity::duration(offset)))
}

impl Api {
    /// Each such host's id and offset. This member's own host may be one of them.
    pub(crate) async fn wrong_clocks(&self) -> Vec<(u64, String)> {
        let site = self.site();
        let (ids, requests): (Vec<_>, Vec<_>) =
            site.running_hosts().map(|(id, host)| (id, hosts::clock(host))).unzip();
        let readings = join_all(requests).await;
        let clocks = ids
            .into_iter()
            .zip(readings)
            .filter_map(|(id, it)| Some((id, Timestamp::from(it?.now()?))));
        let (ids, clocks): (Vec<_>, Vec<_>) = clocks.unzip();
        let agreed =
            majority(&clocks, site.running_hosts().count(), Some(now())).unwrap_or_else(now);
        let describe = |(id, time)| Some((id, describe_offset(time, agreed)?));
        ids.into_iter().zip(clocks).filter_map(describe).collect()
    }
}
