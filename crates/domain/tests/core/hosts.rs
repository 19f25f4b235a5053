//! Moves and planned reboots of hosts.

use std::net::IpAddr;

use bessemer_domain::CommandBody;
use bessemer_domain::site::{Reboot, SiteCommand};

use crate::world::{Outcome, World};

fn address(last: u8) -> IpAddr {
    [10, 0, 0, last].into()
}

fn change(world: &mut World, change: SiteCommand) -> Outcome {
    world.send(CommandBody::ChangeSite { changes: vec![change] })
}

fn reboot(id: u64) -> SiteCommand {
    SiteCommand::SetReboot { id, reboot: Some(Reboot::default()) }
}

/// Two hosts exchange their addresses, and the first is prepared for a reboot.
pub(crate) fn scenario() -> World {
    let mut world = World::new();
    for id in [1, 2] {
        let report = SiteCommand::ReportHost {
            id: u64::from(id),
            address: address(id),
            services: [].into(),
            is_upgraded: false,
        };
        change(&mut world, report).unwrap();
    }
    let addresses = vec![(1, address(2)), (2, address(1))];
    change(&mut world, SiteCommand::MoveHosts { addresses }).unwrap();
    change(&mut world, reboot(1)).unwrap();
    world
}

#[test]
fn move_refuses_another_hosts_address() {
    let mut world = scenario();
    change(&mut world, SiteCommand::MoveHosts { addresses: vec![(1, address(1))] }).unwrap_err();
    assert_eq!(world.state.site().host_at(address(2)), Some(1));
}

#[test]
fn reboot_is_for_one_host_at_a_time() {
    let mut world = scenario();
    let rejection = change(&mut world, reboot(2)).unwrap_err();
    assert!(rejection.to_string().contains("until host 1 is back"), "{rejection}");
    change(&mut world, SiteCommand::SetReboot { id: 1, reboot: None }).unwrap();
    change(&mut world, reboot(2)).unwrap();
}
