//! Commands to the ledger, many at a time.

use std::sync::Arc;

use bessemer_domain::model::ids::{CommandId, ConductorId};
use bessemer_domain::{Command, CommandBody, Invalid, Outcome, Rejection};
use bessemer_proto::v1::conductor_service_client::ConductorServiceClient;
use bessemer_proto::v1::{ProposeRequest, ProposeResponse};
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Response, Status};
use uuid::Uuid;

use super::{ANSWER_BYTES_MAX, Members, Proposer};

/// Commands sent in one request: what gathers while the request before is under way.
const COMMANDS_MAX: usize = 512;

/// Bytes of the commands in one request, unless a single one has more. The ledger takes four times as many.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// An encoded command and who waits for its outcome.
type Proposal = (Vec<u8>, oneshot::Sender<Outcome>);

/// The way for commands into the ledger.
#[derive(Debug, Clone)]
pub(crate) struct Proposals {
    queue: mpsc::Sender<Proposal>,
    actor: String,
}

impl Proposals {
    /// The way in, and what must run for anything to pass it.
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
        // The conductor is stopping; nothing that waits here goes on.
        std::future::pending().await
    }
}

#[tonic::async_trait]
impl Proposer for Proposals {
    /// Sends a command and waits for its outcome, for as long as that takes: the same id is repeated until a member
    /// answers, so it happens once.
    async fn propose(&self, body: CommandBody) -> Outcome {
        let draw = || CommandId::new(Uuid::new_v4());
        let mut command = Command::new(draw(), &self.actor, self.now(), body);
        loop {
            match self.outcome(&command).await {
                // What a conductor says names its claim and its step: the state tells whether it was said before.
                Err(Rejection::OutcomeForgotten { .. }) => command.id = draw(),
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
                // Whoever asked may have been stopped meanwhile.
                waiting.send(outcome).ok();
            }
        }
    }
}

/// Encoded commands, as they go together.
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

/// The outcomes of commands. One that the cluster does not take as it is is refused: repeated, it would hold up all others for
/// ever.
async fn outcomes(members: &Members, commands: &[Vec<u8>]) -> Vec<Outcome> {
    let status = match propose(members, commands).await {
        Ok(outcomes) => return outcomes,
        Err(status) => status,
    };
    if let [command] = commands {
        return vec![Err(refused(command, &status))];
    }
    // None was taken because of one. Alone, each gets what it deserves.
    let mut each = Vec::with_capacity(commands.len());
    for command in commands {
        each.extend(Box::pin(outcomes(members, std::slice::from_ref(command))).await);
    }
    each
}

fn refused(command: &[u8], status: &Status) -> Rejection {
    Invalid::new("command", &String::from_utf8_lossy(command), status.message()).into()
}

/// Has commands applied, whatever members are lost meanwhile; an error when the cluster does not take them as they are.
async fn propose(members: &Members, commands: &[Vec<u8>]) -> Result<Vec<Outcome>, Status> {
    members
        .ask("propose commands", |channel| {
            let request = ProposeRequest { commands: commands.to_vec() };
            let mut client =
                ConductorServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            async move { settled(client.propose(request).await) }
        })
        .await
}

/// What the cluster has said to commands for good; an error when another member is to be asked.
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
    fn commands_go_together_until_they_are_too_many_bytes_and_a_large_one_goes_alone() {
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
    fn what_the_cluster_does_not_take_is_refused_and_not_what_it_did_not_hear() {
        let status = settled(Err(Status::invalid_argument("too large"))).unwrap().unwrap_err();
        assert_eq!(refused(b"{}", &status).to_string(), "command `{}` too large");
        assert!(settled(Err(Status::unavailable("no leader"))).is_err());
    }
}
