//! This conductor's share of the replicated state.

use bessemer_domain::boot::url_secrets::UrlSecrets;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::secret::Private;
use bessemer_domain::{Revision, State};
use bessemer_secrets::{KeyRing, NotOpened, open_text};
use tokio::sync::watch;

/// The newest state that this conductor knows.
#[derive(Debug, Clone)]
pub(crate) struct Replica {
    state: watch::Receiver<State>,
    keys: Option<KeyRing>,
}

impl Replica {
    pub(crate) const fn new(state: watch::Receiver<State>, keys: Option<KeyRing>) -> Self {
        Self { state, keys }
    }

    /// Opens a private text of the state. One whose key is missing stays sealed.
    pub(crate) fn open(&self, kind: Private, text: &mut String) -> Option<NotOpened> {
        open_text(self.keys.as_ref(), kind, text)
    }

    /// The opened secrets of a node's URLs.
    pub(crate) fn url_secrets(&self, node: NodeId) -> UrlSecrets {
        self.opened(self.look(|state| state.url_secrets(node).clone()))
    }

    /// A secret whose key is missing matches no URL, because its sealed form is no secret.
    pub(super) fn opened(&self, mut secrets: UrlSecrets) -> UrlSecrets {
        for secret in secrets.iter_mut() {
            if let Some(error) = self.open(Private::Whole, secret) {
                tracing::warn!(%error, "cannot open the secret of a machine's URLs");
                *secret = bessemer_random::hex::<16>();
            }
        }
        secrets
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
