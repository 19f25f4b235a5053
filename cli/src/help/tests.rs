use std::cell::RefCell;

use clap::Parser;
use console::{measure_text_width, strip_ansi_codes};

use super::*;

const SHORT_LINES_MAX: usize = 45;

thread_local!(static ROOT: RefCell<Command> = with_help().into());

fn paths<'a>(path: &[&'a Command]) -> Vec<Vec<&'a Command>> {
    let below =
        path[path.len() - 1].get_subcommands().flat_map(|it| paths(&[path, &[it]].concat()));
    std::iter::once(path.to_vec()).chain(below).collect()
}

fn help(line: &str) -> String {
    let arguments: Vec<_> = line.split(' ').map(OsString::from).collect();
    strip_ansi_codes(&ROOT.with_borrow_mut(|root| page(root, &arguments))).into_owned()
}

fn render(path: &[&Command], is_long: bool) -> String {
    let names = Vec::from_iter(path.iter().map(|it| it.get_name())).join(" ");
    help(&format!("{names} {}", if is_long { "--help" } else { "-h" }))
}

#[test]
fn every_page_fits_its_limits() {
    let root = CommandLine::command();
    for path in paths(&[&root]) {
        let short = render(&path, false);
        assert!(short.lines().count() <= SHORT_LINES_MAX, "{short}");
        for line in short.lines().chain(render(&path, true).lines()) {
            assert!(measure_text_width(line) <= WIDTH || line.starts_with("Usage: "), "{line}");
        }
    }
}

#[test]
fn every_page_names_all_of_its_options_and_commands() {
    let root = CommandLine::command();
    for path in paths(&[&root]) {
        let command = path[path.len() - 1];
        let options = command.get_arguments().filter(|it| !it.is_hide_set() && !it.is_global_set());
        let options = options.filter_map(|it| Some(format!("--{}", it.get_long()?)));
        let commands = command.get_subcommands().map(|it| it.get_name().to_owned());
        let names: Vec<_> = options.chain(commands).collect();
        for page in [render(&path, false), render(&path, true)] {
            let words: Vec<_> = page.split([' ', '\n', ',', '[']).collect();
            assert!(names.iter().all(|it| words.contains(&it.as_str())), "{names:?}\n{page}");
        }
    }
}

#[test]
fn long_summary_continues_in_its_own_column() {
    let page = help("bessemer cluster --help");
    let root = CommandLine::command();
    let cluster = root.find_subcommand("cluster").unwrap();
    let groups = page.split("\n\n").filter(|it| it.lines().next().unwrap().ends_with(" commands:"));
    let rows = groups.flat_map(|it| it.lines().skip(1)).filter(|it| !it.starts_with("   "));
    let names: Vec<_> = rows.filter_map(|it| it.split_whitespace().next()).collect();
    assert_eq!(names.len(), cluster.get_subcommands().count(), "{page}");
}

#[test]
fn topics_name_only_what_exists() {
    let root = CommandLine::command();
    for (path, topic) in topics() {
        let command = path.split_whitespace().try_fold(&root, |it, name| it.find_subcommand(name));
        let command = command.expect(&path);
        let mut grouped: Vec<_> = topic.groups.iter().flat_map(|it| &it.1).collect();
        let mut all: Vec<_> = command.get_subcommands().map(Command::get_name).collect();
        grouped.sort();
        all.sort_unstable();
        assert!(grouped.is_empty() || grouped == all, "{path}: {grouped:?}");
        for long in &topic.common {
            assert!(
                command.get_arguments().any(|it| it.get_long() == Some(long)),
                "{path}: {long}"
            );
        }
    }
}

/// Programs that read `--help` take a line with six spaces and `--` for an option's definition.
#[test]
fn no_example_is_indented_like_an_option() {
    for topic in topics().into_values() {
        for line in topic.examples.lines() {
            assert!(!line.starts_with("    --"), "{line}");
        }
    }
}

#[test]
fn every_example_parses() {
    for topic in topics().into_values() {
        let examples = topic.examples.replace("\\\n", " ");
        for line in examples.lines().filter(|it| !it.starts_with('#')) {
            let words = line.split('\'').enumerate().flat_map(|(index, part)| match index % 2 {
                0 => part.split_whitespace().collect(),
                _ => vec![part],
            });
            if let Err(error) = CommandLine::try_parse_from(words) {
                panic!("{line}\n{error}");
            }
        }
    }
}

#[test]
fn help_is_that_of_the_command_before_it() {
    for (line, usage, is_long) in [
        ("bessemer node deploy m1 -h", "bessemer node deploy ", false),
        ("bessemer --context node image --help", "bessemer image ", true),
        ("bessemer --confirm node --help list", "bessemer node [", true),
        ("bessemer help node list", "bessemer node list ", true),
        ("bessemer -o json node", "bessemer node [", false),
    ] {
        let page = help(line);
        assert!(page.contains(&format!("Usage: {usage}")), "{line}\n{page}");
        assert_eq!(page.contains("Global options:"), is_long, "{line}");
    }
}

#[test]
fn no_page_shows_the_value_of_a_variable() {
    let page = help("bessemer node deploy --help");
    assert!(page.contains("[env: BESSEMER_ACTOR]"), "{page}");
    assert!(
        !page.split("[env: ").skip(1).any(|rest| rest.split(']').next().unwrap().contains('='))
    );
}

#[test]
fn release_suggests_undeploy() {
    let mut error = CommandLine::try_parse_from(["bessemer", "node", "release"]).unwrap_err();
    suggest_synonym(&mut error);
    let text = error.to_string();
    assert!(text.contains("node undeploy") && !text.contains("delete"), "{text}");
}
