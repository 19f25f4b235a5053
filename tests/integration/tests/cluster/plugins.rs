//! The agent's plug-in steps: execution, recovery after a crash, validation before any write, and
//! termination with their child processes.

use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_proto::v1::{
    CleanNodeRequest, DeploymentSpec, Node, NodeSpec, RequestedStep, StepState, UpdateNodeRequest,
};
use bessemer_testkit::{Cluster, Options, prost_struct, verb, wait_for};
use uuid::Uuid;

use crate::images::{LARGE_DISK_BYTES, RAW_DIGEST, assert_holds_image, deployment};

const NAME: &str = "stepper";

/// Small disks are enough for steps that write nothing.
const DISK_BYTES: u64 = 64 << 20;

const LIMIT: Duration = Duration::from_secs(180);

/// Logs its start to `log`, spawns a child process, and waits for the file `gate`.
const WAITING_PLUGIN: &str = r#"#!/bin/sh
text() { printf '%s\n' "$input" | sed -n 's/.*"'"$1"'":"\([^"]*\)".*/\1/p'; }
case $1 in
describe)
    args='{"log": {"type": "string", "required": true}, "gate": {"type": "string", "required": true}}'
    echo '{"steps": [{"name": "once", "args": '"$args"'},'
    echo '{"name": "again", "repeatable": true, "args": '"$args"'}]}'
    ;;
run)
    input=$(cat)
    sleep 1000 &
    echo "$! $(printf '%s\n' "$input" | sed 's/.*"was_interrupted":\([a-z]*\).*/\1/')" >> "$(text log)"
    echo '{"message": "waiting at the gate"}'
    while [ ! -e "$(text gate)" ]; do sleep 0.05; done
    [ -s "$(text gate)" ] && { cat "$(text gate)" >&2; exit 7; }
    echo '{"result": {"passed": true}}'
    ;;
esac
"#;

async fn start() -> Cluster {
    let cluster = Cluster::start(&Options { conductors: 2, ..Options::site() }).await.unwrap();
    install(&cluster, "waiting", WAITING_PLUGIN);
    cluster
}

pub(crate) fn install(cluster: &Cluster, name: &str, script: &str) {
    let path = cluster.home().join("steps.d").join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(&path, script).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

fn log(cluster: &Cluster) -> PathBuf {
    cluster.home().join("log")
}

fn gate(cluster: &Cluster) -> PathBuf {
    cluster.home().join("gate")
}

/// One step of the plug-in that waits.
fn waiting_step(cluster: &Cluster, step: &str) -> RequestedStep {
    let (log, gate) = (log(cluster), gate(cluster));
    let args = [("log", log.to_str().unwrap()), ("gate", gate.to_str().unwrap())];
    RequestedStep {
        step: step.to_owned(),
        args: Some(prost_struct(args)),
        priority: Some(90),
        ..RequestedStep::default()
    }
}

fn by_steps(steps: Vec<RequestedStep>) -> DeploymentSpec {
    DeploymentSpec {
        deploy_interface: "custom-agent".to_owned(),
        deploy_steps: steps,
        ..DeploymentSpec::default()
    }
}

/// The log line of each start of a step.
fn beginnings(cluster: &Cluster) -> Vec<String> {
    let log = std::fs::read_to_string(log(cluster)).unwrap_or_default();
    log.lines().map(str::to_owned).collect()
}

async fn until_begun(cluster: &Cluster, times: usize) {
    wait_for("step that has begun", LIMIT, async || {
        let begun = beginnings(cluster).len();
        if begun == times { Ok(()) } else { Err(format!("begun {begun} times")) }
    })
    .await
    .unwrap();
}

/// A machine on which `step` is running.
async fn in_the_middle_of(step: &str) -> (Cluster, Node) {
    let cluster = start().await;
    let node = cluster.available_node(NAME, DISK_BYTES).await.unwrap();
    cluster.deploy(NAME, by_steps(vec![waiting_step(&cluster, step)])).await.unwrap();
    until_begun(&cluster, 1).await;
    (cluster, node)
}

fn is_running(pid: &str) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    !stat.is_empty() && !stat.contains(") Z ")
}

