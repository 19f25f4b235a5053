//! Tables of sites and files, with the plan for each.

use std::path::Path;

use bessemer_domain::site::Phase;
use serde_json::json;

use super::*;
use crate::pki::{Authority, Certificate};

const DIRS: HostDirs = HostDirs { dir: None };

/// Host 1 of a site with this many hosts. `slots` run both optional services.
pub(super) fn view(hosts: u8, slots: &[u64], settings: &[(&str, &str)]) -> View {
    let mut own = Membership::alone(1, [10, 0, 0, 1].into()).in_cluster(Some(uuid::Uuid::max()));
    own.others
        .extend((2..=hosts).map(|id| (u64::from(id), std::net::IpAddr::from([10, 0, 0, id]))));
    let mut site = json!({ "slots": { "nats": slots, "network_boot": slots } });
    for (id, address) in own.all() {
        site["hosts"][id.to_string()] =
            json!({ "address": address, "state": "active", "services": [], "is_upgraded": false });
    }
    let mut site: Site = serde_json::from_value(site).unwrap();
    site.set(settings.iter().map(|it| (it.0.to_owned(), Some(it.1.to_owned()))).collect());
    View { own, site, history: "h".to_owned(), restoration: String::new() }
}

pub(super) fn with_authority(authority: &Authority) -> Snapshot {
    let mut files = Snapshot::default();
    files.set("ca.pem", authority.certificate_pem());
    files.set("ca-key.pem", &authority.key_pem());
    files
}

fn apply(files: &mut Snapshot, actions: impl IntoIterator<Item = Action>) {
    for action in actions {
        match action {
            Action::Write { name, content, .. } => files.set(&name, &content),
            Action::Edit { service, new, .. } => files.set(service.file(), &new),
            Action::RenewCertificates | Action::SetOtherStoresAside(_) => {}
        }
    }
}

fn template(service: Service, hosts: u8, ramdisk_dir: Option<&str>) -> String {
    templates::render(service, &view(hosts, &[], &[]).own, &DIRS, ramdisk_dir.map(Path::new))
}

#[test]
fn update_handles_every_spelling_of_a_file() {
    // The operator's edit, the number of members afterwards, and whether `cluster_id` is set.
    let cases = [
        ("cluster_id =", "\"cluster_id\" =", 3, true),
        ("cluster_id =", "\t'cluster_id'=", 3, true),
        ("cluster_id =", "# cluster_id =", 3, false),
        ("cluster_id =", "other =", 3, true),
        ("members =", "# Rack 7\n\"members\" =", 3, true),
        ("\" }]", "\" },\n]", 3, true),
        ("] # updated by `bessemer init`\nimage", "]\nimage", 1, true),
        (
            "[tls]",
            "note = \"\"\"\nmembers = [] # updated by `bessemer init`\n\"\"\"\n[tls]",
            3,
            true,
        ),
    ];
    let grown = view(3, &[], &[]);
    for (from, to, members, has_id) in cases {
        let original = template(Service::Member, 1, None);
        assert!(original.contains(from), "{from}");
        let mut snapshot = Snapshot::default();
        snapshot.set("api.toml", &original.replace(from, to));
        let actions = files(&DIRS, &grown, &snapshot);
        apply(&mut snapshot, actions.into_iter().map(Result::unwrap));

        let text = snapshot.text("api.toml").unwrap();
        let table: toml::Table = text.parse().unwrap();
        assert_eq!(table["members"].as_array().unwrap().len(), members, "{text}");
        assert_eq!(table.contains_key("cluster_id"), has_id, "{text}");
        assert!(text.contains(to) || to.ends_with(",\n]"), "{text}");
        let again = files(&DIRS, &grown, &snapshot);
        assert!(!again.iter().any(|it| matches!(it, Ok(Action::Edit { .. }))), "{text}");
    }
}

