//! Checks the architecture's dependency rules and the licences of shipped crates.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

/// Our crates, and the direct dependencies that each must not have.
const MUST_NOT: &[(&str, &[&str])] = &[
    ("bessemer-proto", &["bessemer-*"]),
    (
        "bessemer-domain",
        &[
            "bessemer-*",
            "async-nats",
            "futures",
            "openraft",
            "prost",
            "rand",
            "reqwest",
            "sled",
            "tokio",
            "tonic",
            "tracing",
        ],
    ),
    ("bessemer-image", &["bessemer-*", "axum", "hyper", "prost", "reqwest", "tokio", "tonic"]),
    ("bessemer-configdrive", &["bessemer-*", "tokio", "tonic"]),
    ("bessemer-ledger", &["bessemer-wire", "async-nats"]),
    ("bessemer-wire", &["bessemer-ledger", "openraft", "sled", "async-nats", "tokio"]),
    ("bessemer-hardware", &["bessemer-agent", "bessemer-conductor", "prost", "tonic"]),
    ("bessemer-process", &["bessemer-*"]),
    ("bessemer-runtime", &["bessemer-domain", "bessemer-proto", "bessemer-image"]),
    ("bessemer-text", &["bessemer-*", "tokio"]),
    ("bessemer-client", &["bessemer-ledger", "bessemer-domain", "openraft", "sled"]),
    ("bessemer-access", &["bessemer-client", "bessemer-domain", "bessemer-ledger"]),
    ("bessemer-secrets", &["bessemer-ledger", "bessemer-runtime", "tokio", "tonic"]),
    ("bessemer-agent", &SERVICES),
    ("bessemer-api", &SERVICES),
    ("bessemer-conductor", &SERVICES),
    ("bessemer-host", &SERVICES),
    ("bessemer-image-cache", &SERVICES),
];

const SERVICES: [&str; 5] = [
    "bessemer-agent",
    "bessemer-api",
    "bessemer-conductor",
    "bessemer-host",
    "bessemer-image-cache",
];

/// Dependencies that only one of our crates may have.
const ONLY: &[(&str, &str)] = &[
    ("openraft", "bessemer-ledger"),
    ("sled", "bessemer-ledger"),
    ("bessemer-ledger", "bessemer-api"),
];

/// Tests and benches may use anything.
const EXEMPT: [&str; 5] = [
    "bessemer-bench",
    "bessemer-chaos",
    "bessemer-integration",
    "bessemer-simulation",
    "bessemer-testkit",
];

