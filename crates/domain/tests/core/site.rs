//! The site's settings, tokens, hosts and images.

use std::net::IpAddr;

use bessemer_domain::conductor::PublishTarget;
use bessemer_domain::model::ids::{ConductorId, Incarnation};
use bessemer_domain::site::settings::{self, ERASE_PRIORITY};
use bessemer_domain::site::{Credential, Grant, Host, HostState, Phase, Service, SiteCommand};
use bessemer_domain::{CommandBody, Subject, Timestamp};
use uuid::Uuid;

use crate::world::{Outcome, World};

const NEVER: Timestamp = Timestamp::from_micros(1 << 52);

fn change(world: &mut World, change: SiteCommand) -> Outcome {
    world.send(CommandBody::ChangeSite { changes: vec![change] })
}

fn address(number: u8) -> IpAddr {
    [10, 0, 7, number].into()
}

fn start_host(world: &mut World, id: u8) {
    let services = [Service::Nats, Service::NetworkBoot].into();
    change(
        world,
        SiteCommand::ReportHost {
            id: id.into(),
            address: address(id),
            services,
            is_upgraded: false,
        },
    )
    .unwrap();
}

fn retire(world: &mut World, id: u64) -> Outcome {
    change(world, SiteCommand::RetireHost { id, state: HostState::Retired })
}

fn join(world: &mut World, number: u8, token: &str) -> Outcome {
    change(
        world,
        SiteCommand::AddHost {
            address: address(number),
            token_sha256: Some(token.into()),
            members: [1].into(),
        },
    )
}

fn report_priority(world: &mut World, member: u64, value: Option<&str>) -> Option<u32> {
    let values =
        value.map(|it| (ERASE_PRIORITY.name.to_owned(), it.to_owned())).into_iter().collect();
    change(world, SiteCommand::ReportSettings { member, values, members: [1, 2].into() }).unwrap();
    world.state.cleaning_policy().erase_devices_priority
}

fn set_priority(world: &mut World, value: Option<&str>) {
    change(
        world,
        SiteCommand::Set { values: [(ERASE_PRIORITY.name.into(), value.map(Into::into))].into() },
    )
    .unwrap();
}

fn grant(role: &str) -> Grant {
    Grant { name: "alice".into(), role: role.into(), ..Grant::default() }
}

/// Returns whether the token is valid on members that do not list it.
fn report_token(world: &mut World, member: u64, role: Option<&str>) -> bool {
    let tokens = role.map(|role| ("aa".to_owned(), grant(role))).into_iter().collect();
    change(world, SiteCommand::ReportTokens { member, tokens, members: [1, 2].into() }).unwrap();
    world.state.site().tokens.get("aa").is_some_and(|it| it.is_site_wide && !it.is_revoked)
}

fn second() -> ConductorId {
    ConductorId::try_new("c2").unwrap()
}

fn publish(world: &mut World) {
    world.register("c2", 2);
    world.expect(CommandBody::AnnouncePublishing {
        conductor: second(),
        target: Some(PublishTarget::File),
    });
}

fn forget(world: &mut World) {
    let incarnation = Incarnation::new(Uuid::from_u128(2));
    world.expect(CommandBody::UnregisterConductor { conductor: second(), incarnation });
    world.expect(CommandBody::ForgetConductor { conductor: second() });
}

pub(crate) fn scenario() -> World {
    let mut world = World::new();
    report_priority(&mut world, 1, Some("10"));
    set_priority(&mut world, Some("20"));
    report_token(&mut world, 1, Some("admin"));
    start_host(&mut world, 1);
    let image = || "11".repeat(32);
    let changes = vec![
        SiteCommand::IssueToken { sha256: "bb".into(), grant: grant("reader") },
        SiteCommand::RevokeToken { token: "alice".into() },
        SiteCommand::IssueJoinToken { sha256: "cc".into(), expires_at: NEVER },
        SiteCommand::Rotate {
            credential: Credential::SealingKey,
            id: "k1".into(),
            phase: Phase::Staged,
        },
        SiteCommand::NameImage { name: "golden".into(), image: image(), at: NEVER },
        SiteCommand::ForgetImageName { name: "golden".into(), at: Timestamp::default() },
        SiteCommand::PinImage { image: image(), pinned: false },
        SiteCommand::ReportPin { image: image(), pinned: true },
        SiteCommand::EvictImage {
            image: image(),
            missed: ["https://a".into(), "https://b".into()].into(),
        },
        SiteCommand::FinishEviction { image: image(), cache: "https://a".into() },
    ];
    world.expect(CommandBody::ChangeSite { changes });
    join(&mut world, 2, "cc").unwrap();
    retire(&mut world, 2).unwrap();
    change(
        &mut world,
        SiteCommand::KeepOnlyHost { id: 4, address: address(4), lost: vec![(3, address(3))] },
    )
    .unwrap();
    publish(&mut world);
    forget(&mut world);
    world
}

#[test]
fn late_report_undoes_neither_an_image_name_nor_an_unpin() {
    let world = scenario();
    let site = world.state.site();
    assert!(!site.is_pinned(&site.image_names["golden"].image));
}