#[test]
fn update_reports_a_broken_file_and_continues_with_the_others() {
    let mut snapshot = Snapshot::default();
    snapshot.set("api.toml", "member_id = 1\npassword = hunter2\n");
    snapshot.set("conductor.toml", &template(Service::Conductor, 1, None));
    let actions = files(&DIRS, &view(2, &[], &[]), &snapshot);
    let [_, Err(error), Ok(Action::Edit { new, .. })] = &actions[..] else { panic!("{actions:?}") };
    assert!(error.to_string().starts_with("api.toml is invalid in line 2"), "{error}");
    assert!(!error.to_string().contains("hunter2"), "{error}");
    assert!(new.contains("10.0.0.2:6385"), "{new}");
}

#[test]
fn init_adds_only_what_the_operator_has_not_decided() {
    let with = |dir| template(Service::Conductor, 1, dir);
    let new = with(Some("/new"));
    let released = new.replace("metrics_listen = \"10.0.0.1:9386\"\n", "");
    let disabled = new.replace("metrics_listen", "#metrics_listen");
    let init = Merge::Init { sets_ramdisk: false };
    for (existing, merge, expected) in [
        (&released, Merge::Membership, &released),
        (&released, init, &new),
        (&disabled, init, &disabled),
        (&with(None), init, &new),
        (&with(Some("/own")), init, &with(Some("/own"))),
        (&with(Some("/own")), Merge::Init { sets_ramdisk: true }, &new),
        (&template(Service::Conductor, 3, Some("/new")), init, &new),
    ] {
        let merged = edit::merged(Service::Conductor, existing, &new, merge).unwrap();
        assert_eq!(merged.parse::<toml::Table>().unwrap(), expected.parse().unwrap(), "{existing}");
    }
}

#[test]
fn nats_runs_in_its_slot_and_restarts_only_for_a_change() {
    let mut snapshot = with_authority(&Authority::for_site().unwrap());
    let first = nats::plan(&DIRS, &view(1, &[1], &[]), &snapshot).unwrap();
    apply(&mut snapshot, first.actions);
    let mut renewed = snapshot.clone();
    renewed.set("member.pem", "new");
    let restored = View { history: "other".to_owned(), ..view(1, &[1], &[]) };
    for (case, view, files, stops, runs) in [
        ("unchanged", view(2, &[1], &[]), &snapshot, false, true),
        ("new certificate", view(1, &[1], &[]), &renewed, true, true),
        ("three servers", view(3, &[1, 2, 3], &[]), &snapshot, true, true),
        ("restored", restored, &snapshot, true, true),
        ("no slot", view(2, &[2], &[]), &snapshot, true, false),
        ("off", view(1, &[1], &[("nats.url", "off")]), &snapshot, true, false),
    ] {
        let plan = nats::plan(&DIRS, &view, files).unwrap();
        assert_eq!((plan.stops, plan.runs), (stops, runs), "{case}");
    }
}

#[test]
fn dnsmasq_follows_the_site_unless_its_file_is_the_operators() {
    let proxy = [("network_boot.range", "proxy")];
    let empty = Snapshot::default();
    let mut own = empty.clone();
    own.set(dnsmasq::FILE, "port=0\n");
    // Whether it stops, the number of files written, and whether it runs.
    for (case, view, files, expected) in [
        ("no quorum", None, &empty, Some((false, 0, false))),
        ("own file, no quorum", None, &own, None),
        ("own file", Some(view(1, &[1], &[])), &own, None),
        ("own file, saved first", Some(view(1, &[1], &proxy)), &own, Some((true, 2, true))),
        ("slot", Some(view(1, &[1], &proxy)), &empty, Some((true, 1, true))),
        ("no slot", Some(view(2, &[2], &proxy)), &empty, Some((true, 0, false))),
        ("off", Some(view(1, &[1], &[])), &empty, Some((true, 0, false))),
    ] {
        let plan = dnsmasq::plan(&DIRS, view.as_ref(), files).unwrap();
        assert_eq!(plan.map(|it| (it.stops, it.actions.len(), it.runs)), expected, "{case}");
    }
}