fn metadata(arguments: &[&str]) -> Value {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--locked"])
        .args(["--filter-platform", "x86_64-unknown-linux-gnu"])
        .args(arguments)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Normal dependencies of each crate of ours, by name.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let metadata = metadata(&["--no-deps"]);
    let packages = metadata["packages"].as_array().unwrap();
    packages
        .iter()
        .map(|package| {
            let direct = package["dependencies"].as_array().unwrap().iter();
            let normal = direct
                .filter(|dependency| dependency["kind"].is_null())
                .map(|dependency| dependency["name"].as_str().unwrap().to_owned());
            (package["name"].as_str().unwrap().to_owned(), normal.collect())
        })
        .collect()
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

#[test]
fn crates_have_only_allowed_dependencies() {
    let all = dependencies();
    let mut broken = Vec::new();
    for (name, forbidden) in MUST_NOT {
        for dependency in &all[*name] {
            if forbidden.iter().any(|pattern| matches(pattern, dependency)) {
                broken.push(format!("{name} must not depend on {dependency}"));
            }
        }
    }
    for (dependency, owner) in ONLY {
        for (name, direct) in &all {
            if direct.contains(*dependency) && name != owner && !EXEMPT.contains(&name.as_str()) {
                broken.push(format!("only {owner} may depend on {dependency}, not {name}"));
            }
        }
    }
    for (name, direct) in &all {
        if direct.contains("bessemer-testkit") && !EXEMPT.contains(&name.as_str()) {
            broken.push(format!("{name} must not depend on bessemer-testkit"));
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Directories of the API service, and the paths that their code must not name.
const API_LAYERS: &[(&str, &[&str])] = &[
    (
        "handlers",
        &["tonic", "axum", "maud", "reqwest", "grpc::", "rest::", "dashboard::", "background::"],
    ),
    ("grpc", &["rest::", "dashboard::", "Request::new"]),
    ("rest", &["tonic", "grpc::", "dashboard::"]),
    ("dashboard", &["tonic", "grpc::", "rest::"]),
    ("http", &["tonic", "grpc::", "rest::", "dashboard::"]),
    ("background", &["grpc::", "rest::", "dashboard::"]),
    ("upstream", &["reqwest", "handlers::", "grpc::", "rest::", "dashboard::"]),
];

fn source_files(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files =
        entries.flat_map(|path| if path.is_dir() { source_files(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

#[test]
fn api_front_ends_depend_only_on_handlers() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../services/api/src");
    let mut broken = Vec::new();
    for (layer, forbidden) in API_LAYERS {
        let files = source_files(&root.join(layer));
        assert!(!files.is_empty(), "{layer}");
        for file in files {
            let source = std::fs::read_to_string(&file).unwrap();
            for line in source.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
                // In an import, a module can be named without a following `::`.
                let line = if line.starts_with("use ") {
                    line.replace([',', ';', '}'], "::")
                } else {
                    line.to_owned()
                };
                let names = |name: &str| {
                    line.match_indices(name).any(|(at, _)| {
                        !line[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_')
                    })
                };
                broken.extend(
                    forbidden
                        .iter()
                        .filter(|name| names(name))
                        .map(|name| format!("{} names {name}", file.display())),
                );
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// The conductor's modules. Each may import only those before it.
const CONDUCTOR_LAYERS: &str = "config retry metrics progress traces cluster logs boots images publish http agent network bmc steps reconcile embedded start";

/// The paths in a file that start with `crate`, `super` or `self`, relative to the crate's root.
fn imports(source: &str, module: &[String]) -> Vec<Vec<String>> {
    static PATH: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?-u:\b(?:crate|super|self)::(?:\w+::)*)(?:\{[^;]*\}|(?-u:\w+))").unwrap()
    });
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code: Vec<_> = product.lines().filter(|line| !line.trim().starts_with("//")).collect();
    let mut paths = Vec::new();
    for found in PATH.find_iter(&code.join(" ")) {
        let (prefix, group) = found.as_str().split_once("::{").unwrap_or((found.as_str(), "self"));
        for leaf in group.trim_end_matches('}').split(',') {
            let mut path = module.to_vec();
            for segment in prefix.split("::").chain(leaf.trim().split("::")) {
                match segment {
                    "crate" => path.clear(),
                    "super" => drop(path.pop()),
                    "self" | "" => {}
                    name => path.push(name.to_owned()),
                }
            }
            paths.push(path);
        }
    }
    paths
}

/// Pairs of modules with the same parent, of which the first imports the second.
fn sibling_imports(directory: &str) -> BTreeSet<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(directory);
    let mut edges = BTreeSet::new();
    for file in source_files(&root) {
        let relative = file.strip_prefix(&root).unwrap().with_extension("");
        let names = relative.iter().map(|name| name.to_str().unwrap().to_owned());
        let module: Vec<_> =
            names.filter(|name| !["mod", "lib", "main"].contains(&name.as_str())).collect();
        for path in imports(&std::fs::read_to_string(&file).unwrap(), &module) {
            if let Some(depth) = module.iter().zip(&path).position(|(own, other)| own != other) {
                edges.insert((module[..=depth].join("::"), path[..=depth].join("::")));
            }
        }
    }
    edges
}

#[test]
fn conductor_imports_run_one_way() {
    let edges = sibling_imports("services/conductor/src");
    assert!(edges.contains(&("steps::run".to_owned(), "steps::disk".to_owned())));
    let rank = |name: &str| {
        let rank = CONDUCTOR_LAYERS.split(' ').position(|layer| layer == name);
        rank.unwrap_or_else(|| panic!("`{name}` is not a layer"))
    };
    for (from, to) in edges.iter().filter(|(from, _)| !from.contains("::")) {
        assert!(rank(to) < rank(from), "{from} must not import {to}");
    }
    assert_no_cycle(edges);
}

/// Only cycles remain when the imports of leaves are removed repeatedly.
fn assert_no_cycle(mut edges: BTreeSet<(String, String)>) {
    while !edges.is_empty() {
        let before = edges.clone();
        edges.retain(|(_, to)| before.iter().any(|(from, _)| from == to));
        assert!(edges.len() < before.len(), "these imports lead into a cycle: {edges:#?}");
    }
}

#[test]
fn imports_of_large_commands_run_one_way() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cli/src");
    for command in ["commands::import::", "commands::node::", "host::qualify::"] {
        let mut edges = sibling_imports("cli/src");
        edges.retain(|(from, _)| from.starts_with(command));
        assert!(!edges.is_empty(), "{command}");
        for (from, to) in &edges {
            // A parent uses its children, so an item of the parent would close a cycle.
            let path = root.join(to.replace("::", "/"));
            let is_module = path.is_dir() || path.with_extension("rs").is_file();
            assert!(is_module, "{from} must not import {to} from its parent");
        }
        assert_no_cycle(edges);
    }
}

/// The layers of the core, by the names of their modules. Each may import only those before it.
/// Everything else is types, which come first.
const CORE_LAYERS: [&[&str]; 4] =
    [&["machine", "rules", "decide", "fold"], &["queries"], &["process"], &["migrate"]];

/// `None` for types.
fn core_layer(module: &[String]) -> Option<usize> {
    let top = module.first().filter(|name| ["machine", "process", "migrate"].contains(&&name[..]));
    let name = top.or_else(|| module.get(1).filter(|name| *name != "machine"))?;
    CORE_LAYERS.iter().position(|names| names.contains(&name.as_str()))
}

/// The module and text of each file of the core.
fn core_modules() -> Vec<(Vec<String>, String)> {
    let module = |file: &str| {
        let path = file.trim_start_matches("crates/domain/src/").trim_end_matches(".rs");
        path.split('/').filter(|name| *name != "mod").map(str::to_owned).collect()
    };
    let files = sources("crates/domain/src").into_iter();
    files
        .filter(|(file, _)| !file.ends_with("lib.rs"))
        .map(|(file, text)| (module(&file), text))
        .collect()
}

/// The name and text of each source file below a directory of the repository.
fn sources(directory: &str) -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |file: PathBuf| {
        let name = file.strip_prefix(&root).unwrap().to_str().unwrap().to_owned();
        (name, std::fs::read_to_string(&file).unwrap())
    };
    source_files(&root.join(directory)).into_iter().map(read).collect()
}

#[test]
fn core_imports_run_one_way() {
    let mut layers = BTreeSet::new();
    for (module, text) in core_modules() {
        for path in imports(&text, &module).into_iter().filter(|path| !path.is_empty()) {
            let (from, to) = (core_layer(&module), core_layer(&path));
            // The crate's root has names of several layers.
            let is_module = path[0].starts_with(char::is_lowercase);
            assert!(is_module && to <= from, "{module:?} must not import {path:?}");
            layers.insert((from, to));
        }
        // A subject's module is imported whole, and its layer is named where it is used.
        static NAMED: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"(?m)^[^/\n]*?\b(\w+)::(rules|decide|fold|queries)::").unwrap()
        });
        for found in NAMED.captures_iter(text.split("\nmod tests {").next().unwrap()) {
            let path = [found[1].to_owned(), found[2].to_owned()];
            assert!(core_layer(&path) <= core_layer(&module), "{module:?} must not use {path:?}");
        }
    }
    assert!(layers.contains(&(Some(1), Some(0))));
}

/// A method is called without an import, so one in a later layer would hide a dependency.
#[test]
fn core_types_have_methods_only_in_their_own_layer() {
    let definition = Regex::new(r"(?m)^(?:pub(?:\(.*?\))? )?(?:struct|enum) (\w+)").unwrap();
    let methods = Regex::new(r"(?m)^impl(?:<[^>]*>)? (?:\w+::)*(\w+)(?:<[^>]*>)? \{").unwrap();
    for layer in 0..CORE_LAYERS.len() {
        let mut files = core_modules();
        files.retain(|(module, _)| core_layer(module) == Some(layer));
        let defined = files.iter().flat_map(|(_, text)| definition.captures_iter(text));
        let own: BTreeSet<_> = defined.map(|found| found.extract::<1>().1[0]).collect();
        for (name, text) in &files {
            for found in methods.captures_iter(text) {
                assert!(own.contains(&found[1]), "{name:?} adds methods to {}", &found[1]);
            }
        }
    }
}

/// These files define the level, store it, or copy it from a command to an event.
const CARRIERS_OF_THE_LEVEL: [&str; 9] = [
    "lib.rs",
    "model/mod.rs",
    "model/feature.rs",
    "machine/command/body.rs",
    "site/decide/cluster.rs",
    "machine/decide/dispatch.rs",
    "machine/event/mod.rs",
    "machine/state/mod.rs",
    "machine/state/stored.rs",
];

#[test]
fn no_rule_of_the_core_reads_the_feature_level() {
    let level = Regex::new(r"\b(FeatureLevel|feature_level)\b").unwrap();
    for (name, text) in sources("crates/domain/src") {
        let name = name.trim_start_matches("crates/domain/src/");
        let product = text.split("\nmod tests {").next().unwrap();
        let may = name.starts_with("migrate/") || CARRIERS_OF_THE_LEVEL.contains(&name);
        let mut code = product.lines().filter(|it| !it.trim().starts_with("//"));
        assert!(may || !code.any(|it| level.is_match(it)), "{name} reads the feature level");
    }
}

#[test]
fn cli_file_readers_know_no_commands_and_commands_no_host() {
    let edges = sibling_imports("cli/src");
    let imports = |from: &str, to: &str| edges.contains(&(from.to_owned(), to.to_owned()));
    assert!(imports("commands", "files"));
    for (from, to) in
        [("files", "commands"), ("files", "host"), ("files", "session"), ("commands", "host")]
    {
        assert!(!imports(from, to), "{from} must not import {to}");
    }
}

/// Each package of a build, as `NAME VERSION FEATURES`.
fn resolved_features(arguments: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} {f}"])
        .args(arguments)
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn tests_reuse_the_build_of_the_programs() {
    // The second selection omits build tools, whose features could hide a difference.
    for (edges, with_tests) in
        [("normal,build", "normal,build,dev"), ("normal,no-proc-macro", "normal,dev,no-proc-macro")]
    {
        let programs = resolved_features(&["--edges", edges]);
        let tests = resolved_features(&["--workspace", "--edges", with_tests]);
        let rebuilt: Vec<_> = programs.difference(&tests).collect();
        assert!(rebuilt.is_empty(), "the tests enable more features of {rebuilt:#?}");
    }
}

/// Members that were built differently must derive the same events from one log.
#[test]
fn core_has_the_same_regex_and_json_features_in_every_build() {
    let edges = "--edges=normal,no-proc-macro";
    let alone = resolved_features(&["--package=bessemer-domain", edges]);
    let workspace = resolved_features(&["--workspace", edges]);
    for name in ["regex v", "regex-syntax v", "serde_json v"] {
        // `std` includes `alloc`.
        let features = |build: &BTreeSet<String>| {
            build.iter().find(|line| line.starts_with(name)).unwrap().replace("alloc,", "")
        };
        assert_eq!(features(&alone), features(&workspace));
    }
}

#[test]
fn one_function_builds_all_http_clients() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let builds =
        Regex::new(r"\bClient::(builder|new|default)\(\)|reqwest::get|ClientBuilder::new").unwrap();
    let mut found = Vec::new();
    for file in ["cli", "crates", "services"].iter().flat_map(|it| source_files(&root.join(it))) {
        let name = file.strip_prefix(&root).unwrap().to_str().unwrap();
        if !name.contains("test") && builds.is_match(&std::fs::read_to_string(&file).unwrap()) {
            found.push(name.to_owned());
        }
    }
    assert_eq!(found, ["crates/runtime/src/lib.rs"]);
}

#[test]
fn test_clusters_start_from_the_options_of_a_site() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let plain = Regex::new(r"\bOptions::default\(").unwrap();
    for folder in ["integration/tests/cluster", "cluster/chaos"] {
        for file in source_files(&tests.join(folder)) {
            let is_plain = plain.is_match(&std::fs::read_to_string(&file).unwrap());
            assert!(!is_plain, "{}: use Options::site()", file.display());
        }
    }
}

