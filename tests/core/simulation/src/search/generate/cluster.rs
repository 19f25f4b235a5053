//! Commands for the cluster, its site and its conductors.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bessemer_domain::conductor::{PublishTarget, Registration};
use bessemer_domain::deployment::DriveHolder;
use bessemer_domain::model::ids::{ClusterId, ConductorId, Incarnation};
use bessemer_domain::plan::cleaning::CleaningPolicy;
use bessemer_domain::site::{Credential, Grant, HostState, Phase, Service, SiteCommand};
use bessemer_domain::{CommandBody, FeatureLevel};

use crate::search::run::Run;

const CONDUCTORS: [&str; 2] = ["c1", "c2"];
const NETWORKS: [(&str, &str); 6] = [
    ("ironic_networking.url", "http://switches"),
    ("ironic_networking.idle_network", "access/native_vlan=9"),
    ("ironic_networking.provisioning_network", "access/native_vlan=10"),
    ("ironic_networking.cleaning_network", "access/native_vlan=11"),
    ("neutron.url", "http://neutron"),
    ("neutron.provisioning_network", "provisioning"),
];
const SETTINGS: [(&str, &str); 10] = [
    ("automated_clean", "false"),
    ("deploy.erase_devices_priority", "10"),
    ("deploy.erase_devices_metadata_priority", "0"),
    ("cleaning.minimum_level", "clear"),
    ("cleaning.runbook", "CUSTOM_A"),
    ("cleaning.runbook_by_resource_class", "small:CUSTOM_B"),
    ("cleaning.runbook_validate_traits", "false"),
    ("ironic_networking.shared_vlans", "100"),
    ("ironic_networking.inspection_network", "access/native_vlan=12"),
    ("ironic_networking.rescuing_network", "access/native_vlan=101"),
];

pub(super) fn set_up(run: &mut Run) {
    CONDUCTORS.into_iter().for_each(|name| register(run, name));
    let values = NETWORKS.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
    run.request(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] });
}

pub(super) fn initialise(run: &mut Run) {
    let cluster_id = ClusterId::new(run.uuid());
    run.report(CommandBody::InitialiseCluster { cluster_id, feature_level: FeatureLevel::CURRENT });
}

pub(super) fn configure_cleaning(run: &mut Run) {
    let policy = CleaningPolicy {
        erase_devices_priority: run.pick(&[None, Some(0), Some(100)]),
        erase_devices_metadata_priority: run.pick(&[None, None, Some(0), Some(50)]),
    };
    run.report(CommandBody::ConfigureCleaning { policy });
}

pub(super) fn set_automated_clean(run: &mut Run) {
    let enabled = run.chance(70);
    run.report(CommandBody::SetAutomatedClean { enabled });
}

/// All clocks were an hour ahead. A transcript goes to a release's core, which cannot parse this.
pub(super) fn correct_clock(run: &mut Run) {
    if run.inputs.is_none() {
        run.now = run.now - std::time::Duration::from_hours(1);
        run.report(CommandBody::CorrectClock {});
    }
}

pub(super) fn change_site(run: &mut Run) {
    let changes = (0..run.rng.u32(1..3)).map(|_| site_command(run)).collect();
    run.request(CommandBody::ChangeSite { changes });
}

fn site_command(run: &mut Run) -> SiteCommand {
    let (key, value) = run.pick(&SETTINGS);
    let id = run.rng.u64(1..4);
    let address = IpAddr::from([10, 0, 0, run.rng.u8(1..4)]);
    let members = BTreeSet::from([1, 2]);
    let sha256 = format!("{id:064}");
    let image = format!("{:064}", run.rng.u8(..2));
    let name = run.pick(&["debian", "fedora"]).to_owned();
    let at = run.now;
    let mut grant = Grant::default();
    grant.name.clone_from(&name);
    match run.rng.u32(..28) {
        0 => {
            let values = [(key.to_owned(), value.to_owned())].into();
            SiteCommand::ReportSettings { member: id, values, members }
        }
        1 => SiteCommand::IssueToken { sha256, grant },
        2 => SiteCommand::RevokeToken { token: name },
        3 => SiteCommand::ReportTokens { member: id, tokens: [(sha256, grant)].into(), members },
        4 => SiteCommand::IssueJoinToken { sha256, expires_at: at + Duration::from_secs(9000) },
        5 => {
            let token_sha256 = run.chance(50).then_some(sha256);
            SiteCommand::AddHost { address, token_sha256, members }
        }
        6 => {
            let services = [Service::Nats, Service::NetworkBoot].into();
            SiteCommand::ReportHost { id, address, services, is_upgraded: false }
        }
        7 => SiteCommand::RetireHost {
            id,
            state: run.pick(&[HostState::Retiring, HostState::Retired]),
        },
        8 => SiteCommand::KeepOnlyHost { id, address, lost: Vec::new() },
        9 => {
            let phase = run.pick(&[Phase::Staged, Phase::Active, Phase::Complete]);
            SiteCommand::Rotate { credential: Credential::Authority, id: name, phase }
        }
        10 => SiteCommand::NameImage { name, image, at },
        11 => SiteCommand::ForgetImageName { name, at },
        12 => SiteCommand::PinImage { image, pinned: run.chance(50) },
        13 => SiteCommand::ReportPin { image, pinned: run.chance(50) },
        14 => SiteCommand::EvictImage { image, missed: [name].into() },
        15 => SiteCommand::FinishEviction { image, cache: name },
        // A transcript goes to a release's core, which cannot parse these.
        16 if run.inputs.is_none() => SiteCommand::MoveHosts { addresses: vec![(id, address)] },
        17 if run.inputs.is_none() => {
            SiteCommand::SetReboot { id, reboot: run.chance(50).then(Default::default) }
        }
        _ => {
            let value = run.chance(35).then(|| value.to_owned());
            SiteCommand::Set { values: BTreeMap::from([(key.to_owned(), value)]) }
        }
    }
}