async fn until_gone(beginning: &str) {
    let pid = beginning.split(' ').next().unwrap();
    wait_for("end of what the plug-in started", LIMIT, async || {
        if is_running(pid) { Err(format!("{pid} runs")) } else { Ok(()) }
    })
    .await
    .unwrap();
}

/// The example of the documentation.
fn documented_plugin() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/step-plugins.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (_, code) = page.split_once("```sh\n").unwrap();
    code.split_once("```").unwrap().0.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_documented_plugin_deploys_a_machine_by_itself() {
    let cluster = start().await;
    install(&cluster, "write_raw", &documented_plugin());
    let node = cluster.available_node(NAME, LARGE_DISK_BYTES).await.unwrap();
    // These keys must not be mistaken for the plug-in's own.
    let other_disk = cluster.disk(&node).with_extension("other");
    let notes = [("device", other_disk.to_str().unwrap()), ("url", "none"), ("sha256", "0")];
    let update = UpdateNodeRequest {
        node: NAME.into(),
        spec: Some(NodeSpec { extra: Some(prost_struct(notes)), ..NodeSpec::default() }),
        update_mask: Some(prost_types::FieldMask { paths: vec!["spec.extra".into()] }),
        ..UpdateNodeRequest::default()
    };
    cluster.client.update_node(update).await.unwrap();
    std::os::unix::fs::symlink(&crate::images::IMAGE.raw, cluster.home().join("os.raw")).unwrap();
    let web = crate::baremetal::WebServer::start(&cluster).await;
    let url = format!("{}/os.raw", web.url);
    let deployment = |url: &str| {
        by_steps(vec![RequestedStep {
            step: "write_raw".to_owned(),
            args: Some(prost_struct([("url", url), ("sha256", &RAW_DIGEST.to_uppercase())])),
            priority: Some(80),
            ..RequestedStep::default()
        }])
    };
    cluster.deploy(NAME, deployment(&format!("{url}-missing"))).await.unwrap();
    let failed = cluster.until_state(NAME, "deploy failed").await.unwrap().status.unwrap();
    assert!(failed.last_error.contains("cannot download"), "{}", failed.last_error);
    cluster.deploy(NAME, deployment(&url)).await.unwrap();
    cluster.until_state(NAME, "active").await.unwrap();
    assert!(!other_disk.exists());
    let written = std::process::Command::new("cmp")
        .args(["-n", &crate::images::IMAGE_BYTES.to_string()])
        .args([&crate::images::IMAGE.raw, &cluster.disk(&node)])
        .status();
    assert!(written.unwrap().success(), "the disk does not hold the image");
    let events = cluster.events(NAME).await.unwrap();
    let done = events.iter().filter(|event| event.r#type == "node.step_completed");
    let mut results = done.map(|event| String::from_utf8_lossy(&event.record).into_owned());
    let result = format!(r#""sha256":"{}""#, *RAW_DIGEST);
    assert!(results.any(|record| record.contains(&result)), "the step's result is not kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn step_in_direct_deployment_runs_once_across_conductor_crash() {
    let mut cluster = start().await;
    let node = cluster.available_node(NAME, LARGE_DISK_BYTES).await.unwrap();
    let spec = DeploymentSpec {
        deploy_steps: vec![waiting_step(&cluster, "once")],
        ..deployment(&cluster)
    };
    cluster.deploy(NAME, spec).await.unwrap();
    until_begun(&cluster, 1).await;
    wait_for("message of the step", LIMIT, async || {
        let progress =
            cluster.node(NAME).await.map_err(|error| error.to_string())?.status.unwrap().progress;
        let message = progress.unwrap_or_default().message;
        if message == "waiting at the gate" { Ok(()) } else { Err(message) }
    })
    .await
    .unwrap();
    let claim = cluster.node(NAME).await.unwrap().status.unwrap().claim.unwrap();
    let owner: usize = claim.conductor_id.trim_start_matches('c').parse().unwrap();
    cluster.conductors[owner].kill();
    std::fs::write(gate(&cluster), "").unwrap();
    let active = cluster.until_state(NAME, "active").await.unwrap();
    assert_holds_image(&cluster, &node);
    assert_eq!(beginnings(&cluster).len(), 1);
    let plan = active.status.unwrap().plan.unwrap();
    let steps: Vec<_> = plan.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(steps[2..4], ["once", "write_image"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_step_fails_before_anything_is_written() {
    let cluster = start().await;
    install(&cluster, "broken", "#!/bin/sh\nexit 3\n");
    let node = cluster.available_node(NAME, LARGE_DISK_BYTES).await.unwrap();
    // A region that the image would cover, and that cleaning does not erase.
    let disk = std::fs::File::options().read(true).write(true).open(cluster.disk(&node)).unwrap();
    let mut found = vec![0xa5; 32 << 20];
    disk.write_all_at(&found, 16 << 20).unwrap();
    let mut wrong_type = waiting_step(&cluster, "once");
    wrong_type.args = Some(prost_struct([("log", "/tmp/log"), ("speed", "high")]));
    let unknown = RequestedStep { step: "flash".into(), priority: Some(90), ..Default::default() };
    let cases = [
        (wrong_type, "it takes no argument `speed`"),
        (
            unknown.clone(),
            "the agent has no step `flash`; its plug-ins offer: once (gate: string; log: string), again",
        ),
        (unknown, "broken: `describe` ended with exit status: 3"),
    ];
    for (step, said) in cases {
        let spec = DeploymentSpec { deploy_steps: vec![step], ..deployment(&cluster) };
        cluster.deploy(NAME, spec).await.unwrap();
        let failed = cluster.until_state(NAME, "deploy failed").await.unwrap();
        let error = failed.status.unwrap().last_error;
        assert!(error.contains(said), "{error}");
        cluster.client.undeploy_node(verb(NAME)).await.unwrap();
        cluster.until_state(NAME, "available").await.unwrap();
        disk.read_exact_at(&mut found, 16 << 20).unwrap();
        assert!(found.iter().all(|byte| *byte == 0xa5), "it was written to");
    }
    assert!(beginnings(&cluster).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn abort_terminates_step_and_its_children() {
    let (cluster, _) = in_the_middle_of("again").await;
    cluster.client.abort_node(verb(NAME)).await.unwrap();
    let aborted = cluster.until_state(NAME, "deploy failed").await.unwrap();
    until_gone(&beginnings(&cluster)[0]).await;
    assert_eq!(beginnings(&cluster).len(), 1);

    let steps = aborted.status.unwrap().plan.unwrap().steps;
    let step = steps.iter().find(|it| it.name == "again").unwrap();
    assert_eq!((step.state(), step.error.as_str()), (StepState::Failed, "aborted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_over_its_limit_fails_by_name() {
    let cluster = start().await;
    cluster.available_node(NAME, DISK_BYTES).await.unwrap();
    let step = RequestedStep { limit_seconds: 2, ..waiting_step(&cluster, "once") };
    cluster.deploy(NAME, by_steps(vec![step])).await.unwrap();
    let failed = cluster.until_state(NAME, "deploy failed").await.unwrap();
    let error = failed.status.unwrap().last_error;
    assert!(error.contains("once") && error.contains(" after 2 s"), "{error}");
    until_gone(&beginnings(&cluster)[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn machine_crash_repeats_only_repeatable_steps() {
    let (cluster, node) = in_the_middle_of("once").await;
    cluster.agent_of(&node).unwrap().kill().unwrap();
    let failed = cluster.until_state(NAME, "deploy failed").await.unwrap();
    let error = failed.status.unwrap().last_error;
    assert!(error.contains("step `once` was interrupted"), "{error}");
    until_gone(&beginnings(&cluster)[0]).await;
    assert_eq!(beginnings(&cluster).len(), 1);

    std::fs::remove_file(log(&cluster)).unwrap();
    cluster.client.undeploy_node(verb(NAME)).await.unwrap();
    cluster.until_state(NAME, "available").await.unwrap();
    cluster.deploy(NAME, by_steps(vec![waiting_step(&cluster, "again")])).await.unwrap();
    until_begun(&cluster, 1).await;
    cluster.agent_of(&node).unwrap().kill().unwrap();
    until_begun(&cluster, 2).await;
    let begun = beginnings(&cluster);
    assert!(begun[0].ends_with(" false") && begun[1].ends_with(" true"), "{begun:?}");
    until_gone(&begun[0]).await;
    std::fs::write(gate(&cluster), "").unwrap();
    cluster.until_state(NAME, "active").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_step_reports_output_and_cleaning_runs_plugin_steps() {
    let (cluster, _) = in_the_middle_of("once").await;
    std::fs::write(gate(&cluster), "the card is too hot\n").unwrap();
    let failed = cluster.until_state(NAME, "deploy failed").await.unwrap();
    let error = failed.status.unwrap().last_error;
    assert!(error.ends_with("ended with exit status: 7: the card is too hot"), "{error}");

    std::fs::write(gate(&cluster), "").unwrap();
    cluster.client.undeploy_node(verb(NAME)).await.unwrap();
    cluster.until_state(NAME, "available").await.unwrap();
    cluster.client.manage_node(verb(NAME)).await.unwrap();
    let clean = CleanNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: NAME.into(),
        plugin_steps: vec![waiting_step(&cluster, "once")],
        ..CleanNodeRequest::default()
    };
    cluster.client.clean_node(clean).await.unwrap();
    wait_for("end of the cleaning", LIMIT, async || {
        let status = cluster.node(NAME).await.map_err(|error| error.to_string())?.status.unwrap();
        if status.provision_state == "manageable" { Ok(()) } else { Err(status.last_error) }
    })
    .await
    .unwrap();
    assert_eq!(beginnings(&cluster).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_custom_agent_gets_the_instance_and_its_config_drive() {
    let cluster = start().await;
    let script = r#"[ $1 = run ] || exec echo '{"steps": [{"name": "copy", "priority": 80}]}'"#;
    install(
        &cluster,
        "copy",
        &format!("#!/bin/sh\n{script}\ncat > {}\nexit 1", log(&cluster).display()),
    );
    cluster.available_node(NAME, DISK_BYTES).await.unwrap();
    let role = prost_types::Struct { fields: [("role".to_owned(), "web".into())].into() };
    let update = bessemer_proto::v1::UpdateNodeRequest {
        node: NAME.into(),
        spec: Some(bessemer_proto::v1::NodeSpec {
            instance_info: Some(role),
            ..Default::default()
        }),
        update_mask: Some(prost_types::FieldMask { paths: vec!["spec.instance_info".into()] }),
        ..Default::default()
    };
    cluster.client.update_node(update).await.unwrap();
    let drive =
        bessemer_proto::v1::ConfigDrive { user_data: b"#!/bin/sh".to_vec(), ..Default::default() };
    cluster
        .deploy(NAME, DeploymentSpec { config_drive: Some(drive), ..by_steps(Vec::new()) })
        .await
        .unwrap();
    cluster.until_state(NAME, "deploy failed").await.unwrap();
    let read =
        "jq -r '.node.instance_info.role, (.deployment.config_drive.user_data | @base64d)' log
        jq -r .node.instance_info.configdrive log | base64 -d | gunzip > drive.iso
        isoinfo -R -i drive.iso -x /openstack/latest/user_data";
    let found = bessemer_testkit::run(
        std::process::Command::new("sh").args(["-ec", read]).current_dir(cluster.home()),
        "apt-get install jq genisoimage",
    );
    assert_eq!(found.trim(), "web\n#!/bin/sh\n#!/bin/sh");
}
