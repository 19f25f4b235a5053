//! The logs of operations: steps, BMC requests, and the lines of agents, kernels and consoles.
//!
//! A line goes to the log of the plan or power request that its node is running. The console of a
//! deployed system has a log of its own. Logs are soft state: they are kept here, within limits, and
//! never enter the ledger.

mod files;
mod index;
mod lines;
mod service;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::Timestamp;
use bessemer_domain::model::ids::{NodeId, PlanId};
use bessemer_domain::node::Node;
use bessemer_hardware::Exchange;
use bessemer_image::permit::masked;
use bessemer_proto::v1::AgentLogLine;
use bessemer_wire::mask::MASK;
use bessemer_wire::redact;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::index::{Index, Key, Kind};
use self::lines::Line;

pub(crate) use self::lines::Source;
use crate::cluster::replica::Replica;
use crate::config::LogsConfig;

/// A conductor that is killed loses the lines of this long.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// A stuck disk must not keep a failure from being reported.
const SAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The work that a log is of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Work {
    Plan(PlanId),
    Power(Timestamp),
}

impl Work {
    /// With a time of the ledger at which it was running.
    fn of(node: &Node) -> Option<(Self, Timestamp)> {
        match (node.current_step(), &node.power.request) {
            (Some((plan, ..)), _) => Some((Self::Plan(plan.id), node.provision.since)),
            (None, Some(request)) => Some((Self::Power(request.since), request.since)),
            (None, None) => None,
        }
    }
}

#[derive(Debug)]
struct Current {
    work: Work,
    key: Key,
    /// The secret arguments of the plan's steps. An agent masks only a step's own output.
    secrets: Vec<String>,
}

#[derive(Debug, Default)]
struct Store {
    index: Index,
    current: HashMap<NodeId, Current>,
    /// The log to which each node's console goes.
    consoles: HashMap<NodeId, Key>,
    position: u64,
}

struct Shared {
    config: LogsConfig,
    replica: Replica,
    store: Mutex<Store>,
    /// Held while files are written, so that an older content never replaces a newer one.
    saving: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone)]
pub(crate) struct Logs(Arc<Shared>);

/// The logs that an earlier run has left.
#[derive(Debug)]
pub(crate) struct SavedLogs(LogsConfig, Index);

impl SavedLogs {
    pub(crate) fn open(config: &LogsConfig) -> io::Result<Self> {
        let index = config.dir.as_deref().map(files::open).transpose()?;
        Ok(Self(config.clone(), index.unwrap_or_default()))
    }
}

impl Logs {
    pub(crate) fn new(SavedLogs(config, index): SavedLogs, replica: Replica) -> Self {
        let store = Mutex::new(Store { index, ..Store::default() });
        Self(Arc::new(Shared { config, replica, store, saving: Arc::default() }))
    }

    /// Adds a line, if the node runs a plan or a power request.
    pub(crate) fn append(&self, node: NodeId, source: Source, text: &str) {
        self.append_aged(node, source, Duration::ZERO, text);
    }

    pub(crate) fn append_from_agent(&self, node: NodeId, lines: Vec<AgentLogLine>) {
        for line in lines {
            let source = if line.is_kernel { Source::Kernel } else { Source::Agent };
            self.append_aged(
                node,
                source,
                Duration::from_millis(line.age_milliseconds),
                &line.text,
            );
        }
    }

    pub(crate) fn append_exchange(&self, node: NodeId, exchange: &Exchange<'_>) {
        let Exchange { request, result, elapsed, .. } = exchange;
        self.append(
            node,
            Source::Bmc,
            &format!("{request}: {result} ({} ms)", elapsed.as_millis()),
        );
    }

    fn append_aged(&self, node: NodeId, source: Source, age: Duration, text: &str) {
        let now = now_micros();
        let at_micros = now.saturating_sub(u64::try_from(age.as_micros()).unwrap_or(0));
        self.with_current(node, |current, index, position| {
            let secrets = current.secrets.iter();
            let text = secrets.fold(text.to_owned(), |text, secret| text.replace(secret, MASK));
            index.push(current.key, line(position, at_micros, source, &text), now);
        });
    }

    /// Adds a line to the console log that began at `since`.
    pub(crate) fn append_to_console(&self, node: NodeId, since: Timestamp, text: &str) {
        let now = now_micros();
        let Store { index, consoles, position, .. } = &mut *self.store();
        *position = now.max(*position + 1);
        let new = Key { node, since: since.as_micros(), kind: Kind::Console, first: *position };
        let key = consoles.entry(node).or_insert(new);
        if key.since != new.since {
            *key = new;
        }
        index.push(*key, line(*position, now, Source::Console, text), now);
    }

