//! Runs the documentation's commands in order: the tour against one cluster, and the manual's other
//! pages against another.
//!
//! An HTML comment before a command block controls the test. `<!-- not run: REASON -->` skips the
//! block. `<!-- first: COMMANDS -->` sets up its preconditions, such as existing machines or steps
//! that the surrounding text describes. `<!-- fails -->` expects the block to fail.
//!
//! A `text` fence right after a block is its output, and is compared with the real one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_testkit::{PartitionedImage, Process, binary, root_file_system};
use tokio::process::Command;

use super::Dev;
use crate::shown_output::missing_line;

/// The timeout of one block, long enough for many nodes on a busy host.
const BLOCK_LIMIT: Duration = Duration::from_secs(180);

/// The pages in `docs/` whose command blocks are run, in this order, against one cluster.
///
/// The blocks share state, so the order matters:
/// - `troubleshooting` runs `doctor`, which warns once a node has failed, so it comes early;
/// - `cli` creates `rack1-n[01-40]`, which the later pages use;
/// - `deploying` deploys `rack1-n01`, `rescue-and-service` needs it active, and `steps-and-templates` undeploys it;
/// - `inspection` makes `rack1-n09` manageable for `raid-and-firmware`.
const GUIDE_PAGES: &[&str] = &[
    "guides/getting-started.md",
    "guides/install.md",
    "guides/configuration.md",
    "guides/ramdisk.md",
    "guides/bmcs.md",
    "guides/network-boot.md",
    "guides/dashboard.md",
    "guides/troubleshooting.md",
    "guides/cli.md",
    "guides/rollouts.md",
    "guides/manifests.md",
    "guides/inspection.md",
    "guides/images.md",
    "guides/deploying.md",
    "guides/operation-logs.md",
    "guides/fast-deployments.md",
    "reference/deploy-interfaces.md",
    "guides/cleaning.md",
    "guides/raid-and-firmware.md",
    "guides/firmware-baselines.md",
    "guides/rescue-and-service.md",
    "guides/steps-and-templates.md",
    "guides/power-and-console.md",
    "guides/unfit-servers.md",
    "guides/nodes-and-resources.md",
    "reference/sizing-and-limits.md",
    "guides/cluster-operations.md",
    "guides/backup-and-restore.md",
];

/// A plug-in with the steps that the guide mentions.
const PLUGIN: &str = r#"#!/bin/sh
case "$1" in
    describe) echo '{"steps": [{"name": "NAME", "args": {"version": {"type": "string"}}}]}' ;;
esac
"#;

/// A command block of a document.
#[derive(Debug, Default)]
struct Block {
    /// The 1-based number of the block's first line.
    line: usize,
    script: String,
    /// Setup commands that run before the block.
    first: String,
    /// The reason for skipping the block.
    not_run: Option<String>,
    /// Whether the block shows a mistake.
    fails: bool,
    /// The output that the page shows.
    output: String,
}

fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn document(path: &str) -> String {
    std::fs::read_to_string(repository_root().join(path))
        .unwrap_or_else(|error| panic!("cannot read {path}: {error}"))
}

/// The Markdown files in `directory` and its subdirectories, relative to the repository root.
fn pages_in(directory: &str) -> Vec<String> {
    let mut pages = Vec::new();
    for entry in std::fs::read_dir(repository_root().join(directory)).unwrap() {
        let entry = entry.unwrap();
        let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
        if entry.path().is_dir() {
            pages.extend(pages_in(&path));
        } else if entry.path().extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        }
    }
    pages.sort();
    pages
}

/// Extracts the command blocks. A block that starts with a TOML table or key is configuration.
fn blocks(text: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut next = Block::default();
    let mut comment: Option<String> = None;
    let mut is_inside = false;
    let mut before = "";
    // Inside a fence: whether it is the output of the last block.
    let mut fence = None;
    for (number, line) in (1..).zip(text.lines()) {
        if line.starts_with("```") {
            fence = fence.is_none().then_some(is_inside && line == "```text");
            is_inside = false;
        } else if let Some(is_output) = fence {
            if is_output {
                writeln!(blocks.last_mut().unwrap().output, "{line}").unwrap();
            }
        } else if line.starts_with("<!--") || comment.is_some() {
            let said = comment.get_or_insert_default();
            said.push_str(line);
            said.push('\n');
            if line.contains("-->") {
                note(&mut next, &comment.take().unwrap());
            }
        } else if let Some(code) = line.strip_prefix("    ") {
            let begins = before.is_empty() && !is_inside;
            if begins && !is_configuration(code) {
                blocks.push(Block { line: number, ..std::mem::take(&mut next) });
                is_inside = true;
            }
            if is_inside {
                let block = blocks.last_mut().unwrap();
                writeln!(block.script, "{code}").unwrap();
            }
        } else if !line.is_empty() {
            is_inside = false;
        }
        before = line;
    }
    blocks
}

fn is_configuration(code: &str) -> bool {
    let key = code.split_once(" = ").map_or("", |(key, _)| key);
    code.starts_with('[') || (!key.is_empty() && !key.contains(' '))
}

