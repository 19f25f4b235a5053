//! Gives the BMC's account a new password, and waits for a login that is in doubt.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::bmc::login::{Derivation, LENGTHS, LoginReport, USUAL_LENGTH};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_hardware::Account;
use bessemer_runtime::chain;
use bessemer_secrets::KeyRing;
use tokio::time::timeout;

use super::common::checkpoint;
use super::common::context::{Context, read};
use super::common::job::{AttemptError, Failure, Job};
use crate::bmc::gate::Knowledge;

/// The requests for a new password that one conductor sends in a step.
const REQUESTS_MAX: u32 = 4;

/// How long a step waits for a doubt that another has left.
const DOUBT_TIMEOUT: Duration = Duration::from_secs(180);

/// Settles a doubt before a step, unless the step resumes a change of its own. If the doubt stays,
/// the step's first use of the BMC fails and names it.
pub(super) async fn await_login(context: &Context, job: &Job) {
    let settles_itself = read(context, job, |_, node| node.is_changing_password()).unwrap_or(true);
    if context.gate.doubt(job.node).is_some() && !settles_itself {
        let connect = job.retry(|| context.gate.connect(job.node, job.epoch));
        timeout(DOUBT_TIMEOUT, Box::pin(connect)).await.ok();
    }
}

/// Changes the password, unless this step has done so already.
pub(super) async fn rotate(context: &Context, job: &Job) -> Result<(), Failure> {
    let Some(keys) = context.gate.keys() else {
        let message = "a new password is derived from a sealing key; set secret_keys_file on the \
                       members and the conductors";
        return Err(Failure::new(Reason::SecretNotOpened, message));
    };
    let requests = AtomicU32::new(0);
    job.retry(|| Box::pin(attempt(context, job, keys, &requests))).await
}

/// Every attempt begins with the doubt, because any error may have come from a late change.
async fn attempt(
    context: &Context,
    job: &Job,
    keys: &KeyRing,
    requests: &AtomicU32,
) -> Result<(), AttemptError> {
    let gate = &context.gate;
    let is_changed = || checkpoint::find(context, job, Checkpoint::PASSWORD_CHANGED).is_some();
    gate.settle_login(job.node, job.epoch, Knowledge::WillRepeat).await?;
    if is_changed() {
        return Ok(());
    }
    let bmc = gate.bmc_with_stored_password(job.node, job.epoch)?.within(job.scope.clone());
    let account = bmc.account().await?;
    let (derivation, password) = derive(context, job, keys, &account)?;
    let begun = Observation::Login(LoginReport::Changing(derivation));
    let recorded = context.cluster.observe(job.node, job.epoch, begun).await;
    recorded.map_err(|refusal| Failure::new(Reason::InvalidNode, refusal.to_string()))?;
    let is_last = requests.fetch_add(1, Ordering::Relaxed) + 1 >= REQUESTS_MAX;

    let answer = bmc.change_password(&account, &password).await;
    let is_refused = answer.as_ref().is_err_and(|error| !error.is_retryable());
    let knowledge = if is_refused { Knowledge::Refused } else { Knowledge::WillRepeat };
    gate.settle_login(job.node, job.epoch, knowledge).await?;
    if is_changed() {
        return Ok(());
    }
    let cause = answer.err().map_or_else(
        || "the BMC has accepted the request, and ignored it".to_owned(),
        |error| chain(&error),
    );
    let message = format!("the password is not changed, and the old one stays in use: {cause}");
    if is_refused || is_last {
        return Err(Failure::new(Reason::Hardware, message).into());
    }
    Err(AttemptError::Transient(message))
}

/// A repeated request has the password of the first, which may still take effect.
fn derive(
    context: &Context,
    job: &Job,
    keys: &KeyRing,
    account: &Account,
) -> Result<(Derivation, String), Failure> {
    let allowed = LENGTHS.filter(|length| account.lengths.contains(&u64::from(*length)));
    let Some(length) = allowed.min_by_key(|length| length.abs_diff(USUAL_LENGTH)) else {
        let message = format!(
            "the BMC's MinPasswordLength and MaxPasswordLength allow no password of {} to {} characters",
            LENGTHS.start(),
            LENGTHS.end()
        );
        return Err(Failure::new(Reason::Hardware, message));
    };
    let derived = read(context, job, |state, node| {
        let login = state.login(node.id);
        let derivation = match &login.doubt {
            Some(doubt) => doubt.derivation.clone(),
            None => {
                let key = keys.names().into_iter().next();
                Derivation { key, length, ..login.next_derivation(&node.spec) }
            }
        };
        keys.derived_password(node, login, &derivation).map(|password| (derivation, password))
    })?;
    derived.map_err(|error| Failure::new(Reason::SecretNotOpened, error.to_string()))
}
