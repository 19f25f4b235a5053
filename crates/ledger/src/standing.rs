//! A member's admission to the cluster, and the file that records it.
//!
//! A member that lost its disk has forgotten its votes and acknowledgements. If it returned under
//! its old id, it could form a quorum that lacks committed entries. A member therefore stores its
//! id before it first participates, and one without that file queries its peers first (`form`).
//!
//! The file also holds the history id. After a restart, the state has that id only once the log is
//! applied, and by then the member could have voted in a cluster that was restored meanwhile.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use bessemer_domain::State;
use bessemer_domain::model::ids::ClusterId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::{MemberId, OpenError, checked_file};

/// Version of the file.
const FORMAT: u8 = 1;

/// Its name in the data directory.
const FILE: &str = "member";

/// Whether this member may participate in Raft.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The data directory is new. Holds the condition that the member waits for.
    Waits(String),
    Admitted,
    /// Holds the reason.
    Refused(String),
}

#[derive(Debug, Serialize, Deserialize)]
struct Identity {
    format: u8,
    member_id: MemberId,
    /// `None` until the cluster has an id.
    history: Option<String>,
}

/// A member's id, history id and admission, on disk and in memory. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct MemberIdentity {
    dir: Arc<Path>,
    member_id: MemberId,
    admission: Arc<watch::Sender<Admission>>,
    history: Arc<watch::Sender<Option<String>>>,
    /// Held while the file is written.
    writing: Arc<Mutex<()>>,
}

/// The history id: the cluster id, and the id of the most recent restore if there was one.
pub(crate) fn history_of(state: &State) -> Option<String> {
    let cluster_id = state.cluster_id()?;
    Some(match state.restored() {
        Some(restored) => format!("{cluster_id}/{}", restored.id),
        None => cluster_id.to_string(),
    })
}

impl MemberIdentity {
    /// Loads the identity from the data directory, which must exist.
    pub(crate) fn open(dir: &Path, member_id: MemberId) -> Result<Self, OpenError> {
        let recorded = read(&dir.join(FILE))
            .map_err(|source| OpenError::DataDir { path: dir.to_owned(), source })?;
        if let Some(recorded) = &recorded
            && recorded.member_id != member_id
        {
            return Err(OpenError::Config {
                reason: format!(
                    "member_id is {member_id}, but {} is the directory of API service {}",
                    dir.display(),
                    recorded.member_id
                ),
            });
        }
        let admission = match recorded {
            Some(_) => Admission::Admitted,
            None => Admission::Waits("the other API services to respond".to_owned()),
        };
        Ok(Self {
            dir: dir.into(),
            member_id,
            admission: Arc::new(watch::Sender::new(admission)),
            history: Arc::new(watch::Sender::new(recorded.and_then(|recorded| recorded.history))),
            writing: Arc::default(),
        })
    }

    /// The history id, once it is known.
    pub(crate) fn history(&self) -> watch::Receiver<Option<String>> {
        self.history.subscribe()
    }

    /// Stores the history id durably.
    pub(crate) fn store_history(&self, history: &str) -> io::Result<()> {
        let _writing = self.writing.lock();
        if self.history.borrow().as_deref() == Some(history) {
            return Ok(());
        }
        self.write(Some(history.to_owned()))?;
        self.history.send_replace(Some(history.to_owned()));
        Ok(())
    }

    pub(crate) fn admission(&self) -> watch::Receiver<Admission> {
        self.admission.subscribe()
    }

    /// Admits the member permanently. The file is durable when this returns.
    pub(crate) fn admit(&self) -> io::Result<()> {
        let _writing = self.writing.lock();
        self.write(self.history.borrow().clone())?;
        self.admission.send_if_modified(|admission| match admission {
            Admission::Waits(_) => {
                *admission = Admission::Admitted;
                true
            }
            Admission::Admitted | Admission::Refused(_) => false,
        });
        Ok(())
    }