#[test]
fn only_a_command_or_the_first_file_changes_a_setting() {
    let world = &mut World::new();
    assert_eq!(report_priority(world, 1, Some("10")), Some(10));
    assert_eq!(report_priority(world, 2, None), Some(10));
    assert_eq!(report_priority(world, 2, Some("0")), Some(10));
    assert_eq!(report_priority(world, 1, Some("20")), Some(20));
    assert_eq!(report_priority(world, 1, None), Some(20));
    set_priority(world, Some("30"));
    assert_eq!(report_priority(world, 1, Some("20")), Some(30));
    set_priority(world, None);
    assert_eq!(world.state.cleaning_policy().erase_devices_priority, None);
}

#[test]
fn invalid_setting_error_names_key_and_hides_password() {
    for definition in settings::ALL {
        assert_eq!(definition.parse(definition.default).unwrap(), definition.default);
        // Any one line is a kernel command line.
        let wrong: &[_] = if definition.key == "agent.kernel_append_params" {
            &["1\nport=53", "proxy=http://u:hunter2@host\nboot"]
        } else if definition.parse("api://any-name").is_ok() {
            // Names that others have chosen, such as an audience.
            &["-1", "yes please", "http://u:hunter2@host", "1\nport=53"]
        } else {
            &["-1", "yes please", "http://u:hunter2@host", "nats://a:99999", "1\nport=53"]
        };
        for value in wrong {
            let error = definition.parse(value).unwrap_err().to_string();
            assert!(error.starts_with(definition.key) && !error.contains("hunter2"), "{error}");
        }
    }
}

#[test]
fn file_token_is_site_wide_only_while_all_members_agree() {
    let world = &mut World::new();
    assert!(!report_token(world, 1, Some("admin")));
    assert!(!report_token(world, 2, Some("reader")));
    assert!(report_token(world, 2, Some("admin")));
    assert!(!report_token(world, 1, None));
    assert!(!report_token(world, 2, Some("admin")));
    change(world, SiteCommand::RevokeToken { token: "alice".into() }).unwrap();
    assert!(!report_token(world, 1, Some("admin")));
}

#[test]
fn join_token_admits_one_host_and_ids_are_not_reused() {
    let world = &mut World::new();
    start_host(world, 1);
    for (token, expires_at) in [("one", NEVER), ("two", NEVER), ("old", Timestamp::default())] {
        change(world, SiteCommand::IssueJoinToken { sha256: token.into(), expires_at }).unwrap();
    }
    assert!(join(world, 2, "old").unwrap_err().to_string().contains("expired"));
    assert!(join(world, 1, "one").unwrap_err().to_string().contains("host retire 1"));
    join(world, 2, "one").unwrap();
    join(world, 2, "one").unwrap();
    assert!(join(world, 3, "one").unwrap_err().to_string().contains("has been used"));
    start_host(world, 2);
    assert!(join(world, 2, "one").is_err());
    retire(world, 2).unwrap();
    join(world, 2, "two").unwrap();
    assert_eq!(world.state.site().host_at(address(2)), Some(3));
    assert!(retire(world, 1).unwrap_err().to_string().contains("last active host"));
}

#[test]
fn replacement_takes_the_slot_of_the_retired_host() {
    let world = &mut World::new();
    let nats = |world: &World| world.state.site().slots[&Service::Nats].clone();
    for (host, expected) in [(1, &[1][..]), (2, &[1]), (3, &[1, 2, 3]), (4, &[1, 2, 3])] {
        start_host(world, host);
        assert_eq!(nats(world), expected);
    }
    retire(world, 2).unwrap();
    retire(world, 1).unwrap();
    assert_eq!(nats(world), [1, 4, 3]);
    start_host(world, 5);
    assert_eq!(nats(world), [5, 4, 3]);
}

#[test]
fn every_subject_goes_to_a_conductor_that_publishes() {
    let mut world = World::available();
    (3..20).for_each(|number| world.register(&format!("c{number}"), number));
    publish(&mut world);
    assert!(world.state.subjects().all(|it| world.state.publisher(&it) == Some(&second())));
}

#[test]
fn forgotten_conductor_continues_its_history() {
    let mut world = World::new();
    publish(&mut world);
    assert!(world.send(CommandBody::ForgetConductor { conductor: second() }).is_err());
    forget(&mut world);
    assert!(world.state.conductor(&second()).is_none());
    world.register("c2", 3);
    assert_eq!(world.state.version_of(&Subject::Conductor(second())), 5);
}

#[test]
fn drain_follows_the_reboot_record() {
    for (steps, is_prepared, is_drained) in [
        ("prepare", true, true),
        ("prepare prepare cancel", false, false),
        ("prepare cancel prepare cancel", false, false),
        ("drain prepare cancel", false, true),
        ("prepare drain cancel", false, true),
        ("drain prepare resume", false, false),
    ] {
        let mut world = World::available();
        start_host(&mut world, 2);
        let name = Host::name(2);
        world.register(&name, 2);
        let id = ConductorId::try_new(&name).unwrap();
        for step in steps.split(' ') {
            let conductor = id.clone();
            let reboot = (step == "prepare").then(Default::default);
            world.expect(match step {
                "drain" => CommandBody::DrainConductor { conductor, force: false },
                "resume" => CommandBody::ResumeConductor { conductor },
                _ => CommandBody::ChangeSite {
                    changes: vec![SiteCommand::SetReboot { id: 2, reboot }],
                },
            });
        }
        assert_eq!(world.state.site().hosts[&2].reboot.is_some(), is_prepared, "{steps}");
        assert_eq!(world.state.conductor(&id).unwrap().draining, is_drained, "{steps}");
    }
}
