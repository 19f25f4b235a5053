//! The result of a qualification, and its page.

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use strum::IntoStaticStr;

use super::disk_summary::DiskSummary;
use crate::failure::Failure;
use crate::output::{Table, fields, quantity};

/// The version of `report.json` and of the archive's layout.
const FORMAT: u32 = 1;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(super) enum Level {
    #[default]
    Read,
    Boot,
    Deploy,
    Erase,
}

macro_rules! checks {
    ($($variant:ident = $name:literal, $level:ident $(, needs $needed:ident)?;)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
        pub(super) enum Check {
            $(#[serde(rename = $name)] $variant,)+
        }

        impl Check {
            /// Each check in order, with its level and the check without which it cannot run.
            const ALL: &[(Self, Level, &[Self])] =
                &[$((Self::$variant, Level::$level, &[$(Self::$needed)?])),+];

            pub(super) const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

checks! {
    Probe = "probe", Read;
    Recording = "recording", Read, needs Probe;
    Services = "services", Read, needs Probe;
    Enrollment = "enrollment", Read, needs Services;
    Inspection = "BMC inspection", Read, needs Enrollment;
    Sensors = "sensors", Read, needs Enrollment;
    SavedState = "saved state", Boot, needs Enrollment;
    BootSetup = "boot setup", Boot, needs SavedState;
    Shutdown = "shutdown", Boot, needs BootSetup;
    AgentBoot = "agent boot", Boot, needs Shutdown;
    Console = "console", Boot, needs AgentBoot;
    Survey = "survey", Boot, needs AgentBoot;
    Disk = "disk protection", Deploy, needs AgentBoot;
    Deployment = "deployment", Deploy, needs Disk;
    Restart = "conductor restart", Deploy, needs Deployment;
    ReadBack = "read-back", Deploy, needs Deployment;
    Erasure = "erasure", Erase, needs Disk;
    PowerOff = "power-off", Boot, needs AgentBoot;
    Restoration = "restoration", Boot, needs SavedState;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    Ok,
    Failed,
    /// The BMC lacks something that deployments do not need.
    NotOffered,
    Interrupted,
    NotRun,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct Row {
    pub(super) check: Check,
    pub(super) result: Outcome,
    pub(super) seconds: Option<f64>,
    pub(super) detail: String,
}

#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct Report {
    format: u32,
    version: &'static str,
    level: Level,
    pub(super) model: String,
    pub(super) serial_number: String,
    pub(super) bmc_version: String,
    checks: Vec<Row>,
    pub(super) interrupted: bool,
    /// The operations that the BMC advertises. Most of them are not tried.
    pub(super) advertised: Vec<&'static str>,
    pub(super) not_offered: Vec<String>,
    /// The name and seconds of each step of the orders.
    pub(super) steps: Vec<(String, f64)>,
    pub(super) disks: Vec<DiskSummary>,
    pub(super) notes: Vec<String>,
    pub(super) not_restored: Vec<String>,
    pub(super) settings: Vec<String>,
    pub(super) next: Option<Next>,
    pub(super) archive: Option<PathBuf>,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct Next {
    pub(super) effect: String,
    pub(super) command: String,
}

impl Report {
    pub(super) fn new(level: Level) -> Self {
        let row =
            |check| Row { check, result: Outcome::NotRun, seconds: None, detail: String::new() };
        let checks = Check::ALL.iter().filter(|it| it.1 <= level).map(|it| row(it.0)).collect();
        Self {
            format: FORMAT,
            version: env!("CARGO_PKG_VERSION"),
            level,
            checks,
            ..Self::default()
        }
    }

    pub(super) fn record(&mut self, row: Row) {
        if let Some(place) = self.checks.iter_mut().find(|it| it.check == row.check) {
            *place = row;
        }
    }

    pub(super) fn row(&self, check: Check) -> Option<&Row> {
        self.checks.iter().find(|it| it.check == check)
    }

    pub(super) fn result(&self, check: Check) -> Outcome {
        self.row(check).map_or(Outcome::NotRun, |it| it.result)
    }

    /// Gives the reason for each check that has not run.
    pub(super) fn explain_omissions(&mut self) {
        for index in 0..self.checks.len() {
            if self.checks[index].result == Outcome::NotRun {
                let cause = self.failure_before(self.checks[index].check);
                let other = if self.interrupted { "interrupted" } else { "after --timeout" };
                self.checks[index].detail =
                    cause.map_or_else(|| other.into(), |it| format!("needs: {}", it.name()));
            }
        }
    }

    fn failure_before(&self, check: Check) -> Option<Check> {
        let needed = *Check::ALL.iter().find(|it| it.0 == check)?.2.first()?;
        if self.result(needed) == Outcome::Failed {
            Some(needed)
        } else {
            self.failure_before(needed)
        }
    }

    /// A BMC's error can quote the URL of a medium, with its password.
    pub(super) fn redact(&mut self) {
        let details = self.checks.iter_mut().map(|it| &mut it.detail);
        for text in details.chain(&mut self.not_restored).chain(&mut self.notes) {
            *text = bessemer_wire::redact::text(text);
        }
    }

    /// A copy without this host's paths.
    pub(super) fn for_archive(&self) -> Self {
        Self { next: None, archive: None, ..self.clone() }
    }

    pub(super) fn verdict(&self) -> Result<(), Failure> {
        let failed = self.checks.iter().filter(|it| it.result == Outcome::Failed);
        let failed: Vec<_> = failed.map(|it| it.check.name()).collect();
        if !failed.is_empty() {
            return Err(Failure::failed(format!("failed: {}", failed.join(", "))));
        }
        if self.interrupted || self.checks.iter().any(|it| it.result == Outcome::NotRun) {
            return Err(Failure::failed("interrupted"));
        }
        Ok(())
    }

    /// The row for the manual's table "Run on hardware".
    pub(super) fn table_row(&self) -> String {
        let Self { model, bmc_version, version, level, .. } = self;
        let boot = self.row(Check::AgentBoot).filter(|it| it.result == Outcome::Ok);
        let boot = boot.and_then(|it| it.seconds).map_or_else(|| "–".to_owned(), time);
        let level = level.into_str();
        format!("| {model} | {bmc_version} | {version} | {level} | {boot} | {} |\n", self.summary())
    }

    fn summary(&self) -> String {
        self.verdict().map_or_else(|it| it.message().to_owned(), |()| "passed".to_owned())
    }

    pub(super) fn page(&self) -> String {
        let mut parts = vec![
            fields(&[
                ("Machine", self.model.clone()),
                ("Serial number", self.serial_number.clone()),
                ("BMC", self.bmc_version.clone()),
                ("Level", format!("{}, with Bessemer {}", self.level.into_str(), self.version)),
                ("Result", self.summary()),
            ]),
            self.check_table(),
            self.disk_table(),
        ];
        let slow = self.steps.iter().filter(|(_, seconds)| *seconds >= 1.0);
        let slow: Vec<_> =
            slow.map(|(name, seconds)| format!("{name} {}", time(*seconds))).collect();
        let archive =
            self.archive.as_ref().map(|it| format!("{} (not sent anywhere)", it.display()));
        let mut lists = vec![
            ("NOT RESTORED", self.not_restored.join("\n")),
            ("Advertised", self.advertised.join(", ")),
            ("Not offered", self.not_offered.join("\n")),
            (
                "Steps over 1 s",
                slow.chunks(3).map(|it| it.join(", ")).collect::<Vec<_>>().join(",\n"),
            ),
            ("Notes", self.notes.join("\n")),
            ("Settings", self.settings.join("\n")),
            ("Archive", archive.unwrap_or_default()),
        ];
        lists.retain(|(_, text)| !text.is_empty());
        parts.push(fields(&lists));
        parts.extend(self.next.iter().map(|it| format!("{}\n\n    {}\n", it.effect, it.command)));
        parts.retain(|it| !it.is_empty());
        parts.join("\n")
    }

    fn check_table(&self) -> String {
        let mut table = Table::new(["CHECK", "RESULT", "TIME", "DETAIL"]);
        for row in &self.checks {
            let result = match row.result {
                Outcome::Ok => "ok",
                Outcome::Failed => "FAILED",
                Outcome::NotOffered => "not offered",
                Outcome::Interrupted => "interrupted",
                Outcome::NotRun => "not run",
            };
            let seconds = row.seconds.map(time).unwrap_or_default();
            table.row(vec![row.check.name().into(), result.into(), seconds, row.detail.clone()]);
        }
        table.render()
    }

    fn disk_table(&self) -> String {
        let mut table = Table::new(["DISK SERIAL", "SIZE", "MODEL", "CONTENTS FOUND"]);
        for disk in self.disks.iter().cloned() {
            let obstacle = disk.obstacle.map(|it| format!(" (not for this test: it {it})"));
            let contents = disk.contents + &obstacle.unwrap_or_default();
            table.row(vec![disk.serial, quantity::bytes(disk.size_bytes), disk.model, contents]);
        }
        if self.disks.is_empty() { String::new() } else { table.render() }
    }
}

fn time(seconds: f64) -> String {
    quantity::duration(Duration::from_secs_f64(seconds))
}
