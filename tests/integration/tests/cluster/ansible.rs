//! Deploy interface `ansible`: real playbooks by a real `ansible-playbook` through a real SSH
//! server.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use bessemer_proto::v1::{DeploymentSpec, Node, NodeSpec, UpdateNodeRequest};
use bessemer_testkit::{
    Cluster, Options, Process, free_port, prost_struct, python, run, verb, wait_for,
};
use tempfile::TempDir;
use uuid::Uuid;

use crate::images::{IMAGE, IMAGE_BYTES, LARGE_DISK_BYTES, deployment};

const ANSIBLE: &str = "ansible-core==2.19.3";

const SSH_SERVER: &str = "apt-get install openssh-server";

const NAME: &str = "player";

const LIMIT: Duration = Duration::from_secs(120);

/// Node data that must not be evaluated as a template, which could run a command on the conductor's
/// host.
const TEMPLATE: &str = "{{ 1+1 }}";

/// Writes the image to the path in the node's `extra`.
const WRITE: &str = r#"
- hosts: all
  gather_facts: false
  tasks:
    - name: tell
      ansible.builtin.shell: echo "{{ ironic.node.name }} {{ ironic.node.extra.text }} {{ ironic.nodes[0].user }} {{ ironic.image.checksum }}" > "{{ ironic.node.extra.log }}"
    - name: tell who may read what it was told
      delegate_to: localhost
      ansible.builtin.shell: stat -c %a "{{ inventory_file }}" "{{ inventory_dir }}" "{{ inventory_dir }}/variables.json" >> "{{ ironic.node.extra.log }}"
      vars: {ansible_connection: local}
    - name: write the image
      ansible.builtin.shell: curl -sSf {{ '' if ironic.image.validate_certs == 'yes' else '-k' }} "{{ ironic.image.url }}" | dd of="{{ ironic.node.extra.disk }}" bs=1M conv=notrunc,fsync
"#;

/// Logs its start, waits for a file, and fails if that is not empty.
const WAIT: &str = r#"
- hosts: all
  gather_facts: false
  tasks:
    - name: begin
      ansible.builtin.shell: echo begun >> "{{ ironic.node.extra.log }}"
    - name: wait at the gate
      ansible.builtin.shell: while [ ! -e "{{ ironic.node.extra.gate }}" ]; do sleep 0.1; done; test ! -s "{{ ironic.node.extra.gate }}"
"#;

struct Site {
    cluster: Cluster,
    node: Node,
    /// The playbooks.
    home: PathBuf,
    /// Ends with the site.
    _ssh_server: Process,
    _directory: TempDir,
}

/// An SSH server for the user who runs the test, with a key of its own.
fn start_ssh_server(home: &Path, port: u16) -> Process {
    for key in ["host_key", "user_key"] {
        let mut command = Command::new("ssh-keygen");
        command.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(home.join(key));
        run(&mut command, SSH_SERVER);
    }
    // As root, sshd needs its privilege separation directory.
    if std::fs::metadata(home).unwrap().uid() == 0 {
        std::fs::create_dir_all("/run/sshd").unwrap();
    }
    let path = home.join("sshd_config");
    let shown = home.display();
    let config = format!(
        "Port {port}\nListenAddress 127.0.0.1\nHostKey {shown}/host_key\nPidFile none\n\
         AuthorizedKeysFile {shown}/user_key.pub\nStrictModes no\nUsePAM no\n\
         PasswordAuthentication no\n"
    );
    std::fs::write(&path, config).unwrap();
    let program = ["/usr/sbin/sshd", "/usr/bin/sshd"].map(PathBuf::from);
    let program = program.into_iter().find(|path| path.exists()).expect(SSH_SERVER);
    let arguments = ["-D", "-e", "-f", path.to_str().unwrap()].map(str::to_owned);
    Process::start("sshd", &program, &arguments, home).unwrap()
}

/// A cluster with one machine that deploys with `playbook`.
async fn start(playbook: &str) -> Site {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path().to_owned();
    let port = free_port();
    let ssh_server = start_ssh_server(&home, port);
    std::fs::write(home.join("deploy.yaml"), playbook).unwrap();
    let python = python(env!("CARGO_TARGET_TMPDIR").as_ref(), ANSIBLE);
    let conductor_config = format!(
        "[ansible]\nplaybooks_dir = \"{home}\"\nuser = \"{user}\"\nkey_file = \"{home}/user_key\"\nport = {port}\n\
         ansible_playbook = \"{program}\"\n",
        home = home.display(),
        user = run(&mut Command::new("whoami"), "apt-get install coreutils").trim(),
        program = python.with_file_name("ansible-playbook").display(),
    );
    let options = Options { conductors: 2, conductor_config, ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    let node = cluster.available_node(NAME, LARGE_DISK_BYTES).await.unwrap();
    let file = |name: &str| cluster.home().join(name).display().to_string();
    let (log, gate, disk) = (file("log"), file("gate"), cluster.disk(&node).display().to_string());
    let extra =
        prost_struct([("log", &*log), ("gate", &*gate), ("disk", &*disk), ("text", TEMPLATE)]);
    let python = python.display().to_string();
    let driver_info = prost_struct([("ansible_python_interpreter", &*python)]);
    let spec =
        NodeSpec { extra: Some(extra), driver_info: Some(driver_info), ..NodeSpec::default() };
    let paths = ["spec.extra", "spec.driver_info.ansible_python_interpreter"].map(str::to_owned);
    let update = UpdateNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: NAME.to_owned(),
        spec: Some(spec),
        update_mask: Some(prost_types::FieldMask { paths: paths.to_vec() }),
        ..UpdateNodeRequest::default()
    };
    cluster.client.update_node(update).await.unwrap();
    Site { cluster, node, home, _ssh_server: ssh_server, _directory: directory }
}

