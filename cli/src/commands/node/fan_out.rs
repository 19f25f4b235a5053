//! Sends a request for each selected node, shows their combined progress, and reports failures per
//! node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bessemer_client::Goal;
use bessemer_proto::v1::Node;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::columns::NODES;
use super::selection::{Batch, REQUESTS_MAX, SelectedNodes, Selection};
use super::steps;
use super::wait::{
    POLL_INTERVAL, follow, is_awaited, print_warnings, request_warnings, settle,
    with_warning_hints, with_warnings,
};
use crate::arguments::{Mutation, Version, Wait};
use crate::failure::{Exit, Failure};
use crate::output::quantity;
use crate::progress::{Plain, Screen};
use crate::session::Session;

const DRAW_INTERVAL: Duration = Duration::from_millis(200);

/// The poll interval grows by this much per node.
const POLL_INTERVAL_EACH: Duration = Duration::from_millis(2);

/// Maximum number of nodes with a progress line of their own; the rest are only counted.
const DRAWN_MAX: usize = 16;

/// Options of the commands that start an operation.
#[derive(Debug, clap::Args)]
pub(crate) struct Verb {
    #[command(flatten)]
    pub(super) change: Change,
    #[command(flatten)]
    pub(super) wait: Wait,
}

/// Options of all commands that change nodes.
#[derive(Debug, clap::Args)]
pub(crate) struct Change {
    #[command(flatten)]
    pub(super) selection: Selection,
    #[command(flatten)]
    version: Version,
    #[command(flatten)]
    mutation: Mutation,
}

/// The request fields that differ per node.
#[derive(Debug, Clone)]
pub(super) struct NodeRequest {
    pub(super) node: String,
    pub(super) command_id: String,
    pub(super) version: u64,
}

impl Verb {
    /// Calls `ask` for each selected node, and waits if `--wait` is given. `ask` returns the node
    /// and the goal to wait for.
    pub(super) async fn each(
        &self,
        session: &Session,
        ask: impl AsyncFn(NodeRequest) -> Result<(Node, Goal), Failure>,
    ) -> Result<(), Failure> {
        Box::pin(self.each_of(session, self.change.meant(session).await?, ask)).await
    }

    /// Like [`Self::each`], for a selection that is already resolved.
    pub(super) async fn each_of(
        &self,
        session: &Session,
        meant: Option<SelectedNodes>,
        ask: impl AsyncFn(NodeRequest) -> Result<(Node, Goal), Failure>,
    ) -> Result<(), Failure> {
        match meant {
            None => Ok(()),
            Some(SelectedNodes::One(node)) => {
                let (node, goal) = ask(self.change.asked(node)).await?;
                Box::pin(settle(session, node, &goal, &self.wait)).await
            }
            Some(SelectedNodes::Many(nodes)) => {
                let interval = poll_interval(nodes.names.len());
                let rested = async |(node, goal): (Node, Goal), show: Show<'_>| {
                    if !is_awaited(&node, &goal, &self.wait) {
                        return Ok(node);
                    }
                    // An order can still be aborted while it is waited for.
                    let shown = node.status.as_ref().map(|it| it.order_warnings.clone());
                    let shown = shown.unwrap_or_default();
                    print_warnings(&node, shown.iter());
                    let mut warnings = request_warnings(&node, &goal);
                    warnings.retain(|warning| !shown.contains(warning));
                    let node = follow(session, node, &goal, self.wait.limits(), interval, show)
                        .await
                        .map_err(|failure| with_warning_hints(failure, &warnings))?;
                    Ok(with_warnings(node, warnings))
                };
                self.change.many(session, &nodes, ask, rested).await
            }
        }
    }
}

impl Change {
    /// Applies a synchronous change to each selected node. `sentence` describes the result for a
    /// single node.
    pub(super) async fn each(
        &self,
        session: &Session,
        ask: impl AsyncFn(NodeRequest) -> Result<Node, Failure>,
        sentence: impl Fn(&Node) -> String,
    ) -> Result<(), Failure> {
        match self.meant(session).await? {
            None => Ok(()),
            Some(SelectedNodes::One(node)) => {
                let node = ask(self.asked(node)).await?;
                print_warnings(&node, node.status.iter().flat_map(|it| &it.order_warnings));
                super::columns::answer(session.format, &node, &sentence(&node))
            }
            // The words of an unquoted value are parsed as node names, so check all names before
            // changing anything.
            Some(meant) => {
                meant.read(session).await?;
                self.all(session, &meant.names().into_iter().collect(), ask).await
            }
        }
    }