    /// Masks these texts in the later lines of the node's current log.
    pub(crate) fn hide(&self, node: NodeId, secrets: Vec<String>) {
        self.with_current(node, |current, _, _| {
            current.secrets.extend(secrets);
            // The longest first, because one may contain another.
            current.secrets.sort_by(|a, b| b.len().cmp(&a.len()).then_with(|| a.cmp(b)));
            current.secrets.dedup();
        });
    }

    fn with_current(&self, node: NodeId, change: impl FnOnce(&mut Current, &mut Index, u64)) {
        let Some((work, since)) = self.0.replica.look(|state| Work::of(state.node(node)?)) else {
            return;
        };
        let Store { index, current, position, .. } = &mut *self.store();
        *position = now_micros().max(*position + 1);
        let kind = if matches!(work, Work::Plan(_)) { Kind::Plan } else { Kind::Power };
        let key = Key { node, since: since.as_micros(), kind, first: *position };
        let new = || Current { work, key, secrets: Vec::new() };
        let current = current.entry(node).or_insert_with(new);
        if current.work != work {
            *current = new();
        }
        change(current, index, *position);
    }

    /// Adds the failure to the node's log, and saves that before the machine is powered off.
    pub(crate) async fn save_failure(&self, node: NodeId, text: &str) {
        self.append(node, Source::Conductor, text);
        self.with_current(node, |current, index, _| {
            index.0.entry(current.key).and_modify(|entry| entry.has_failed = true);
        });
        timeout(SAVE_TIMEOUT, self.save(Some(node))).await.ok();
    }

    /// Saves and deletes logs until the conductor stops.
    pub(crate) async fn maintain(self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            timeout(SAVE_INTERVAL, stop.cancelled()).await.ok();
            timeout(SAVE_TIMEOUT, self.save(None)).await.ok();
        }
    }

    /// Writes the unsaved logs of one node; or those of all, and then applies the limits.
    async fn save(&self, node: Option<NodeId>) {
        let saving = Arc::clone(&self.0.saving).lock_owned().await;
        let logs = self.clone();
        let save = move || {
            logs.write_files(node);
            if node.is_none() {
                logs.prune();
            }
            drop(saving);
        };
        if self.0.config.dir.is_some() {
            spawn_blocking(save).await.ok();
        } else {
            save();
        }
    }

    fn write_files(&self, node: Option<NodeId>) {
        let Some(dir) = &self.0.config.dir else { return };
        let is_due = |key: &Key| node.is_none_or(|node| node == key.node);
        let unsaved: Vec<_> = {
            let store = self.store();
            store
                .index
                .0
                .iter()
                .filter(|it| it.1.is_unsaved && is_due(it.0))
                .map(|it| *it.0)
                .collect()
        };
        for key in unsaved {
            let content = self.store().index.0.get_mut(&key).and_then(|entry| {
                entry.is_unsaved = false;
                Some((entry.has_failed, entry.lines.as_ref()?.to_vec()))
            });
            let Some((has_failed, lines)) = content else { continue };
            if let Err(error) = files::write(dir, &key, has_failed, &lines) {
                tracing::warn!(dir = %dir.display(), %error, "cannot save the log of an operation");
                // The log stays in memory, and is saved again later.
                self.store().index.0.entry(key).and_modify(|entry| entry.is_unsaved = true);
                return;
            }
        }
    }

    fn prune(&self) {
        let config = &self.0.config;
        let removed = {
            let Store { index, current, consoles, .. } = &mut *self.store();
            let state = self.0.replica.state();
            current.retain(|node, it| {
                state.node(*node).and_then(Work::of).is_some_and(|(work, _)| work == it.work)
            });
            let since = |node| state.console_log_since(node).map(Timestamp::as_micros);
            consoles.retain(|node, key| since(*node) == Some(key.since));
            // Nobody can read the console of an earlier system or tenant.
            let has_ended = |key: &Key| {
                key.kind == Kind::Console
                    && state.node(key.node).is_some()
                    && since(key.node) != Some(key.since)
            };
            let mut removed =
                Vec::from_iter(index.0.extract_if(.., |key, _| has_ended(key)).map(|it| it.0));
            for (key, entry) in &mut index.0 {
                let is_current = current.get(&key.node).is_some_and(|it| it.key == *key)
                    || consoles.get(&key.node) == Some(key);
                entry.lines.take_if(|_| !entry.is_unsaved && !is_current);
            }
            removed.extend(index.prune(now_micros(), config.age_max(), config.bytes_max()));
            removed
        };
        if let Some(dir) = &config.dir {
            removed.iter().for_each(|key| files::remove(dir, key));
        }
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.0.store.lock()
    }
}

fn line(position: u64, at_micros: u64, source: Source, text: &str) -> Line {
    Line { position, at_micros, source, text: lines::printable(&redact::text(&masked(text))) }
}

fn now_micros() -> u64 {
    Timestamp::from(bessemer_runtime::clock::now()).as_micros()
}
