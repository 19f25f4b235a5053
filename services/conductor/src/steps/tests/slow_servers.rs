//! Machines that take long to start, or never do.

use std::time::Duration;

use bessemer_domain::node::{Node, ProvisionState};

use super::machine::{Hardware, Machine};
use super::world::World;
use super::{scenarios, site};

/// Deploys with these keys in `driver_info`. Returns the node, and the minutes of each power-on.
async fn deploy(keys: &[(&str, u32)], prepare: impl FnOnce(&mut Hardware)) -> (Node, Vec<u64>) {
    deploy_with_timeout(None, keys, prepare).await
}

async fn deploy_with_timeout(
    boot_timeout: Option<Duration>,
    keys: &[(&str, u32)],
    prepare: impl FnOnce(&mut Hardware),
) -> (Node, Vec<u64>) {
    let mut scenario = scenarios::direct_with_boot_timeout(
        boot_timeout.map(|it| it.as_secs().try_into().unwrap()),
    );
    scenario
        .spec
        .driver_info
        .extend(keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).into())));
    let world = World::new(scenario.spec);
    let machine = Machine::new(&world, false);
    let (context, _lease) = site::conductor(&world, &machine);
    let (command, setup) = scenario.commands.split_last().unwrap();
    for command in setup {
        world.apply(command.clone()).unwrap();
        site::work(&world, &context).await;
    }
    machine.lock().starts.clear();
    prepare(&mut machine.lock());
    world.apply(command.clone()).unwrap();
    site::work(&world, &context).await;
    let starts = &machine.lock().starts;
    (world.node(), starts.iter().map(|at| (*at - starts[0]).as_secs() / 60).collect())
}

#[tokio::test(start_paused = true)]
async fn start_of_40_minutes_needs_no_setting_and_no_second_boot() {
    let (node, starts) = deploy(&[], |it| it.boot_time = Some(Duration::from_mins(40))).await;
    assert_eq!((node.provision.state, starts), (ProvisionState::Active, vec![0, 40]), "{node:?}");
}

#[tokio::test(start_paused = true)]
async fn power_is_not_cut_while_the_boot_progress_advances() {
    let (node, starts) = deploy(&[("boot_seconds", 600)], |it| {
        it.boot_time = Some(Duration::from_mins(70));
        it.stage = Some(|time| format!("OEM {}", time.as_secs() / 480));
    })
    .await;
    assert_eq!(starts, [0, 70], "{:?}", node.last_error);
}

#[tokio::test(start_paused = true)]
async fn retry_waits_longer_and_the_error_names_the_cause_and_the_setting() {
    let (node, starts) =
        deploy(&[("boot_seconds", 600)], |it| it.boot_time = Some(Duration::from_hours(9))).await;
    assert_eq!(starts, [0, 10]);
    let error = node.last_error.unwrap();
    for text in [
        "the BMC never fetched the ISO",
        "the last for 900 s",
        "driver_info.boot_seconds (now 600)",
    ] {
        assert!(error.contains(text), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn boot_loop_is_not_progress() {
    let (node, starts) = deploy(&[("boot_seconds", 600)], |it| {
        it.boot_time = Some(Duration::from_hours(9));
        it.stage = Some(|time| format!("OEM {}", time.as_secs() / 120 % 2));
    })
    .await;
    assert_eq!((node.provision.state, starts.len()), (ProvisionState::DeployFailed, 2));
}

#[tokio::test(start_paused = true)]
async fn agent_that_still_answers_is_stopped_before_the_system_is_booted() {
    let (node, starts) = deploy(&[], |it| it.false_power_offs = 2).await;
    assert_eq!((node.provision.state, starts.len()), (ProvisionState::Active, 2), "{node:?}");
}

#[tokio::test(start_paused = true)]
async fn chosen_boot_timeout_is_not_extended() {
    for minutes in [29, 30, 31] {
        let timeout = Some(Duration::from_mins(minutes));
        let slow = |it: &mut Hardware| it.boot_time = Some(Duration::from_mins(40));
        let (node, _) = deploy_with_timeout(timeout, &[], slow).await;
        assert_eq!(node.provision.state, ProvisionState::DeployFailed, "{minutes} minutes");
        assert!(format!("{node:?}").contains("the system has not booted"), "{node:?}");
    }
}