    /// Publishes and logs the condition that admission waits for.
    pub(crate) fn waits_for(&self, what: String) {
        self.admission.send_if_modified(|admission| match admission {
            Admission::Waits(before) if *before != what => {
                tracing::warn!(member.id = %self.member_id, "not admitted to the site yet: waiting for {what}");
                *before = what;
                true
            }
            Admission::Waits(_) | Admission::Admitted | Admission::Refused(_) => false,
        });
    }

    fn write(&self, history: Option<String>) -> io::Result<()> {
        let stored = Identity { format: FORMAT, member_id: self.member_id, history };
        checked_file::replace(&self.dir.join(FILE), &serde_json::to_vec(&stored)?)
    }

    /// Ends taking part if the state is that of another cluster than the configured one.
    pub(crate) fn expect_cluster(&self, expected: Option<ClusterId>, state: &State) {
        if let Some((expected, found)) = expected.zip(state.cluster_id())
            && expected != found
        {
            let dir = self.dir.display();
            self.refuse(format!("cluster_id is {expected}, but {dir} holds site {found}"));
        }
    }

    /// Bars the member from participating.
    pub(crate) fn refuse(&self, reason: String) {
        self.admission.send_replace(Admission::Refused(reason));
    }
}

/// The member to which a data directory belongs.
pub(crate) fn owner_of(dir: &Path) -> io::Result<MemberId> {
    let stored = read(&dir.join(FILE))?;
    stored
        .map(|it| it.member_id)
        .ok_or_else(|| io::Error::other("it holds no data of an API service"))
}

fn read(path: &Path) -> io::Result<Option<Identity>> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let stored: Identity = serde_json::from_slice(&bytes).map_err(|error| {
        io::Error::other(format!(
            "{} is damaged ({error}); delete it, and the API service writes it again",
            path.display()
        ))
    })?;
    if stored.format != FORMAT {
        return Err(io::Error::other(format!(
            "format {} of {FILE} is unknown, {FORMAT} is known; upgrade this API service",
            stored.format
        )));
    }
    Ok(Some(stored))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admission(identity: &MemberIdentity) -> Admission {
        identity.admission().borrow().clone()
    }

    #[test]
    fn admission_survives_restart() {
        let dir = tempfile::tempdir().unwrap();
        let identity = MemberIdentity::open(dir.path(), MemberId(3)).unwrap();
        assert!(matches!(admission(&identity), Admission::Waits(_)));
        identity.admit().unwrap();
        assert_eq!(admission(&identity), Admission::Admitted);
        let identity = MemberIdentity::open(dir.path(), MemberId(3)).unwrap();
        assert_eq!(admission(&identity), Admission::Admitted);
    }

    #[test]
    fn history_id_survives_restart() {
        let dir = tempfile::tempdir().unwrap();
        let identity = MemberIdentity::open(dir.path(), MemberId(3)).unwrap();
        identity.admit().unwrap();
        assert_eq!(*identity.history().borrow(), None);
        identity.store_history("cluster").unwrap();
        identity.admit().unwrap();
        let identity = MemberIdentity::open(dir.path(), MemberId(3)).unwrap();
        assert_eq!(identity.history().borrow().as_deref(), Some("cluster"));
    }

    #[test]
    fn rejects_directory_of_another_member() {
        let dir = tempfile::tempdir().unwrap();
        MemberIdentity::open(dir.path(), MemberId(3)).unwrap().admit().unwrap();
        let error = MemberIdentity::open(dir.path(), MemberId(4)).unwrap_err().to_string();
        assert!(error.contains("is the directory of API service 3"), "{error}");
    }

    #[test]
    fn admit_does_not_override_refusal() {
        let dir = tempfile::tempdir().unwrap();
        let identity = MemberIdentity::open(dir.path(), MemberId(3)).unwrap();
        identity.refuse("removed".to_owned());
        identity.admit().unwrap();
        assert_eq!(admission(&identity), Admission::Refused("removed".to_owned()));
    }
}
