//! Installers: which reports are accepted, how duplicates are handled, and which disks an installer
//! may use.

use bessemer_domain::deployment::InstallerStatus;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::order::Action;
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::{CommandBody, ErrorKind};

use crate::world::{Outcome, World, anaconda, ipmi_node_id};

fn report_status(world: &mut World, token: &str, status: InstallerStatus) -> Outcome {
    let (token_digest, message) = (token.to_owned(), format!("{status:?}"));
    world.send(CommandBody::ReportInstaller { node: ipmi_node_id(), token_digest, status, message })
}

fn installing() -> World {
    let mut world = World::with_ipmi();
    world.verb(Action::Deploy(anaconda().into())).unwrap();
    world.begin(Step::RunInstaller);
    world
}

#[test]
fn installer_reports_require_kickstart_token_and_are_idempotent() {
    let mut world = World::with_ipmi();
    let early = report_status(&mut world, "a", InstallerStatus::Fetched).unwrap_err();
    assert!(matches!(early, ErrorKind::AgentNotExpected { .. }), "{early}");

    let mut world = installing();
    assert_eq!(world.node().provision.state, ProvisionState::WaitCallBack);
    let assert_refused = |world: &mut World, token, status| {
        let refused = report_status(world, token, status).unwrap_err();
        assert!(matches!(refused, ErrorKind::AgentAlreadyBound { .. }), "{refused}");
    };
    assert_refused(&mut world, "a", InstallerStatus::End);
    report_status(&mut world, "a", InstallerStatus::Fetched).unwrap();
    assert_refused(&mut world, "b", InstallerStatus::Fetched);
    assert_refused(&mut world, "b", InstallerStatus::End);
    for status in [InstallerStatus::Start, InstallerStatus::End] {
        let before = world.history.len();
        report_status(&mut world, "a", status).unwrap();
        report_status(&mut world, "a", status).unwrap();
        assert_eq!(world.history.len(), before + 1);
        let recorded = world.node().deployment.as_ref().unwrap().installer_status();
        assert_eq!(recorded, Some(status));
    }

    // After a reset, the next boot counts as a new installer.
    let epoch = world.node().epoch();
    world.expect(CommandBody::ResetAgent { node: ipmi_node_id(), epoch });
    assert_eq!(world.node().deployment.as_ref().unwrap().installer, None);
    report_status(&mut world, "b", InstallerStatus::Fetched).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!(world.node().agent, None);
}

#[test]
fn kickstart_failure_does_not_power_off() {
    let mut world = World::with_ipmi();
    world.verb(Action::Deploy(anaconda().into())).unwrap();
    world.begin(Step::PrepareKickstart);
    let (reason, message) = ("KICKSTART_INVALID".to_owned(), "line 2".to_owned());
    world.report(StepReport::Failed { reason, message });
    assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
    assert_eq!(world.node().power.request, None);
}
