//! The leader's task that seals the values which were stored without a key, or by an earlier release.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::State;

use crate::handlers::api::Api;
use crate::handlers::secrets::Scope;

const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// A node refuses a change of its `driver_info` while an operation runs.
const RETRY_PAUSE: Duration = Duration::from_mins(5);

/// A pass that leaves nothing is repeated only when more is to be sealed, because every later write
/// is sealed: after an upgrade, or once config drives are sealed again.
pub(crate) async fn run(api: Arc<Api>) {
    let Some(keys) = &api.keys else { return };
    let mut leadership = api.ledger.leadership();
    let rounds = async {
        let (mut pause, mut finished) = (FIRST_PAUSE, None);
        while leadership.wait_for(|leads| *leads).await.is_ok() {
            tokio::time::sleep(pause).await;
            let scope = (api.ledger.look(State::converted_at), api.seals_drives());
            if finished == Some(scope) || !is_in_service(&api) {
                continue;
            }
            match api.reseal_all(&api.own_caller().actor, keys, Scope::Unsealed).await {
                Ok(done) if done.errors.is_empty() => {
                    (pause, finished) = (FIRST_PAUSE, Some(scope));
                    continue;
                }
                Ok(done) => {
                    tracing::warn!(errors = ?done.errors, "some secrets are not sealed yet")
                }
                Err(error) => tracing::info!(%error, "stored secrets could not be checked yet"),
            }
            pause = RETRY_PAUSE.min(pause * 2);
        }
    };
    api.stopping.run_until_cancelled(rounds).await;
}

/// Whether a conductor has reported. A member that only serves old data to an audit or a restore
/// drill changes no node.
fn is_in_service(api: &Api) -> bool {
    let conditions = api.conditions.lock();
    let now = tokio::time::Instant::now();
    api.ledger.state().conductors().any(|it| conditions.of(&it.id.to_string(), now).is_some())
}
