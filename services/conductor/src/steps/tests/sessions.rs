//! The conductor's end of a session, with an agent whose messages the test writes.

use bessemer_domain::CommandBody;
use bessemer_domain::node::FieldChange;
use bessemer_proto::v1::agent_message::Message;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{
    AgentHello, AgentMessage, DiskPolicy, Progress, StartTask, TaskSucceeded, TaskUpdate,
};
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;

use super::agent::{OUTDATED, digest};
use super::machine::{BOOT_TIME, Machine};
use super::scenarios::{self, NODE};
use super::site::{conductor, work};
use super::world::World;
use crate::agent::sessions::CheckedTask;

#[tokio::test(start_paused = true)]
async fn updates_of_another_task_do_not_hide_a_result() {
    let scenario = scenarios::direct();
    let world = World::new(scenario.spec.clone());
    let machine = Machine::new(&world, false);
    let (context, _lease) = conductor(&world, &machine);
    let (deploy, setup) = scenario.commands.split_last().unwrap();
    for command in setup {
        world.apply(command.clone()).unwrap();
        Box::pin(work(&world, &context)).await;
        sleep(BOOT_TIME).await;
    }
    world.apply(deploy.clone()).unwrap();
    tokio::select! {
        () = Box::pin(work(&world, &context)) => panic!("no agent has connected"),
        _ = context.agents.connected(NODE) => {}
    }
    let epoch = world.node().epoch();
    world.apply(CommandBody::ResetAgent { node: NODE, epoch }).unwrap();
    let token_digest = digest("token");
    world.apply(CommandBody::BindAgent { node: NODE, token_digest, held_digest: None }).unwrap();

    let (outbox, messages) = mpsc::channel(8);
    let send = |message| {
        outbox.try_send(AgentMessage { message: Some(message), log: Vec::new() }).unwrap()
    };
    let hello =
        AgentHello { node_id: NODE.to_string(), token: "token".to_owned(), ..Default::default() };
    send(Message::Hello(hello));
    let _inbox = world.sessions().open(None, ReceiverStream::new(messages).map(Ok)).await.unwrap();
    let session = context.agents.connected(NODE).await;
    let start = StartTask { task_id: "asked".to_owned(), epoch, ..Default::default() };
    let task = CheckedTask::new(start, async { Ok::<_, ()>(DiskPolicy::default()) }).await.unwrap();
    let mut updates = context.agents.start(NODE, &session, task).await.unwrap();

    let success = Update::Succeeded(TaskSucceeded::default());
    let progress = Update::Progress(Progress::default());
    for (id, update) in [("asked", &success), ("other", &progress), ("other", &success)] {
        let update = Some(update.clone());
        send(Message::TaskUpdate(TaskUpdate {
            task_id: id.to_owned(),
            update,
            ..Default::default()
        }));
    }
    drop(outbox);
    while updates.changed().await.is_ok() {}
    let last = updates.borrow().clone().unwrap();
    assert_eq!((last.task_id.as_str(), last.update), ("asked", Some(success)));
}

#[tokio::test(start_paused = true)]
async fn outdated_agent_fails_the_deployment() {
    let scenario = scenarios::direct();
    let world = World::new(scenario.spec.clone());
    let machine = Machine::new(&world, false);
    let (context, _lease) = conductor(&world, &machine);
    let (deploy, setup) = scenario.commands.split_last().unwrap();
    let changes = vec![FieldChange::ExtraKey(OUTDATED.to_owned(), Some(true.into()))];
    let outdate = CommandBody::UpdateNode { node: NODE, expected_version: None, changes };
    for command in setup.iter().chain([&outdate, deploy]) {
        world.apply(command.clone()).unwrap();
        Box::pin(work(&world, &context)).await;
        sleep(BOOT_TIME).await;
    }
    assert_eq!(world.state.borrow().failure_reason(NODE), Some("AGENT_TOO_OLD"));
}
