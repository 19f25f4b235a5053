//! Interrupts every step before and after each outside call, and resumes it under a new epoch.
//!
//! Time is paused. The ledger's rules, the gate and both ends of the agent's session are real. The
//! interrupted conductor is not dropped: it wakes up after the takeover, and tries to continue.

mod agent;
mod bmc;
mod machine;
mod scenarios;
mod services;
mod sessions;
mod site;
mod slow_servers;
mod switch;
mod world;

use bessemer_domain::plan::{PlanKind, Step};

use self::scenarios::Scenario;
use self::world::Point;

/// Makes a test of each row. A step or a kind of plan that is in no row does not compile.
macro_rules! table {
    ($($scenario:ident: $kind:pat => [$($step:pat),+];)+) => {
        use PlanKind as Plan;
        use Step::*;

        #[allow(unreachable_patterns, reason = "a step can be in several rows")]
        const _: fn(PlanKind, &Step) = |kind, step| {
            match kind { $($kind => {})+ }
            match step { $($($step => {})+)+ }
        };

        $(#[test]
        fn $scenario() {
            let points = interrupt_everywhere(&scenarios::$scenario());
            $(assert!(
                points.iter().any(|point| matches!((point.plan, &point.step), ($kind, $step))),
                "the scenario does not run {}", stringify!($step)
            );)+
        })+
    };
}

table! {
    verify: Plan::Verify => [VerifyPower];
    adopt: Plan::Adopt => [VerifyPower];
    inspect: Plan::Inspect => [PrepareInspection, TearDownInspection];
    inspect_out_of_band: Plan::Inspect => [InspectOutOfBand];
    clean: Plan::Clean => [PrepareCleaning, EraseDevicesMetadata, EraseDevices, TearDownCleaning];
    clean_with_fast_track: Plan::Clean => [TearDownCleaning];
    provide_and_deploy: Plan::Clean => [PrepareImage, PrepareCleaning, TearDownCleaning];
    stage: Plan::Stage => [PrepareImage, PrepareCleaning, WriteImage, TearDownCleaning];
    direct: Plan::Deploy => [PrepareImage, Deploy, WriteImage, WriteConfigdrive,
        PrepareInstanceBoot, TearDownAgent, BootInstance, WaitForBoot(_)];
    direct_with_fast_track: Plan::Deploy => [Deploy];
    kexec: Plan::Deploy => [TearDownAgent, BootInstance];
    refused_kexec: Plan::Deploy => [TearDownAgent, BootInstance];
    silent_kexec: Plan::Deploy => [TearDownAgent, BootInstance];
    silent_kexec_without_power_off: Plan::Deploy => [TearDownAgent, BootInstance];
    rebuild: Plan::Deploy => [Deploy];
    rebuild_without_power_off: Plan::Deploy => [Deploy, TearDownAgent, BootInstance];
    ansible: Plan::Deploy => [RunPlaybook];
    bootc: Plan::Deploy => [PinContainer, ExecuteBootcInstall];
    anaconda: Plan::Deploy => [PrepareKickstart, RunInstaller, TearDownInstaller];
    ramdisk: Plan::Deploy => [BootRamdisk];
    custom_agent: Plan::Deploy => [Plugin(_), Reboot(_), PowerOff(_), PowerOn(_), Wait(_), Hold(_)];
    undeploy: Plan::Undeploy => [TearDown];
    undeploy_without_power_off: Plan::Undeploy => [TearDown];
    rescue: Plan::Rescue => [PrepareRescue, Rescue];
    unrescue: Plan::Unrescue => [TearDownRescue, BootInstance];
    service: Plan::Service => [PrepareService, Plugin(_), TearDownService];
    service_without_agent: Plan::Service => [Reboot(_), PowerOff(_), PowerOn(_), Wait(_)];
    abort_service: Plan::AbortService => [TearDownRescue, BootInstance];
    abort_service_of_untouched_system: Plan::AbortService => [PowerOn(_)];
    deploy_on_tenant_network: Plan::Deploy => [MoveNetwork(_)];
    rescue_on_tenant_network: Plan::Rescue => [MoveNetwork(_)];
    undeploy_from_tenant_network: Plan::Undeploy => [MoveNetwork(_)];
    software_raid: Plan::ManualClean => [DeleteRaid, CreateRaid];
    staged_volumes: Plan::ManualClean => [DeleteVolumes, CreateVolumes];
    deleted_root_volume: Plan::ManualClean => [DeleteVolumes];
    replaced_volumes: Plan::ManualClean => [Firmware(_)];
    staged_bios_setting: Plan::ManualClean => [Firmware(_)];
    immediate_bios_setting: Plan::ManualClean => [Firmware(_)];
    bios_reset: Plan::ManualClean => [Firmware(_)];
    secure_boot: Plan::ManualClean => [Firmware(_)];
    bmc_reset: Plan::ManualClean => [Firmware(_)];
    firmware_update: Plan::ManualClean => [Firmware(_)];
    firmware_update_without_agent: Plan::Service => [Firmware(_)];
    bmc_update_beside_a_system: Plan::Service => [Firmware(_)];
    baseline: Plan::Service => [Firmware(_), WaitForSystem];
    stepped_update: Plan::Service => [Firmware(_)];
    power_off_after_a_setting: Plan::Service => [PowerOff(_)];
    service_of_a_stuck_system: Plan::Service => [PrepareService];
}

