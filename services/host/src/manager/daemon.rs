//! A program that the manager keeps running: as a systemd unit, or else as its child.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::Error;
use crate::systemd::systemctl;

/// A program that has not stayed up for this long after its start has failed.
const START_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Daemon {
    unit: Option<&'static str>,
    program: &'static str,
    arguments: Vec<String>,
    child: Option<Child>,
    /// Whether the manager has stopped it.
    is_stopped: bool,
    /// Its process at the previous check.
    pid: Option<u32>,
    down_since: Option<Instant>,
}

impl Daemon {
    pub(super) fn new(
        unit: Option<&'static str>,
        program: &'static str,
        arguments: &[&str],
    ) -> Self {
        let arguments = arguments.iter().map(|it| (*it).to_owned()).collect();
        Self {
            unit,
            program,
            arguments,
            child: None,
            is_stopped: false,
            pid: None,
            down_since: None,
        }
    }

    /// Starts it if necessary. Returns whether the same process has run since the previous call.
    pub(super) fn ensure(&mut self) -> Result<bool, Error> {
        let pid = match self.unit {
            Some(unit) => self.ensure_unit(unit)?,
            None => Some(self.ensure_child()?),
        };
        if std::mem::replace(&mut self.pid, pid) == pid && pid.is_some() {
            self.down_since = None;
            return Ok(true);
        }
        if self.down_since.get_or_insert_with(Instant::now).elapsed() < START_TIMEOUT {
            return Ok(false);
        }
        let log = self.unit.map_or_else(
            || "the output of `bessemer serve`".to_owned(),
            |unit| format!("`journalctl -u {unit}`"),
        );
        Err(Error::Exits { program: self.program, log })
    }

    pub(super) fn is_disabled(&self) -> bool {
        self.unit.is_some_and(|unit| systemctl(&["is-enabled", unit]).is_err())
    }

    fn ensure_unit(&mut self, unit: &str) -> Result<Option<u32>, Error> {
        // Never enabled: a host that was replaced while it was down must not serve when it boots.
        self.is_stopped = false;
        if self.pid.is_none() {
            systemctl(&["start", unit])?;
        }
        let is_alive = |pid: &u32| std::path::Path::new(&format!("/proc/{pid}")).exists();
        if let Some(pid) = self.pid.filter(is_alive) {
            return Ok(Some(pid));
        }
        Ok(systemctl(&["show", "--value", "--property=MainPID", unit])?
            .parse()
            .ok()
            .filter(|pid| *pid != 0))
    }

    fn ensure_child(&mut self) -> Result<u32, Error> {
        if let Some(child) = &mut self.child
            && matches!(child.try_wait(), Ok(None))
        {
            return Ok(child.id());
        }
        // The shell ends the program when this process closes its input, even by being killed.
        // A program that hangs is killed five seconds later.
        let script = r#"exec 3<&0; (read -r _ <&3; trap '' TERM; kill 0
            for _ in $(seq 50); do kill -0 $$ || exit; sleep 0.1; done; kill -9 0) >&- 2>&- &
            exec "$@" 3<&-"#;
        self.end_child();
        let mut shell = Command::new("/bin/sh");
        std::os::unix::process::CommandExt::process_group(&mut shell, 0);
        let child = shell
            .args(["-c", script, "sh", self.program])
            .args(&self.arguments)
            .stdin(Stdio::piped())
            .spawn()
            .map_err(Error::file("start", self.program.as_ref()))?;
        Ok(self.child.insert(child).id())
    }

    fn end_child(&mut self) {
        // `wait` closes its input first.
        if let Some(mut child) = self.child.take() {
            child.wait().ok();
        }
    }

    pub(super) fn stop(&mut self) -> Result<(), Error> {
        self.end_child();
        if let Some(unit) = self.unit.filter(|_| !self.is_stopped) {
            systemctl(&["disable", "--now", unit])?;
        }
        self.is_stopped = true;
        self.pid = None;
        self.down_since = None;
        Ok(())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.end_child();
    }
}