#[test]
fn rotation_trusts_the_new_authority_before_it_signs_with_it() {
    let old = Authority::for_site().unwrap();
    let new = Authority::for_site().unwrap();
    let value = to_json(&(new.certificate_pem(), new.key_pem()));
    for (phase, trusted, signer) in
        [(Phase::Staged, 2, &old), (Phase::Active, 2, &new), (Phase::Complete, 1, &new)]
    {
        let mut files = with_authority(&old);
        let actions = rotation::authority(&files, phase, &value).unwrap();
        assert_eq!(actions.contains(&Action::RenewCertificates), phase != Phase::Staged);
        apply(&mut files, actions);
        assert_eq!(Certificate::all(files.text("ca.pem").unwrap()).count(), trusted);
        let authority = Secrets::of(&files).unwrap().authority().unwrap();
        assert_eq!(authority.fingerprint(), signer.fingerprint());
    }
}

#[test]
fn rotation_gives_every_host_the_same_new_url_key_and_first_token() {
    let new = Authority::for_site().unwrap();
    let value = to_json(&(new.certificate_pem(), new.key_pem()));
    let leaked = crate::files::secrets::first_token([1; 32]);
    let rotated = |phases: &[Phase]| {
        let mut files = with_authority(&Authority::for_site().unwrap());
        files.set("url-key", "leaked\n");
        files.set("tokens", &format!("# ours\n{}\n", leaked.line));
        files.set("dashboard-token", &format!("{}\n", leaked.token));
        for phase in phases {
            let actions = rotation::authority(&files, *phase, &value).unwrap();
            apply(&mut files, actions);
        }
        ["url-key", "tokens", "dashboard-token"].map(|it| files.text(it).unwrap().to_owned())
    };
    let [url_key, tokens, token] = rotated(&[Phase::Staged, Phase::Active, Phase::Complete]);
    assert_eq!(url_key.len(), 65);
    assert_ne!(token.trim(), leaked.token);
    let digest = bessemer_access::token_hash(token.trim());
    assert_eq!(tokens, format!("# ours\nadmin admin sha256:{digest}\n"));
    assert_eq!(rotated(&[Phase::Complete]), [url_key, tokens, token]);
}

#[test]
fn move_replaces_whole_addresses_once() {
    let pairs = [("10.0.0.1", "10.0.0.2"), ("10.0.0.2", "fd00::2")];
    let addresses = pairs.map(|(old, new)| (old.parse().unwrap(), new.parse().unwrap())).into();
    for (old, new) in [
        ("10.0.0.1:6385", "10.0.0.2:6385"),
        ("https://10.0.0.2/a", "https://[fd00::2]/a"),
        ("10.0.0.2", "fd00::2"),
        ("10.0.0.11:6385", "10.0.0.11:6385"),
        ("/srv/10.0.0.1", "/srv/10.0.0.1"),
    ] {
        let file = |value| format!("[a]\nb = [{{ c = \"{value}\" }}] # note\n");
        assert_eq!(edit::moved(Service::Conductor, &file(old), &addresses).unwrap(), file(new));
    }
}

#[test]
fn join_file_keeps_a_sealing_key_that_was_overwritten() {
    let view = view(1, &[], &[]);
    let old = Secrets::generate(view.own.address).unwrap();
    let mut snapshot = Snapshot::default();
    snapshot.set(secrets::FILE, &to_json(&old));
    snapshot.set("secret-keys", "new key");
    for _ in 0..2 {
        let actions = files(&DIRS, &view, &snapshot);
        apply(&mut snapshot, actions.into_iter().map(Result::unwrap));
    }
    let copy = Secrets::parse(snapshot.text(secrets::FILE).unwrap(), Path::new("")).unwrap();
    assert_eq!(copy.secret_keys, format!("new key\n{}", old.secret_keys));
}

#[test]
fn unfinished_rotation_that_the_site_lacks_is_reported() {
    let in_phase = |phase| json!({ "id": "1", "phase": phase });
    let rotating = json!({ "rotations": { "authority": in_phase("active") } });
    for (site, phase, is_reported) in
        [(json!({}), "active", true), (json!({}), "complete", false), (rotating, "active", false)]
    {
        let site = serde_json::from_value(site).unwrap();
        let applied = serde_json::from_value(in_phase(phase)).unwrap();
        assert_eq!(rotation::check_abandoned(&site, Some(&applied)).is_err(), is_reported);
    }
}
