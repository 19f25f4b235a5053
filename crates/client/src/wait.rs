//! Waits for the result of a request to a node.

use std::time::Duration;

use bessemer_proto::message;
use bessemer_proto::v1::{GetNodeRequest, GetOperationRequest, Node, Operation};
use tokio::time::{Instant, sleep};

use crate::{Client, Error, Goal, Verdict};

/// The pace and the limit of a wait.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct WaitOptions {
    /// The time between two reads of the node. Default: 250 ms.
    pub interval: Duration,
    /// Default: none.
    pub timeout: Option<Duration>,
}

impl Default for WaitOptions {
    fn default() -> Self {
        Self { interval: Duration::from_millis(250), timeout: None }
    }
}

/// A wait that did not reach its goal.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WaitError {
    /// The work failed.
    #[error("{message}")]
    Failed {
        /// The node, whose status has the `failure_reason`.
        node: Box<Node>,
        /// The node's error.
        message: String,
    },
    /// The timeout passed. The work continues.
    #[error("the node did not reach the goal in time")]
    TimedOut(Box<Node>),
    /// The node could not be read.
    #[error(transparent)]
    Call(#[from] Error),
}

impl Client {
    /// Waits for the end of the operation with this id, which is its order's command id. Its
    /// `state` is the result. Dropping the future ends the wait, and not the operation.
    ///
    /// # Errors
    /// [`Error`] if the operation is not known, or cannot be read.
    pub async fn wait_for_operation(&self, id: &str) -> Result<Operation, Error> {
        let request = message!(GetOperationRequest { operation: id.to_owned() });
        loop {
            let operation = self.wait_operation(request.clone()).await?;
            if operation.ended_at.is_some() {
                return Ok(operation);
            }
        }
    }

    /// Polls a node until it reaches `goal`. `node` is the response to the request that started the
    /// work, and `observe` sees each reading.
    ///
    /// The result is that of the request's own operation, whatever later orders have done. The node
    /// is then as that operation left it. Without an operation, the node is judged by its state.
    ///
    /// # Errors
    /// [`WaitError`] if the goal is not reached.
    pub async fn wait_for(
        &self,
        mut node: Node,
        goal: &Goal,
        options: WaitOptions,
        mut observe: impl FnMut(&Node),
    ) -> Result<Node, WaitError> {
        let started = Instant::now();
        let operation = goal.operation_in(&node).map(|it| it.id.clone()).unwrap_or_default();
        // The response to a retry has the node as it is now.
        if goal.operation_in(&node).is_some_and(|it| it.has_successor) {
            node = self.read_again(node, &operation).await?;
        }
        loop {
            observe(&node);
            match goal.verdict(&node) {
                Verdict::Reached => return Ok(node),
                Verdict::Failed(message) => {
                    return Err(WaitError::Failed { node: Box::new(node), message });
                }
                Verdict::Pending => {}
            }
            if options.timeout.is_some_and(|timeout| started.elapsed() >= timeout) {
                return Err(WaitError::TimedOut(Box::new(node)));
            }
            sleep(options.interval).await;
            node = self.read_again(node, &operation).await?;
        }
    }

    async fn read_again(&self, node: Node, operation: &str) -> Result<Node, Error> {
        if !operation.is_empty() {
            let request = message!(GetOperationRequest { operation: operation.to_owned() });
            return self.get_node_of_operation(request).await;
        }
        let node = node.metadata.unwrap_or_default().id;
        self.get_node(GetNodeRequest { node, ..Default::default() }).await
    }
}
