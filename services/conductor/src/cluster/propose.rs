//! Proposes commands to the ledger in batches.

use std::sync::Arc;

use bessemer_domain::model::ids::{CommandId, ConductorId};
use bessemer_domain::{Command, CommandBody, ErrorKind, Invalid, Outcome, RequestError};
use bessemer_proto::v1::conductor_service_client::ConductorServiceClient;
use bessemer_proto::v1::{ProposeRequest, ProposeResponse};
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Response, Status};
use uuid::Uuid;

use super::{ANSWER_BYTES_MAX, Members, Proposer};

/// Maximum batch size. A batch accumulates while the previous request is in flight.
const COMMANDS_MAX: usize = 512;

/// Size limit of a batch; a larger command is sent alone. The ledger accepts four times as much.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// An encoded command, and the channel for its outcome.
type Proposal = (Vec<u8>, oneshot::Sender<Outcome>);

/// A handle for proposing commands.
#[derive(Debug, Clone)]
pub(crate) struct Proposals {
    queue: mpsc::Sender<Proposal>,
    actor: String,
}

impl Proposals {
    /// Returns the handle and the sender task, which the caller must run.
    pub(crate) fn new(
        members: Arc<Members>,
        conductor: &ConductorId,
    ) -> (Self, impl Future<Output = ()> + use<>) {
        let (queue, proposals) = mpsc::channel(COMMANDS_MAX);
        (Self { queue, actor: format!("conductor/{conductor}") }, send(members, proposals))
    }

    async fn outcome(&self, command: &Command) -> Outcome {
        let command = serde_json::to_vec(command).expect("commands are plain data");
        let (answer, outcome) = oneshot::channel();
        if self.queue.send((command, answer)).await.is_ok()
            && let Ok(outcome) = outcome.await
        {
            return outcome;
        }
        // The conductor is stopping, so the caller must not continue.
        std::future::pending().await
    }
}

#[tonic::async_trait]
impl Proposer for Proposals {
    /// Retries indefinitely with the same command id, so that the command is applied once.
    async fn propose(&self, body: CommandBody) -> Outcome {
        let draw = || CommandId::new(Uuid::new_v4());
        let mut command = Command::new(draw(), &self.actor, self.now(), body);
        loop {
            match self.outcome(&command).await {
                // A new id is safe: the command names its claim and step, so the state detects a
                // duplicate.
                Err(error) if matches!(error.kind(), ErrorKind::OutcomeForgotten { .. }) => {
                    command.id = draw()
                }
                outcome => return outcome,
            }
        }
    }
}

async fn send(members: Arc<Members>, mut proposals: mpsc::Receiver<Proposal>) {
    let mut gathered = Vec::new();
    while proposals.recv_many(&mut gathered, COMMANDS_MAX).await > 0 {
        // One change of the state often wakes many steps. Their commands share a request.
        tokio::task::yield_now().await;
        while gathered.len() < COMMANDS_MAX
            && let Ok(proposal) = proposals.try_recv()
        {
            gathered.push(proposal);
        }
        for request in requests(gathered.drain(..)) {
            let (commands, waiting): (Vec<_>, Vec<_>) = request.into_iter().unzip();
            let outcomes = outcomes(&members, &commands).await;
            for (waiting, outcome) in waiting.into_iter().zip(outcomes) {
                // The caller may have been cancelled.
                waiting.send(outcome).ok();
            }
        }
    }
}

/// Groups encoded commands into requests.
fn requests<T>(encoded: impl Iterator<Item = (Vec<u8>, T)>) -> Vec<Vec<(Vec<u8>, T)>> {
    let mut requests: Vec<Vec<_>> = Vec::new();
    let mut size_bytes = 0;
    for (command, waiting) in encoded {
        size_bytes += command.len();
        match requests.last_mut() {
            Some(last) if size_bytes <= REQUEST_BYTES_MAX => last.push((command, waiting)),
            Some(_) | None => {
                size_bytes = command.len();
                requests.push(vec![(command, waiting)]);
            }
        }
    }
    requests
}

/// An invalid command becomes a rejection, because retrying it would block all others indefinitely.
async fn outcomes(members: &Members, commands: &[Vec<u8>]) -> Vec<Outcome> {
    let status = match propose(members, commands).await {
        Ok(outcomes) => return outcomes,
        Err(status) => status,
    };
    if let [command] = commands {
        return vec![Err(refused(command, &status))];
    }
    // One command made the whole batch fail, so send them individually.
    let mut each = Vec::with_capacity(commands.len());
    for command in commands {
        each.extend(Box::pin(outcomes(members, std::slice::from_ref(command))).await);
    }
    each
}

fn refused(command: &[u8], status: &Status) -> RequestError {
    Invalid::new("command", &String::from_utf8_lossy(command), status.message()).into()
}

/// Proposes a batch, with failover between members. Fails if the cluster rejects the request as
/// invalid.
async fn propose(members: &Members, commands: &[Vec<u8>]) -> Result<Vec<Outcome>, Status> {
    members
        .ask("propose commands", |channel| {
            let request = ProposeRequest {
                commands: commands.to_vec(),
                feature_level: bessemer_domain::FeatureLevel::CURRENT.0,
            };
            let mut client =
                ConductorServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            async move { settled(client.propose(request).await) }
        })
        .await
}

/// The inner result is the cluster's final response. An outer error means that another member
/// should be tried.
fn settled(
    answer: Result<Response<ProposeResponse>, Status>,
) -> Result<Result<Vec<Outcome>, Status>, Status> {
    match answer {
        Ok(answer) => read_outcomes(&answer.into_inner().outcomes).map(Ok),
        Err(status) if status.code() == Code::InvalidArgument => Ok(Err(status)),
        Err(status) => Err(status),
    }
}

fn read_outcomes(outcomes: &[Vec<u8>]) -> Result<Vec<Outcome>, Status> {
    outcomes
        .iter()
        .map(|bytes| serde_json::from_slice(bytes))
        .collect::<Result<_, _>>()
        .map_err(|error| Status::from_error(Box::new(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_by_size_and_sends_large_command_alone() {
        let half = REQUEST_BYTES_MAX / 2;
        let sizes = [1, 1, half, half, half, 3 * REQUEST_BYTES_MAX, 1];
        let encoded = sizes.iter().enumerate().map(|(number, size)| (vec![0; *size], number));
        let together: Vec<Vec<_>> = requests(encoded)
            .into_iter()
            .map(|request| request.into_iter().map(|(_, number)| number).collect())
            .collect();
        assert_eq!(together, [vec![0, 1, 2], vec![3, 4], vec![5], vec![6]]);
    }

    #[test]
    fn rejects_invalid_commands_and_retries_transient_errors() {
        let status = settled(Err(Status::invalid_argument("too large"))).unwrap().unwrap_err();
        assert_eq!(refused(b"{}", &status).to_string(), "command `{}` too large");
        assert!(settled(Err(Status::unavailable("no leader"))).is_err());
    }
}