pub(super) fn record_image_digest(run: &mut Run) {
    let image = run.prepared_image();
    run.report(CommandBody::RecordImageDigest {
        digest: image.id.clone(),
        image: image.id,
        algorithm: image.raw_hash_algo,
    });
}

/// Replaces a recorded drive and puts it back, because the search has no keys and its oracles read
/// the drives. The cores of releases cannot read the command.
pub(super) fn reseal_request(run: &mut Run) {
    let drives: Vec<_> = run.state.stored_requests().collect();
    if drives.is_empty() {
        return;
    }
    let (holder, drive) = run.pick(&drives);
    let mut resealed = drive.clone();
    resealed
        .spec
        .config_drive
        .iter_mut()
        .for_each(|it| it.user_data = Some("sealed:v1:next".to_owned()));
    for request in [resealed, drive].map(Box::new) {
        let node = if let DriveHolder::Node(id, _) = holder { run.state.node(id) } else { None };
        let node_version = node.map_or(0, |it| it.version);
        run.report(CommandBody::ResealRequest { holder, node_version, request });
    }
}

pub(super) fn release_holds(run: &mut Run) {
    let all = run.state.nodes().map(|node| node.id).collect();
    let nodes = if run.chance(50) { all } else { vec![run.node_id()] };
    let resume = run.chance(50);
    let keep_available = run.chance(50);
    run.request(CommandBody::ReleaseHolds { nodes, resume, keep_available });
}

fn conductor_id(name: &str) -> ConductorId {
    ConductorId::try_new(name).expect("it is a valid name")
}

/// A conductor, and its incarnation if it is registered.
pub(super) fn any_conductor(run: &mut Run) -> (ConductorId, Incarnation) {
    let id = conductor_id(run.pick(&CONDUCTORS));
    let known = run.state.conductor(&id).map(|it| it.registration.incarnation);
    (id, known.unwrap_or_else(|| Incarnation::new(run.uuid())))
}

fn register(run: &mut Run, name: &str) {
    let registration = Box::new(Registration {
        incarnation: Incarnation::new(run.uuid()),
        conductor_group: String::new(),
        hardware_types: ["redfish".to_owned()].into(),
        address: name.to_owned(),
        settings: Default::default(),
    });
    run.report(CommandBody::RegisterConductor { conductor: conductor_id(name), registration });
}

pub(super) fn register_conductor(run: &mut Run) {
    let name = run.pick(&CONDUCTORS);
    register(run, name);
}

pub(super) fn unregister_conductor(run: &mut Run) {
    let (conductor, incarnation) = any_conductor(run);
    run.report(CommandBody::UnregisterConductor { conductor, incarnation });
}

pub(super) fn expire_conductor(run: &mut Run) {
    let (conductor, incarnation) = any_conductor(run);
    run.report(CommandBody::ExpireConductor { conductor, incarnation });
}

pub(super) fn drain_conductor(run: &mut Run) {
    let (conductor, _) = any_conductor(run);
    let force = run.chance(10);
    run.request(CommandBody::DrainConductor { conductor, force });
}

pub(super) fn resume_conductor(run: &mut Run) {
    let (conductor, _) = any_conductor(run);
    run.request(CommandBody::ResumeConductor { conductor });
}

pub(super) fn forget_conductor(run: &mut Run) {
    let (conductor, _) = any_conductor(run);
    run.request(CommandBody::ForgetConductor { conductor });
}

pub(super) fn announce_publishing(run: &mut Run) {
    let (conductor, _) = any_conductor(run);
    let target = run.pick(&[None, Some(PublishTarget::File), Some(PublishTarget::Site)]);
    run.report(CommandBody::AnnouncePublishing { conductor, target });
}

pub(super) fn announce_http_url(run: &mut Run) {
    let (conductor, _) = any_conductor(run);
    let url = run.chance(80).then(|| format!("http://{conductor}"));
    run.report(CommandBody::AnnounceHttpUrl { conductor, url });
}
