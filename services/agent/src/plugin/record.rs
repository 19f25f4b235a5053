//! Records the state of plug-in steps, so that a restarted agent neither repeats a step nor loses
//! its result. Like all agent state, the records are lost at power-off.

use std::io;
use std::path::{Path, PathBuf};

use bessemer_wire::format_version::Versioned;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The recorded state of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum Record {
    /// Started, with an unknown outcome.
    Begun {
        process: Option<Running>,
    },
    Succeeded {
        result: Map<String, Value>,
    },
    Failed {
        message: String,
    },
}

/// Identifies a process despite PID reuse.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Running {
    pid: i32,
    /// Field 22 of `/proc/PID/stat`: the start time.
    started_ticks: u64,
}

impl Running {
    /// Returns `None` if the process does not exist.
    pub(super) fn of(pid: u32) -> Option<Self> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The name, which comes second, may hold anything.
        let (_, rest) = stat.rsplit_once(") ")?;
        let started_ticks = rest.split(' ').nth(19)?.parse().ok()?;
        Some(Self { pid: i32::try_from(pid).ok()?, started_ticks })
    }

    /// Kills its group, if it still runs.
    pub(super) fn kill(&self) {
        let now = u32::try_from(self.pid).ok().and_then(Self::of);
        if now.as_ref() == Some(self)
            && let Some(group) = Pid::from_raw(self.pid)
        {
            kill_process_group(group, Signal::KILL).ok();
        }
    }
}

/// The file that holds a step's record.
#[derive(Debug)]
pub(super) struct RecordFile {
    path: PathBuf,
}

impl RecordFile {
    /// The record of a task.
    pub(super) fn new(state_dir: &Path, task_id: &str) -> Self {
        let path = state_dir.join("steps").join(task_id.replace('/', "-")).with_extension("json");
        Self { path }
    }

    pub(super) fn read(&self) -> io::Result<Option<Record>> {
        match std::fs::read(&self.path) {
            Ok(bytes) => Ok(Some(serde_json::from_slice::<Versioned<Record>>(&bytes)?.content)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces the record atomically.
    pub(super) fn write(&self, record: &Record) -> io::Result<()> {
        if let Some(directory) = self.path.parent() {
            std::fs::create_dir_all(directory)?;
        }
        let bytes = serde_json::to_vec(&Versioned::new(record))?;
        bessemer_runtime::private_file::replace(&self.path, &bytes)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_last_written_record() {
        let home = tempfile::tempdir().unwrap();
        let file = RecordFile::new(home.path(), "plan/4");
        assert_eq!(file.read().unwrap(), None);
        let records = [
            Record::Begun { process: Running::of(std::process::id()) },
            Record::Succeeded { result: Map::new() },
            Record::Failed { message: "no card".to_owned() },
        ];
        for record in records {
            file.write(&record).unwrap();
            assert_eq!(file.read().unwrap(), Some(record));
        }
        assert_eq!(RecordFile::new(home.path(), "plan/5").read().unwrap(), None);
    }

    #[test]
    fn kill_spares_reused_pid() {
        let mut child = std::process::Command::new("/bin/sleep").arg("1000").spawn().unwrap();
        let own = Running::of(child.id()).unwrap();
        // A different start time means a reused PID, which must not be killed.
        Running { started_ticks: own.started_ticks + 1, ..own }.kill();
        assert!(child.try_wait().unwrap().is_none());
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(Running::of(child.id()), None);
    }
}