    /// Applies a change to several nodes, and prints their table.
    pub(super) async fn all(
        &self,
        session: &Session,
        nodes: &Batch,
        ask: impl AsyncFn(NodeRequest) -> Result<Node, Failure>,
    ) -> Result<(), Failure> {
        let done = async |node: Node, _: Show<'_>| Ok(node);
        self.many(session, nodes, ask, done).await
    }

    /// Resolves the selection. With `--dry-run`, lists it and returns `None`.
    pub(super) async fn meant(&self, session: &Session) -> Result<Option<SelectedNodes>, Failure> {
        self.listed(session, self.selection.resolve(session).await?).await
    }

    /// [`Self::meant`] for an action that may skip nodes.
    pub(super) async fn meant_for(
        &self,
        session: &Session,
        action: &str,
    ) -> Result<Option<SelectedNodes>, Failure> {
        self.listed(session, self.selection.resolve_for(session, action).await?).await
    }

    async fn listed(
        &self,
        session: &Session,
        meant: SelectedNodes,
    ) -> Result<Option<SelectedNodes>, Failure> {
        if self.selection.is_dry_run() {
            session.format.list(&meant.read(session).await?, &NODES)?;
            return Ok(None);
        }
        Ok(Some(meant))
    }

    pub(super) fn asked(&self, node: String) -> NodeRequest {
        NodeRequest { node, command_id: self.mutation.command_id(), version: self.version.version }
    }

    /// Sends the requests with bounded concurrency, and runs `finish` on each response. A failure
    /// does not block other nodes.
    async fn many<T>(
        &self,
        session: &Session,
        Batch { names: nodes, labels, skipped, .. }: &Batch,
        ask: impl AsyncFn(NodeRequest) -> Result<T, Failure>,
        finish: impl AsyncFn(T, Show<'_>) -> Result<Node, Failure>,
    ) -> Result<(), Failure> {
        for (is_given, option) in
            [(self.version.version != 0, "--version"), (self.mutation.is_given(), "--command-id")]
        {
            if is_given {
                return Err(Failure::refused(match nodes.len() {
                    1 => format!("{option} requires a single node by its name or id"),
                    count => format!("{option} requires a single node, but {count} are selected"),
                }));
            }
        }
        let began = Instant::now();
        let requests = Semaphore::new(REQUESTS_MAX);
        let one = async |name: &str, show: Show<'_>| {
            let answered = {
                let _permit = requests.acquire().await;
                Box::pin(ask(self.asked(name.to_owned()))).await
            };
            Box::pin(finish(answered?, show)).await
        };
        let mut outcomes = together(nodes, one).await;
        for (name, _) in &mut outcomes {
            if let Some(label) = labels.get(name) {
                name.clone_from(label);
            }
        }
        report(session, outcomes, *skipped, began.elapsed())
    }
}

/// A callback that updates one node's progress.
pub(crate) type Show<'a> = &'a dyn Fn(&Node);

/// The result for each node name. The box keeps a failure from taking the kilobytes of a node.
pub(crate) type Outcomes = Vec<(String, Result<Box<Node>, Failure>)>;

/// The poll interval per node when `count` nodes are polled.
pub(crate) fn poll_interval(count: usize) -> Duration {
    let count = u32::try_from(count).unwrap_or(u32::MAX);
    POLL_INTERVAL.max(POLL_INTERVAL_EACH.saturating_mul(count))
}

/// The most nodes that are worked on or waited for at a time. Each takes some memory.
const NODES_AT_ONCE: usize = 10_000;