#[test]
fn there_is_one_tls_provider() {
    let metadata = metadata(&[]);
    let names: BTreeSet<_> = metadata["packages"]
        .as_array()
        .unwrap()
        .iter()
        .map(|package| package["name"].as_str().unwrap())
        .collect();
    assert!(names.contains("ring"));
    for other in ["aws-lc-rs", "aws-lc-sys", "openssl-sys"] {
        assert!(!names.contains(other), "{other} is in the tree beside ring");
    }
}

#[test]
fn dependencies_have_allowed_licences() {
    let policy = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deny.toml"));
    let policy = policy.unwrap();
    let allowed: BTreeSet<_> = policy
        .split_once("[licenses]")
        .and_then(|(_, rest)| rest.split_once("\n[bans]"))
        .map(|(section, _)| section)
        .unwrap()
        .split('"')
        .skip(1)
        .step_by(2)
        .collect();
    let metadata = metadata(&[]);
    let mut refused = Vec::new();
    for package in metadata["packages"].as_array().unwrap() {
        let licence = package["license"].as_str().unwrap_or("none");
        // An expression of alternatives needs one that is allowed; of conjunctions, each.
        let fits =
            licence.replace('/', " OR ").replace(['(', ')'], "").split(" OR ").any(|option| {
                option
                    .split(" AND ")
                    .all(|name| allowed.contains(name.trim().trim_end_matches('+')))
            });
        if !fits {
            refused.push(format!("{} {licence}", package["name"]));
        }
    }
    assert!(refused.is_empty(), "{refused:#?}");
}

