//! The exit codes and hints of commands that stop after the cluster has accepted a change.

use bessemer_testkit::{Cluster, Options};

use crate::redfish_site::said;

#[tokio::test(flavor = "multi_thread")]
async fn apply_does_not_claim_that_nothing_changed_after_it_enrolled_a_node() {
    let options = Options { members: 1, nats: false, ..Options::default() };
    let cluster = Cluster::start(&options).await.unwrap();
    let file = cluster.home().join("node.yaml");
    let manifest = "kind: Node\nmetadata: {name: m}\nspec: {driver: fake}\n\
                    ports: ['52:54:00:00:03:01']\ndeployment: {image: {source: no-such-image}}\n";
    std::fs::write(&file, manifest).unwrap();
    let apply = || cluster.bessemer(&[1], &["apply", "-f", file.to_str().unwrap()]).unwrap();

    let first = apply();
    assert_eq!(first.status.code(), Some(1), "{}", said(&first));
    assert!(said(&first).contains("no-such-image"), "{}", said(&first));
    assert_eq!(cluster.node("m").await.unwrap().status.unwrap().provision_state, "manageable");

    let second = apply();
    assert_eq!(second.status.code(), Some(2), "{}", said(&second));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_suggests_abort_only_for_work_that_can_be_aborted() {
    let options = Options { members: 1, conductors: 1, nats: false, ..Options::default() };
    let mut cluster = Cluster::start(&options).await.unwrap();
    cluster.conductors[0].kill();
    let run = |line: &str| cluster.bessemer(&[1], &line.split(' ').collect::<Vec<_>>()).unwrap();
    for name in ["a", "b"] {
        assert!(run(&format!("node create --name {name} --driver fake")).status.success());
    }

    let manage = run("node manage a --wait --timeout 1");
    assert_eq!(manage.status.code(), Some(3), "{}", said(&manage));
    assert!(said(&manage).contains("node abort a"), "{}", said(&manage));

    let power = run("node power on b --wait --timeout 1");
    assert_eq!(power.status.code(), Some(3), "{}", said(&power));
    assert!(!said(&power).contains("abort"), "{}", said(&power));
}