/// Runs `work` for the names concurrently, and shows their progress.
pub(crate) async fn together(
    names: &[String],
    work: impl AsyncFn(&str, Show<'_>) -> Result<Node, Failure>,
) -> Outcomes {
    let board = Board::new(names.len());
    let one = async |name: &String| {
        let outcome = work(name, &|node| board.show(name, node)).await;
        board.ended(name, outcome.is_ok());
        (name.clone(), outcome.map(Box::new))
    };
    let outcomes = stream::iter(names).map(&one).buffered(NODES_AT_ONCE).collect();
    board.drawn_until(outcomes).await
}

/// Prints the nodes that succeeded, and the error of each one that failed.
pub(crate) fn report(
    session: &Session,
    outcomes: Outcomes,
    skipped: usize,
    took: Duration,
) -> Result<(), Failure> {
    let count = outcomes.len() + skipped;
    if let [(name, Err(failure))] = &outcomes[..]
        && skipped == 0
        && session.format.is_prose()
    {
        return Err(failure.clone().about(name));
    }
    let (mut nodes, mut failures) = (Vec::new(), Vec::new());
    for (name, outcome) in outcomes {
        match outcome {
            Ok(node) => nodes.push(*node),
            Err(failure) => {
                eprintln!("{name}: {failure}");
                failures.push(failure.exit());
            }
        }
    }
    nodes.iter().for_each(|node| super::wait::warn(node, &[]));
    session.format.list(&nodes, &NODES)?;
    let (done, failed) = (nodes.len(), failures.len());
    if skipped > 0 {
        eprintln!("{count} nodes: {done} done, {failed} failed, {skipped} skipped");
    }
    let worst = [Exit::Unreachable, Exit::Failed, Exit::TimedOut, Exit::Refused];
    let Some(exit) = worst.into_iter().find(|exit| failures.contains(exit)) else {
        return Ok(());
    };
    let took = quantity::duration(took);
    Err(Failure::new(exit, format!("{failed} of {count} nodes, after {took}: see above")))
}

/// The combined progress of several nodes.
struct Board {
    inner: Mutex<BoardState>,
}

struct BoardState {
    under_way: BTreeMap<String, Plain>,
    count: usize,
    done: usize,
    failed: usize,
}

impl Board {
    fn new(count: usize) -> Self {
        let standing = BoardState { under_way: BTreeMap::new(), count, done: 0, failed: 0 };
        Self { inner: Mutex::new(standing) }
    }

    fn change<T>(&self, change: impl FnOnce(&mut BoardState) -> T) -> T {
        change(&mut self.inner.lock())
    }

    fn show(&self, name: &str, node: &Node) {
        self.change(|standing| standing.under_way.insert(name.to_owned(), steps::plain(node)));
    }

    fn ended(&self, name: &str, is_good: bool) {
        self.change(|standing| {
            standing.under_way.remove(name);
            *(if is_good { &mut standing.done } else { &mut standing.failed }) += 1;
        });
    }

    /// Redraws periodically until `work` completes.
    async fn drawn_until<T>(&self, work: impl Future<Output = T>) -> T {
        let mut screen = Screen::stderr();
        let mut ticks = tokio::time::interval(DRAW_INTERVAL);
        tokio::pin!(work);
        loop {
            tokio::select! {
                done = &mut work => {
                    self.draw(&mut screen);
                    return done;
                }
                _ = ticks.tick() => self.draw(&mut screen),
            }
        }
    }

    fn draw(&self, screen: &mut Screen) {
        let (live, plain) = self.change(|standing| (standing.live(), standing.plain()));
        screen.draw(&live, &plain);
    }
}

impl BoardState {
    fn counts(&self) -> String {
        let Self { under_way, count, done, failed } = self;
        let noun = if *count == 1 { "node" } else { "nodes" };
        format!("{count} {noun}: {done} done, {failed} failed, {} under way", under_way.len())
    }

    fn live(&self) -> Vec<String> {
        let mut lines = vec![self.counts()];
        let width = self.under_way.values().map(|line| line.about.len()).max().unwrap_or_default();
        let drawn = self.under_way.values().take(DRAWN_MAX);
        lines.extend(
            drawn.map(|line| format!("  {:<width$}  {}  {}", line.about, line.stage, line.figures)),
        );
        if let Some(rest) = self.under_way.len().checked_sub(DRAWN_MAX).filter(|rest| *rest > 0) {
            lines.push(format!("  and {rest} more"));
        }
        lines
    }

    /// One line per node, or only the totals if there are many.
    fn plain(&self) -> Vec<Plain> {
        if self.count <= DRAWN_MAX {
            return self.under_way.values().cloned().collect();
        }
        let figures = format!("{} done, {} failed", self.done, self.failed);
        vec![Plain { about: format!("{} nodes", self.count), stage: "under way".into(), figures }]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_all_nodes_and_draws_some() {
        let board = Board::new(40);
        for n in 0..20 {
            board.show(&format!("n{n:02}"), &Node::default());
        }
        board.ended("n00", true);
        board.ended("n01", false);
        let lines = board.change(|standing| standing.live());
        assert_eq!(lines[0], "40 nodes: 1 done, 1 failed, 18 under way");
        assert_eq!(lines.len(), 1 + DRAWN_MAX + 1);
        assert_eq!(lines.last().unwrap(), "  and 2 more");
        assert_eq!(board.change(|standing| standing.plain()).len(), 1);
    }
}
