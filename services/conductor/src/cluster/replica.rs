//! This conductor's share of the replicated state.

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::url_secrets::UrlSecrets;
use bessemer_domain::{Revision, State};
use tokio::sync::watch;

/// The newest state that this conductor knows.
#[derive(Debug, Clone)]
pub(crate) struct Replica {
    state: watch::Receiver<State>,
}

impl Replica {
    pub(crate) fn url_secrets(&self, node: NodeId) -> UrlSecrets {
        self.look(|state| state.url_secrets(node).clone())
    }

    pub(crate) const fn new(state: watch::Receiver<State>) -> Self {
        Self { state }
    }

    /// A snapshot of the current state.
    pub(crate) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    /// Reads the current state without copying it.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.state.borrow())
    }

    /// Waits until the replica reaches `revision`, so that the caller reads its own writes.
    pub(crate) async fn reached(&self, revision: Revision) {
        self.until(|state| (state.tip().revision >= revision).then_some(())).await;
    }

    /// Waits until `found` returns a value. Stays pending once replication has stopped.
    pub(crate) async fn until<T>(&self, mut found: impl FnMut(&State) -> Option<T>) -> T {
        let mut state = self.state.clone();
        loop {
            let outcome = found(&state.borrow_and_update());
            if let Some(outcome) = outcome {
                return outcome;
            }
            if state.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
