//! `--confirm`, at a terminal and in a script.

use std::fs::File;
use std::io::{Read, Write};

use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, openpt, ptsname, unlockpt};

use super::newcomer::with_machines;
use super::{Command, Dev, LIMIT, binary, said};

/// Runs a command at a terminal, and answers its question after `meanwhile`. Returns the exit code
/// and all that the terminal has shown.
async fn at_terminal(dev: &Dev, line: &str, meanwhile: &str, answer: &str) -> (i32, String) {
    let program = binary("bessemer");
    let words = Vec::from_iter([program.to_str().unwrap()].into_iter().chain(line.split(' ')));
    program_at_terminal(dev, &words, meanwhile, answer).await
}

async fn program_at_terminal(
    dev: &Dev,
    words: &[&str],
    meanwhile: &str,
    answer: &str,
) -> (i32, String) {
    let keyboard = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
    unlockpt(&keyboard).unwrap();
    let name = ptsname(&keyboard, Vec::new()).unwrap();
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let side = || File::from(rustix::fs::open(&*name, flags, Mode::empty()).unwrap());
    let mut child = Command::new(words[0])
        .envs([("BESSEMER_API", dev.api.as_str()), ("BESSEMER_CONFIRM", "true")])
        .args(&words[1..])
        .stdin(side())
        .stdout(side())
        .stderr(side())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut keyboard = File::from(keyboard);
    let mut shown = until_question(&keyboard).await;
    if shown.ends_with("[y/N] ") {
        if !meanwhile.is_empty() {
            dev.json(meanwhile).await;
        }
        writeln!(keyboard, "{answer}").unwrap();
        shown += &until_question(&keyboard).await;
    }
    let status = tokio::time::timeout(LIMIT, child.wait()).await.unwrap().unwrap();
    (status.code().unwrap(), shown)
}

/// The output up to a question, or to the end.
async fn until_question(keyboard: &File) -> String {
    let mut screen = keyboard.try_clone().unwrap();
    let read = tokio::task::spawn_blocking(move || {
        let mut shown = Vec::new();
        let mut bytes = [0; 1024];
        while !shown.ends_with(b"[y/N] ")
            && let Ok(count @ 1..) = screen.read(&mut bytes)
        {
            shown.extend(&bytes[..count]);
        }
        String::from_utf8(shown).unwrap()
    });
    tokio::time::timeout(LIMIT, read).await.unwrap().unwrap()
}

async fn states(dev: &Dev) -> Vec<String> {
    let mut states = Vec::new();
    for name in ["machine-1", "machine-2"] {
        let node = dev.json(&format!("node show {name}")).await;
        states.push(node["status"]["provision_state"].as_str().unwrap().to_owned());
    }
    states
}

#[tokio::test]
async fn order_asks_once_and_is_bound_to_its_previews() {
    let (dev, _data, image) = with_machines().await;
    let deploy = format!("node deploy machine-[1-2] --image {image} --provide --wait");

    let (code, shown) = at_terminal(&dev, &deploy, "", "n").await;
    assert_eq!((code, shown.matches("Boots ").count()), (2, 2), "{shown}");
    assert!(shown.contains("Clean and deploy 2 nodes (machine-1, machine-2)? [y/N]"), "{shown}");
    assert_eq!(states(&dev).await, ["manageable"; 2]);

    let (code, shown) = at_terminal(&dev, &deploy, "node set machine-2 --owner other", "y").await;
    assert_eq!((code, shown.matches("[y/N]").count()), (2, 1), "{shown}");
    assert_eq!(states(&dev).await, ["active", "manageable"], "{shown}");

    // The second node cannot be undeployed, and so is not counted.
    let (_, shown) = at_terminal(&dev, "node undeploy --select extra.rak!=r1", "", "").await;
    assert!(shown.contains("no node has the key extra.rak"), "{shown}");
    assert!(shown.contains("Undeploy 1 node (machine-1)?"), "{shown}");
    assert_eq!(states(&dev).await, ["active", "manageable"]);
    dev.interrupt().await;
}

