//! Records the leader's erase priorities in the ledger, where they apply to every cleaning.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::cleaning::CleaningPolicy;
use bessemer_domain::{CommandBody, FeatureLevel};

use crate::operations::api::Api;
use crate::operations::caller::Caller;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until its task is aborted.
pub(crate) async fn run(api: Arc<Api>) {
    let policy = CleaningPolicy::from(api.config.deploy);
    let mut leadership = api.ledger.leadership();
    while leadership.wait_for(|leads| *leads).await.is_ok() {
        let is_due = api.ledger.look(|state| {
            state.cleaning_policy() != policy
                && state.feature_level() >= FeatureLevel::CONFIGURES_CLEANING
        });
        if is_due {
            let caller = Caller::once(format!("member/{}", api.config.member_id));
            match api.submit(caller, CommandBody::ConfigureCleaning { policy }).await {
                Ok(_) => tracing::info!(
                    ?policy,
                    "erase priorities changed to this member's configuration"
                ),
                Err(error) => tracing::warn!(%error, "erase priorities are not recorded yet"),
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