/// Targets without tests have `test = false`, which saves linking an empty executable. A test added
/// there would never run.
#[test]
fn targets_without_a_test_harness_have_no_tests() {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--format-version=1"])
        .output()
        .unwrap();
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let mut checked = 0;
    for package in metadata["packages"].as_array().unwrap() {
        let targets = package["targets"].as_array().unwrap();
        let is_library = |target: &Value| target["kind"][0] == "lib";
        for target in targets.iter().filter(|target| target["test"] == false) {
            let root = std::path::Path::new(target["src_path"].as_str().unwrap());
            let is_main_beside_library = !is_library(target) && targets.iter().any(is_library);
            let sources = if is_main_beside_library { root } else { root.parent().unwrap() };
            if !root.parent().unwrap().ends_with("src") {
                continue;
            }
            let mut grep = Command::new("grep");
            let found = grep.args(["-rlE", r"#\[(tokio::)?test"]).arg(sources).output().unwrap();
            let files = String::from_utf8_lossy(&found.stdout);
            assert_eq!(found.status.code(), Some(1), "remove `test = false` for {files}");
            checked += 1;
        }
    }
    assert!(checked > 0);
}

/// The files that read the words of other programs and libraries, and the one reader of
/// Bessemer's own sentences.
const READERS_OF_TEXT: &[&str] = &[
    "crates/text/src/legacy.rs",
    "cli/src/session.rs",
    "crates/client/src/error.rs",
    "crates/hardware/src/fake/mod.rs",
    "crates/hardware/src/ipmi/tool.rs",
    "crates/hardware/src/ssh.rs",
    // Compiled only for tests.
    "crates/ledger/src/log/power.rs",
    "crates/runtime/src/config/problems.rs",
    "crates/runtime/src/tls/public.rs",
    "services/agent/src/session/log.rs",
];

#[test]
fn no_code_searches_for_a_phrase_of_our_own() {
    let searches =
        ["contains", "starts_with", "ends_with", "strip_prefix", "strip_suffix", "split_once"];
    let is_phrase = |text: &str| {
        text.as_bytes().windows(3).any(|it| matches!(it, [b'a'..=b'z', b' ', b'a'..=b'z']))
    };
    let mut found = Vec::new();
    for (name, text) in ["crates", "services", "cli"].into_iter().flat_map(sources) {
        let is_conversion = name.starts_with("crates/domain/src/migrate/");
        if name.contains("test") || is_conversion || READERS_OF_TEXT.contains(&name.as_str()) {
            continue;
        }
        let product = text.split("\nmod tests {").next().unwrap();
        for search in searches.map(|it| format!(".{it}(\"")) {
            let literals = product.split(&search).skip(1).filter_map(|it| it.split('"').next());
            found.extend(literals.filter(|it| is_phrase(it)).map(|it| format!("{name}: {it}")));
        }
    }
    assert!(found.is_empty(), "give the error a field instead: {found:#?}");
}
