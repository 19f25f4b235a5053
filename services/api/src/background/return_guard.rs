//! Withholds the conductors' leases for a moment after a site's member has found a quorum again.
//!
//! Lost hosts that return have a quorum of their own, and cannot know that the site was recovered
//! or restored elsewhere. The live site tells their managers within seconds. Without a lease, no
//! conductor works on a machine before that.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::health;
use crate::handlers::api::Api;
use crate::upstream::hosts;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The live site tries to deliver its notice at least every two seconds.
const NOTICE_DELAY: Duration = Duration::from_secs(6);

/// A site must also work with its managers stopped.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(20);

/// An election takes less time than this, and a recovery more.
const ABSENCE_MAX: Duration = Duration::from_secs(10);

pub(crate) async fn run(api: Arc<Api>) {
    loop {
        // A member that starts still names the leader that it had before.
        while api.ledger.catch_up().await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
        api.has_caught_up.store(true, Ordering::Relaxed);
        let site = api.site();
        if let Some(host) = site.hosts.get(&api.config.member_id) {
            let until_listening = async {
                while hosts::status(&api.transport, host).await.is_err() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            timeout(MANAGER_TIMEOUT, until_listening).await.ok();
        }
        if !site.hosts.is_empty() {
            sleep(NOTICE_DELAY).await;
        }
        api.has_awaited_notice.store(true, Ordering::Relaxed);
        while timeout(ABSENCE_MAX, until_quorum(&api, true)).await.is_ok() {
            until_quorum(&api, false).await;
        }
        api.has_awaited_notice.store(false, Ordering::Relaxed);
    }
}

async fn until_quorum(api: &Api, is_present: bool) {
    while health::check_serving(&api.ledger.status()).is_ok() != is_present {
        sleep(POLL_INTERVAL).await;
    }
}
