//! Finding out whether deployed machines are well, by the core's `due_checks`.

use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::machine::rules::rollout::DueCheck;
use bessemer_domain::model::rollout::HealthCheckKind;
use bessemer_domain::queries::rollout::due_checks;

use super::Conductor;

const ASK_EVERY: Duration = Duration::from_secs(1);

impl Conductor {
    pub(super) async fn check_health(self: Rc<Self>) {
        loop {
            self.world.exec.sleep(ASK_EVERY).await;
            let due: Vec<_> = due_checks(&self.replica.get(), &self.id).collect();
            for DueCheck { rollout, node, kind, until } in due {
                // Who calls back is the operator.
                let is_asked = kind != HealthCheckKind::CallBack {};
                let is_well = is_asked && self.machine(node).booted.get().is_some();
                if !is_well && self.now() < until {
                    continue;
                }
                let failure = (!is_well).then(|| "does not answer".to_owned());
                let (conductor, incarnation) = (self.id.clone(), self.incarnation);
                let body =
                    CommandBody::ReportHealth { rollout, node, conductor, incarnation, failure };
                // The ring may have moved meanwhile: another one asks.
                self.propose(body).await.ok();
            }
        }
    }
}