/// Applies an HTML comment's directive to the next block.
fn note(block: &mut Block, comment: &str) {
    let comment = comment.trim().trim_start_matches("<!--").trim_end_matches("-->").trim();
    if let Some(reason) = comment.strip_prefix("not run:") {
        assert!(!reason.trim().is_empty(), "a `not run:` comment needs a reason");
        block.not_run = Some(reason.trim().to_owned());
    }
    if let Some(commands) = comment.strip_prefix("first:") {
        block.first = commands.to_owned();
    }
    block.fails |= comment == "fails";
}

/// A user's shell, in a directory with the files that the documents mention.
struct Terminal {
    home: PathBuf,
    api: String,
}

impl Terminal {
    fn new(home: &Path, api: &str) -> Self {
        let image = PartitionedImage::build(home, 64, 1).unwrap();
        root_file_system(home, "0ddba11c-0ffe-4e55-9a3f-8c0ffee0c0de").unwrap();
        std::fs::create_dir_all(home.join("srv/images")).unwrap();
        std::fs::create_dir_all(home.join("srv/backup")).unwrap();
        std::fs::create_dir_all(home.join("etc/bessemer")).unwrap();
        std::fs::create_dir_all(home.join("data/steps.d")).unwrap();
        std::fs::copy(&image.qcow2, home.join("srv/images/debian-12.qcow2")).unwrap();
        std::fs::rename(image.qcow2, home.join("debian-12.qcow2")).unwrap();
        std::fs::write(home.join("cloud.yaml"), "#cloud-config\n").unwrap();
        std::fs::write(home.join("password"), "secret\n").unwrap();
        for step in ["flash_nic", "burn_in"] {
            let path = home.join("data/steps.d").join(step);
            std::fs::write(&path, PLUGIN.replace("NAME", step)).unwrap();
            let may_run = std::os::unix::fs::PermissionsExt::from_mode(0o755);
            std::fs::set_permissions(path, may_run).unwrap();
        }
        Self { home: home.to_owned(), api: api.to_owned() }
    }

    /// Runs a script, and returns whether it succeeded, and what a terminal would show. Root-only
    /// directories are remapped below the home directory.
    async fn run_script(&self, script: &str) -> (bool, String) {
        let home = self.home.display();
        let script = script
            .replace("/srv/", &format!("{home}/srv/"))
            .replace("/etc/bessemer/", &format!("{home}/etc/bessemer/"));
        let programs = binary("bessemer").parent().unwrap().display().to_string();
        let path = std::env::var("PATH").unwrap();
        let execution = Command::new("bash")
            .args(["-euo", "pipefail", "-c", &format!("exec 2>&1\n{script}")])
            .current_dir(&self.home)
            .env("PATH", format!("{programs}:{path}:/usr/sbin:/sbin"))
            .env("BESSEMER_API", &self.api)
            .env("BESSEMER_CONTEXTS_FILE", self.home.join("contexts.toml"))
            .stdin(std::process::Stdio::null())
            .kill_on_drop(true)
            .output();
        let output = tokio::time::timeout(BLOCK_LIMIT, execution).await;
        let output = output.unwrap_or_else(|_| panic!("this takes too long:\n{script}")).unwrap();
        let shown = String::from_utf8_lossy(&output.stdout).replace(&home.to_string(), "");
        (output.status.success(), shown)
    }
}

/// Runs the runnable blocks of a page, and returns how many there were. Panics with the output of those that failed.
async fn follow(name: &str, text: &str, terminal: &Terminal) -> usize {
    let blocks = blocks(text);
    let mut complaints = String::new();
    for Block { line, script, first, not_run, fails, output } in &blocks {
        if let Some(reason) = not_run {
            println!("{name}:{line} is not run: {reason}");
            continue;
        }
        if let (false, shown) = terminal.run_script(first).await {
            writeln!(complaints, "{name}:{line}, what comes first fails:\n{first}{shown}").unwrap();
        }
        let began = std::time::Instant::now();
        let (succeeded, shown) = terminal.run_script(script).await;
        let transcript = format!("{name}:{line}, {:?}:\n{script}-----\n{shown}", began.elapsed());
        println!("{transcript}");
        if succeeded == *fails {
            let result = if succeeded { "succeeds" } else { "fails" };
            writeln!(complaints, "{transcript}----- the block {result}\n").unwrap();
        } else if let Some(missing) = missing_line(output, &shown) {
            writeln!(complaints, "{transcript}----- the output lacks: {missing}\n").unwrap();
        }
    }
    assert!(complaints.is_empty(), "{complaints}");
    blocks.iter().filter(|block| block.not_run.is_none()).count()
}

#[tokio::test]
async fn tour_runs() {
    let home = tempfile::tempdir().unwrap();
    let dev = Dev::start(&["--listen", "127.0.0.1:0"], &home.path().join("data")).await;
    let name = "docs/guides/tour.md";
    // An empty directory, as a new user has.
    let terminal = Terminal { home: home.path().to_owned(), api: dev.api.clone() };
    let blocks_run = follow(name, &document(name), &terminal).await;
    assert!(blocks_run > 0, "the tour has no commands");
    dev.interrupt().await;
}

