//! Maps ledger errors to API failures.

use bessemer_domain::{ErrorKind, Invalid, RequestError};
use bessemer_ledger::{
    ChangeError, MemberId, ProposeError, ReadError, SnapshotError, StoreError, WatchError,
};

pub(crate) fn proposing(error: ProposeError) -> RequestError {
    match error {
        ProposeError::NoLeader { .. } => ErrorKind::NoLeader,
        ProposeError::TimedOut { waited } => {
            ErrorKind::TimedOut { operation: "the commit".to_owned(), limit: waited }
        }
        ProposeError::TooLarge { count, count_max, size_bytes, size_bytes_max } => {
            ErrorKind::Invalid(Invalid::new(
                "commands",
                &format!("{count} commands of {size_bytes} bytes"),
                format!("are more than {count_max} commands or {size_bytes_max} bytes; split them"),
            ))
        }
        ProposeError::TooDeep { levels_max } => {
            let reason = format!("have more than {levels_max} levels of objects and lists");
            ErrorKind::Invalid(Invalid::new("commands", "…", reason))
        }
        ProposeError::Stopped { .. } => ErrorKind::Stopping,
    }
    .into()
}

pub(crate) fn reading(error: ReadError) -> RequestError {
    match error {
        ReadError::NoLeader { .. } => ErrorKind::NoLeader,
        ReadError::Stopped { .. } => ErrorKind::Stopping,
    }
    .into()
}

pub(crate) fn snapshotting(error: SnapshotError) -> RequestError {
    match error {
        SnapshotError::TimedOut { waited } => {
            ErrorKind::TimedOut { operation: "the snapshot".to_owned(), limit: waited }
        }
        SnapshotError::Stopped { .. } => ErrorKind::Stopping,
    }
    .into()
}

pub(crate) fn changing(error: ChangeError) -> RequestError {
    let message = error.to_string();
    let ids = |members: Vec<MemberId>| members.into_iter().map(|id| id.0).collect();
    match error {
        ChangeError::Unknown { id, .. } => ErrorKind::MemberNotFound { id: id.0, message },
        ChangeError::Address { address } => {
            ErrorKind::Invalid(Invalid::new("address", &address, "is not of the form HOST:PORT"))
        }
        ChangeError::Taken { holder, held, .. } => {
            ErrorKind::MemberTaken { holder: holder.0, address: held, message }
        }
        ChangeError::Learner { id } => ErrorKind::MemberNotReady { id: id.0, lag: None, message },
        ChangeError::Behind { id, lag, .. } => ErrorKind::MemberNotReady { id: id.0, lag, message },
        ChangeError::LastVoter { .. } => {
            ErrorKind::QuorumAtRisk { up: Vec::new(), down: Vec::new(), message }
        }
        ChangeError::Quorum { up, down, .. } => {
            ErrorKind::QuorumAtRisk { up: ids(up), down: ids(down), message }
        }
        ChangeError::TimedOut { .. } => ErrorKind::ChangeUnfinished { message },
        ChangeError::Stopped { .. } => ErrorKind::Stopping,
    }
    .into()
}

/// The details are for the operator of this member, not for the caller.
pub(crate) fn loading(error: StoreError) -> RequestError {
    if !matches!(error, StoreError::Dropped { .. }) {
        tracing::error!(%error, "stored events cannot be read");
    }
    match error {
        StoreError::Dropped { after, first } => ErrorKind::EventsDropped {
            what: format!("the first events after revision {after}"),
            first: first.0,
        },
        StoreError::Io { .. } => ErrorKind::Stored { what: "the disk failed".to_owned() },
        StoreError::Corrupt { record, .. } => {
            ErrorKind::Stored { what: format!("{record} is corrupt") }
        }
    }
    .into()
}

pub(crate) fn watching(error: WatchError) -> RequestError {
    match error {
        WatchError::Store(error) => loading(error),
        WatchError::Stopped { .. } => ErrorKind::Stopping.into(),
    }
}
