//! The state of a qualification: it runs checks, follows orders, and keeps their evidence.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::time::{Duration, Instant};

use bessemer_client::{Client, Goal, WaitError, WaitOptions};
use bessemer_proto::{message, v1};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::archive::Evidence;
use super::interrupts::{Interrupts, note};
use super::options::{Inputs, Qualify};
use super::report::{Check, Outcome, Report, Row};
use super::services::NODE;
use crate::commands::node::steps;
use crate::failure::Failure;
use crate::output::quantity;

/// As in `MiB`.
const UNIT_CHARACTERS_MAX: usize = 3;

/// The interval of progress lines that differ only in their figures.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// The interval of reminders while the progress stays the same.
const REMINDER_INTERVAL: Duration = Duration::from_secs(120);

/// A check's value, and the text for its row.
pub(super) type Checked<T> = Result<(T, String), Failure>;

pub(super) struct Run<'a> {
    pub(super) options: &'a Qualify,
    pub(super) inputs: Inputs,
    pub(super) interrupts: Interrupts,
    pub(super) report: RefCell<Report>,
    pub(super) evidence: RefCell<Evidence>,
    /// The latest progress of the running check.
    progress: RefCell<String>,
    /// The order of that check may still run, so no further one starts.
    has_timed_out: Cell<bool>,
}

impl<'a> Run<'a> {
    pub(super) fn new(options: &'a Qualify, inputs: Inputs, interrupts: Interrupts) -> Self {
        let report = RefCell::new(Report::new(options.level()));
        let evidence = RefCell::new(Evidence::default());
        Self {
            options,
            inputs,
            interrupts,
            report,
            evidence,
            progress: RefCell::default(),
            has_timed_out: Cell::new(false),
        }
    }

    pub(super) fn finish(self) -> (Report, Evidence) {
        let mut report = self.report.into_inner();
        report.interrupted = self.interrupts.stop.is_cancelled();
        report.explain_omissions();
        report.redact();
        let mut evidence = self.evidence.into_inner();
        evidence.private = json!({
            "driver_info": self.inputs.driver_info,
            "network_data": self.inputs.network_data,
            "serial_numbers": [self.options.reboot, self.options.overwrite],
            "url": format!("https://{}", self.options.bmc.rsplit("://").next().unwrap_or_default()),
            "hostname": std::fs::read_to_string("/proc/sys/kernel/hostname").ok(),
            "username": std::env::var("SUDO_USER").or_else(|_| std::env::var("USER")).ok(),
        });
        (report, evidence)
    }