#[test]
fn system_loses_its_power_only_if_it_does_not_shut_down_or_its_disks_are_erased() {
    let cases = [
        (scenarios::service(), 0),
        (scenarios::service_without_agent(), 0),
        (scenarios::rescue(), 0),
        (scenarios::rescue_on_tenant_network(), 0),
        (scenarios::baseline(), 0),
        (scenarios::power_off_after_a_setting(), 0),
        (scenarios::undeploy(), 0),
        (scenarios::service_of_a_stuck_system(), 1),
        (scenarios::undeploy_from_tenant_network(), 1),
    ];
    for (place, (scenario, cuts)) in cases.into_iter().enumerate() {
        let state = site::run(&scenario, None).end_state;
        assert!(state.contains(&format!("power_cuts: {cuts},")), "case {place}: {state}");
    }
}

#[test]
fn baseline_costs_one_restart_and_the_image_of_the_bmc_none() {
    let deployed = site::run(&scenarios::active(), None).boots;
    for (scenario, restarts, flashed) in [
        (scenarios::baseline(), 1, r#"flashed: ["bmc", "bios"]"#),
        (scenarios::bmc_update_beside_a_system(), 0, r#"flashed: ["bmc"]"#),
        (scenarios::stepped_update(), 2, r#"flashed: ["bios", "bios"]"#),
    ] {
        let run = site::run(&scenario, None);
        assert_eq!((run.boots - deployed, &run.faults[..]), (restarts, &[][..]));
        assert!(run.end_state.contains(flashed), "{}", run.end_state);
    }
}

#[test]
fn kexec_saves_the_second_boot_and_each_fault_costs_only_that() {
    let cases = [
        (scenarios::kexec(), 1),
        (scenarios::refused_kexec(), 2),
        (scenarios::silent_kexec(), 2),
        (scenarios::silent_kexec_without_power_off(), 2),
    ];
    for (scenario, boots) in cases {
        let run = site::run(&scenario, None);
        assert_eq!((run.boots, &run.faults[..]), (boots, &[][..]), "{}", run.end_state);
        assert_eq!(
            run.end_state.contains("running: Some(\"kexec\")"),
            boots == 1,
            "{}",
            run.end_state
        );
        assert!(run.end_state.contains("(Active, Some(On)"), "{}", run.end_state);
    }
}

fn interrupt_everywhere(scenario: &Scenario) -> Vec<Point> {
    let expected = site::run(scenario, None);
    assert_eq!(expected.faults, [""; 0], "without an interruption");
    let mut failures = Vec::new();
    for (index, point) in expected.points.iter().enumerate() {
        assert!(
            point.step.reads_back().is_some() || point.step.requested().is_some(),
            "{} has no row in read_back.tsv",
            point.step
        );
        let mut run = site::run(scenario, Some(index));
        // A reset leaves no trace in the power state. One that was sent but not recorded has to be
        // repeated, because the alternative is a machine that still runs its old system.
        let is_reset_unrecorded =
            run.points.iter().rev().take(2).any(|it| it.call == "after reset");
        if run.boots != expected.boots + u32::from(is_reset_unrecorded) {
            run.faults.push(format!("{} boots, not {}", run.boots, expected.boots));
        }
        if run.end_state != expected.end_state {
            run.faults.push(format!("ended as {}", run.end_state));
        }
        if !run.faults.is_empty() {
            failures.push(format!(
                "{index}, {} {}: {}",
                point.step,
                point.call,
                run.faults.join("; ")
            ));
        }
    }
    println!("{} of {} interruptions failed", failures.len(), expected.points.len());
    assert!(failures.is_empty(), "expected {}\n{}", expected.end_state, failures.join("\n"));
    expected.points
}
