//! The exit codes and hints of commands that stop after the cluster has accepted a change.

use bessemer_testkit::{Cluster, Options};

use crate::redfish_site::said;

#[tokio::test(flavor = "multi_thread")]
async fn apply_does_not_claim_that_nothing_changed_after_it_enrolled_a_node() {
    let options = Options { conductors: 2, ..Options::site() };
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
    let options = Options::site();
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

#[tokio::test(flavor = "multi_thread")]
async fn deploy_with_provide_exits_with_the_result_of_the_cleaning() {
    let options = Options::site();
    let cluster = Cluster::start(&options).await.unwrap();
    let run = |line: &str, code: i32| {
        let output = cluster.bessemer(&[1], &line.split(' ').collect::<Vec<_>>()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {}", said(&output));
        said(&output)
    };
    for name in ["good-1", "good-2", "bad-1", "bad-2", "bad-3"] {
        cluster.enrol(name, 64 << 20).await.unwrap();
    }
    run("node manage good-[1-2] bad-[1-3] --wait", 0);
    run("node set bad-[1-3] --property expected_disks=2 --property disk_wait_seconds=1", 0);
    let deploy = "node deploy --deploy-interface noop --provide";

    run(&format!("{deploy} good-1 --timeout 5m"), 0);
    let state = cluster.node("good-1").await.unwrap().status.unwrap().provision_state;
    assert!(["deploying", "active"].contains(&state.as_str()), "{state}");

    assert!(run(&format!("{deploy} bad-1"), 1).contains("1 of 2 expected disks"));
    assert!(run(&format!("{deploy} good-2 bad-2"), 1).contains("1 of 2 nodes"));

    assert!(run(&format!("{deploy} bad-3 --no-wait"), 0).contains("is `cleaning`"));
}