impl Site {
    async fn play(&self, spec: DeploymentSpec) {
        let spec = DeploymentSpec { deploy_interface: "ansible".to_owned(), ..spec };
        self.cluster.deploy(NAME, spec).await.unwrap();
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.cluster.home().join("log")).unwrap_or_default()
    }

    fn open_gate(&self, content: &str) {
        std::fs::write(self.cluster.home().join("gate"), content).unwrap();
    }

    async fn until_begun(&self, times: usize) {
        wait_for("playbook that has begun", LIMIT, async || {
            let begun = self.log().lines().count();
            if begun == times { Ok(()) } else { Err(format!("begun {begun} times")) }
        })
        .await
        .unwrap();
    }

    /// The runs in progress for this site, by their inventories.
    fn runs(&self) -> BTreeSet<String> {
        let mut runs = BTreeSet::new();
        for entry in std::fs::read_dir("/proc").unwrap().flatten() {
            let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
            let line = String::from_utf8_lossy(&line).into_owned();
            let words: Vec<_> = line.split('\0').collect();
            if words.iter().any(|word| Path::new(word).starts_with(&self.home)) {
                runs.extend(
                    words
                        .iter()
                        .filter(|it| it.ends_with("inventory.json"))
                        .map(|it| (*it).to_owned()),
                );
            }
        }
        runs
    }

    async fn until_runs(&self, count: usize) {
        wait_for("runs of playbooks", LIMIT, async || {
            let runs = self.runs();
            if runs.len() == count { Ok(()) } else { Err(format!("{runs:?}")) }
        })
        .await
        .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn playbook_gets_the_digest_that_a_preparation_has_deferred() {
    let site = start(WRITE).await;
    let (deployment, digest) = crate::image_digest::large_deployment(&site.cluster);
    site.play(deployment).await;
    site.cluster.until_state(NAME, "active").await.unwrap();
    let log = site.log();
    assert!(log.lines().next().unwrap().ends_with(&format!("sha256:{digest}")), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_playbook_writes_the_image_that_the_cache_prepared() {
    let site = start(WRITE).await;
    // Only the node's own key can log in now.
    let key = site.home.join("node_key");
    std::fs::rename(site.home.join("user_key"), &key).unwrap();
    let line = format!("node set {NAME} --driver-info ansible_key_file={}", key.display());
    crate::rebuild_warnings::warnings(&site.cluster, &line);
    site.play(deployment(&site.cluster)).await;
    let active = site.cluster.until_state(NAME, "active").await.unwrap().status.unwrap();
    let image = active.deployment.unwrap().image.unwrap();
    let log = site.log();
    let (told, modes) = log.split_once('\n').unwrap();
    assert!(
        told.starts_with(&format!("{NAME} {TEMPLATE} ")) && told.ends_with(&image.raw_hash_value),
        "{log}"
    );
    assert_eq!(modes, "600\n700\n600\n");
    let written = Command::new("cmp")
        .args(["-n", &IMAGE_BYTES.to_string()])
        .args([&IMAGE.raw, &site.cluster.disk(&site.node)])
        .status();
    assert!(written.unwrap().success(), "the disk does not hold the image");
    site.until_runs(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_failing_task_is_named() {
    let site = start(WAIT).await;
    site.open_gate("closed");
    site.play(DeploymentSpec::default()).await;
    let failed = site.cluster.until_state(NAME, "deploy failed").await.unwrap();
    let error = failed.status.unwrap().last_error;
    let expected =
        "playbook deploy.yaml ended with exit status: 2 at task `wait at the gate`: fatal: ";
    assert!(error.starts_with(expected), "{error}");

    // The node names a playbook that does not exist.
    let spec = NodeSpec {
        driver_info: Some(prost_struct([("ansible_deploy_playbook", "../other.yaml")])),
        ..NodeSpec::default()
    };
    let paths = vec!["spec.driver_info.ansible_deploy_playbook".to_owned()];
    let update = UpdateNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: NAME.to_owned(),
        spec: Some(spec),
        update_mask: Some(prost_types::FieldMask { paths }),
        ..UpdateNodeRequest::default()
    };
    site.cluster.client.update_node(update).await.unwrap();
    let error = async || site.cluster.node(NAME).await.unwrap().status.unwrap().last_error;
    site.play(DeploymentSpec::default()).await;
    wait_for("refusal of the playbook", LIMIT, async || {
        let error = error().await;
        let is_it =
            error.contains("driver_info.ansible_deploy_playbook `../other.yaml` is not a file in");
        if is_it { Ok(()) } else { Err(error) }
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_reruns_playbook_and_ends_previous_run() {
    let mut site = start(WAIT).await;
    site.play(DeploymentSpec::default()).await;
    site.until_begun(1).await;
    let claim = site.cluster.node(NAME).await.unwrap().status.unwrap().claim.unwrap();
    let owner: usize = claim.conductor_id.trim_start_matches('c').parse().unwrap();
    site.cluster.conductors[owner].kill();
    site.until_begun(2).await;
    site.until_runs(1).await;
    site.open_gate("");
    site.cluster.until_state(NAME, "active").await.unwrap();
    site.until_runs(0).await;
    assert_eq!(site.log().lines().count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_conductors_playbook_is_terminated() {
    let site = start(WAIT).await;
    site.play(DeploymentSpec::default()).await;
    site.until_begun(1).await;
    let claim = site.cluster.node(NAME).await.unwrap().status.unwrap().claim.unwrap();
    let owner: usize = claim.conductor_id.trim_start_matches('c').parse().unwrap();
    site.cluster.conductors[owner].pause().unwrap();
    site.until_begun(2).await;
    site.until_runs(1).await;
    site.open_gate("");
    site.cluster.until_state(NAME, "active").await.unwrap();
    // Resuming earlier would return the node to this conductor, and rerun the playbook.
    site.cluster.conductors[owner].resume().unwrap();
    site.cluster.ready(2).await.unwrap();
    site.until_runs(0).await;
    assert_eq!(site.log().lines().count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn abort_terminates_playbook() {
    let site = start(WAIT).await;
    site.play(DeploymentSpec::default()).await;
    site.until_begun(1).await;
    site.cluster.client.abort_node(verb(NAME)).await.unwrap();
    site.cluster.until_state(NAME, "deploy failed").await.unwrap();
    site.until_runs(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_playbook_without_an_effect_or_with_a_syntax_error_fails() {
    let site = start(WAIT).await;
    site.open_gate("");
    let cases = [
        (WAIT, "wrote no disk"),
        ("- {hosts: others, tasks: [ping: ]}", "ran no task on the node"),
        (
            "- {hosts: all, gather_subset: min, tasks: [{ping: , when: false}]}",
            "ran no task on the node",
        ),
        ("- {hosts: all, tasks: [unclosed", "YAML"),
    ];
    for (playbook, expected) in cases {
        std::fs::write(site.home.join("deploy.yaml"), playbook).unwrap();
        site.play(deployment(&site.cluster)).await;
        let error = site
            .cluster
            .until_state(NAME, "deploy failed")
            .await
            .unwrap()
            .status
            .unwrap()
            .last_error;
        assert!(error.contains(expected), "{error}");
    }
}

/// In Ironic's form. It logs its tags, and whether it sees any disk of this host.
const CLEAN: &str = r#"
- hosts: conductor
  gather_facts: false
  tasks: [{add_host: {name: "{{ ironic.nodes[0].name }}", groups: ironic}, tags: always}]
- hosts: ironic
  gather_subset: ["!all", hardware]
  tasks:
    - shell: echo {{ ansible_run_tags[0] }} {{ ansible_devices | length }} >> {{ ironic_extra.log }}
      tags: always
"#;

const CLEAN_STEPS: &str = "
- {name: erase_devices_metadata, interface: deploy, priority: 99, args: {tags: {value: [zap]}}}
- {name: erase_devices, interface: deploy, priority: 10, args: {tags: {value: [shred]}}}
- {name: reset_cards, interface: deploy, priority: 50, args: {tags: {value: [cards]}}}
- {name: on_request, interface: deploy, args: {tags: {value: [other]}}}
";

#[tokio::test(flavor = "multi_thread")]
async fn cleaning_runs_the_tags_of_each_enabled_step() {
    let site = start(WAIT).await;
    std::fs::write(site.home.join("clean.yaml"), CLEAN).unwrap();
    std::fs::write(site.home.join("clean_steps.yaml"), CLEAN_STEPS).unwrap();
    for [verb, option] in [
        ["manage", "--wait"],
        ["set", "--deploy-interface=ansible"],
        ["set", "--automated-clean=true"],
        ["provide", "--wait"],
    ] {
        run(&mut site.cluster.command(&[1], &["node", verb, NAME, option]).unwrap(), "cargo build");
    }
    assert_eq!(site.log(), "zap 0\ncards 0\n");
}
