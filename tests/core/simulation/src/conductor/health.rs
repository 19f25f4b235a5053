//! Runs the health checks of deployed machines that the core's `due_checks` lists.

use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::rollout::HealthCheckKind;
use bessemer_domain::rollout::queries::due_checks;
use bessemer_domain::rollout::rules::DueCheck;

use super::Conductor;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Conductor {
    pub(super) async fn check_health(self: Rc<Self>) {
        loop {
            self.world.exec.sleep(CHECK_INTERVAL).await;
            let due: Vec<_> = due_checks(&self.replica.borrow(), &self.id).collect();
            for DueCheck { rollout, node, kind, until } in due {
                // The operator reports the result of a call-back check.
                let is_probed = kind != HealthCheckKind::CallBack {};
                let is_healthy = is_probed && self.machine(node).booted.get().is_some();
                if !is_healthy && self.now() < until {
                    continue;
                }
                let failure = (!is_healthy).then(|| "does not answer".to_owned());
                let (conductor, incarnation) = (self.id.clone(), self.incarnation);
                let body =
                    CommandBody::ReportHealth { rollout, node, conductor, incarnation, failure };
                // If the ring has changed meanwhile, the new owner runs the check.
                self.propose(body).await.ok();
            }
        }
    }
}