#[tokio::test]
async fn deletion_and_rollout_stop_if_a_node_changes_during_the_question() {
    let (dev, _data, image) = with_machines().await;
    dev.json("node provide machine-1 --wait").await;

    let rollout = format!("rollout apply machine-1 --image {image} --wait");
    let (code, shown) = at_terminal(&dev, &rollout, "node set machine-1 --owner a", "y").await;
    assert!(code == 2 && shown.contains("has changed since the preview"), "{shown}");
    let (code, shown) = at_terminal(&dev, &rollout, "", "y").await;
    assert!(code == 0 && shown.contains("Deploy 1 node (machine-1)?"), "{shown}");

    let delete = "node delete machine-2";
    let (code, shown) = at_terminal(&dev, delete, "node set machine-2 --owner a", "y").await;
    assert!(code == 2 && shown.contains("repeat the command for a new preview"), "{shown}");
    assert_eq!(states(&dev).await, ["active", "manageable"]);
    assert_eq!(at_terminal(&dev, delete, "", "y").await.0, 0);
    assert!(!dev.bessemer("node show machine-2").await.status.success());
    dev.interrupt().await;
}

#[tokio::test]
async fn nothing_is_asked_of_a_script_or_for_a_harmless_command() {
    let (dev, _data, _) = with_machines().await;
    let output = dev.bessemer("node provide machine-1 --wait --confirm").await;
    assert!(output.status.success() && !said(&output).contains("[y/N]"), "{output:?}");
    for line in ["node power on machine-2 --wait", "node provide machine-2 --confirm=false"] {
        let (code, shown) = at_terminal(&dev, line, "", "n").await;
        assert!(code == 0 && !shown.contains("[y/N]"), "{line}: {shown}");
    }
    dev.interrupt().await;
}

#[tokio::test]
async fn apply_names_a_misspelt_protection_before_it_asks() {
    let (dev, data, _) = with_machines().await;
    let manifest = data.path().join("node.yaml");
    let spec = "{driver: fake, properties: {skip_block_device: []}}";
    let node = format!("apiVersion: bessemer/v1\nkind: Node\nmetadata: {{name: c}}\nspec: {spec}");
    std::fs::write(&manifest, node).unwrap();
    let (code, shown) =
        at_terminal(&dev, &format!("apply -f {}", manifest.display()), "", "n").await;
    let (before, _) = shown.split_once("[y/N]").expect(&shown);
    assert!(code == 2 && before.contains("skip_block_devices instead"), "{shown}");
    dev.interrupt().await;
}

#[tokio::test]
async fn pipe_before_or_after_the_command_does_not_skip_the_question() {
    let (dev, _data, _) = with_machines().await;
    let bessemer = binary("bessemer");
    let provide = format!("{} node provide", bessemer.display());
    for line in
        [format!("{provide} machine-1 2>&1 | cat"), format!("echo machine-1 | xargs {provide}")]
    {
        let (_, shown) =
            program_at_terminal(&dev, &["setsid", "--ctty", "--wait", "sh", "-c", &line], "", "n")
                .await;
        assert!(
            shown.contains("1 node (machine-1)? [y/N]") && shown.contains("not confirmed"),
            "{line}: {shown}"
        );
    }
    assert_eq!(states(&dev).await, ["manageable"; 2]);
    dev.interrupt().await;
}

#[tokio::test]
async fn dry_run_is_refused_where_the_run_is() {
    let (dev, _data, image) = with_machines().await;
    dev.json(&format!("node deploy machine-1 --image {image} --provide --wait")).await;
    for line in [
        "node delete machine-1".to_owned(),
        "node set machine-1 --property skip_block_device=[]".to_owned(),
        format!("rollout apply --select state=active --image {image}"),
    ] {
        for line in [format!("{line} --dry-run"), line] {
            let output = dev.bessemer(&line).await;
            assert_eq!(output.status.code(), Some(2), "{line}: {output:?}");
        }
    }
    dev.interrupt().await;
}