    /// Runs a check and records its row. `None` if it fails or is interrupted.
    pub(super) fn check<T>(
        &self,
        check: Check,
        work: impl Future<Output = Checked<T>>,
    ) -> impl Future<Output = Option<T>> {
        let work = Box::pin(work);
        let limit = self.options.timeout.filter(|_| check != Check::Erasure);
        self.check_until(&self.interrupts.stop, check, async move {
            let Some(limit) = limit else { return work.await };
            tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err(self.time_out(limit)))
        })
    }

    fn time_out(&self, limit: Duration) -> Failure {
        self.has_timed_out.set(true);
        let cause = format!("not done within --timeout {}", quantity::duration(limit));
        match self.progress.take() {
            progress if progress.is_empty() => Failure::failed(cause),
            progress => Failure::failed(format!("{cause}; {progress}{}", self.networks())),
        }
    }

    /// A cause that the conductor cannot see, for a first boot whose agent does not call back.
    fn networks(&self) -> &'static str {
        let is_booting = self.result(Check::Shutdown) == Outcome::Ok
            && self.result(Check::AgentBoot) == Outcome::NotRun;
        if is_booting && self.options.bmc_address.is_none() {
            ". If the machine and its BMC are on separate networks, give --address and --bmc-address"
        } else {
            ""
        }
    }

    pub(super) const fn has_timed_out(&self) -> bool {
        self.has_timed_out.get()
    }

    /// As [`Self::check`], for work that ends early only with `end`.
    pub(super) async fn check_until<T>(
        &self,
        end: &CancellationToken,
        check: Check,
        work: impl Future<Output = Checked<T>>,
    ) -> Option<T> {
        if self.interrupts.stop.is_cancelled() || self.has_timed_out.get() {
            return None;
        }
        note(&format!("checking: {}", check.name()));
        self.progress.take();
        let started = Instant::now();
        let (value, result, detail) = match end.run_until_cancelled(work).await {
            Some(Ok((value, detail))) => (Some(value), Outcome::Ok, detail),
            Some(Err(failure)) => (None, Outcome::Failed, failure.message().to_owned()),
            None => (None, Outcome::Interrupted, self.progress.take()),
        };
        let seconds = Some(started.elapsed().as_secs_f64());
        self.report.borrow_mut().record(Row { check, result, seconds, detail });
        value
    }

    /// Records a check that another one has decided.
    pub(super) fn record(&self, check: Check, result: Outcome, detail: impl Into<String>) {
        self.report.borrow_mut().record(Row {
            check,
            result,
            seconds: None,
            detail: detail.into(),
        });
    }

    pub(super) fn result(&self, check: Check) -> Outcome {
        self.report.borrow().result(check)
    }

    pub(super) fn add_note(&self, text: String) {
        let notes = &mut self.report.borrow_mut().notes;
        if !notes.contains(&text) {
            notes.push(text);
        }
    }

    pub(super) fn attach(&self, name: &'static str, document: Value) {
        self.evidence.borrow_mut().documents.insert(name, document);
    }

    /// Waits for the order to which `node` is the response.
    pub(super) async fn follow(
        &self,
        client: &Client,
        node: v1::Node,
        goal: Goal,
    ) -> Result<v1::Node, Failure> {
        let status = node.status.clone().unwrap_or_default();
        let has_plan = !status.target_provision_state.is_empty();
        self.evidence.borrow_mut().logs.extend(status.operation.map(|it| (*it, Vec::new())));
        let mut shown = (String::new(), Instant::now());
        let show = |node: &v1::Node| {
            let Some(line) = progress(node) else { return };
            let is_due = shown.1.elapsed() >= PROGRESS_INTERVAL;
            if has_other_words(&line, &shown.0) || (is_due && line != shown.0) {
                note(&format!("  {line}"));
                shown = (line.clone(), Instant::now());
            } else if shown.1.elapsed() >= REMINDER_INTERVAL {
                note(&format!(
                    "  no change for {}{}",
                    quantity::duration(REMINDER_INTERVAL),
                    self.networks()
                ));
                shown.1 = Instant::now();
            }
            self.progress.replace(line);
        };
        let (node, error) =
            match Box::pin(client.wait_for(node, &goal, WaitOptions::default(), show)).await {
                Ok(node) => (node, None),
                Err(WaitError::Failed { node, message }) => (*node, Some(message)),
                Err(error) => return Err(Failure::failed(error.to_string())),
            };
        let status = node.status.clone().unwrap_or_default();
        status
            .plan
            .iter()
            .filter(|_| has_plan)
            .flat_map(|it| &it.steps)
            .for_each(|it| self.add_step(it));
        status.warnings.into_iter().for_each(|it| self.add_note(it));
        match error {
            None => Ok(node),
            Some(message) if status.failure_reason.is_empty() => Err(Failure::failed(message)),
            Some(message) => Err(Failure::failed(format!("{}: {message}", status.failure_reason))),
        }
    }

    fn add_step(&self, step: &v1::Step) {
        let took = quantity::between(step.started_at.as_ref(), step.finished_at.as_ref());
        self.report.borrow_mut().steps.extend(took.map(|it| (step.name.clone(), it.as_secs_f64())));
        step.notes.iter().for_each(|it| self.add_note(format!("{}: {it}", step.name)));
    }

    /// Adds the log lines that are new. A conductor that stops loses its own.
    pub(super) async fn collect_logs(&self, client: &Client) {
        let ids: Vec<_> = self.evidence.borrow().logs.iter().map(|it| it.0.id.clone()).collect();
        for (index, operation) in ids.into_iter().enumerate() {
            let request = message!(v1::GetNodeLogsRequest { node: NODE.to_owned(), operation });
            match client.get_node_logs(request).await {
                Ok(mut logs) => {
                    let kept = &mut self.evidence.borrow_mut().logs[index].1;
                    let known: HashSet<_> = kept.iter().map(|it| (it.at, &it.text)).collect();
                    logs.lines.retain(|it| !known.contains(&(it.at, &it.text)));
                    kept.extend(logs.lines);
                }
                Err(error) => return self.add_note(format!("the logs are incomplete: {error}")),
            }
        }
    }
}

/// A line on the progress of the running step.
fn progress(node: &v1::Node) -> Option<String> {
    let status = node.status.as_ref()?;
    let waiting = status.waiting_on.as_ref().filter(|it| it.until.is_some())?;
    let step = match steps::running(status) {
        Some(step) => step.name.clone(),
        None if status.target_provision_state.is_empty() => "power".to_owned(),
        None => return None,
    };
    let mut parts = vec![steps::plain(node).figures];
    for part in [&waiting.boot_progress, &waiting.retried_error] {
        parts.extend((!parts[0].contains(part)).then(|| part.clone()));
    }
    Some(format!("{step}: {}", parts.join("; ")))
}

/// Whether two lines differ in more than their figures and units.
fn has_other_words(line: &str, other: &str) -> bool {
    let words = |text: &str| {
        let all = text.split(|it: char| !it.is_alphabetic());
        all.filter(|it| it.len() > UNIT_CHARACTERS_MAX).map(str::to_owned).collect::<Vec<_>>()
    };
    words(line) != words(other)
}