#[tokio::test]
async fn operator_guide_runs() {
    let home = tempfile::tempdir().unwrap();
    let dev = Dev::start(&["--listen", "127.0.0.1:0"], &home.path().join("data")).await;
    // A conductor without machines, for the guide to take out of service.
    let config = home.path().join("rack1.toml");
    let content = format!(
        "id = \"rack1\"\nconductor_group = \"rack1\"\nlisten = \"127.0.0.1:0\"\nimage_caches = []\napi_urls = [\"{}\"]\n",
        dev.api.replace(',', "\", \"")
    );
    std::fs::write(&config, content).unwrap();
    let arguments = ["--config".to_owned(), config.display().to_string()];
    let program = binary("bessemer-conductor");
    let _rack1 = Process::start("rack1", &program, &arguments, home.path()).unwrap();
    let terminal = Terminal::new(home.path(), &dev.api);
    let mut blocks_run = 0;
    for page in GUIDE_PAGES {
        let name = format!("docs/{page}");
        blocks_run += follow(&name, &document(&name), &terminal).await;
    }
    assert!(blocks_run > 0, "the guide has no commands");
    dev.interrupt().await;
}

/// Checks that inline commands exist and accept the options shown.
#[tokio::test]
async fn commands_in_sentences_exist() {
    let mut documents = pages_in("docs");
    // Generated from the help itself.
    documents.retain(|name| name != "docs/reference/cli.md");
    documents.push("README.md".to_owned());
    let mut complaints = String::new();
    for name in &documents {
        let text = document(name).replace('\n', " ");
        let spans = text.split('`').skip(1).step_by(2);
        for span in spans.filter(|span| span.starts_with("bessemer ")) {
            let mut words = span.split_whitespace().skip(1).peekable();
            let (mut path, mut help) = (Vec::new(), help(&[]).await.unwrap());
            while let Some(word) = words.next_if(|word| is_command(&help, word)) {
                path.push(word);
                help = self::help(&path).await.unwrap();
            }
            let is_command = !path.is_empty();
            let options = words.filter(|word| word.starts_with("--"));
            let unknown = options.filter(|option| !help.contains(option.trim_matches([']', ','])));
            let unknown: Vec<_> = unknown.collect();
            if !is_command || !unknown.is_empty() {
                writeln!(complaints, "{name}: `{span}` {unknown:?}").unwrap();
            }
        }
    }
    assert!(complaints.is_empty(), "{complaints}");
}

/// Whether help lists the word as a command.
fn is_command(help: &str, word: &str) -> bool {
    let is_heading = |line: &str| line.to_lowercase().ends_with("commands:");
    let groups = help.split("\n\n").filter(|it| it.lines().next().is_some_and(is_heading));
    let mut names = groups.flat_map(str::lines).filter_map(|line| line.strip_prefix("  "));
    names.any(|line| line.split(' ').next() == Some(word))
}

async fn help(path: &[&str]) -> Result<String, std::io::Error> {
    thread_local!(static PAGES: RefCell<BTreeMap<String, String>> = RefCell::default());
    if let Some(page) = PAGES.with_borrow(|pages| pages.get(&path.join(" ")).cloned()) {
        return Ok(page);
    }
    let output = Command::new(binary("bessemer")).args(path).arg("--help").output().await?;
    let page = String::from_utf8_lossy(&output.stdout).into_owned();
    PAGES.with_borrow_mut(|pages| pages.insert(path.join(" "), page.clone()));
    Ok(page)
}

/// The anchors of a page's headings, as GitHub makes them.
fn anchors(text: &str) -> Vec<String> {
    let titles = text
        .lines()
        .filter(|line| line.starts_with('#'))
        .map(|line| line.trim_start_matches('#').trim().to_lowercase());
    titles
        .map(|title| {
            title
                .chars()
                .filter(|it| it.is_alphanumeric() || " -_".contains(*it))
                .collect::<String>()
                .replace(' ', "-")
        })
        .collect()
}

#[test]
fn links_and_anchors_exist() {
    let others = [
        "README.md",
        "ARCHITECTURE.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
        "SECURITY.md",
        "sdk/python/README.md",
    ];
    let mut broken = Vec::new();
    for name in pages_in("docs").into_iter().chain(others.map(str::to_owned)) {
        let (text, page) = (document(&name), repository_root().join(&name));
        for link in text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next())
            .filter(|link| !link.contains(':'))
        {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let has_anchor = || {
                anchors(&std::fs::read_to_string(&target).unwrap()).iter().any(|it| it == anchor)
            };
            if !target.exists() || !(anchor.is_empty() || has_anchor()) {
                broken.push(format!("{name}: {link}"));
            }
        }
    }
    assert_eq!(broken, Vec::<String>::new());
}
